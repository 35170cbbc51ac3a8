//! Prefetching of memory, for the row cache and the range cache.

/// A line of the processor's caches.
pub(super) const LINE_BYTES: usize = 64;

/// Asks the processor to fetch the memory of `value` into its caches, and does not wait for it.
pub(super) fn prefetch<T>(value: &T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every processor of this kind has SSE, and the instruction changes no memory.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(std::ptr::from_ref(value).cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = value;
}
