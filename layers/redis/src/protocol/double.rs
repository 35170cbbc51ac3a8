//! Doubles as C reads and prints them.

use super::long_double::LongDouble;
use super::reply::Refusal;

pub(crate) const NOT_A_FLOAT: Refusal = Refusal::of("ERR value is not a valid float");

/// As `strtod` on all of the text, but never NaN. Bounds of scores are read so.
pub(crate) fn lenient(text: &[u8]) -> Option<f64> {
    let text = super::text(text);
    if text.is_empty() {
        return Some(0.0);
    }
    let text = text.trim_ascii_start();
    text.parse()
        .ok()
        .or_else(|| LongDouble::parse(text.as_bytes())?.to_f64())
        .filter(|number: &f64| !number.is_nan())
}

/// A score: without space, overflow or underflow.
pub(crate) fn strict(text: &[u8]) -> Result<f64, Refusal> {
    let has_magnitude =
        || text.iter().take_while(|byte| !b"eEpP".contains(byte)).any(|byte| (b'1'..=b'9').contains(byte));
    let is_plain = !text.is_empty() && text.iter().all(u8::is_ascii_graphic);
    let is_in_range = |number: &f64| number.is_finite() && *number != 0.0 || !has_magnitude();
    lenient(text).filter(|number| is_plain && is_in_range(number)).ok_or(NOT_A_FLOAT)
}

/// As `%.17g`, which reads back exactly.
pub(crate) fn exact(number: f64) -> String {
    general(number, 17)
}

/// As `%g` with so many significant digits.
pub(crate) fn general(number: f64, digits: i32) -> String {
    if digits >= 14 && number.fract() == 0.0 && (1.0..1e14).contains(&number.abs()) {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.*e}", digits as usize - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific.to_lowercase() };
    match exponent.parse::<i32>().unwrap_or(0) {
        exponent if (-4..digits).contains(&exponent) => {
            trimmed(&format!("{number:.*}", (digits - 1 - exponent) as usize)).to_owned()
        }
        exponent => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

/// Without zeros at the end of its fraction.
pub(super) fn trimmed(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}
