//! One small table in the forms in which people, spreadsheets and other systems save it, and the parsers
//! on whatever bytes.

use super::chunk::read_all;
use super::export;
use super::row::LoadedRow;
use super::shape::Shape;
use crate::cli::Load;
use crate::output::{Format, Output};
use bytes::Bytes;
use clap::Parser as _;
use ebla_client::{Hlc, Row, Value};
use encoding_rs::{SHIFT_JIS, WINDOWS_1252};
use flate2::{Compression, write::GzEncoder};
use proptest::collection::vec;
use proptest::prelude::*;
use std::io::{Cursor, Write as _};
use tokio::sync::mpsc;

/// What a file gave: its rows in order, and the lines that are none.
type Read = (Vec<(String, String)>, Vec<u64>);

/// Reads a file as `ebla load t ARGS` would; says why when it is refused as a whole.
fn rows(args: &[&str], file: &[u8]) -> Result<(Vec<LoadedRow>, Vec<u64>), String> {
    #[derive(clap::Parser)]
    struct Flags {
        #[command(flatten)]
        load: Load,
    }
    let args = Flags::parse_from([&["load", "t"], args].concat()).load;
    let shape = Shape::new(&args).map_err(|error| error.to_string())?;
    let (_, lines) = shape.open(Box::new(Cursor::new(file.to_vec()))).map_err(|error| error.to_string())?;
    let (sender, mut chunks) = mpsc::channel(1_000);
    read_all(lines, &sender);
    drop(sender);
    let (mut rows, mut rejected) = (Vec::new(), Vec::new());
    while let Some(chunk) = chunks.blocking_recv() {
        let chunk = chunk.map_err(|error| error.to_string())?;
        rows.extend(chunk.rows.into_iter().map(|row| row.row));
        rejected.extend(chunk.rejected.into_iter().map(|line| line.line));
    }
    Ok((rows, rejected))
}

fn read(args: &[&str], file: &[u8]) -> Result<Read, String> {
    let (rows, rejected) = rows(args, file)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let pair = |row: LoadedRow| match &row.value {
        Value::Bytes(value) => (text(&row.key), text(value)),
        Value::Counter(count) => (text(&row.key), count.to_string()),
    };
    Ok((rows.into_iter().map(pair).collect(), rejected))
}

/// The table that every file below holds.
fn table() -> Result<Read, String> {
    let rows = [("anna", "1.10"), ("jürgen", "007"), ("zoe", "1,5")];
    Ok((rows.map(|(key, value)| (key.to_owned(), value.to_owned())).into(), Vec::new()))
}

