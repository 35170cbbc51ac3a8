//! Bounds of the free memory that glibc keeps in a process that runs servers.
//!
//! glibc has up to eight heaps for each processor. When large buffers are freed, it begins to take the next
//! ones from these heaps, too, and then keeps up to 64 MiB free in each. A server frees megabytes all the
//! time, so it would seem to need several times what it uses. With the settings here, large buffers go back
//! to the system, and little stays in the heaps. Variables such as `MALLOC_ARENA_MAX` have the last word.
//!
//! Those settings free only the end of a heap, so each heap would keep its peak. A small process therefore also
//! returns the free pages within its heaps.
//!
//! Why this allocator: `docs/internals/decisions/memory-budget.md`.

use std::ffi::c_int;
use std::num::NonZero;
use std::time::Duration;

/// `M_ARENA_MAX` of `mallopt`: heaps of the process.
const ARENAS_MAX: c_int = -8;

/// `M_MMAP_THRESHOLD`: bytes from which on a buffer comes from the system and goes back there.
const FROM_SYSTEM_ABOVE: c_int = -3;

/// `M_TRIM_THRESHOLD`: free bytes at the end of a heap above which they go back.
const FREE_BYTES_MAX: c_int = -1;

/// Heaps for each processor: two threads that run at the same time rarely want the same one.
const ARENAS_PER_PROCESSOR: usize = 2;

/// Memtables grow by 1 MiB at a time; most other buffers are smaller than this.
const LARGE_BYTES: c_int = 512 * 1024;

/// Enough that a heap does not grow and shrink all the time.
const FREE_BYTES: c_int = 4 * 1024 * 1024;

/// How often free pages go back to the system.
const TRIM_INTERVAL: Duration = Duration::from_secs(10);

/// Anonymous memory up to which they do. Trimming locks each heap for a time that grows with its size.
const TRIM_BELOW_KIB: u64 = 512 * 1024;

unsafe extern "C" {
    /// See `malloc_trim(3)`.
    safe fn malloc_trim(kept_bytes: usize) -> c_int;

    /// See mallopt(3). Returns 0 for a setting that it does not take.
    fn mallopt(parameter: c_int, value: c_int) -> c_int;
}

/// Sets the bounds that no variable of the environment sets. To be called before the process has a second
/// thread.
pub fn bound_free_memory() {
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    let arenas = c_int::try_from(ARENAS_PER_PROCESSOR * processors).unwrap_or(c_int::MAX);
    let settings = [
        ("MALLOC_ARENA_MAX", ARENAS_MAX, arenas),
        ("MALLOC_MMAP_THRESHOLD_", FROM_SYSTEM_ABOVE, LARGE_BYTES),
        ("MALLOC_TRIM_THRESHOLD_", FREE_BYTES_MAX, FREE_BYTES),
    ];
    for (variable, parameter, value) in settings {
        if std::env::var_os(variable).is_none() {
            // SAFETY: `mallopt` takes any two numbers, and no other thread allocates meanwhile. A setting
            // that is refused leaves the default.
            let _ = unsafe { mallopt(parameter, value) };
        }
    }
}

/// Returns free pages to the system periodically, whenever the process is small.
pub async fn trim_periodically() {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        // It fails only when the runtime shuts down.
        let _ = tokio::task::spawn_blocking(trim_if_small).await;
    }
}

fn trim_if_small() {
    if ebla_inspect::anonymous_kib().is_some_and(|kib| kib < TRIM_BELOW_KIB) {
        malloc_trim(0);
    }
}
