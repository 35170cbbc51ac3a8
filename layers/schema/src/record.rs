//! Splits a protobuf message into its fields. A scan spends much of its time here.

use prost::encoding::{DecodeContext, WireType, skip_field};

/// One field on the wire.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    pub(crate) number: u32,
    pub(crate) wire: WireType,
    pub(crate) bits: u64,
    pub(crate) content: &'a [u8],
    pub(crate) whole: &'a [u8],
}

/// As prost's decoder, but its caller keeps `rest` in registers.
#[inline(always)]
pub(crate) fn varint(rest: &mut &[u8]) -> Option<u64> {
    let first = u64::from(*rest.split_off_first()?);
    if first < 0x80 {
        return Some(first);
    }
    let (mut bits, mut shift) = (first & 0x7F, 7);
    loop {
        let byte = *rest.split_off_first()?;
        bits |= u64::from(byte & 0x7F) << shift;
        match (byte, shift) {
            (2.., 63) => return None,
            (..0x80, _) => return Some(bits),
            _ => shift += 7,
        }
    }
}

/// The wire type and the bits of a group or a field of 32 bits, and what follows it. With these cases inlined, the
/// frequent ones would need a jump table, which CPUs predict badly.
#[inline(never)]
fn other_field(key: u32, mut rest: &[u8]) -> Option<(WireType, u64, &[u8])> {
    match key & 7 {
        3 => {
            skip_field(WireType::StartGroup, key >> 3, &mut rest, DecodeContext::default()).ok()?;
            Some((WireType::StartGroup, 0, rest))
        }
        5 => rest
            .split_first_chunk()
            .map(|(bits, rest)| (WireType::ThirtyTwoBit, u32::from_le_bytes(*bits).into(), rest)),
        _ => None,
    }
}

#[inline(always)]
pub(crate) fn next_record<'a>(rest: &mut &'a [u8]) -> Option<Record<'a>> {
    let start = *rest;
    let key = u32::try_from(varint(rest)?).ok().filter(|key| *key >= 8)?;
    let (number, none) = (key >> 3, &start[..0]);
    let (wire, bits, content) = match key & 7 {
        0 => (WireType::Varint, varint(rest)?, none),
        1 => (WireType::SixtyFourBit, u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?), none),
        2 => {
            let length = usize::try_from(varint(rest)?).ok()?;
            (WireType::LengthDelimited, 0, rest.split_off(..length)?)
        }
        _ => {
            let (wire, bits, after) = other_field(key, rest)?;
            *rest = after;
            (wire, bits, none)
        }
    };
    Some(Record { number, wire, bits, content, whole: &start[..start.len() - rest.len()] })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use prost::encoding::{decode_key, decode_varint};

    proptest! {
        #[test]
        fn a_record_ends_where_prost_ends_it(bytes in prop::collection::vec(prop_oneof![0..24_u8, any::<u8>()], 0..14)) {
            let mut rest = &bytes[..];
            let key = decode_key(&mut rest).ok();
            let key = key.filter(|(number, wire)| skip_field(*wire, *number, &mut rest, DecodeContext::default()).is_ok());
            let ours = next_record(&mut &bytes[..]).map(|record| ((record.number, record.wire), record.whole.len()));
            prop_assert_eq!(ours, key.map(|key| (key, bytes.len() - rest.len())));
        }

        #[test]
        fn a_varint_is_that_of_prost(mut bytes in prop::collection::vec(0x80_u8.., 0..12), last in 0..4_u8) {
            bytes.push(last);
            prop_assert_eq!(varint(&mut &bytes[..]), decode_varint(&mut &bytes[..]).ok());
        }
    }
}
