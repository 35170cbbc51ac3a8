//! Output: tables for people, JSON with stable names for programs. Bytes that are not UTF-8 become `\xNN` (or
//! hexadecimal digits) and their object is marked.
//!
//! [`Notation`] makes the objects. The HTTP server uses it without an [`Output`].

use crate::terminal::{self, Printer};
use anyhow::Context as _;
use clap::ValueEnum;
use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use comfy_table::{ContentArrangement, Table, TableStyle};
use ebla_client::{Cell, Hlc, Row, Value, WatchChange, WatchEvent};
use ebla_kernel::text::{escape, unescape};
use ebla_proto::hex::{from_hex, to_hex};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value as Json, json, to_string};
use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write};
use std::ops::Deref;
use std::os::unix::ffi::OsStrExt as _;

/// How to print.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Format {
    /// Human-readable.
    Table,
    /// One JSON document.
    Json,
    /// One JSON object per line.
    Jsonl,
}

/// Bytes that are kept in memory before they are handed to stdout.
const BUFFER_BYTES: usize = 64 * 1024;

/// Widest cell of a table on a terminal; longer texts are cut with an ellipsis.
const CELL_CHARS_MAX: usize = 60;

/// A field of an object.
pub enum Field<'a> {
    /// Bytes that a person or a program gave.
    Bytes(&'a [u8]),
    /// A number that many readers of JSON cannot hold: its digits stand beside it as text.
    Counter(i64),
    /// What Ebla says itself.
    Other(Json),
}

impl<'a> Field<'a> {
    /// A value of a row.
    pub fn of(value: &'a Value) -> Self {
        match value {
            Value::Bytes(bytes) => Self::Bytes(bytes),
            Value::Counter(count) => Self::Counter(*count),
        }
    }
}

/// How bytes stand in texts and in JSON objects.
#[derive(Clone, Copy, Default, Debug)]
pub struct Notation {
    hex: bool,
}

/// The fields that mark an object some of whose bytes are not UTF-8.
#[derive(Serialize, JsonSchema, Default)]
pub struct Marks {
    /// Present if strings contain bytes as \xNN, because some are not UTF-8.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    escaped: bool,
    /// Only the command line has `--hex`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(skip)]
    hex: bool,
    /// The fields that differ from their bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    encoded: Option<Vec<&'static str>>,
}

/// A row.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Row")]
pub struct RowObject {
    key: String,
    /// A number for a counter; absent if only keys are read.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<RowValue>,
    /// A counter's value as a string, for JSON parsers without 64-bit integers.
    #[serde(skip_serializing_if = "Option::is_none")]
    counter: Option<String>,
    /// The cells of a row of a wide table, in place of a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cells: Option<Vec<CellObject>>,
    /// The columns of a row of a table with a schema, except those that are NULL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<serde_json::Map<String, Json>>", extend("x-user-defined" = true))]
    pub row: Option<Box<serde_json::value::RawValue>>,
    ts: String,
    /// When the row expires, in milliseconds since 1970; absent if it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
    /// True if the row ends with a lease; absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    leased: Option<bool>,
    #[serde(flatten)]
    marks: Marks,
}

impl RowObject {
    fn expiring(self, expires_ms: Option<u64>) -> Self {
        let is_leased = expires_ms == Some(ebla_client::WITH_LEASE);
        Self { expires_ms: expires_ms.filter(|_| !is_leased), leased: is_leased.then_some(true), ..self }
    }
}

/// A cell of a wide table.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Cell")]
pub struct CellObject {
    /// `FAMILY:QUALIFIER`.
    column: String,
    /// Microseconds since 1970.
    time_us: String,
    value: String,
    #[serde(flatten)]
    marks: Marks,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum RowValue {
    Text(String),
    Counter(i64),
}

/// An error. Some reasons add fields, such as `token` or `job`.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Error")]
pub struct ErrorObject<'a> {
    pub reason: &'a str,
    pub message: &'a str,
    /// Whether it is certain that nothing was changed.
    pub definite: bool,
}

