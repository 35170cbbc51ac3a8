"""Edge values of each type, as text. They are separated by `|`."""

FLOATS = "0|-0|1|-1|0.5|1.5|2.5|-2.5|8.2|0.1|90|1e-7|16777217|2147483648|NaN|Infinity|-Infinity"
STRINGS = "| |a|A|ab|a |abc| a b |b%|a_c|\\|it's|é|Éß|日本|1|-1.50|t|2024-02-29|a,b,,c|(a|^a.*|(.)(b)?|[a-c]+|x\ny"
TIMES = (
    "2024-02-29 12:00:00|2026-01-31 23:59:59.999999|1970-01-01 00:00:00|1969-12-31 23:59:59.5|2000-01-01 00:00:00|"
    "2026-03-29 02:30:00|2026-10-25 02:30:00|2021-01-03 06:07:08.009|1600-06-15 10:00:00+02|9999-12-31 12:00:00|"
    "0044-03-15 12:00:00 BC|infinity|-infinity"
)
JSON = (
    'null|true|1|1.0|-2.50|1e2|"a"|"\\u00e9\\n"|""|[]|{}|[1, "a", null]|[[1],[2,3]]|["a","b"]|{"a":1}|'
    '{"b": {"a": [1,2]}, "a":null}|{"ab":1,"b":2,"ab":3}'
)

VALUES = {
    kind: values.split("|")
    for kind, values in {
        "bool": "t|f",
        "int2": "0|1|-1|2|7|-7|32767|-32768",
        "int4": "0|1|-1|2|3|-3|7|12|31|64|2024|32768|2147483647|-2147483648",
        "int8": "0|1|-1|2|-7|20|2147483648|9007199254740993|9223372036854775807|-9223372036854775808",
        "float4": f"{FLOATS}|3.4e38|1e-45",
        "float8": f"{FLOATS}|1e15|9007199254740992|1.7e308|5e-324",
        "numeric": "0|0.00|1|1.0|-1|2|0.5|2.5|-2.5|8.2|0.001|1e-20|12345.6789|2147483647.5|1e40|NaN|Infinity|-Infinity",
        "numeric(12,2)": "0|1|-1|0.01|0.5|2.5|-2.5|8.2|3|9999999999.99",
        "numeric(38,18)": f"0|1|-1|1e-18|0.5|-2.5|8.2|9223372036854775807.5|{'9' * 20}.{'9' * 18}",
        "text": STRINGS,
        "varchar(12)": STRINGS,
        "bpchar(4)": "|a|a |A|ab|é|abcd|1",
        "bytea": "\\x|\\x00|\\x61|\\x6162|\\xff00|\\x5c27|\\xc3a9",
        "uuid": "00000000-0000-0000-0000-000000000000|A0EEBC999C0B4EF8BB6D6BB9BD380A11",
        "inet": "10.0.0.1|9.0.0.1|10/8|10.0.0.1/8|10.128.0.0/9|::1|::1.2.3.4|::ffff:1.2.3.4|2001:DB8::1/32",
        "date": "2024-02-29|2026-01-31|1970-01-01|2021-01-03|0001-01-01|9999-12-31|0044-03-15 BC|infinity|-infinity",
        "time": "00:00|12:00|06:07:08.009|23:59:59.999999|24:00",
        "timestamp": TIMES,
        "timestamptz": TIMES,
        "interval": "0|1 day|24 hours|-1 day|1 mon|30 days|400 days|1 year -1 day 02:03:04.5|-0.000001 s|90 min",
        "json": JSON,
        "jsonb": JSON,
        "int4[]": "{}|{1}|{1,2,3}|{3,1,1}|{NULL}|{1,NULL}",
        "text[]": '{}|{a}|{a,b}|{b,a,0}|{0}|{NULL}|{"",NULL,"a b","NULL"}',
        "numeric[]": "{}|{1}|{1.0}|{0.5,2.50,NaN}|{NULL,0}",
    }.items()
}

UNITS = (
    "microseconds|milliseconds|second|minute|hour|day|week|month|quarter|year|decade|century|millennium|"
    "dow|isodow|doy|isoyear|epoch|julian|timezone"
)
ZONES = "UTC|Europe/Berlin|America/New_York|Asia/Kathmandu|Australia/Lord_Howe"
PATTERNS = "YYYY-MM-DD HH24:MI:SS.US|FMDay, DDth Mon YY|IYYY-IW-ID Q|HH12 AM TZ|999.99|FM9,990.00|S0000|9.9EEEE"

# Words that mean something to a function, by its name and the index of its parameter.
WORDS = {
    place: words.split("|")
    for place, words in {
        ("extract", 0): UNITS,
        ("date_part", 0): UNITS,
        ("date_trunc", 0): UNITS,
        ("date_trunc", 2): ZONES,
        ("timezone", 0): f"{ZONES}|PST|+02",
        ("to_char", 1): PATTERNS,
        ("to_date", 1): PATTERNS,
        ("to_number", 1): PATTERNS,
        ("to_timestamp", 1): PATTERNS,
        ("encode", 1): "hex|base64|escape",
        ("decode", 1): "hex|base64|escape",
        ("format", 0): "%s|%L|%I|%5s %%|%1$-5s%1$s",
        ("regexp_matches", 2): "g|i|gn",
        ("regexp_replace", 3): "g|i|gn",
    }.items()
}
