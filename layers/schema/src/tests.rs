//! Checks, keys, changes and cells by example, and the parsers under random input.

use crate::evolve::evolve;
use crate::{CellStyle, ColumnSink, Datum, Decimal, Fields, Schema, Type, infer};
use ebla_proto::page::PlainRow;
use proptest::prelude::*;
use prost::Message as _;
use prost_reflect::DynamicMessage;
use std::sync::LazyLock;

fn json(columns: &str) -> Schema {
    Schema::json(columns.parse().unwrap())
}

fn message(fields: &str) -> Schema {
    let place = tempfile::tempdir().unwrap();
    let source = format!(
        r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto"; enum E {{ A = 0; B = 1; }} message M {{ {fields} }}"#
    );
    std::fs::write(place.path().join("m.proto"), source).unwrap();
    Schema::protobuf(&protox::compile(["m.proto"], [place.path()]).unwrap().encode_to_vec(), "M").unwrap()
}

static RICH: LazyLock<Schema> = LazyLock::new(|| {
    message(
        "sint32 a = 1; string b = 2; repeated int32 c = 3; E d = 4; oneof o { uint64 e = 5; M f = 6; } map<int32, E> g = 7; \
         google.protobuf.Timestamp h = 8; optional float i = 20;",
    )
});

#[test]
fn a_misfit_names_its_field() {
    let schema =
        json("n integer not null, d decimal(4,2), s struct(t timestamp[])").with_key("k{n:2}").unwrap();
    let field = |key: &str, value: &str| {
        schema.check(Some(key.as_bytes()), value.as_bytes()).err().map(|misfit| misfit.field)
    };
    assert_eq!(field("k07", r#"{"n": 7.0, "d": "99.990", "s": {"t": ["2026-01-01 10:00+02", null]}}"#), None);
    for (value, expected) in [
        (r#"{"n": 8}"#, "n"),
        (r#"{"n": "7"}"#, "n"),
        (r#"{"d": 100}"#, "d"),
        (r#"{"d": 0.001}"#, "d"),
        (r#"{"d": 1, "d": 1}"#, "d"),
        (r#"{"s": {"t": ["2026-02-30"]}}"#, "s.t"),
        (r#"{"s": {"u": 1}}"#, "s.u"),
        ("[]", ""),
        ("{} {}", ""),
    ] {
        assert_eq!(field("k07", value).as_deref(), Some(expected), "{value}");
    }
    assert!(["k7", "k+7", "k007", "07"].iter().all(|key| field(key, "{}").is_some()));
}

#[test]
fn a_message_reads_back_and_keeps_the_fields_that_are_not_changed() {
    let text = r#"{"a":-5,"b":"é","c":[1,-1],"d":"B","f":{"a":1},"g":{"3":"B"},"h":"2026-01-02T03:04:05.5Z","i":0.1}"#;
    let value = RICH.encode_json(text.as_bytes()).unwrap();
    assert_eq!(RICH.to_json(None, &value), text);
    let changed =
        RICH.encode(Some(&value), &[(0, Datum::Integer(0)), (4, Datum::Decimal(Decimal(7, 0)))]).unwrap();
    assert_eq!(RICH.to_json(None, &changed), text.replace("-5", "0").replace(r#""f":{"a":1}"#, r#""e":"7""#));
    for (bytes, field) in [
        (&b"\x48\x01"[..], "9"),
        (b"\x32\x02\x48\x01", "f.9"),
        (b"\x20\x02", "d"),
        (b"\x12\x01\xff", "b"),
        (b"\x12\x05", ""),
    ] {
        assert_eq!(RICH.check(None, bytes).unwrap_err().field, field);
    }
}

#[test]
fn a_displaced_member_of_a_oneof_does_not_return() {
    let cleared = RICH.encode(Some(b"\x32\x00\x28\x07"), &[(4, Datum::Null)]);
    assert_eq!(cleared, Ok(Vec::new()));
}

#[test]
fn a_value_cannot_decode_to_any_depth_or_size() {
    let field = |number, content: Vec<u8>| {
        let mut record = Vec::new();
        prost::encoding::bytes::encode(number, &content, &mut record);
        record
    };
    let packed =
        (0..2_500).fold(Vec::new(), |inner, _| field(1, [field(1, b"x/M".into()), field(2, inner)].concat()));
    assert_eq!(message("google.protobuf.Any x = 1;").check(None, &packed), Ok(()));
    assert!(RICH.check(None, &(0..40).fold(Vec::new(), |inner, _| field(6, inner))).is_err());
    assert!(RICH.check(None, &field(3, vec![0; 2 << 20])).unwrap_err().why.contains("elements"));
    let wide =
        json(&format!("a struct({})[]", (0..500).map(|n| format!("f{n} int")).collect::<Vec<_>>().join(",")));
    assert!(wide.check(None, format!(r#"{{"a": [{}null]}}"#, "null,".repeat(2_000)).as_bytes()).is_err());
}

/// Whether the last version needs a check; none for a conflict. Each version passes through its stored form.
fn history(versions: impl IntoIterator<Item = Schema>) -> Option<bool> {
    let mut versions = versions.into_iter();
    let first = (versions.next().unwrap(), true);
    let step = |(old, _): (Schema, bool), mut new| {
        let old = Schema::decode(&ebla_proto::definition::from_wire(&old.definition())).unwrap();
        evolve(&old, &mut new).ok().map(|needs_check| (new, needs_check))
    };
    versions.try_fold(first, step).map(|(_, needs_check)| needs_check)
}

#[test]
fn changes_apply_at_once_after_a_check_or_never() {
    assert_eq!(history(["a text, b text", "c text, a text"].map(json)), Some(false));
    assert_eq!(history(["s struct(a text)[]", "s struct(a text not null)[]"].map(json)), Some(true));
    assert_eq!(
        history(["a text", "a text, b text"].map(|columns| Schema { is_open: true, ..json(columns) })),
        Some(true)
    );
    assert_eq!(history(["a text", "a bigint"].map(json)), None);
    assert_eq!(history(["a text", "b text", "c text", "a text"].map(json)), None);
    assert_eq!(history(["{a:2}", "{a:3}"].map(|key| json("a bigint").with_key(key).unwrap())), None);
    assert_eq!(
        history(["int32 a = 1; M m = 2;", "int32 b = 1; M m = 2; E e = 3;"].map(message)),
        Some(false)
    );
    assert_eq!(history(["int32 a = 1;", "sint32 a = 1;"].map(message)), None);
    assert_eq!(history(["int32 a = 1;", "", "int32 b = 1;"].map(message)), None);
    let with_values = |values| message(&format!("enum F {{ X = 0; {values} }} F f = 1;"));
    assert_eq!(history(["Y = 1;", "Z = 1;"].map(with_values)), Some(false));
    assert_eq!(history(["Y = 1;", "Z = 1; Y = 2;"].map(with_values)), None);
    let mut new = json("b text");
    evolve(&json("a text"), &mut new).unwrap();
    assert_eq!((new.version, new.check(None, br#"{"a": "from an old writer"}"#)), (2, Ok(())));
}

#[test]
fn cells_are_read_as_people_save_them_unless_they_are_ambiguous() {
    let read = |cell, kind: &Type| {
        Datum::from_cell(cell, kind, CellStyle::default()).ok().map(|value| value.text(kind).into_owned())
    };
    for (kind, expected, cells) in [
        ("decimal(8,2)", Some("-1234.50"), "-1,234.5|(1234.50)|-$1,234.50|-1.234,50 €|−1 234,5|-1.2345E+3"),
        ("bigint", Some("1000"), " 1000 |1000.0|1'000"),
        ("bigint", None, "1.000|1,000|1,5|1,00,0|1.23457E+15|12%"),
        (
            "date",
            Some("2026-12-31"),
            "31.12.2026|12/31/2026|31/12/2026|2026/12/31|31-Dec-2026|December 31, 2026|2026-12-31 0:00",
        ),
        ("date", None, "01/02/2026|12/31/26|46387|2026-12-31 10:00"),
        ("timestamp", Some("2026-12-31T13:05:00Z"), "12/31/2026 1:05 PM|2026-12-31T14:05:00+01:00"),
        ("double", Some("null"), "|NULL|#N/A"),
    ] {
        for cell in cells.split('|') {
            assert_eq!(read(cell, &kind.parse().unwrap()).as_deref(), expected, "{cell}");
        }
    }
}

#[test]
fn a_style_decides_what_is_ambiguous() {
    for (is_european, number, date) in [(true, "1.234", "2026-02-01"), (false, "1234", "2026-01-02")] {
        let style = CellStyle { has_decimal_comma: Some(is_european), has_day_first: Some(is_european) };
        assert_eq!(Datum::from_cell("1,234", &Type::Double, style).ok(), Datum::parse(number, &Type::Double));
        assert_eq!(Datum::from_cell("01/02/2026", &Type::Date, style).ok(), Datum::parse(date, &Type::Date));
        let other = if is_european { "1.5" } else { "1,5" };
        assert!(Datum::from_cell(other, &Type::Double, style).unwrap_err().contains("--decimal"));
    }
}

#[test]
fn exact_types_check_their_values() {
    for (kind, given, read) in [
        ("smallint", "32768", None),
        ("real", "16777217", Some("16777216")),
        ("real", "1e39", None),
        ("numeric", "1.50e1", Some(r#""15.0""#)),
        ("numeric", "1e131072", None),
        ("numeric(40,2)", "-1.5", Some(r#""-1.50""#)),
        ("numeric(2,-3)", "12100", None),
        ("varchar(2)[]", r#"["äö",null]"#, Some(r#"["äö",null]"#)),
        ("varchar(2)[]", r#"["abc"]"#, None),
        ("char(3)", r#""ä""#, Some(r#""ä  ""#)),
        ("char(10485760)[]", r#"["","","","","",""]"#, None),
        ("uuid", r#""123E4567E89B12D3A456426614174000""#, Some(r#""123e4567-e89b-12d3-a456-426614174000""#)),
        ("jsonb", "null", Some("null")),
        ("jsonb", "[1e999999]", None),
        ("jsonb", r#"["1e999999",-1.5E+9]"#, Some(r#"["1e999999",-1.5E+9]"#)),
        ("jsonb", r#"["\ud800"]"#, None),
        ("time(0)", r#""24:00:00""#, Some(r#""24:00:00""#)),
        ("timestamp(1)", r#""2026-01-01T00:00:00.25Z""#, None),
        ("interval day to second(1)", r#""14 mons -00:00:00.5""#, Some(r#""1 year 2 mons -00:00:00.5""#)),
        ("interval hour", r#""00:30:00""#, None),
    ] {
        let (schema, value) = (json(&format!("v {kind}")), format!(r#"{{"v":{given}}}"#));
        let (column, (row, misfit)) = (&schema.fields()[0], schema.row(None, value.as_bytes()));
        assert_eq!(column.declared_type(), kind);
        assert_eq!(misfit.is_none().then(|| row[0].json(&column.kind)).as_deref(), read, "{kind} {given}");
    }
}

#[test]
fn a_quoted_type_may_follow_a_quoted_name() {
    assert_eq!(json(r#""a ""b" "char""#).fields()[0].name, "a \"b");
}

#[test]
fn equal_values_have_one_key() {
    let schema = json("n numeric, c char(3), b bytea, d date").with_key("{n}/{c}/{b:escaped}/{d}").unwrap();
    let (row, misfit) = schema.row(Some(b"1.5/a/%2F%2F8=/infinity"), br#"{"n": 1.50}"#);
    assert_eq!((&row[..2], misfit), (&["1.50", "a  "].map(|text| Datum::Text(text.into()))[..], None));
    assert_eq!(schema.key().unwrap().format(&row).unwrap(), "1.5/a/%2F%2F8=/infinity");
    for key in ["1.50/a//2026-01-01", "1/a //2026-01-01", "1/abcd//2026-01-01", "1/a//-0001-01-01"] {
        assert!(schema.check(Some(key.as_bytes()), b"{}").is_err(), "{key}");
    }
}

#[test]
fn columns_keep_their_basic_types() {
    let declared =
        || json("a uuid, b varchar(2)[], s struct(n numeric, t timestamp(0))").with_key("{a}").unwrap();
    let basic = json("a text, b text[], s struct(n decimal, t timestamp)").with_key("{a}").unwrap();
    let mut new = declared();
    assert!(new.keep_types(None).is_empty());
    assert_eq!(new.definition(), declared().definition());
    assert_eq!(new.keep_types(Some(&basic)).len(), 4);
    assert_eq!((new.definition(), new.key()), (basic.definition(), basic.key()));
    assert_eq!(history([declared(), declared()]), Some(false));
    assert_eq!(history(["a varchar(2)", "a varchar"].map(json)), Some(false));
    assert_eq!(history(["a varchar(2)", "a varchar(1)"].map(json)), Some(true));
}

fn any_json() -> impl Strategy<Value = serde_json::Value> {
    let leaves = serde_json::json!([null, true, 1, 1.5, 1e300, "2026-01-02", "2026-01-02T03:04:05Z", "é"]);
    prop::sample::select(leaves.as_array().unwrap().clone()).prop_recursive(5, 20, 3, |inner| {
        let object =
            prop::collection::vec(("[ab \"]", inner.clone()), 0..3).prop_map(serde_json::Value::from_iter);
        prop_oneof![prop::collection::vec(inner, 0..3).prop_map(Into::into), object]
    })
}

impl<'a> ColumnSink<'a> for Vec<Datum<'a>> {
    fn push(&mut self, value: &mut Datum<'a>) {
        Vec::push(self, std::mem::take(value));
    }
}

#[test]
fn columns_have_the_values_of_rows_or_are_refused() {
    let schema = RICH.clone().with_key("{a:1}/{rest}").unwrap();
    let parts: [&[u8]; 12] = [
        b"",
        b"\x08\x02",
        b"\x08\x04",
        b"\x12\x01a",
        b"\x12\x01\xff",
        b"\x10\x01",
        b"\x18\x01",
        b"\x20\x01",
        b"\x20\x07",
        b"\x42\x02\x08\x01",
        b"\xa5\x01\0\0\x80\x3f",
        b"\xff",
    ];
    let values = parts.iter().flat_map(|first| parts.map(|second| [first, second].concat()));
    let mut decoded = 0;
    for (value, key) in values.flat_map(|value| [(value.clone(), "1/x"), (value, "x")]) {
        let empty = PlainRow { key: b"5/", ..PlainRow::default() };
        let rows = [empty, PlainRow { key: key.as_bytes(), value: &value, ..empty }, empty, empty, empty];
        for places in [&[0, 1][..], &[9, 3], &[7, 8], &[2]] {
            let mut columns = vec![Vec::new(); places.len()];
            if schema.read_columns(&rows, places, &mut columns).is_none() {
                continue;
            }
            decoded += 1;
            let wanted: Vec<_> = (0..schema.fields().len()).map(|place| places.contains(&place)).collect();
            for (index, row) in rows.iter().enumerate() {
                let mut fields = vec![Datum::Null; wanted.len()];
                assert_eq!(schema.read(Some(row.key), row.value, Some(&wanted), &mut fields, &mut 0), None);
                places
                    .iter()
                    .zip(&columns)
                    .for_each(|(place, column)| assert_eq!(column[index], fields[*place]));
            }
        }
    }
    assert!(decoded > 300, "{decoded}");
}

proptest! {
    #[test]
    fn times_of_the_whole_range_read_back(days in -2_440_588..2_145_042_905_i32, us in -210_866_803_200_000_000..i64::MAX, months: i32) {
        let interval = Datum::Interval(months, -days, us / 1_000);
        for (value, kind) in [(Datum::Date(days), Type::Date), (Datum::Timestamp(us), Type::Timestamp), (interval, Type::Interval)] {
            prop_assert_eq!(Datum::from_json(&value.json(&kind), &kind).map(Datum::into_owned), Some(value));
        }
    }

    #[test]
    fn a_sample_fits_its_inferred_columns(values in prop::collection::vec(any_json(), 1..4)) {
        let values: Vec<_> = values.iter().map(|value| format!(r#"{{"v": {value}}}"#)).collect();
        let schema = json(&infer(values.iter().map(String::as_bytes)).to_string());
        prop_assert!(values.iter().all(|value| schema.check(None, value.as_bytes()).is_ok()));
    }

    #[test]
    fn a_declaration_that_parses_reads_back(text in r#"(a |é |"|, |text|int|decimal|struct|\(|\)|\[\]|9| not null){0,9}"#) {
        if let Ok(fields) = text.parse::<Fields>() {
            prop_assert_eq!(fields.to_string().parse(), Ok(fields));
        }
    }

    #[test]
    fn a_value_that_parses_reads_back(text in "(2026-01-02)?[T ]?([0-9]{0,3}|[-+:.,eZé]){0,7}") {
        for kind in [Type::Bigint, Type::Double, Type::Decimal(38, 3), Type::Date, Type::Timestamp] {
            if let Ok(value) = Datum::from_cell(&text, &kind, CellStyle::default()) {
                prop_assert_eq!(Datum::from_json(&value.json(&kind), &kind).map(Datum::into_owned), Some(value));
            }
        }
    }

    #[test]
    fn a_time_is_that_of_chrono(text in r"[0-2][0-9]:[0-6]0:[0-6]0(\.[0-9]{0,8})?") {
        let theirs = text.parse::<chrono::NaiveTime>().ok().and_then(|time| (time - chrono::NaiveTime::MIN).num_microseconds());
        prop_assert_eq!(Datum::parse(&text, &Type::Time), theirs.map(Datum::Time));
    }

    #[test]
    fn values_are_encoded_as_their_json(number: i64, shift in 8..64_u32, text in "é?") {
        static PLAIN: LazyLock<Schema> = LazyLock::new(|| {
            message("int64 a = 1; optional int32 b = 2; double c = 3; bool d = 4; string e = 5; google.protobuf.Timestamp f = 6;")
        });
        let n = number >> shift;
        let row = [Datum::Integer(n), Datum::Integer(n), Datum::Double(f64::from(n as i32) / 4.0), Datum::Boolean(n > 0), Datum::Text(text.into()), Datum::Timestamp(n)];
        let json = crate::object(PLAIN.fields().iter().zip(&row).map(|(column, value)| (&column.name, value.json(&column.kind))));
        prop_assert_eq!(PLAIN.encode(None, &row.into_iter().enumerate().collect::<Vec<_>>()), PLAIN.encode_json(json.as_bytes()));
    }

    #[test]
    fn keys_sort_as_their_numbers(a: i64, b: i64, shift in 0..64_u32) {
        let schema = json("n bigint").with_key("{n:19}").unwrap();
        let key = |number| schema.key().unwrap().format(&[Datum::Integer(number)]).unwrap();
        prop_assert_eq!(key(a >> shift).cmp(&key(b >> shift)), (a >> shift).cmp(&(b >> shift)));
    }

    #[test]
    fn bytes_that_fit_mean_what_the_library_decodes(
        parts in prop::collection::vec((prop::sample::select(&b"\x08\x0b\x12\x18\x1a\x20\x28\x32\x3a\xff"[..]), 0..3_u8), 0..6)
    ) {
        let bytes: Vec<u8> = parts.into_iter().flat_map(<[u8; 2]>::from).collect();
        if let (row, None) = RICH.row(None, &bytes) {
            let canonical = DynamicMessage::decode(RICH.protobuf.as_ref().unwrap().message.clone(), &bytes[..]).unwrap().encode_to_vec();
            prop_assert_eq!(RICH.row(None, &canonical), (row, None));
        }
    }
}