/// Stdout, and how to write to it.
pub struct Output {
    out: BufWriter<Printer<Stdout>>,
    format: Format,
    notation: Notation,
    /// Objects of a list written so far.
    listed: u64,
}

impl Output {
    /// Stdout in a format.
    pub fn new(format: Format, hex: bool) -> Self {
        let out = BufWriter::with_capacity(BUFFER_BYTES, terminal::stdout());
        Self { out, format, notation: Notation { hex }, listed: 0 }
    }

    /// Whether people read it.
    pub fn is_table(&self) -> bool {
        self.format == Format::Table
    }

    /// Writes one object, or the line that says the same to people.
    pub fn one(&mut self, object: &impl Serialize, line: impl FnOnce() -> String) -> anyhow::Result<()> {
        match self.format {
            Format::Table => writeln!(self.out, "{}", line())?,
            Format::Json | Format::Jsonl => writeln!(self.out, "{}", to_string(object)?)?,
        }
        self.finish()
    }

    /// Writes bytes as they are, also to a terminal, and nothing else.
    pub fn bytes(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.finish()?;
        self.out.get_mut().exact().write_all(bytes)?;
        self.finish()
    }

    /// Writes a part of an answer, without a line end.
    pub fn part(&mut self, text: &str) -> anyhow::Result<()> {
        self.out.write_all(text.as_bytes())?;
        self.finish()
    }

    /// As `one`, where people have been told already.
    pub fn one_of_programs(&mut self, object: &impl Serialize) -> anyhow::Result<()> {
        if self.is_table() { Ok(()) } else { self.one(object, String::new) }
    }

    /// Writes a list of objects, as a table with the given columns for people.
    pub fn list(&mut self, columns: &[&str], objects: &[impl Serialize]) -> anyhow::Result<()> {
        match self.format {
            Format::Table => writeln!(self.out, "{}", table(columns, objects, fit))?,
            Format::Json => writeln!(self.out, "{}", to_string(objects)?)?,
            Format::Jsonl => {
                for object in objects {
                    writeln!(self.out, "{}", to_string(object)?)?;
                }
            }
        }
        self.finish()
    }

    /// The same, for texts that say why: none is cut, a terminal breaks them.
    pub fn list_whole(&mut self, columns: &[&str], objects: &[impl Serialize]) -> anyhow::Result<()> {
        if self.format != Format::Table {
            return self.list(columns, objects);
        }
        writeln!(self.out, "{}", table(columns, objects, one_line))?;
        self.finish()
    }

    /// Writes one object, as its fields below each other for people.
    pub fn describe(&mut self, object: &impl Serialize) -> anyhow::Result<()> {
        if self.format != Format::Table {
            return self.one(object, String::new);
        }
        let mut table = bare_table();
        for (name, value) in json!(object).as_object().into_iter().flatten() {
            table.add_row([name.clone(), text(value)]);
        }
        writeln!(self.out, "{table}")?;
        self.finish()
    }

    /// Writes the next object of a list that is too long to be held.
    pub fn stream(&mut self, object: &impl Serialize, line: impl FnOnce() -> String) -> anyhow::Result<()> {
        match (self.format, self.listed) {
            (Format::Table, _) => writeln!(self.out, "{}", line())?,
            (Format::Json, 0) => write!(self.out, "[{}", to_string(object)?)?,
            (Format::Json, _) => write!(self.out, ",\n{}", to_string(object)?)?,
            (Format::Jsonl, _) => writeln!(self.out, "{}", to_string(object)?)?,
        }
        self.listed += 1;
        Ok(())
    }

    /// Ends a streamed list.
    pub fn end_stream(&mut self) -> anyhow::Result<()> {
        match (self.format, self.listed) {
            (Format::Json, 0) => writeln!(self.out, "[]")?,
            (Format::Json, _) => writeln!(self.out, "]")?,
            (Format::Table | Format::Jsonl, _) => {}
        }
        self.finish()
    }

    /// Hands everything to stdout.
    pub fn finish(&mut self) -> anyhow::Result<()> {
        self.out.flush().context("cannot write to stdout")
    }

