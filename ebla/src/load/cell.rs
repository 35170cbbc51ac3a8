//! Reads a CSV cell as `COPY` does, unless spreadsheets give its text another meaning.

use super::oddity::Oddity;
use ebla_schema::{CellStyle, Column, Datum, Type};
use ebla_sql::LoadTarget;

/// The value of a cell that is not NULL, with a note if `COPY` gives another one.
pub fn read(
    text: &str,
    column: &Column,
    style: CellStyle,
) -> Result<(Datum<'static>, Option<Oddity>), String> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_value_of_copy_or_a_note() {
        let mut style = CellStyle::default();
        style.has_decimal_comma = Some(false);
        for (text, kind, expected) in [
            ("", Type::Text, Some(("\"\"", false))),
            ("", Type::Bytea, Some(("\"\"", false))),
            ("", Type::Integer, Some(("null", false))),
            ("1,234", Type::Integer, Some(("1234", false))),
            ("01/02/2026", Type::Date, None),
            ("epoch", Type::Date, Some(("\"1970-01-01\"", false))),
            ("today", Type::Date, None),
            ("NA", Type::Date, Some(("null", false))),
            ("YWJj", Type::Bytea, Some(("\"YWJj\"", true))),
            ("2026-01-01T12:00:00+02:00", Type::Timestamp, Some(("\"2026-01-01T10:00:00Z\"", true))),
        ] {
            let read = read(text, &Column::new("c", kind.clone()), style).ok();
            let read = read.map(|(value, note)| (value.json(&kind), note.is_some()));
            assert_eq!(read, expected.map(|(json, has_note)| (json.to_owned(), has_note)), "{text}");
        }
    }
}
