//! Strings as bitmaps. Bit 0 is the highest bit of the first byte, and bits beyond the end are 0.

use super::command::check_length;
use crate::protocol::{Args, Refusal, Reply, err, integer, is};
use crate::store::{Cx, Head, Kind, Result};
use std::ops::Range;

/// An offset in Redis's range, in bits. A write also has to fit the longest string.
pub(super) fn offset(argument: &[u8], unit_bits: usize) -> Result<usize> {
    let bits =
        integer(argument).ok().and_then(|count| u32::try_from(count.wrapping_mul(unit_bits as i64)).ok());
    Ok(bits.ok_or_else(|| err("bit offset is not an integer or out of range"))? as usize)
}

pub(super) fn bit(bytes: &[u8], at: usize) -> bool {
    bytes.get(at / 8).is_some_and(|byte| byte & (0x80_u8 >> (at % 8)) != 0)
}

pub(super) fn put_bit(bytes: &mut [u8], at: usize, value: bool) {
    if bit(bytes, at) != value {
        bytes[at / 8] ^= 0x80_u8 >> (at % 8);
    }
}

/// A copy of a string with at least so many bits.
pub(super) fn padded(cx: Cx, head: &Head, bits: usize) -> Result<Vec<u8>> {
    let length = head.body.len().max(bits.div_ceil(8));
    check_length(length)?;
    cx.hold(1, length)?;
    let mut bytes = head.body.to_vec();
    bytes.resize(length, 0);
    Ok(bytes)
}

pub(super) fn getbit(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let at = offset(args[2], 1)?;
    Ok(bit(&cx.open(args[1], Kind::String)?.body, at).into())
}

pub(super) fn setbit(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (at, value) = (offset(args[2], 1)?, is(args[3], "1"));
    if !value && !is(args[3], "0") {
        return Err(err("bit is not an integer or out of range").into());
    }
    let mut head = cx.open(args[1], Kind::String)?;
    let former = bit(&head.body, at);
    if former != value || at / 8 >= head.body.len() {
        let mut bytes = padded(cx, &head, at + 1)?;
        put_bit(&mut bytes, at, value);
        head.body = bytes.into();
        cx.save(&mut head, "setbit")?;
    }
    Ok(former.into())
}

/// The bits in the unit of a range.
fn unit_bits(word: Option<&[u8]>) -> Result<usize> {
    match word {
        Some(word) if is(word, "bit") => Ok(1),
        Some(word) if !is(word, "byte") => Err(Refusal::SYNTAX.into()),
        _ => Ok(8),
    }
}

/// The bits from the first to the last unit. An index before the start stands for the first unit.
fn span(bytes: &[u8], [first, last]: [i64; 2], unit_bits: usize) -> Range<usize> {
    let units = bytes.len() * 8 / unit_bits;
    let place =
        |index: i64| usize::try_from(index).unwrap_or_else(|_| units.saturating_add_signed(index as isize));
    let end = units.min(place(last) + 1);
    place(first).min(end) * unit_bits..end * unit_bits
}

pub(super) fn bitcount(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let Some(bytes) = cx.open(args[1], Kind::String)?.string() else { return Ok(Reply::Integer(0)) };
    let (first, last) = match args[2..] {
        [] => (0, -1),
        [first, last] | [first, last, _] => (integer(first)?, integer(last)?),
        _ => return Err(Refusal::SYNTAX.into()),
    };
    if first < 0 && first > last {
        return Ok(Reply::Integer(0));
    }
    let Range { start, end } = span(&bytes, [first, last], unit_bits(args.get(4).copied())?);
    cx.hold(1, bytes.len())?;
    let whole: u32 = bytes[start / 8..end / 8].iter().map(|byte| byte.count_ones()).sum();
    let in_byte_before = |end: usize| (end - end % 8..end).filter(|at| bit(&bytes, *at)).count();
    Ok((whole as usize + in_byte_before(end) - in_byte_before(start)).into())
}

pub(super) fn bitpos(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (wanted, skipped) = match integer(args[2])? {
        0 => (false, u8::MAX),
        1 => (true, 0),
        _ => return Err(err("The bit argument must be 1 or 0.").into()),
    };
    let Some(bytes) = cx.open(args[1], Kind::String)?.string() else {
        return Ok(Reply::Integer(-i64::from(wanted)));
    };
    if args.len() > 6 {
        return Err(Refusal::SYNTAX.into());
    }
    let index = |at: usize| args.get(at).copied().map(integer).transpose();
    let (first, unit_bits, last) = (index(3)?, unit_bits(args.get(5).copied())?, index(4)?);
    let span = span(&bytes, [first.unwrap_or(0), last.unwrap_or(-1)], unit_bits);
    cx.hold(1, bytes.len())?;
    let found = (span.start / 8..span.end.div_ceil(8))
        .filter(|byte| bytes[*byte] != skipped)
        .flat_map(|byte| byte * 8..(byte + 1) * 8)
        .find(|at| span.contains(at) && bit(&bytes, *at) == wanted);
    // A range without an end continues beyond the string.
    let beyond = (!wanted && last.is_none() && !span.is_empty()).then_some(span.end);
    Ok(found.or(beyond).map_or(Reply::Integer(-1), Reply::from))
}

pub(super) fn bitop(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let operation =
        ["and", "or", "xor", "not"].into_iter().find(|word| is(args[1], word)).ok_or(Refusal::SYNTAX)?;
    if operation == "not" && args.len() > 4 {
        return Err(err("BITOP NOT must be called with a single source key.").into());
    }
    let (mut bytes, mut length) = (Vec::<u8>::new(), 0_usize);
    for (at, name) in args[3..].iter().enumerate() {
        let source = cx.open(name, Kind::String)?.body;
        cx.hold(1, source.len())?;
        length = length.max(source.len());
        let intersects = operation == "and" && at > 0;
        bytes.resize(if intersects { bytes.len().min(source.len()) } else { length }, 0);
        let pairs = bytes.iter_mut().zip(source.iter().copied());
        match operation {
            _ if intersects => pairs.for_each(|(byte, other)| *byte &= other),
            "xor" => pairs.for_each(|(byte, other)| *byte ^= other),
            "not" => pairs.for_each(|(byte, other)| *byte = !other),
            _ => pairs.for_each(|(byte, other)| *byte |= other),
        }
    }
    bytes.resize(length, 0);
    if length > 0 {
        let mut head = cx.replacing(args[2], Kind::String)?;
        head.body = bytes.into();
        cx.save(&mut head, "set")?;
    } else if let Some(head) = cx.find_row(cx.key_of(args[2]))? {
        cx.delete(&head.key, b'g', "del")?;
    }
    Ok(length.into())
}
