//! `pread`, `open` and `readahead` as RocksDB calls them in this program: the linker's `--wrap` puts these functions in their
//! place (`build.rs`).
//!
//! They change nothing, except within a get ([`ebla_tabletserver::page_cache`]). If it must not wait for the disk,
//! a call that would wait fails with `EAGAIN`. If it may wait, it can read ahead.

use ebla_tabletserver::page_cache::{ahead_of, may_wait, note_miss};
use libc::{c_char, c_int, c_void, mode_t, off_t};

/// Longest read of such a get. A longer block takes more than 100 µs to copy and decompress.
const READ_BYTES_MAX: usize = 128 * 1024;

unsafe extern "C" {
    fn __real_pread(file: c_int, buffer: *mut c_void, bytes: usize, offset: off_t) -> isize;
    fn __real_open(path: *const c_char, flags: c_int, ...) -> c_int;
    safe fn __real_readahead(file: c_int, offset: off_t, bytes: usize) -> isize;
}

/// # Safety
/// As for pread(2).
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pread(file: c_int, buffer: *mut c_void, bytes: usize, offset: off_t) -> isize {
    if may_wait() {
        if let Some((start, bytes)) = ahead_of(offset) {
            // Only a hint: the read reports errors.
            __real_readahead(file, start, bytes);
        }
        // SAFETY: the caller's arguments, unchanged.
        return unsafe { __real_pread(file, buffer, bytes, offset) };
    }
    if bytes <= READ_BYTES_MAX {
        let slice = libc::iovec { iov_base: buffer, iov_len: bytes };
        // SAFETY: `slice` is the caller's buffer.
        let read = unsafe { libc::preadv2(file, &raw const slice, 1, offset, libc::RWF_NOWAIT) };
        // Some kernels report the end of the file in place of `EAGAIN`. The read that may wait finds real errors.
        if read > 0 {
            return read;
        }
    }
    miss();
    -1
}

/// RocksDB tolerates some failed reads while it opens a file, and would keep that file without its filter. So such a
/// get opens none.
///
/// # Safety
/// As for open(2). On the platforms in `build.rs`, an optional integer argument is passed like a fixed one.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_open(path: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    if may_wait() {
        // SAFETY: the caller's arguments, unchanged.
        return unsafe { __real_open(path, flags, mode) };
    }
    miss();
    -1
}

/// Gets in key order look like a scan to RocksDB. Its hint can wait for the disk, so such a get skips it.
#[unsafe(no_mangle)]
extern "C" fn __wrap_readahead(file: c_int, offset: off_t, bytes: usize) -> isize {
    if may_wait() { __real_readahead(file, offset, bytes) } else { 0 }
}

fn miss() {
    note_miss();
    // SAFETY: each thread has an `errno` for as long as it runs.
    unsafe { *libc::__errno_location() = libc::EAGAIN };
}