/// A text as other systems save it, with how each is called.
fn saved(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let units = |text: &str| text.encode_utf16().collect::<Vec<_>>();
    let marked = format!("\u{feff}{text}");
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(marked.as_bytes()).unwrap();
    vec![
        ("as it is", text.as_bytes().to_vec()),
        ("byte order mark", marked.clone().into_bytes()),
        ("UTF-16LE", units(&marked).into_iter().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16BE", units(&marked).into_iter().flat_map(u16::to_be_bytes).collect()),
        ("CR LF", text.replace('\n', "\r\n").into_bytes()),
        ("CR", text.replace('\n', "\r").into_bytes()),
        ("no last line end", text.trim_end_matches('\n').as_bytes().to_vec()),
        ("blank lines", format!("{}\n  \n\n", text.replace('\n', "\n\n")).into_bytes()),
        ("gzip", packed.finish().unwrap()),
    ]
}

#[test]
fn a_table_is_the_same_however_it_is_saved() {
    let of_fields = ["--key-field", "name", "--value-field", "price"];
    for (file, text) in [
        ("t.tsv", "anna\t1.10\njürgen\t007\nzoe\t1,5\n"),
        ("t.csv", "name,price\nanna,1.10\njürgen,007\nzoe,\"1,5\"\n"),
        ("t.csv", "price;\"name\"\n1.10;anna\n007;\"jürgen\"\n1,5;zoe\n"),
        ("t.csv", "Prices\n\nname\tprice\tnote\nanna\t1.10\t\njürgen\t007\t\"a \"\"b\"\"\"\nzoe\t1,5\t\n"),
        (
            "t.jsonl",
            "{\"name\":\"anna\",\"price\":1.10}\n{\"name\":\"j\\u00fcrgen\",\"price\":\"007\"}\n{\"price\":\"1,5\",\"name\":\"zoe\"}\n",
        ),
        (
            "t.json",
            "[\n{\n\"name\": \"anna\", \"price\": 1.10\n},\n{\"name\":\"jürgen\",\"price\":\"007\"},{\"price\":\"1,5\",\"name\":\"zoe\"}\n]\n",
        ),
    ] {
        let flags = if file == "t.tsv" { &[][..] } else { &of_fields };
        for (how, bytes) in saved(text) {
            assert_eq!(read(&[&[file], flags].concat(), &bytes), table(), "{file}: {how}");
        }
        let unmarked: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let why = read(&[&[file], flags].concat(), &unmarked).unwrap_err();
        assert!(why.contains("--encoding utf-16le"), "{file}: {why}");
        assert_eq!(read(&[&[file, "--encoding", "utf-16le"], flags].concat(), &unmarked), table(), "{file}");
    }
}

#[test]
fn old_code_pages_are_read_by_name_and_refused_without() {
    let csv = "key;v\njürgen;7 €\n";
    let bytes = WINDOWS_1252.encode(csv).0.into_owned();
    let want = Ok((vec![("jürgen".to_owned(), "7 €".to_owned())], vec![]));
    let flags = ["t.csv", "--value-field", "v", "--encoding"];
    assert_eq!(read(&[&flags[..], &["cp1252"]].concat(), &bytes), want);
    assert_eq!(read(&flags[..3], &bytes), Ok((vec![], vec![2])));
    // The names of the fields are part of a row that is an object.
    let header = WINDOWS_1252.encode("key;größe\na;5\n").0;
    assert!(read(&["t.csv"], &header).unwrap_err().contains("--encoding windows-1252"));
    assert_eq!(read(&["t.csv", "--value-field", "key"], &header).unwrap().1, Vec::<u64>::new());
    // Of bytes that may be no text at all nothing is lost.
    let (rows, rejected) = rows(&["t.tsv", "--encoding", "utf-8"], b"k\xfc\t\0\xff").unwrap();
    assert_eq!((rows, rejected), (vec![LoadedRow::new(&b"k\xfc"[..], &b"\0\xff"[..])], vec![]));
    let japanese = SHIFT_JIS.encode("キー\t値\n").0.into_owned();
    let want = Ok((vec![("キー".to_owned(), "値".to_owned())], vec![]));
    assert_eq!(read(&["t.tsv", "--encoding", "sjis"], &japanese), want);
    assert!(read(&["t.tsv", "--encoding", "sjis"], b"a\t1\nb\t\x81\x20").unwrap_err().contains("line 2"));
}

/// Bytes that parsers take notice of, and others.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let special = prop::sample::select(b"\"\"\\{}[],;:\t\n\r\0 =\xff\xfe\xc3\xa4ak1".to_vec());
    vec(prop_oneof![8 => special, 1 => any::<u8>()], 0..60)
}

/// Bytes that spreadsheets and the detection of formats take for something else, and others.
fn datum() -> impl Strategy<Value = Vec<u8>> {
    let pieces =
        "' \\: \\x41 = + - @ ; , \" \t \n \r 007 1e5 key value true Jan ä \u{feff} sep= BZh91AY&SY {";
    let pieces: Vec<&str> = pieces.split(' ').chain([" "]).collect();
    prop_oneof![
        bytes(),
        vec(prop::sample::select(pieces), 0..5).prop_map(|parts| parts.concat().into_bytes())
    ]
}

/// Rows with any key, value and expiry. A counter has no expiry.
fn stored_row() -> impl Strategy<Value = Row> {
    let count = prop_oneof![any::<i64>(), prop::sample::select(vec![0, i64::MIN, i64::MAX])];
    let value = prop_oneof![
        4 => (datum().prop_map(|bytes| Value::Bytes(bytes.into())), any::<Option<u64>>()),
        1 => (count.prop_map(Value::Counter), Just(None)),
    ];
    let row =
        |(key, (value, expires_ms)): (Vec<u8>, _)| Row { key: key.into(), value, ts: Hlc(7), expires_ms };
    (datum().prop_filter("no key is empty", |key| !key.is_empty()), value).prop_map(row)
}