    /// Cuts a text so that a row stays on one line of a terminal; whole anywhere else.
    pub fn fit(&self, text: String) -> String {
        if io::stdout().is_terminal() { shorten(&text) } else { text }
    }
}

impl Deref for Output {
    type Target = Notation;

    fn deref(&self) -> &Notation {
        &self.notation
    }
}

impl Notation {
    /// With `hex`, bytes that are not UTF-8 are hexadecimal digits; otherwise `\xNN`.
    pub fn new(hex: bool) -> Self {
        Self { hex }
    }

    /// The bytes of a key or value argument.
    pub fn argument(&self, argument: &OsStr) -> bytes::Bytes {
        argument_bytes(argument, self.hex)
    }

    /// A row as an object, without its value if only keys are wanted.
    pub fn row(&self, row: &Row, keys_only: bool) -> RowObject {
        self.version(&row.key, (!keys_only).then_some(&row.value), row.ts).expiring(row.expires_ms)
    }

    /// A cell of a key as an object.
    pub fn cell(&self, key: &[u8], cell: &Cell) -> RowObject {
        self.version(key, Some(&cell.value), cell.ts).expiring(cell.expires_ms)
    }

    /// A cell of a wide table as an object.
    pub fn wide_cell(&self, cell: &ebla_wide::Cell) -> CellObject {
        let column = [cell.family.as_bytes(), b":", &cell.qualifier].concat();
        let ([column, value], marks) = self.texts([("column", &column), ("value", &cell.value)]);
        CellObject { column, time_us: cell.time_us.to_string(), value, marks }
    }

    /// A version of a row as an object.
    pub fn version(&self, key: &[u8], value: Option<&Value>, ts: Hlc) -> RowObject {
        let (bytes, count) = match value {
            Some(Value::Bytes(bytes)) => (&bytes[..], None),
            Some(Value::Counter(count)) => (&[][..], Some(*count)),
            None => (&[][..], None),
        };
        let ([key, text], marks) = self.texts([("key", key), ("value", bytes)]);
        let value = value.map(|_| count.map_or(RowValue::Text(text), RowValue::Counter));
        RowObject {
            key,
            value,
            cells: None,
            row: None,
            counter: count.map(|count| count.to_string()),
            ts: ts.0.to_string(),
            leased: None,
            expires_ms: None,
            marks,
        }
    }

