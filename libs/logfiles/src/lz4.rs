//! Whether bytes are a block of LZ4 as the engine writes it: the decoded length (4 LE), then sequences of
//! literals and copies. Nothing is decoded. A flipped bit in a batch's header can call plain entries
//! compressed, and no checksum covers it.

const LENGTH_BYTES: usize = 4;
/// Shortest copy.
const COPY_MIN: usize = 4;
/// A length of this in a token continues in the bytes behind it.
const LONGER: usize = 15;

/// Whether `bytes` decode to the length that they name.
pub fn is_block(bytes: &[u8]) -> bool {
    let Some((length, mut rest)) = bytes.split_first_chunk::<LENGTH_BYTES>() else { return false };
    decoded_length(&mut rest) == Some(u32::from_le_bytes(*length) as usize)
}

fn decoded_length(rest: &mut &[u8]) -> Option<usize> {
    let mut decoded = 0_usize;
    loop {
        let token = usize::from(take_byte(rest)?);
        let literals = length(token >> 4, rest)?;
        *rest = rest.get(literals..)?;
        decoded = decoded.checked_add(literals)?;
        // The last sequence has no copy.
        if rest.is_empty() {
            return Some(decoded);
        }
        let back = usize::from(u16::from_le_bytes([take_byte(rest)?, take_byte(rest)?]));
        if !(1..=decoded).contains(&back) {
            return None;
        }
        decoded = decoded.checked_add(COPY_MIN + length(token & 0xF, rest)?)?;
    }
}

fn length(begun: usize, rest: &mut &[u8]) -> Option<usize> {
    let mut length = begun;
    let mut more = begun == LONGER;
    while more {
        let byte = take_byte(rest)?;
        length = length.checked_add(usize::from(byte))?;
        more = byte == u8::MAX;
    }
    Some(length)
}

fn take_byte(rest: &mut &[u8]) -> Option<u8> {
    let (first, behind) = rest.split_first()?;
    *rest = behind;
    Some(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_told_from_other_bytes() {
        // `abc`, then 13 bytes copied from 3 back, then `xyz`.
        let block = |length: u8| [&[length, 0, 0, 0, 0x39][..], b"abc", &[3, 0, 0x30], b"xyz"].concat();
        assert!(is_block(&block(19)));
        assert!(!is_block(&block(18)));
        for other in [&b""[..], &[0; 3], &[1; 1_000], &[0xFF; 100], &block(19)[..9]] {
            assert!(!is_block(other), "{other:?}");
        }
    }
}
