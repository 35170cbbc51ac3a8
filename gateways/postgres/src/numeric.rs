//! The binary format of `numeric`: digits of base 10,000, after their count, the exponent of the first, the sign and
//! the scale.

use crate::wire::{Body, invalid_binary};
use bytes::BufMut as _;
use ebla_client::Error;

const BASE: u16 = 10_000;
/// Decimal digits in a digit.
const WIDTH: usize = 4;
const SCALE_MASK: u16 = 0x3FFF;
const NEGATIVE: u16 = 0x4000;

/// The text, sign and scale of the values that are not finite. PostgreSQL sends this scale, and ignores it.
const SPECIAL: [(&str, u16, u16); 3] =
    [("NaN", 0xC000, 0), ("Infinity", 0xD000, 32), ("-Infinity", 0xF000, 32)];

/// Writes a number that the output function has printed.
pub(crate) fn put(out: &mut Vec<u8>, text: &str) {
    if let Some((_, sign, scale)) = SPECIAL.into_iter().find(|(name, ..)| *name == text) {
        return [0, 0, sign, scale].into_iter().for_each(|number| out.put_u16(number));
    }
    let (sign, text) = text.strip_prefix('-').map_or((0, text), |rest| (NEGATIVE, rest));
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let padded =
        [whole, fraction, &"0".repeat(fraction.len().next_multiple_of(WIDTH) - fraction.len())].concat();
    let digit = |group: &[u8]| group.iter().fold(0, |number, byte| 10 * number + u16::from(byte & 0xF));
    let mut digits: Vec<_> =
        padded.as_bytes().rchunks(WIDTH).rev().map(digit).skip_while(|digit| *digit == 0).collect();
    let weight =
        if digits.is_empty() { 0 } else { digits.len().wrapping_sub(1 + fraction.len().div_ceil(WIDTH)) };
    while digits.pop_if(|digit| *digit == 0).is_some() {}
    let head = [digits.len() as u16, weight as u16, sign, fraction.len() as u16];
    head.into_iter().chain(digits).for_each(|number| out.put_u16(number));
}

/// Reads a number as text. Digits beyond its scale are dropped.
pub(crate) fn text(body: &mut Body<'_>) -> Result<String, Error> {
    let (count, weight, sign, scale) = (body.u16()?, body.u16()?.cast_signed(), body.u16()?, body.u16()?);
    let digits = (0..count).map(|_| body.u16()).collect::<Result<Vec<_>, _>>()?;
    if let Some((name, ..)) = SPECIAL.into_iter().find(|(_, special, _)| *special == sign) {
        return Ok(name.to_owned());
    }
    if sign & !NEGATIVE != 0 || scale > SCALE_MASK || digits.iter().any(|digit| *digit >= BASE) {
        return Err(invalid_binary());
    }
    let mut units: Vec<_> = digits.iter().flat_map(|digit| format!("{digit:0WIDTH$}").into_bytes()).collect();
    let length = WIDTH as isize * (isize::from(weight) + 1) + scale as isize;
    units.resize(length.try_into().unwrap_or(0), b'0');
    Ok(format!("{}0{}e-{scale}", if sign == NEGATIVE { "-" } else { "" }, String::from_utf8_lossy(&units)))
}