    /// The byte fields of a typed object as strings, with its marks. The rules are those of [`Self::object`].
    pub fn texts<const N: usize>(&self, fields: [(&'static str, &[u8]); N]) -> ([String; N], Marks) {
        let Some((_, other)) = fields.iter().find(|(_, bytes)| std::str::from_utf8(bytes).is_err()) else {
            return (fields.map(|(_, bytes)| self.text(bytes)), Marks::default());
        };
        let texts = fields.map(|(_, bytes)| self.marked_text(bytes));
        let differing = fields.iter().zip(&texts).filter(|((_, bytes), text)| text.as_bytes() != *bytes);
        let encoded = Some(differing.map(|((name, _), _)| *name).collect());
        (texts, Marks { encoded, ..self.mark(other) })
    }

    /// The mark of an object whose only bytes are these, written with [`Self::text`].
    pub fn mark(&self, bytes: &[u8]) -> Marks {
        let is_marked = std::str::from_utf8(bytes).is_err();
        Marks { escaped: is_marked && !self.hex, hex: is_marked && self.hex, encoded: None }
    }

    /// An object whose first fields are bytes: marked when some of them are not UTF-8.
    pub fn bytes_json(&self, fields: &[(&'static str, &[u8])], others: Json) -> Json {
        let mut object =
            self.object(fields.iter().map(|(name, bytes)| (*name, Field::Bytes(bytes))).collect());
        if let (Json::Object(object), Json::Object(others)) = (&mut object, others) {
            object.extend(others);
        }
        object
    }

    /// An event of a watch as an object: type, what it is about, ts, token.
    pub fn event_json(&self, event: &WatchEvent, old: Option<&Value>) -> Json {
        let token = ("token", Field::Other(event.token.to_string().into()));
        self.object(fields_of(&event.change).into_iter().chain(old_field(old)).chain([token]).collect())
    }

    /// The same without the token.
    pub fn change_json(&self, change: &WatchChange, old: Option<&Value>) -> Json {
        self.object(fields_of(change).into_iter().chain(old_field(old)).collect())
    }

    /// Bytes as people read them.
    pub fn text(&self, bytes: &[u8]) -> String {
        match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) if self.hex => to_hex(bytes),
            Err(_) => escape(bytes),
        }
    }

    /// The value of a cell as people read it. Binary values, such as counters, have their control bytes escaped too.
    pub fn cell_text(&self, value: &[u8]) -> String {
        match std::str::from_utf8(value) {
            Ok(text) if !value.contains(&0) => text.to_owned(),
            _ if self.hex => to_hex(value),
            _ => on_one_line(value),
        }
    }

    /// A value as people read it.
    pub fn value_text(&self, value: &Value) -> String {
        match value {
            Value::Bytes(bytes) => self.text(bytes),
            Value::Counter(count) => count.to_string(),
        }
    }

    /// An object of fields. JSON has no bytes: when some are not UTF-8, the object is marked, and
    /// `encoded` names the fields that are written so. Text that would be misread under the mark is
    /// among them.
    pub fn object(&self, fields: Vec<(&'static str, Field<'_>)>) -> Json {
        let is_other =
            |field: &Field<'_>| matches!(field, Field::Bytes(bytes) if std::str::from_utf8(bytes).is_err());
        let is_marked = fields.iter().any(|(_, field)| is_other(field));
        let (mut object, mut encoded) = (Map::new(), Vec::new());
        for (name, field) in fields {
            let shown = match field {
                Field::Bytes(bytes) => {
                    let text = if is_marked { self.marked_text(bytes) } else { self.text(bytes) };
                    if is_marked && text.as_bytes() != bytes {
                        encoded.push(Json::from(name));
                    }
                    text.into()
                }
                Field::Counter(count) => {
                    object.insert(name.to_owned(), count.into());
                    object.insert("counter".to_owned(), count.to_string().into());
                    continue;
                }
                Field::Other(value) => value,
            };
            object.insert(name.to_owned(), shown);
        }
        if is_marked {
            object.insert(self.mark_name().to_owned(), true.into());
            object.insert("encoded".to_owned(), encoded.into());
        }
        object.into()
    }

    /// Bytes of a marked object: as hexadecimal digits when they are not UTF-8 or would be taken
    /// for such digits, or with everything escaped that a reader takes for an escape.
    pub fn marked_text(&self, bytes: &[u8]) -> String {
        if !self.hex {
            return escape(bytes);
        }
        match std::str::from_utf8(bytes) {
            Ok(text) if from_hex(bytes).is_none() => text.to_owned(),
            Ok(_) | Err(_) => to_hex(bytes),
        }
    }

    /// Name of the field that marks an object some of whose bytes are not UTF-8.
    fn mark_name(&self) -> &'static str {
        if self.hex { "hex" } else { "escaped" }
    }
}

/// A key or value argument as bytes; with `hex`, pairs of hexadecimal digits are read as such.
pub fn argument_bytes(argument: &OsStr, hex: bool) -> bytes::Bytes {
    let raw = argument.as_bytes();
    let decoded = if hex { from_hex(raw) } else { None };
    decoded.map_or_else(|| bytes::Bytes::copy_from_slice(raw), bytes::Bytes::from)
}

/// An argument that may be left out as bytes; then there are none.
pub fn optional_bytes(argument: Option<&OsString>, hex: bool) -> bytes::Bytes {
    argument.map(|argument| argument_bytes(argument, hex)).unwrap_or_default()
}

/// The bytes of a field of an object that [`Notation::object`] has made; none when it is no such field.
pub fn read_bytes(object: &Json, field: &str) -> Option<Vec<u8>> {
    let text = object[field].as_str()?;
    let is_encoded =
        || object["encoded"].as_array().is_some_and(|names| names.iter().any(|name| name == field));
    if object["escaped"] == true {
        unescape(text)
    } else if object["hex"] == true && is_encoded() {
        from_hex(text)
    } else {
        Some(text.as_bytes().to_vec())
    }
}

/// A number of things: `1 file`, `3 files`.
pub fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// A counter's old value is text, which keeps all of its digits.
fn old_field(old: Option<&Value>) -> Option<(&'static str, Field<'_>)> {
    let field = match old? {
        Value::Bytes(bytes) => Field::Bytes(bytes),
        Value::Counter(count) => Field::Other(count.to_string().into()),
    };
    Some(("old_value", field))
}

/// The fields of a change, in their order.
fn fields_of(change: &WatchChange) -> Vec<(&'static str, Field<'_>)> {
    let ts = |ts: Hlc| ("ts", Field::Other(ts.0.to_string().into()));
    let mut fields = vec![("type", Field::Other(type_name(change).into()))];
    match change {
        WatchChange::Set { key, value, ts: at } => {
            fields.extend([("key", Field::Bytes(key)), ("value", Field::of(value)), ts(*at)]);
        }
        WatchChange::Delete { key, ts: at, is_evicted } => {
            fields.push(("key", Field::Bytes(key)));
            fields.extend(is_evicted.then(|| ("reason", Field::Other("evicted".into()))));
            fields.push(ts(*at));
        }
        WatchChange::Expire { key, ts: at } => fields.extend([("key", Field::Bytes(key)), ts(*at)]),
        WatchChange::DeleteRange { from, to, ts: at } => {
            fields.extend([("from", Field::Bytes(from)), ("to", Field::Bytes(to)), ts(*at)]);
        }
        WatchChange::Resolved { ts: at } => fields.push(ts(*at)),
        WatchChange::Break { from, to, reason } => {
            let reason = Field::Other(reason.as_str().into());
            fields.extend([("from", Field::Bytes(from)), ("to", Field::Bytes(to)), ("reason", reason)]);
        }
    }
    fields
}

/// The word for a kind of change.
pub fn type_name(change: &WatchChange) -> &'static str {
    match change {
        WatchChange::Set { .. } => "set",
        WatchChange::Delete { .. } => "delete",
        WatchChange::Expire { .. } => "expire",
        WatchChange::DeleteRange { .. } => "delete_range",
        WatchChange::Resolved { .. } => "resolved",
        WatchChange::Break { .. } => "break",
    }
}

