//! Values from the cells of a spreadsheet. What could mean two things is refused.

use crate::column::Type;
use crate::datum::Datum;
use chrono::{NaiveDate, NaiveTime};

/// What programs write for a missing value.
const NULLS: [&str; 6] = ["", "null", "\\N", "NA", "N/A", "#N/A"];

/// Signs that separate thousands, and nothing else.
const GROUPING: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// How a file writes what could be read in two ways.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct CellStyle {
    /// Whether `1,234` is a fraction and `1.234` is not; none if that is not known.
    pub has_decimal_comma: Option<bool>,
    /// Whether `01/02/2026` is in February; none if that is not known.
    pub has_day_first: Option<bool>,
}

impl Datum<'static> {
    /// Reads a cell. An empty one is NULL.
    ///
    /// # Errors
    /// With what is wrong, and what to do.
    pub fn from_cell(cell: &str, kind: &Type, style: CellStyle) -> Result<Self, String> {
        if kind.is_string() && !cell.is_empty() {
            return Ok(Self::Text(cell.to_owned().into()));
        }
        let cell = cell.trim();
        if is_plain(cell, kind, style)
            && let Some(datum) = Datum::parse(cell, kind)
        {
            return Ok(datum.into_owned());
        }
        let text = match kind {
            _ if NULLS.iter().any(|null| cell.eq_ignore_ascii_case(null)) => return Ok(Self::Null),
            Type::Array(_) | Type::Struct(_) => {
                return Datum::from_json(cell, kind).map(Datum::into_owned).ok_or_else(|| kind.expectation());
            }
            Type::Smallint | Type::Integer | Type::Bigint
                if cell.contains(['E', 'e']) && cell.contains('+') =>
            {
                return Err(
                    "has lost digits in a spreadsheet: format the column as a number, and save it again"
                        .to_owned(),
                );
            }
            Type::Smallint | Type::Integer | Type::Bigint => {
                number(cell, style)?.filter(|text| !text.ends_with(".000"))
            }
            Type::Real | Type::Double | Type::Decimal(..) | Type::Numeric => number(cell, style)?,
            Type::Date => time(cell, style)?
                .map(|text| text.trim_end_matches('Z').trim_end_matches("T00:00:00").to_owned()),
            Type::Timestamp | Type::Timestamptz => time(cell, style)?,
            Type::Time => Some(clock(cell)),
            _ => Some(cell.to_owned()),
        };
        text.and_then(|text| Datum::parse(&text, kind).map(Datum::into_owned))
            .ok_or_else(|| kind.expectation())
    }
}

/// Whether a cell needs no conversion, if it parses as it is.
fn is_plain(cell: &str, kind: &Type, style: CellStyle) -> bool {
    let (whole, fraction) = cell.split_once('.').unwrap_or((cell, ""));
    let are_digits =
        whole.trim_start_matches('-').bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    matches!(kind, Type::Date | Type::Timestamp | Type::Timestamptz)
        || (kind.is_number() && are_digits && fraction.len() != 3 && style.has_decimal_comma != Some(true))
}

/// Turns `-$1,234.50`, `(12)` or `1.234,50 €` into plain digits.
fn number(cell: &str, style: CellStyle) -> Result<Option<String>, String> {
    let cell = cell.replace(['$', '€', '£', '¥'], "");
    let cell = cell.trim();
    let negated = cell.strip_prefix(['-', '−']).or_else(|| cell.strip_prefix('(')?.strip_suffix(')'));
    let (sign, digits) = negated.map_or(("", cell), |digits| ("-", digits.trim()));
    let with_point = |point: char, thousands: char| {
        let (whole, fraction) = digits.split_at(digits.find(point).unwrap_or(digits.len()));
        let groups: Vec<_> = whole.split(|c| c == thousands || GROUPING.contains(&c)).collect();
        let is_grouped = (1..=3).contains(&groups[0].len())
            && !whole.starts_with('0')
            && groups[1..].iter().all(|group| group.len() == 3);
        let is_number = (groups.len() == 1 || is_grouped) && fraction.matches(['.', ',']).count() <= 1;
        is_number.then(|| format!("{sign}{}{}", groups.concat(), fraction.replace(',', ".")))
    };
    match (with_point('.', ','), with_point(',', '.'), style.has_decimal_comma) {
        (Some(point), Some(comma), None) if point != comma => {
            Err("could have a decimal point or a decimal comma: give --decimal point or --decimal comma"
                .to_owned())
        }
        // With the wrong sign, cells such as `1,125` would be off by a factor of 1,000.
        (None, Some(text), Some(false)) if text.parse::<f64>().is_ok() => {
            Err("has a decimal comma: load the whole file again with --decimal comma".to_owned())
        }
        (Some(text), None, Some(true)) if text.parse::<f64>().is_ok() => {
            Err("has a decimal point: load the whole file again with --decimal point".to_owned())
        }
        (point, comma, Some(true)) => Ok(comma.or(point)),
        (point, comma, None | Some(false)) => Ok(point.or(comma)),
    }
}

/// Turns a date with an optional time into ISO 8601.
fn time(cell: &str, style: CellStyle) -> Result<Option<String>, String> {
    let formats = [
        "%Y-%m-%d",
        "%Y/%m/%d",
        "%Y.%m.%d",
        "%d.%m.%Y",
        "%d/%m/%Y",
        "%m/%d/%Y",
        "%d-%m-%Y",
        "%m-%d-%Y",
        "%d %B %Y",
        "%d-%B-%Y",
        "%B %d, %Y",
        "%B %d %Y",
    ];
    let fits = |format: &&&str| {
        !format.contains("%m")
            || style.has_day_first.is_none_or(|is_day| !format.starts_with(if is_day { "%m" } else { "%d" }))
    };
    let readings =
        formats.iter().filter(fits).filter_map(|format| NaiveDate::parse_and_remainder(cell, format).ok());
    // A year of two digits could be the day, or lie in another century.
    let mut readings = readings.filter(|(date, _)| cell.contains(&date.format("%Y").to_string()));
    let Some((date, rest)) = readings.next() else { return Ok(None) };
    if readings.any(|(other, _)| other != date) {
        return Err("could have the day or the month first: give --dates dmy or --dates mdy".to_owned());
    }
    Ok(Some(match rest.trim_start_matches([' ', ',', 'T']) {
        "" => date.to_string(),
        rest => format!("{date}T{}", clock(rest)),
    }))
}

fn clock(text: &str) -> String {
    let time = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"]
        .iter()
        .find_map(|format| NaiveTime::parse_from_str(text, format).ok());
    time.map_or_else(|| text.to_owned(), |time| time.to_string())
}
