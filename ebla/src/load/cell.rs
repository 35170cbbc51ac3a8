//! Reads a CSV cell for its column. What could be two values is refused, and so is a value that would lose digits.
//!
//! A cell of an SQL table is read as `COPY` does, unless spreadsheets give its text another meaning.

use super::oddity::Oddity;
use ebla_proto::hex::from_hex;
use ebla_schema::{CellStyle, Column, Datum, Type};
use ebla_sql::LoadTarget;

/// Words that other programs write for a missing value.
const NULL_MARKS: [&str; 5] = ["NULL", "\\N", "NA", "N/A", "#N/A"];

/// The significant digits that the exact decimal of a float can have.
const FLOAT_DIGITS_MAX: usize = 767;

/// How a file writes its cells.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    pub sheet: CellStyle,
    /// Whether only the separator suggests the decimal point. That does not settle `1,250`.
    pub assumes_point: bool,
    /// Whether binary values are hexadecimal, and not base64. None if that is not known.
    pub has_hex: Option<bool>,
    /// Whether a value may lose digits.
    pub rounds: bool,
    /// Whether an empty cell is an empty text.
    pub keeps_empty: bool,
    /// Whether the table is one of SQL.
    pub follows_copy: bool,
}

/// A value, and what is odd about it.
type Read = (Datum<'static>, Option<Oddity>);

/// The value of a cell that is not NULL.
pub fn read(text: &str, column: &Column, style: Style) -> Result<Read, String> {
    let kind = &column.kind;
    if kind.is_number() && style.assumes_point && text.contains(',') {
        Datum::from_cell(text, kind, CellStyle::default())?;
    }
    if *kind == Type::Bytea
        && let Some(read) = binary(text, column, style)?
    {
        return Ok(read);
    }
    let (value, oddity) = match text {
        _ if style.follows_copy => as_copy(text, column, style.sheet)?,
        "" if kind.is_string() && style.keeps_empty => (Datum::Text("".into()), None),
        _ => (Datum::from_cell(text, kind, style.sheet)?, None),
    };
    check_digits(text, &value, kind, style)?;
    Ok((value, oddity))
}

/// With a note if `COPY` gives another value.
fn as_copy(text: &str, column: &Column, style: CellStyle) -> Result<Read, String> {
    let kind = &column.kind;
    let is_unambiguous = match kind {
        Type::Date | Type::Timestamp | Type::Timestamptz => {
            // A word such as `epoch` has no order of day and month.
            !text.contains(|c: char| c.is_ascii_digit())
                || text.trim_start().bytes().take_while(u8::is_ascii_digit).count() >= "2026".len()
        }
        _ if kind.is_number() => style.has_decimal_comma == Some(false),
        _ => !matches!(kind.element(), Type::Struct(_)),
    };
    let of_sheet = || Datum::from_cell(text, kind, style);
    let Some(copied) = is_unambiguous.then(|| LoadTarget::parse(text, column)).flatten() else {
        return Ok((of_sheet()?, None));
    };
    // Files rely on base64 and on the offset of a timestamp, which `COPY` ignores. Rounding changes less than a second.
    let differs = |own: &Datum<'static>| match (own, &copied) {
        (Datum::Timestamp(own), Datum::Timestamp(copied)) => own.abs_diff(*copied) > 1_000_000,
        _ => !text.is_empty() && *own != copied,
    };
    let own =
        matches!(kind, Type::Bytea | Type::Timestamp).then(of_sheet).and_then(Result::ok).filter(differs);
    Ok(own.map_or((copied, None), |own| (own, Some(Oddity::UnlikeCopy(column.name.clone())))))
}