fn table(columns: &[&str], objects: &[impl Serialize], cell: fn(String) -> String) -> Table {
    let mut table = bare_table();
    table.set_header(columns.iter().map(|column| column.replace('_', " ")));
    for object in objects {
        let object = json!(object);
        table.add_row(columns.iter().map(|column| cell(text(&object[*column]))));
    }
    table
}

/// A cell that stays on one line of a terminal; whole anywhere else, but for its line ends.
fn fit(text: String) -> String {
    if io::stdout().is_terminal() { shorten(&text) } else { one_line(text) }
}

/// Line ends and tabs as blanks, and what else would act on a terminal as `\xNN`.
pub fn one_line(text: String) -> String {
    if !text.contains(char::is_control) {
        return text;
    }
    let shown = |character: char| match character {
        '\n' | '\t' => " ".to_owned(),
        _ if character.is_control() => format!("\\x{:02x}", u32::from(character)),
        _ => character.to_string(),
    };
    text.chars().map(shown).collect()
}

/// Bytes escaped, and control characters too.
pub fn on_one_line(bytes: &[u8]) -> String {
    let escaped = escape(bytes);
    let mut line = String::with_capacity(escaped.len());
    for character in escaped.chars() {
        if character.is_ascii_control() {
            write!(line, "\\x{:02x}", u32::from(character)).expect("a string takes everything");
        } else {
            line.push(character);
        }
    }
    line
}

fn bare_table() -> Table {
    let mut table = Table::new();
    // One line under the header; rows stand close, so that many fit on a screen.
    let style = TableStyle::new().header_separator(UTF8_HORIZONTAL_ONLY.header_separator);
    // A terminal without a size, as under `script` in CI, would get one character in each line of a cell.
    let arrangement =
        if table.width() == Some(0) { ContentArrangement::Disabled } else { ContentArrangement::Dynamic };
    table.load_style(style).set_content_arrangement(arrangement);
    table
}

