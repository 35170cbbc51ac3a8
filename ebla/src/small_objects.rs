//! The program's allocator: mimalloc for small objects, and the system's for buffers.
//!
//! A request makes tens of small objects, and another thread often frees them. mimalloc is several times as fast at
//! that. Caches and buffers stay with the system's allocator, whose free memory `allocator.rs` bounds.

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout, System};

/// The largest small object. It covers the futures of calls, and most rows.
const SMALL_BYTES_MAX: usize = 4 * 1024;

#[global_allocator]
static ALLOCATOR: BySize = BySize;

struct BySize;

fn is_small(bytes: usize) -> bool {
    bytes <= SMALL_BYTES_MAX
}

// SAFETY: callers pass the layout with which a block was allocated, so each block returns to its own allocator.
unsafe impl GlobalAlloc for BySize {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: both have the contract of this function.
        unsafe { if is_small(layout.size()) { MiMalloc.alloc(layout) } else { System.alloc(layout) } }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe {
            if is_small(layout.size()) { MiMalloc.alloc_zeroed(layout) } else { System.alloc_zeroed(layout) }
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe {
            if is_small(layout.size()) {
                MiMalloc.dealloc(block, layout)
            } else {
                System.dealloc(block, layout)
            }
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `bytes` is a valid size for this alignment. The copy fits both blocks.
        unsafe {
            match (is_small(layout.size()), is_small(bytes)) {
                (true, true) => MiMalloc.realloc(block, layout, bytes),
                (false, false) => System.realloc(block, layout, bytes),
                _ => {
                    let moved = self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, bytes.min(layout.size()));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_keeps_its_bytes_when_it_moves_between_the_allocators() {
        let mut block = b"kept".to_vec();
        for bytes in [SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1, 1 << 20, SMALL_BYTES_MAX, 4] {
            block.reserve_exact(bytes - block.len());
            block.shrink_to(bytes);
            assert_eq!((&block[..], block.capacity()), (&b"kept"[..], bytes));
        }
    }
}
