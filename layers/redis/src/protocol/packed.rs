//! Numbers as varints, and lists of byte strings with a varint length before each.

use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

pub(crate) fn number_bytes(number: u64) -> usize {
    encoded_len_varint(number)
}

pub(crate) fn put_number(out: &mut Vec<u8>, number: u64) {
    encode_varint(number, out);
}

#[inline(always)]
pub(crate) fn take_number(rest: &mut &[u8]) -> Option<u64> {
    // Every list ends here, and an error of `prost` allocates.
    if rest.is_empty() { None } else { decode_varint(rest).ok() }
}

/// Numbers, and then any bytes.
pub(crate) fn record(numbers: &[u64], tail: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(4 * numbers.len() + tail.len());
    numbers.iter().for_each(|number| put_number(&mut out, *number));
    out.extend_from_slice(tail);
    out
}

#[inline]
pub(crate) fn read_record<const N: usize>(mut bytes: &[u8]) -> Option<([u64; N], &[u8])> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = take_number(&mut bytes)?;
    }
    Some((numbers, bytes))
}

pub(crate) fn put(out: &mut Vec<u8>, item: &[u8]) {
    out.reserve(item.len() + 4);
    put_number(out, item.len() as u64);
    out.extend_from_slice(item);
}

#[inline(always)]
pub(crate) fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_number(rest)?).ok()?;
    rest.split_off(..length)
}

pub(crate) fn pack(items: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut out = Vec::new();
    items.into_iter().for_each(|item| put(&mut out, item.as_ref()));
    out
}

/// It ends at the first malformed item.
pub(crate) fn unpack(mut packed: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || take(&mut packed))
}
