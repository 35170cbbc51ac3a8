//! A JSON object as a row. Nothing is read as a number: what stood in the file is what is stored, so
//! `1.10`, `1e400` and numbers of any length stay as they are, and so do objects and lists.

use super::member::unwrapped_key;
use super::oddity::Oddity;
use super::row::{BYTE_ORDER_MARK, LoadedRow, NO_KEY, Parsed, is_blank};
use ebla_client::Value;
use ebla_kernel::text::unescape;
use ebla_proto::hex::from_hex;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// Fields of a row that `ebla export` and `ebla range` print.
const EXPORTED: [&str; 9] =
    ["key", "value", "counter", "ts", "escaped", "hex", "encoded", "expires_ms", "leased"];

/// The object that `ebla range` adds for a table with a schema.
const TYPED: &str = "row";

/// Fields that the rows of `ebla lost show` have beside those.
const LOST: [&str; 2] = ["epoch", "seq"];

/// Fields that such a row has in place of a value when the lost write was a delete.
const DELETED: [&str; 2] = ["deleted", "deleted_to"];

/// The key of MongoDB's documents.
const DOCUMENT_KEY: &str = "_id";

/// Which field is the key, and which the value; the whole object by default.
#[derive(Clone, Debug, Default)]
pub struct Fields {
    pub key: String,
    pub value: Option<String>,
    /// Whether the table makes the keys that lines lack. In a CSV file, `key` then only finds the header.
    pub makes_keys: bool,
    /// Whether `key` is only the first column of a primary key, and so may be an empty text.
    pub has_composite_key: bool,
}

impl Fields {
    /// The row of an object; none of blanks.
    pub fn parse(&self, text: &[u8]) -> Result<Option<Parsed>, String> {
        let text = text.trim_ascii();
        let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        if is_blank(text) {
            return Ok(None);
        }
        let text = utf8(text)?;
        let object: Object<'_> = serde_json::from_str(text).map_err(|error| no_object(text, &error))?;
        let parsed = match self.exported(&object) {
            Some(row) => (row?, None),
            None => self.row(text, &object)?,
        };
        parsed.0.check()?;
        Ok(Some(parsed))
    }

    /// Whether `ebla export` or `ebla range` wrote this line.
    pub fn is_exported(&self, line: &[u8]) -> bool {
        serde_json::from_slice(line).is_ok_and(|object| self.exported(&object).is_some())
    }

    fn row(&self, text: &str, object: &Object<'_>) -> Result<Parsed, String> {
        let is_document = self.key == "key" && !self.makes_keys;
        let given = object.get(&self.key).or_else(|| object.get(DOCUMENT_KEY).filter(|_| is_document));
        let unwrapped = given.and_then(unwrapped_key);
        let key = match unwrapped.as_deref().or(given) {
            Some("\"\"") if self.has_composite_key => Cow::Borrowed(NO_KEY),
            Some(key) if key.starts_with(|c: char| c == '"' || c == '-' || c.is_ascii_digit()) => {
                text_of(key)?
            }
            Some(_) => return Err(format!("field {:?} is neither a string nor a number", self.key)),
            None if self.makes_keys => Cow::Borrowed(NO_KEY),
            None => return Err(object.lacks(&self.key, "key")),
        };
        let value = match &self.value {
            None => on_one_line(text),
            Some(field) => text_of(object.get(field).ok_or_else(|| object.lacks(field, "value"))?)?,
        };
        let is_twice = |field: &String| object.0.iter().filter(|(name, _)| name == field).nth(1).is_some();
        let is_null = |field: &String| object.get(field) == Some("null");
        let oddity = if is_twice(&self.key) || self.value.as_ref().is_some_and(is_twice) {
            Some(Oddity::FieldTwice)
        } else if self.value.as_ref().is_some_and(is_null) {
            Some(Oddity::Missing)
        } else {
            Oddity::of_text(&key, &[])
        };
        Ok((LoadedRow::new(key.into_owned(), value.into_owned()), oddity))
    }

