//! The keys and values of a page, one behind the other in few pieces of memory.
//!
//! With memory of its own for each, a page of a hundred rows would take two hundred allocations. A piece
//! lives as long as any of its keys and values: a caller that keeps a single row for long copies it.

use super::limits::PAGE_PIECE_BYTES;
use bytes::{Bytes, BytesMut};

/// The bytes of the rows of a page.
#[derive(Default)]
pub struct PageBytes {
    /// Space for what comes next.
    free: BytesMut,
}

impl PageBytes {
    /// A copy of `bytes`.
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        // Behind a long value much of a piece may stay unused.
        if bytes.is_empty() || bytes.len() > PAGE_PIECE_BYTES / 8 {
            return Bytes::copy_from_slice(bytes);
        }
        if self.free.capacity() < bytes.len() {
            self.free = BytesMut::with_capacity(PAGE_PIECE_BYTES);
        }
        self.free.extend_from_slice(bytes);
        self.free.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_values_stand_behind_one_another_and_stay() {
        let mut page = PageBytes::default();
        let mut rows = Vec::new();
        for at in 0..1_000_usize {
            let (key, value) = (format!("key\0{at}"), vec![at as u8; at * 7]);
            let kept = (page.copy(key.as_bytes()), page.copy(&value));
            rows.push((key, value, kept.0, kept.1));
        }
        let follows = |row: &&(String, Vec<u8>, Bytes, Bytes)| row.2.as_ptr_range().end == row.3.as_ptr();
        assert!(rows.iter().filter(follows).count() > 500);
        assert!(rows.iter().all(|(key, value, kept_key, kept)| key.as_bytes() == kept_key && value == kept));
    }
}
