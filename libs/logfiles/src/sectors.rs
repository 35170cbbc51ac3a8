//! The traces that a power cut leaves of a write, and those that it cannot leave.
//!
//! A disk writes a sector whole or not at all. Files of logs grow into new space, so a sector that
//! was not written reads as zeros. A write that was cut short therefore has a sector of zeros
//! somewhere; one that is unreadable without any was written whole, and has changed since.

/// The unit that disks write, the smallest there is.
const SECTOR_BYTES: usize = 512;

/// Fewer zeros stand at the beginning of what was written, too: the upper bytes of a length.
const ZEROS_MIN: usize = 8;

/// Whether a sector of `bytes`, which stand at `offset` of their file, was not written. The sector that
/// they end in is left out: what stands behind them in it is there.
pub(crate) fn has_unwritten(bytes: &[u8], offset: usize) -> bool {
    let Some((head, rest)) = bytes.split_at_checked(SECTOR_BYTES - offset % SECTOR_BYTES) else {
        return false;
    };
    let is_unwritten = |part: &[u8]| part.len() >= ZEROS_MIN && part.iter().all(|byte| *byte == 0);
    is_unwritten(head) || rest.as_chunks::<SECTOR_BYTES>().0.iter().any(|sector| is_unwritten(sector))
}

/// A length behind which `bytes` has only zeros. It is less than a sector too long.
pub(crate) fn written_len(mut bytes: &[u8]) -> usize {
    while let Some(before) = bytes.strip_suffix(&[0; SECTOR_BYTES]) {
        bytes = before;
    }
    bytes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zeros_at_the_end_count_as_space_allocated_ahead() {
        let mut bytes = vec![0; 4 * SECTOR_BYTES];
        assert_eq!(written_len(&bytes), 0);
        bytes[2 * SECTOR_BYTES] = 1;
        assert_eq!(written_len(&bytes), 3 * SECTOR_BYTES);
    }

    #[test]
    fn a_sector_of_zeros_was_not_written() {
        let mut bytes = vec![1; 2_000];
        assert!(!has_unwritten(&bytes, 100));
        // Sectors of the file begin at 412, 924 and 1,436 here.
        bytes[900..1_430].fill(0);
        assert!(!has_unwritten(&bytes, 100), "zeros that do not fill a sector were written");
        bytes[924..1_436].fill(0);
        assert!(has_unwritten(&bytes, 100));
        assert!(!has_unwritten(&bytes, 0));
        let mut bytes = vec![1; 2_000];
        bytes[..412].fill(0);
        assert!(has_unwritten(&bytes, 100), "the rest of a sector that was written before");
        let mut bytes = vec![1; 2_000];
        bytes[1_436..].fill(0);
        assert!(has_unwritten(&bytes, 100));
        assert!(!has_unwritten(&bytes[..1_900], 100));
    }
}