/// Exports rows in every format, and checks what comes back.
fn check_round_trip(stored: &[Row]) {
    let plain = Output::new(Format::Jsonl, false);
    let loaded = |row: &Row| LoadedRow {
        key: row.key.clone(),
        value: row.value.clone(),
        expires_ms: row.expires_ms,
        is_new: false,
    };
    let exact = Ok((stored.iter().map(loaded).collect(), vec![]));
    let json: String = stored.iter().map(|row| export::json_line(&plain, row)).collect();
    let csv = export::csv_header() + &stored.iter().map(export::csv_line).collect::<String>();
    for (name, file) in [("t.jsonl", &json), ("t.json", &json), ("t.csv", &csv)] {
        assert_eq!(rows(&[name], file.as_bytes()), exact, "{file}");
    }
    let as_text = |row: &Row| match &row.value {
        Value::Bytes(bytes) => LoadedRow::new(row.key.clone(), bytes.clone()),
        Value::Counter(count) => LoadedRow::new(row.key.clone(), count.to_string()),
    };
    let tsv: String = stored.iter().map(export::tsv_line).collect();
    assert_eq!(rows(&["t.tsv"], tsv.as_bytes()), Ok((stored.iter().map(as_text).collect(), vec![])), "{tsv}");
}

fn text_row(key: &str, value: &str) -> Row {
    Row {
        key: key.to_owned().into(),
        value: Value::Bytes(value.to_owned().into()),
        ts: Hlc(7),
        expires_ms: None,
    }
}

#[test]
fn an_export_is_not_taken_for_another_kind_of_file() {
    check_round_trip(&[]);
    check_round_trip(&[text_row("k", &"a\tb\rc".repeat(20_000)), text_row("l", "v")]);
    // A tar archive has these letters at byte 257.
    for padding in 200..260 {
        check_round_trip(&[text_row("k", &("x".repeat(padding) + "mustard"))]);
    }
}

#[test]
fn cells_of_an_export_stay_text_in_a_spreadsheet() {
    let cell = |text: &str| export::csv_line(&text_row("k", text))[2..].replace(",bytes,\n", "");
    let marked = "=1+1|+1|-1|@A1| =1|＝1|007|1e5|12345678901234567890|2024-03-05|12:30|5%|(5)|$5|EUR 5|SEPT2|\
        March 1|März 5|H30.1.1|TRUE|wahr|#N/A|'a|\\:a";
    for text in marked.split('|') {
        assert_eq!(cell(text), format!("'{text}"));
    }
    for text in ["", "hello", "order 12", "user:7", "settings:7", "Zürich", "true story", "[1]", "/a/1"] {
        assert_eq!(cell(text), text);
    }
    assert_eq!(cell("a;=1+1"), "\\:a\\x3b=1+1");
    assert_eq!(cell("a\r\nb"), "\\:a\\x0d\\x0ab");
    assert_eq!(cell("a;\"b\"\nc"), "\"a;\"\"b\"\"\nc\"");
}

#[test]
fn a_tsv_export_has_no_formula() {
    let line = |key: &str, value: &str| {
        check_round_trip(&[text_row(key, value)]);
        export::tsv_line(&text_row(key, value))
    };
    assert_eq!(line("k", "=1+1"), "\\:k\t\\x3d1\\x2b1\n");
    assert_eq!(line("@k", "a\t-b"), "\\:\\x40k\ta\\x09-b\n");
    assert_eq!(line("k", "a,\"=b"), "\\:k\ta,\"\\x3db\n");
    assert_eq!((line("a=b", "-5"), line("k", "[1,-2]")), ("a=b\t-5\n".to_owned(), "k\t[1,-2]\n".to_owned()));
}

#[test]
fn a_document_of_mongodb_has_its_id_as_the_key() {
    let line = r#"{"_id":{"$oid":"64b7"},"n":{"$numberLong":"5"}}"#;
    assert_eq!(read(&["t.json"], line.as_bytes()), Ok((vec![("64b7".to_owned(), line.to_owned())], vec![])));
}

