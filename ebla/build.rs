//! Tells the linker to send three of RocksDB's system calls through `src/no_wait.rs`, and its CRC32C to `src/fast_crc.rs`.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(wraps_file_calls)");
    let is = |name: &str, value: &str| env::var(name).is_ok_and(|found| found == value);
    let has_known_abi = is("CARGO_CFG_TARGET_ARCH", "x86_64") || is("CARGO_CFG_TARGET_ARCH", "aarch64");
    if is("CARGO_CFG_TARGET_OS", "linux") && is("CARGO_CFG_TARGET_ENV", "gnu") && has_known_abi {
        println!("cargo::rustc-cfg=wraps_file_calls");
        // The tests in `tests/` link the library too.
        for targets in ["bins", "tests"] {
            println!("cargo::rustc-link-arg-{targets}=-Wl,--wrap=pread,--wrap=open,--wrap=readahead");
            println!("cargo::rustc-link-arg-{targets}=-Wl,--wrap=_ZN7rocksdb6crc32c6ExtendEjPKcm");
        }
        // Tests start the program thousands of times. Without optimization, its relocations take half of a start.
        if is("PROFILE", "debug") {
            println!("cargo::rustc-link-arg-bins=-no-pie");
        }
    }
}