    /// The row of an object as `ebla export` and `ebla lost show` print them; none of any other object.
    fn exported(&self, object: &Object<'_>) -> Option<Result<LoadedRow, String>> {
        let wants_these = self.key == "key" && self.value.as_deref().is_none_or(|field| field == "value");
        let is_number = |name: &&str| object.get(name).is_some_and(|text| text.parse::<u64>().is_ok());
        let is_lost = LOST.iter().all(is_number);
        let is_known = |name: &str| {
            EXPORTED.contains(&name)
                || (name == TYPED && object.get(name).is_some_and(|text| text.starts_with('{')))
                || (is_lost && (LOST.contains(&name) || DELETED.contains(&name)))
        };
        if !wants_these || !object.0.iter().all(|(name, _)| is_known(name)) {
            return None;
        }
        let string = |name| text_of(object.get(name).filter(|text| text.starts_with('"'))?).ok();
        string("ts")?.parse::<u64>().ok()?;
        let key = string("key")?;
        if object.get("value").is_none() && DELETED.iter().any(|name| object.get(name).is_some()) {
            return Some(Err("a lost delete, which is not a row: `ebla delete` repeats it".to_owned()));
        }
        if object.get("leased").is_some() {
            return Some(Err(
                "a row of a lease, whose copy would never end: `ebla set --lease` writes it".to_owned()
            ));
        }
        let value = match string("value") {
            Some(text) => marked_bytes(object, "value", &text).map(|value| Value::Bytes(value.into())),
            None => Ok(Value::Counter(counter(object.get("value")?)?)),
        };
        let expires_ms = object.get("expires_ms").and_then(|text| text.parse().ok());
        let key = marked_bytes(object, "key", &key);
        Some(key.and_then(|key| Ok(LoadedRow { key: key.into(), value: value?, expires_ms, is_new: false })))
    }
}

/// The bytes of a field of an object that Ebla has printed and marked where some are not UTF-8.
fn marked_bytes(object: &Object<'_>, field: &str, text: &str) -> Result<Vec<u8>, String> {
    let is_marked = |mark| object.get(mark) == Some("true");
    if is_marked("escaped") {
        return unescape(text).ok_or_else(|| "a backslash that does not begin \\xNN".to_owned());
    }
    if !is_marked("hex") {
        return Ok(text.as_bytes().to_vec());
    }
    let encoded = object.get("encoded").and_then(|names| serde_json::from_str::<Vec<String>>(names).ok());
    let encoded = encoded.ok_or("the file names no hexadecimal fields: create it with `ebla export`")?;
    if !encoded.iter().any(|name| name == field) {
        return Ok(text.as_bytes().to_vec());
    }
    from_hex(text).ok_or_else(|| format!("field {field:?} does not consist of hexadecimal digits"))
}

/// A counter as Ebla prints it, not any number that has its value.
fn counter(text: &str) -> Option<i64> {
    text.parse().ok().filter(|count: &i64| count.to_string() == text)
}

/// Bytes as text, or what to do when they are none.
pub fn utf8(text: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(text).map_err(|error| {
        let (at, byte) = (error.valid_up_to(), text[error.valid_up_to()]);
        format!(
            "not UTF-8: byte {} is {byte:02X}: give the file's encoding, such as --encoding windows-1252",
            at + 1
        )
    })
}

/// Why a row has no key or no value, with the fields that it has.
pub fn lacks<'a>(field: &str, role: &str, names: impl Iterator<Item = &'a str>) -> String {
    const NAMES_MAX: usize = 20;
    let mut names: Vec<_> = names.take(NAMES_MAX + 1).map(|name| format!("{name:?}")).collect();
    if names.len() > NAMES_MAX {
        names[NAMES_MAX] = "and more".to_owned();
    }
    let has = if names.is_empty() { "nothing".to_owned() } else { names.join(", ") };
    format!("no field {field:?} for the {role}: name one with --{role}-field; there is {has}")
}

/// An error without its position, which counts from the beginning of the object and not of the file.
pub fn syntax_error(error: &serde_json::Error) -> String {
    let message = error.to_string();
    message.rsplit_once(" at line ").map_or(&message[..], |(why, _)| why).to_owned()
}

fn no_object(text: &str, error: &serde_json::Error) -> String {
    let why = syntax_error(error);
    let line = if error.line() > 1 { format!("line {} of it, ", error.line()) } else { String::new() };
    let hint = if text.contains('\0') { ": if the file is UTF-16, give --encoding utf-16le" } else { "" };
    format!("not a JSON object: {why} at {line}character {}{hint}", error.column())
}

/// What a value stands for: the characters of a string, the text of anything else.
fn text_of(value: &str) -> Result<Cow<'_, str>, String> {
    if !value.starts_with('"') {
        return Ok(on_one_line(value));
    }
    let text: Text<'_> = serde_json::from_str(value).map_err(|error| no_object(value, &error))?;
    Ok(text.0)
}