#[test]
fn only_the_header_of_an_export_makes_marks_count() {
    let value = |text: &str, flags: &[&str]| read(&[&["t.csv"], flags].concat(), text.as_bytes()).unwrap();
    let one = |key: &str, value: &str| (vec![(key.to_owned(), value.to_owned())], vec![]);
    let of_value = ["--value-field", "value"];
    assert_eq!(value("key,value,type\n'1,\\:\\x41,counter\n", &of_value), one("'1", "\\:\\x41"));
    // As a spreadsheet saves it, with a column that someone has added.
    let saved = "key;value;note;ebla_type;ebla_expires_ms\r\n'1;\\:\\x41;new; Bytes;\r\n";
    assert_eq!(value(saved, &of_value), one("1", "A"));
    assert!(read(&["t.csv"], saved.as_bytes()).unwrap_err().contains("--value-field value"));
    let damaged = export::csv_header() + "a,1.2E+18,counter,\nb,v,bytes,1.8E+12\nc,v,text,\nd,\\:\\,bytes,\n";
    assert_eq!(value(&damaged, &[]), (vec![], vec![2, 3, 4, 5]));
}

/// Text with what needs care in a CSV file.
fn cell() -> impl Strategy<Value = String> {
    prop::string::string_regex("[a-c\"',;\t\n ä]{0,6}").unwrap()
}

proptest! {
    #[test]
    fn any_bytes_are_rows_or_told(file in bytes(), begin in prop::sample::select(vec![&b""[..], b"key,a\n", b"[", b"\xff\xfe"])) {
        for name in ["t.tsv", "t.csv", "t.jsonl", "t.json"] {
            // Whatever comes of it, it ends without a panic, and each row is one that a table takes.
            if let Ok((rows, _)) = rows(&[name], &[begin, &file].concat()) {
                prop_assert!(rows.iter().all(|row| row.check().is_ok()));
            }
        }
    }

    #[test]
    fn quoted_cells_come_back(cells in vec((cell(), cell()), 1..5), separator in prop::sample::select(b",;\t|".to_vec())) {
        let quoted = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
        let separator = char::from(separator);
        let mut text = format!("\"key\"{separator}\"v\"\n");
        for (at, (key, value)) in cells.iter().enumerate() {
            text += &format!("{}{separator}{}\n", quoted(&format!("{at}{key}")), quoted(value));
        }
        let want = cells.iter().enumerate().map(|(at, (key, value))| (format!("{at}{key}"), value.clone())).collect();
        prop_assert_eq!(read(&["t.csv", "--value-field", "v", "--trust-quotes"], text.as_bytes()), Ok((want, vec![])));
    }

    #[test]
    fn exported_files_come_back(stored in vec(stored_row(), 1..6)) {
        check_round_trip(&stored);
    }

    #[test]
    fn exported_lines_come_back(key in bytes(), value in bytes(), count in any::<i64>()) {
        prop_assume!(!key.is_empty());
        let (plain, hex) = (Output::new(Format::Jsonl, false), Output::new(Format::Jsonl, true));
        let row = |value| Row { key: Bytes::from(key.clone()), value, ts: Hlc(7), expires_ms: None };
        let (bytes, counter) = (row(Value::Bytes(value.clone().into())), row(Value::Counter(count)));
        let want = |value| Ok((vec![LoadedRow { key: Bytes::from(key.clone()), value, expires_ms: None, is_new: false }], vec![]));
        prop_assert_eq!(rows(&["t.tsv"], export::tsv_line(&bytes).as_bytes()), want(bytes.value.clone()));
        prop_assert_eq!(rows(&["t.jsonl"], export::json_line(&plain, &bytes).as_bytes()), want(bytes.value.clone()));
        prop_assert_eq!(rows(&["t.jsonl"], export::json_line(&hex, &bytes).as_bytes()), want(bytes.value));
        prop_assert_eq!(rows(&["t.jsonl"], export::json_line(&plain, &counter).as_bytes()), want(counter.value));
    }
}
