//! `to_char` for dates and timestamps. DataFusion's takes `%Y`, and would return `YYYY` as it stands.

use crate::error::{Result, unsupported};
use chrono::DateTime;
use ebla_schema::Datum;

/// PostgreSQL's patterns, the longer ones first, and those of `chrono`.
const PATTERNS: [(&str, &str); 22] = [
    ("FMMonth", "%B"),
    ("FMDay", "%A"),
    ("YYYY", "%Y"),
    ("IYYY", "%G"),
    ("HH24", "%H"),
    ("HH12", "%I"),
    ("DDD", "%j"),
    ("Mon", "%b"),
    ("YY", "%y"),
    ("MM", "%m"),
    ("DD", "%d"),
    ("HH", "%I"),
    ("MI", "%M"),
    ("SS", "%S"),
    ("MS", "%3f"),
    ("US", "%6f"),
    ("IW", "%V"),
    ("ID", "%u"),
    ("Dy", "%a"),
    ("AM", "%p"),
    ("PM", "%p"),
    ("Q", "%q"),
];

pub(super) fn to_char(value: &Datum<'_>, mut pattern: &str) -> Result<Datum<'static>> {
    let time = match value {
        Datum::Date(days) => DateTime::from_timestamp(i64::from(*days) * 86_400, 0),
        Datum::Timestamp(us) => DateTime::from_timestamp_micros(*us),
        _ => None,
    };
    let (time, mut text) = (
        time.ok_or_else(|| unsupported("to_char of other values than dates and timestamps"))?,
        String::new(),
    );
    while let Some(first) = pattern.chars().next() {
        if let Some((name, format)) =
            PATTERNS.iter().find(|(name, _)| pattern.starts_with(name) && !pattern.starts_with("SSSS"))
        {
            text += &time.format(format).to_string();
            pattern = &pattern[name.len()..];
        } else if let Some((quoted, rest)) = pattern.strip_prefix('"').and_then(|rest| rest.split_once('"')) {
            text += quoted;
            pattern = rest;
        } else if first.is_ascii_alphabetic() {
            return Err(unsupported(format!("the pattern {pattern:?} in to_char")));
        } else {
            text.push(first);
            pattern = &pattern[first.len_utf8()..];
        }
    }
    Ok(Datum::Text(text.into()))
}
