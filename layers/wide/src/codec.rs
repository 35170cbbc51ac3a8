//! Helpers for the formats of this crate: varints, and what `borsh` lacks.

use crate::limits::DEPTH_MAX;
use borsh::BorshDeserialize;
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use std::cell::Cell;
use std::io::{self, Read};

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
    encode_varint(number, out);
}

#[inline]
pub(crate) fn take_varint(from: &mut &[u8]) -> Option<u64> {
    match from.first()? {
        ..0x80 => from.split_off_first().map(|byte| u64::from(*byte)),
        _ => take_long_varint(from),
    }
}

#[inline(never)]
fn take_long_varint(from: &mut &[u8]) -> Option<u64> {
    decode_varint(from).ok()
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