/// JSON that takes several lines on one: blanks between its words go, the words stay.
fn on_one_line(json: &str) -> Cow<'_, str> {
    if !json.contains(['\n', '\r']) {
        return Cow::Borrowed(json);
    }
    let (mut is_text, mut is_escaped) = (false, false);
    let keep = |c: &char| {
        let is_kept = is_text || !c.is_ascii_whitespace();
        is_text ^= *c == '"' && !is_escaped;
        is_escaped = is_text && *c == '\\' && !is_escaped;
        is_kept
    };
    Cow::Owned(json.chars().filter(keep).collect())
}

/// The characters of a JSON string, borrowed where it has no escapes.
#[derive(serde::Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// The fields of an object in their order, each with its value as it stands in the file.
pub struct Object<'a>(Vec<(Cow<'a, str>, &'a str)>);

impl Object<'_> {
    /// The value of a field; of one that stands twice the last, as everywhere.
    pub fn get(&self, field: &str) -> Option<&str> {
        self.0.iter().rev().find(|(name, _)| name == field).map(|(_, value)| *value)
    }

    /// The bytes of a field as Ebla prints them.
    pub fn bytes(&self, field: &str) -> Result<Vec<u8>, String> {
        let value = self.get(field).filter(|value| value.starts_with('"'));
        let value = value.ok_or_else(|| format!("the field {field:?} is missing or no string: give one"))?;
        marked_bytes(self, field, &text_of(value)?)
    }

    /// The names of its fields.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| &**name)
    }

    fn lacks(&self, field: &str, role: &str) -> String {
        lacks(field, role, self.names())
    }
}

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Collect;
        impl<'de> Visitor<'de> for Collect {
            type Value = Object<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object<'de>, A::Error> {
                let mut fields = Vec::with_capacity(8);
                while let Some((name, value)) = map.next_entry::<Text<'de>, &'de RawValue>()? {
                    fields.push((name.0, value.get()));
                }
                Ok(Object(fields))
            }
        }
        deserializer.deserialize_map(Collect)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(value: Option<&str>) -> Fields {
        Fields { key: "key".to_owned(), value: value.map(str::to_owned), ..Fields::default() }
    }

    fn row(key: &str, value: &str) -> Result<Option<Parsed>, String> {
        Ok(Some((LoadedRow::new(key.to_owned(), value.to_owned()), None)))
    }

    #[test]
    fn numbers_are_stored_as_they_stood() {
        let field = fields(Some("v"));
        for text in ["1.10", "1.1", "1e400", "-0", "1E5", "12345678901234567890123", "0.10000000000000000001"]
        {
            let parsed = field.parse(format!("{{\"key\":{text},\"v\":{text}}}").as_bytes());
            assert_eq!(parsed, row(text, text));
            let inside = format!("{{\"b\":[{text}],\"a\":{text},\"a\":\"\\u00e4\"}}");
            assert_eq!(
                field.parse(format!("{{\"key\":\"k\",\"v\":{inside}}}").as_bytes()),
                row("k", &inside)
            );
        }
    }

    #[test]
    fn a_field_named_row_belongs_to_the_user_unless_it_is_an_object() {
        let line = |row| format!(r#"{{"key":"a","value":"v","ts":"17","row":{row}}}"#);
        assert_eq!(fields(None).parse(line("5").as_bytes()), row("a", &line("5")));
        assert_eq!(fields(None).parse(line("{}").as_bytes()), row("a", "v"));
    }

    #[test]
    fn strings_are_their_characters() {
        let parsed = fields(Some("v")).parse(br#"{"k\u0065y":"\u00e4\t\"","v":"\ud83d\ude00\\"}"#);
        assert_eq!(parsed, row("ä\t\"", "😀\\"));
        assert!(fields(Some("v")).parse(br#"{"key":"a","v":"\ud83d"}"#).is_err(), "half a character");
    }

    #[test]
    fn an_object_is_the_value_unless_a_field_is() {
        let whole = fields(None);
        assert_eq!(whole.parse(b" {\"key\":\"a\", \"n\":1.0} \r"), row("a", "{\"key\":\"a\", \"n\":1.0}"));
        assert_eq!(whole.parse(b"  "), Ok(None));
        assert_eq!(whole.parse(b"\xef\xbb\xbf"), Ok(None));
        assert_eq!(whole.parse(b"\x1a"), Ok(None));
        assert_eq!(
            whole.parse(b"{\n  \"key\": \"a\",\r\n  \"t\": \"\\\" \\\\\"\n}"),
            row("a", "{\"key\":\"a\",\"t\":\"\\\" \\\\\"}")
        );
        let field = fields(Some("v"));
        assert_eq!(field.parse(b"{\"key\":7,\"v\":\"x\"}"), row("7", "x"));
        assert_eq!(field.parse(b"{\"key\":\"a\",\"v\":[1, 2]}"), row("a", "[1, 2]"));
        for bad in [
            &b"{\"key\":\"a\"}"[..],
            b"{\"v\":1}",
            b"{\"key\":\"\",\"v\":1}",
            b"{\"key\":\"a\",\"v",
            b"[]",
            b"\xff\xfe",
            b"{\"key\":null,\"v\":1}",
            b"{\"key\":\"a\",\"v\":01}",
            b"{\"key\":\"a\",\"v\":NaN}",
        ] {
            assert!(field.parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn what_is_wrong_is_said_with_a_way_on() {
        let why = |text: &[u8]| fields(None).parse(text).unwrap_err();
        assert!(why(b"{\"id\":1,\"name\":2}").contains("--key-field; there is \"id\", \"name\""));
        assert!(why(b"{\"key\":\"\xe4\"}").contains("byte 9 is E4: give the file's encoding"));
        let (_, oddity) = fields(None).parse(br#"{"key":"a","key":"b"}"#).unwrap().unwrap();
        assert_eq!(oddity, Some(Oddity::FieldTwice));
        let (row, oddity) = fields(Some("v")).parse(br#"{"key":"a","v":null}"#).unwrap().unwrap();
        assert_eq!((row, oddity), (LoadedRow::new("a", "null"), Some(Oddity::Missing)));
    }

    #[test]
    fn lines_of_an_export_give_their_rows_back() {
        let json = fields(None);
        let line = br#"{"key":"a\t\\xff","value":"\\x5c\n","ts":"7","escaped":true}"#;
        let escaped = LoadedRow::new(&b"a\t\xff"[..], &b"\\\n"[..]);
        assert_eq!(json.parse(line), Ok(Some((escaped, None))));
        let counter = LoadedRow { value: Value::Counter(-5), expires_ms: Some(9), ..LoadedRow::new("a", "") };
        let line = br#"{"key":"a","value":-5,"ts":"7","expires_ms":9}"#;
        assert_eq!(json.parse(line), Ok(Some((counter, None))));
        let line = br#"{"key":"6b","value":"ff","ts":"7","hex":true,"encoded":["value"]}"#;
        assert_eq!(json.parse(line), Ok(Some((LoadedRow::new("6b", &b"\xff"[..]), None))));
        // The first release did not say which fields are digits.
        assert!(json.parse(br#"{"key":"6b","value":"ff","ts":"7","hex":true}"#).is_err());
        // So do those that `ebla lost show` prints, but for deletes.
        let line =
            br#"{"key":"a","value":"b\\xff","ts":"7","epoch":3,"seq":9,"escaped":true,"encoded":["value"]}"#;
        assert_eq!(json.parse(line), Ok(Some((LoadedRow::new("a", &b"b\xff"[..]), None))));
        for deleted in [r#""deleted":true"#, r#""deleted_to":"b""#] {
            let line = format!("{{\"key\":\"a\",{deleted},\"ts\":\"7\",\"epoch\":3,\"seq\":9}}");
            assert!(json.parse(line.as_bytes()).is_err_and(|why| why.contains("lost delete")));
        }
        // Everything else is an object of its own.
        for other in [
            r#"{"key":"a","value":1,"ts":7}"#,
            r#"{"key":"a","value":1.0,"ts":"7"}"#,
            r#"{"key":"a","value":-0,"ts":"7"}"#,
            r#"{"key":"a","value":"b","ts":"7","epoch":3}"#,
            r#"{"key":"a","value":"b","ts":"7","epoch":"3","seq":9}"#,
            r#"{"key":"a","deleted":true,"ts":"7"}"#,
        ] {
            assert_eq!(json.parse(other.as_bytes()), row("a", other));
        }
        assert_eq!(fields(Some("ts")).parse(br#"{"key":"a","value":1,"ts":"7"}"#), row("a", "7"));
    }
}