/// The digits of `0x89AB` and `X'89AB'`, as SQL Server, MySQL and SQLite write bytes.
fn marked_digits(text: &str) -> Option<&str> {
    let quoted = || text.strip_prefix(['X', 'x'])?.strip_prefix('\'')?.strip_suffix('\'');
    text.strip_prefix("0x")
        .or_else(|| text.strip_prefix("0X"))
        .or_else(quoted)
        .filter(|digits| is_hex(digits))
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The bytes of a text that is hexadecimal by its mark or by the user's word.
pub fn hexadecimal(text: &str, style: Style) -> Option<Vec<u8>> {
    let digits = marked_digits(text).filter(|_| style.has_hex != Some(false));
    digits.or((style.has_hex == Some(true)).then_some(text)).and_then(from_hex)
}

/// None unless the cell is hexadecimal, or the user has said what it is.
fn binary(text: &str, column: &Column, style: Style) -> Result<Option<Read>, String> {
    let text = text.trim();
    if text.is_empty() || text.starts_with("\\x") || NULL_MARKS.contains(&text) {
        return Ok(None);
    }
    let base64 = || Datum::parse(text, &Type::Bytea).map(Datum::into_owned);
    match (hexadecimal(text, style), style.has_hex) {
        (Some(bytes), said) => {
            // A long run of such digits is no accident.
            let may_be_base64 = said.is_none() && text.len() <= 8 && base64().is_some();
            Ok(Some((
                Datum::Bytes(bytes.into()),
                may_be_base64.then(|| Oddity::ReadAsHex(column.name.clone())),
            )))
        }
        (None, Some(true)) => Err("is not pairs of hexadecimal digits: correct it".to_owned()),
        (None, Some(false)) => {
            base64().map(|value| Some((value, None))).ok_or("is not base64: correct it".into())
        }
        (None, None) if is_hex(text) || marked_digits(text).is_some() => {
            Err("could be hexadecimal or base64: give --binary hex or --binary base64".to_owned())
        }
        (None, None) => Ok(None),
    }
}

/// Whether a value of this type can have fewer digits than its text.
pub fn may_round(kind: &Type) -> bool {
    let kind = kind.element();
    matches!(kind, Type::Decimal(..) | Type::Numeric | Type::Real | Type::Double | Type::Date)
        || has_clock(kind)
}

fn has_clock(kind: &Type) -> bool {
    matches!(kind, Type::Time | Type::Timestamp | Type::Timestamptz | Type::Interval)
}

/// Refuses a value that lacks digits of its text, or its time of day, unless the user allows that.
pub fn check_digits(text: &str, value: &Datum<'_>, kind: &Type, style: Style) -> Result<(), String> {
    if style.rounds || value.is_null() || !may_round(kind) {
        return Ok(());
    }
    let stored = value.text(kind);
    let differs = |(text, stored): (&str, &str)| is_rounded(text, stored, kind.element(), style.sheet);
    let is_changed = match kind {
        Type::Array(_) => elements(text).zip(elements(&stored)).any(differs),
        _ => differs((text, &stored)),
    };
    if is_changed {
        return Err("would lose digits or a time of day: widen its type, or give --round".to_owned());
    }
    Ok(())
}

/// The elements of an array of numbers or times, in JSON or as PostgreSQL writes it.
fn elements(array: &str) -> impl Iterator<Item = &str> {
    let without_bounds = array.rsplit('=').next().unwrap_or_default();
    without_bounds
        .split(',')
        .map(|element| element.trim_matches(|c: char| c.is_whitespace() || "{}[]\"".contains(c)))
}

/// The significant digits of a number, whatever its decimal sign and exponent.
fn digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(|c: char| !c.is_ascii_digit(), "").trim_matches('0').to_owned()
}

fn is_rounded(text: &str, stored: &str, kind: &Type, style: CellStyle) -> bool {
    fn fraction(text: &str) -> &str {
        let rest = text.rsplit_once('.').map_or("", |(_, rest)| rest);
        rest[..rest.bytes().take_while(u8::is_ascii_digit).count()].trim_end_matches('0')
    }
    if *kind == Type::Date {
        return text.contains(':') && Datum::from_cell(text, kind, style).is_err();
    }
    if has_clock(kind) {
        let given = text.split_once(':').map_or("", |(_, clock)| fraction(clock));
        return !given.is_empty() && given != fraction(stored);
    }
    let given = digits(text);
    let is_decimal = !text.contains(|c: char| c.is_ascii_alphabetic() && !"eE".contains(c));
    // Some programs print more digits of a float than its shortest text has.
    let is_longer_text = || {
        let float = match kind {
            Type::Real => stored.parse::<f32>().ok().map(f64::from),
            Type::Double => stored.parse().ok(),
            _ => None,
        };
        let places = given.len().saturating_sub(1).min(FLOAT_DIGITS_MAX);
        float.is_some_and(|float| digits(&format!("{float:.places$e}")) == given)
    };
    is_decimal && given != digits(stored) && !is_longer_text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_value_of_copy_or_a_note() {
        let mut style = Style { assumes_point: true, follows_copy: true, ..Style::default() };
        style.sheet.has_decimal_comma = Some(false);
        for (text, kind, expected) in [
            ("", Type::Text, Some(("\"\"", false))),
            ("NULL", Type::Text, Some(("\"NULL\"", false))),
            ("", Type::Bytea, Some(("\"\"", false))),
            ("", Type::Integer, Some(("null", false))),
            ("1,250", Type::Integer, None),
            ("1,250", Type::Numeric, None),
            ("1.250", Type::Numeric, Some(("\"1.250\"", false))),
            ("1,250,000", Type::Integer, Some(("1250000", false))),
            ("16777217", Type::Real, None),
            ("0.100000001", Type::Real, Some(("0.1", false))),
            ("9007199254740993", Type::Double, None),
            ("0.10000000000000001", Type::Double, Some(("0.1", false))),
            ("1.0050", Type::Decimal(6, 2), None),
            ("150e-2", Type::Decimal(6, 2), Some(("\"1.50\"", false))),
            ("01/02/2026", Type::Date, None),
            ("epoch", Type::Date, Some(("\"1970-01-01\"", false))),
            ("today", Type::Date, None),
            ("NA", Type::Date, Some(("null", false))),
            ("2026-03-01 00:00:00", Type::Date, Some(("\"2026-03-01\"", false))),
            ("2026-03-01 10:00:00", Type::Date, None),
            ("YWJj", Type::Bytea, Some(("\"YWJj\"", true))),
            ("0x6162636465", Type::Bytea, Some(("\"YWJjZGU=\"", false))),
            ("X'616263'", Type::Bytea, Some(("\"YWJj\"", false))),
            ("61626364", Type::Bytea, None),
            ("0x61626", Type::Bytea, None),
            ("2026-01-01T12:00:00+02:00", Type::Timestamp, Some(("\"2026-01-01T10:00:00Z\"", true))),
            ("2026-01-01 12:00:00.1234561", Type::Timestamp, None),
        ] {
            let read = read(text, &Column::new("c", kind.clone()), style).ok();
            let read = read.map(|(value, note)| (value.json(&kind), note.is_some()));
            assert_eq!(read, expected.map(|(json, has_note)| (json.to_owned(), has_note)), "{text}");
        }
    }
}
