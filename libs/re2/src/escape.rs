//! Escapes that stand for one character: `\n`, `\101`, `\x41`, `\x{41}`, and `\` before punctuation.

use crate::{Alphabet, Fault, eat, next_char};

const INVALID: Fault = Fault::Syntax("invalid escape sequence");

/// Reads what follows a backslash. The result may be a surrogate, which no text contains.
pub fn code_point(rest: &mut &str, alphabet: Alphabet) -> Result<u32, Fault> {
    let octal = rest.bytes().take(3).take_while(|digit| matches!(digit, b'0'..=b'7')).count();
    // A single digit other than 0 would be a backreference.
    let code = if octal > 1 || rest.starts_with('0') {
        number(rest, octal, 8)?
    } else if eat(rest, "x{") {
        let digits = rest.bytes().take_while(u8::is_ascii_hexdigit).count();
        let code = number(rest, digits, 16)?;
        eat(rest, "}").then_some(code).ok_or(INVALID)?
    } else if eat(rest, "x") {
        number(rest, 2, 16)?
    } else {
        match next_char(rest).ok_or(Fault::Syntax("trailing backslash"))? {
            'a' => 0x07,
            't' => 0x09,
            'n' => 0x0A,
            'v' => 0x0B,
            'f' => 0x0C,
            'r' => 0x0D,
            other if other.is_ascii() && !other.is_ascii_alphanumeric() => other.into(),
            _ => return Err(INVALID),
        }
    };
    if code <= alphabet.last().into() { Ok(code) } else { Err(INVALID) }
}

fn number(rest: &mut &str, length: usize, radix: u32) -> Result<u32, Fault> {
    let (digits, after) = rest.split_at_checked(length).ok_or(INVALID)?;
    *rest = after;
    u32::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+')).ok_or(INVALID)
}
