//! Reads and prints the integers and durations of settings.

/// Units of time in milliseconds, from the largest.
const UNITS: [(&str, f64); 6] =
    [("d", 86_400_000.0), ("h", 3_600_000.0), ("min", 60_000.0), ("s", 1_000.0), ("ms", 1.0), ("us", 0.001)];

/// A number as C writes it: decimal, octal or hexadecimal.
fn number(text: &str) -> Option<f64> {
    let text = text.trim_ascii();
    let (sign, digits) = text.strip_prefix('-').map_or((1.0, text), |digits| (-1.0, digits));
    let (digits, radix) = match digits.strip_prefix("0x") {
        Some(digits) => (digits, 16),
        None if digits.starts_with('0') && digits.bytes().all(|byte| byte.is_ascii_digit()) => (digits, 8),
        None => return text.parse().ok().filter(|number: &f64| number.is_finite()),
    };
    Some(sign * f64::from(u32::from_str_radix(digits, radix).ok()?))
}

fn rounded(number: f64) -> Option<i32> {
    (number.round_ties_even() as i64).try_into().ok()
}

pub(super) fn integer(text: &str) -> Option<i32> {
    rounded(number(text)?)
}

/// A fraction is first rounded to the next smaller unit.
pub(super) fn milliseconds(text: &str) -> Option<u32> {
    let with_unit = |(place, (unit, ms)): (usize, &(&str, f64))| {
        let total = number(text.trim_ascii_end().strip_suffix(unit)?)? * ms;
        Some(UNITS.get(place + 1).map_or(total, |(_, step)| (total / step).round_ties_even() * step))
    };
    rounded(number(text).or_else(|| UNITS.iter().enumerate().find_map(with_unit))?)?.try_into().ok()
}

/// Uses the largest unit that needs no fraction.
pub(super) fn duration_text(ms: u32) -> String {
    let total = f64::from(ms);
    let unit = UNITS.iter().find(|(_, size)| ms > 0 && total % size == 0.0);
    unit.map_or_else(|| ms.to_string(), |(unit, size)| format!("{}{unit}", total / size))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_duration_reads_back(text in "[-0-9.ex é]{0,5}(d|h|min|s|ms|us)?") {
            if let Some(ms) = milliseconds(&text) {
                prop_assert_eq!(milliseconds(&duration_text(ms)), Some(ms));
            }
        }
    }
}