/// A field as people read it.
fn text(value: &Json) -> String {
    match value {
        Json::Null => "-".to_owned(),
        Json::String(text) => text.clone(),
        Json::Bool(yes) => if *yes { "yes" } else { "no" }.to_owned(),
        Json::Number(number) => number.to_string(),
        Json::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        Json::Object(fields) => {
            fields.iter().map(|(name, value)| format!("{name}={}", text(value))).collect::<Vec<_>>().join(" ")
        }
    }
}

fn shorten(text: &str) -> String {
    let is_long = text.chars().nth(CELL_CHARS_MAX).is_some();
    let mut short = one_line(text.chars().take(CELL_CHARS_MAX).collect());
    if is_long {
        short.push('…');
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ebla_client::Hlc;

    fn row(key: &'static [u8], value: &'static [u8]) -> Row {
        Row {
            key: Bytes::from_static(key),
            value: Value::Bytes(Bytes::from_static(value)),
            ts: Hlc(u64::MAX),
            expires_ms: None,
        }
    }

    #[test]
    fn timestamps_are_strings_and_text_is_not_marked() {
        let out = Output::new(Format::Json, false);
        let json = json!(out.row(&row(b"k", "ä\\".as_bytes()), false));
        assert_eq!(json, json!({"key": "k", "value": "ä\\", "ts": "18446744073709551615"}));
    }

    #[test]
    fn other_bytes_are_escaped_and_marked() {
        let out = Output::new(Format::Json, false);
        let json = json!(out.row(&row(b"k", b"a\xff\\"), false));
        assert_eq!((&json["value"], &json["escaped"]), (&json!("a\\xff\\x5c"), &json!(true)));
        let out = Output::new(Format::Json, true);
        assert_eq!(json!(out.row(&row(b"k", b"a\xff"), false))["value"], json!("61ff"));
    }

    #[test]
    fn a_mark_is_true_of_text_that_looks_the_same() {
        let check = |hex: bool, room: &str, shown: &str, encoded: Json| {
            let out = Output::new(Format::Json, hex);
            let json = out.bytes_json(&[("room", room.as_bytes()), ("message", b"\xff")], json!({}));
            assert_eq!((&json["room"], &json["encoded"]), (&json!(shown), &encoded));
            assert_eq!(json[out.mark_name()], json!(true));
        };
        check(false, "plain", "plain", json!(["message"]));
        check(false, "C:\\x41", "C:\\x5cx41", json!(["room", "message"]));
        check(true, "plain", "plain", json!(["message"]));
        check(true, "beef", "62656566", json!(["room", "message"]));
    }

    #[test]
    fn a_cell_stays_on_its_line() {
        assert_eq!(one_line("a\tb\nc\0d\u{1b}[0m".to_owned()), "a b c\\x00d\\x1b[0m");
        assert_eq!(shorten(&"ä".repeat(CELL_CHARS_MAX + 1)).chars().count(), CELL_CHARS_MAX + 1);
    }

    #[test]
    fn a_counter_is_a_number() {
        let out = Output::new(Format::Json, false);
        let cell = Cell { value: Value::Counter(-5), ts: Hlc(1), expires_ms: None };
        assert_eq!(json!(out.cell(b"k", &cell))["value"], json!(-5));
        let cell = Cell { value: Value::Counter(i64::MAX), ts: Hlc(1), expires_ms: None };
        assert_eq!(json!(out.cell(b"k", &cell))["counter"], json!("9223372036854775807"));
    }

    #[test]
    fn arguments_are_bytes() {
        let bytes = |text: &[u8], hex| argument_bytes(OsStr::from_bytes(text), hex).to_vec();
        assert_eq!(bytes(b"\xff", false), b"\xff");
        assert_eq!(bytes(b"00ff", false), b"00ff");
        assert_eq!(bytes(b"00fF", true), [0, 255]);
        assert_eq!(bytes(b"key", true), b"key");
    }
}
