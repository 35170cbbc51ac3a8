//! Helpers for the formats of this crate: varints, and what `borsh` lacks.

use crate::limits::DEPTH_MAX;
use borsh::BorshDeserialize;
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use std::cell::Cell;
use std::io::{self, Read};

/// The continuation bits of a varint of eight bytes, read as little-endian. Times from 1988 to 4253 have this length.
const EIGHT_BYTES: u64 = 0x0080_8080_8080_8080;
const HIGH_BITS: u64 = 0x8080_8080_8080_8080;

/// Most numbers are lengths of one byte, so that case is inlined.
#[inline]
pub(crate) fn put_varint(number: u64, out: &mut Vec<u8>) {
    match u8::try_from(number) {
        Ok(byte @ ..0x80) => out.push(byte),
        _ => put_long_varint(number, out),
    }
}

#[inline(never)]
fn put_long_varint(number: u64, out: &mut Vec<u8>) {
    if !(1 << 49..1 << 56).contains(&number) {
        return encode_varint(number, out);
    }
    let word = (0..8).fold(EIGHT_BYTES, |word, at| word | (number << at) & (0x7F << (8 * at)));
    out.extend_from_slice(&word.to_le_bytes());
}

#[inline]
pub(crate) fn take_varint(from: &mut &[u8]) -> Option<u64> {
    let (number, rest) = match *from {
        [byte @ ..0x80, rest @ ..] => (u64::from(*byte), rest),
        long => split_long_varint(long)?,
    };
    *from = rest;
    Some(number)
}

#[inline(never)]
fn split_long_varint(mut from: &[u8]) -> Option<(u64, &[u8])> {
    Some((decode_varint(&mut from).ok()?, from))
}

/// As [`take_varint`], but faster for a time.
#[inline]
pub(crate) fn take_time_varint(from: &mut &[u8]) -> Option<u64> {
    match from.split_first_chunk().map(|(word, rest)| (u64::from_le_bytes(*word), rest)) {
        Some((word, rest)) if word & HIGH_BITS == EIGHT_BYTES => {
            *from = rest;
            // Joins the groups of 7 bits to groups of 14, 28 and 56.
            let word = word & 0x007F_007F_007F_007F | (word & 0x7F00_7F00_7F00_7F00) >> 1;
            let word = word & 0x0000_3FFF_0000_3FFF | (word & 0x3FFF_0000_3FFF_0000) >> 2;
            Some(word & 0x0FFF_FFFF | (word >> 32) << 28)
        }
        _ => take_varint(from),
    }
}

/// The place of a length of four bytes, which is written after its content.
#[derive(Clone, Copy)]
pub(crate) struct Size(usize);

impl Size {
    pub(crate) fn reserve(out: &mut Vec<u8>) -> Self {
        out.extend_from_slice(&[0; size_of::<u32>()]);
        Self(out.len())
    }

    /// Lets the content reach to the end of `out`.
    pub(crate) fn update(self, out: &mut [u8]) {
        let length = u32::try_from(out.len() - self.0).expect("the limits of a page are far lower");
        out[self.0 - size_of::<u32>()..self.0].copy_from_slice(&length.to_le_bytes());
    }
}

/// Reads a [`Size`] and its content.
#[inline]
pub(crate) fn take_sized<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = from.split_off(..size_of::<u32>())?.try_into().ok()?;
    from.split_off(..u32::from_le_bytes(length) as usize)
}

/// Writes the length, then the bytes.
#[inline]
pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

#[inline]
pub(crate) fn take_bytes<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(from)?).ok()?;
    from.split_off(..length)
}

#[inline]
pub(crate) fn take_text<'a>(from: &mut &'a [u8]) -> Option<&'a str> {
    std::str::from_utf8(take_bytes(from)?).ok()
}

/// Reads bytes at once. `borsh` reads [`Bytes`] one by one.
pub(crate) fn bytes<R: Read>(reader: &mut R) -> io::Result<Bytes> {
    Vec::<u8>::deserialize_reader(reader).map(Bytes::from)
}

/// Reads a part of a recursive type. It refuses a depth that would overflow the stack.
pub(crate) fn nested<R: Read, T: BorshDeserialize>(reader: &mut R) -> io::Result<T> {
    thread_local!(static DEPTH: Cell<usize> = const { Cell::new(0) });
    let depth = DEPTH.get();
    if depth >= DEPTH_MAX {
        return Err(io::Error::other(format!("it has more than {DEPTH_MAX} levels")));
    }
    DEPTH.set(depth + 1);
    let part = T::deserialize_reader(reader);
    DEPTH.set(depth);
    part
}

pub(crate) fn put(value: &impl borsh::BorshSerialize, out: &mut Vec<u8>) {
    value.serialize(out).expect("a vector takes everything, and no float here is NaN");
}

pub(crate) fn encode(value: &impl borsh::BorshSerialize) -> Bytes {
    let mut bytes = Vec::new();
    put(value, &mut bytes);
    bytes.into()
}
