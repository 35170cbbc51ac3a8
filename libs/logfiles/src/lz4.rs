//! Whether bytes are an LZ4 block as the engine writes it: the decoded length (4 LE), then the block. A flipped
//! bit in a batch's header can call plain entries compressed, and no checksum covers it.

use lz4_flex::block::{DecompressError, decompress_into};

/// The first buffer is this many times the size of the block. Most blocks fit into it.
const RATIO_USUAL: usize = 8;

/// Whether `bytes` decode to the length that they name.
pub fn is_block(bytes: &[u8]) -> bool {
    decodes(bytes, &mut Vec::new())
}

/// The length may be damaged, so it does not size the buffer. The buffer grows as the decoder fills it.
fn decodes(bytes: &[u8], buffer: &mut Vec<u8>) -> bool {
    let Some((length, block)) = bytes.split_first_chunk() else { return false };
    let length = u32::from_le_bytes(*length) as usize;
    let mut size = block.len().saturating_mul(RATIO_USUAL);
    loop {
        buffer.resize(size.min(length), 0);
        match decompress_into(block, buffer) {
            Ok(decoded) => return decoded == length,
            Err(DecompressError::OutputTooSmall { .. }) if size < length => size = size.saturating_mul(2),
            Err(_) => return false,
        }
    }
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

    #[test]
    fn the_buffer_follows_the_block_and_not_its_length() {
        let mut block = lz4_flex::block::compress_prepend_size(&vec![7; 1 << 20]);
        assert!(block.len() * RATIO_USUAL < 1 << 20 && is_block(&block));
        for bit in 0..32 {
            block[bit / 8] ^= 1 << (bit % 8);
            let mut buffer = Vec::new();
            assert!(!decodes(&block, &mut buffer), "bit {bit}");
            assert!(buffer.len() <= 2 << 20, "bit {bit}: {} bytes", buffer.len());
            block[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
