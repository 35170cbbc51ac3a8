//! `hashtext`, with which applications make keys for advisory locks. It is a variant of Bob Jenkins's lookup3.

use crate::Function;
use ebla_schema::Datum;

/// The golden ratio, plus a constant of PostgreSQL.
const INITIAL: u32 = 0x9e37_79b9 + 3_923_095;
const MIX_ROTATIONS: [u32; 6] = [4, 6, 8, 16, 19, 4];
const FINAL_ROTATIONS: [u32; 7] = [14, 11, 25, 16, 4, 14, 24];

pub(super) fn functions() -> Vec<Function> {
    vec![Function::scalar("hashtext(text) int4", |call| {
        Ok(Datum::Integer(hash(call.text(0)?.as_bytes()).cast_signed().into()))
    })]
}

fn add(state: [u32; 3], block: &[u8; 12]) -> [u32; 3] {
    std::array::from_fn(|index| state[index].wrapping_add(u32::from_le_bytes(block.as_chunks().0[index])))
}

fn hash(bytes: &[u8]) -> u32 {
    let ((blocks, rest), mut last) = (bytes.as_chunks(), [0; 12]);
    let mix = |[a, b, c]: [u32; 3], by| [b, c.wrapping_add(b), a.wrapping_sub(c) ^ c.rotate_left(by)];
    let finish = |[a, b, c]: [u32; 3], by| [b, (c ^ b).wrapping_sub(b.rotate_left(by)), a];
    let start = [INITIAL.wrapping_add(bytes.len() as u32); 3];
    let state =
        blocks.iter().fold(start, |state, block| MIX_ROTATIONS.into_iter().fold(add(state, block), mix));
    last[..rest.len()].copy_from_slice(rest);
    // The lowest byte of the third word stays free.
    last[8..].rotate_right(1);
    FINAL_ROTATIONS.into_iter().fold(add(state, &last), finish)[1]
}
