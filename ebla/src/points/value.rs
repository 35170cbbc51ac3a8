//! The value of a point is a 64-bit float. A number that would read back as another one is refused.

use crate::parse::float;

/// A number in decimal notation. A fraction is rounded to the nearest float, but no whole number is.
pub fn number(text: &str) -> Result<f64, String> {
    let number = float(text)?;
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    if number == 0.0 && mantissa.contains(|digit: char| ('1'..='9').contains(&digit)) {
        return Err("too small for a 64-bit floating-point number: give 0, or at least 5e-324".to_owned());
    }
    let digits = text.trim_start_matches(['+', '-']).trim_start_matches('0');
    let is_whole = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    // Programs print a large float exactly, or as its shortest digits and zeros.
    if is_whole && format!("{:.0}", number.abs()) != digits && number.abs().to_string() != digits {
        return Err(rounded(text));
    }
    Ok(number)
}

/// A number that its sender calls an integer.
pub fn integer(whole: i128) -> Result<f64, String> {
    let number = whole as f64;
    if number as i128 == whole { Ok(number) } else { Err(rounded(&whole.to_string())) }
}

fn rounded(text: &str) -> String {
    format!(
        "a 64-bit floating-point number cannot hold the integer {text}: write {text}.0 to have it rounded"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_integer_is_rounded() {
        for text in [
            "9007199254740992",
            "1152921504606846976",
            "1152921504606847000",
            "9007199254740993.0",
            "-0",
            "0e9",
        ] {
            assert!(number(text).is_ok(), "{text}");
        }
        for text in ["9007199254740993", "-9007199254740993", "1e-999"] {
            assert!(number(text).is_err(), "{text}");
        }
        assert!(integer(1 << 60).is_ok() && integer(u64::MAX.into()).is_err());
    }
}
