//! Replaces RocksDB's CRC32C, which guards its blob files. RocksDB uses the processor's instruction only if it was compiled
//! for that processor, and otherwise takes a quarter of the CPU time of a download. The crate `crc32c` checks at run time.

/// The linker sends calls of `rocksdb::crc32c::Extend` here (`build.rs`).
///
/// # Safety
/// `data` points at `length` readable bytes, unless `length` is 0.
#[unsafe(export_name = "__wrap__ZN7rocksdb6crc32c6ExtendEjPKcm")]
unsafe extern "C" fn extend(crc: u32, data: *const u8, length: usize) -> u32 {
    if length == 0 {
        return crc;
    }
    // SAFETY: the caller's buffer.
    crc32c::crc32c_append(crc, unsafe { std::slice::from_raw_parts(data, length) })
}
