//! Helpers for the formats of this crate: varints, and what `borsh` lacks.

use crate::limits::DEPTH_MAX;
use borsh::BorshDeserialize;
use bytes::{Buf as _, Bytes};
use std::cell::Cell;
use std::io::{self, Read};

pub(crate) fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

pub(crate) fn take_varint(from: &mut Bytes) -> Option<u64> {
    let length = from.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let number = from[..length].iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7F));
    from.advance(length);
    Some(number)
}

/// Writes the length, then the bytes.
pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

pub(crate) fn take_bytes(from: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(take_varint(from)?).ok()?;
    (length <= from.len()).then(|| from.split_to(length))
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

pub(crate) fn encode(value: &impl borsh::BorshSerialize) -> Bytes {
    borsh::to_vec(value).expect("a vector takes everything, and no float here is NaN").into()
}
