//! Reads the repository for the house rules, which are the tests of this crate.
//!
//! The crate has no dependencies, so `make quick` compiles and runs its rules in seconds. A rule that gets in the way
//! of something sensible is changed in the same commit, with the reason.
//!
//! | File | What it holds |
//! |---|---|
//! | `source.rs`, `crates.rs` | the Rust files; the crates and their dependencies |
//! | `circles.rs` | files and modules that import each other |
//! | `constants.rs` | the constants of the product, and their values |
//! | `reference.rs` | the generated part of a page |

pub mod circles;
pub mod constants;
mod crates;
pub mod reference;
mod source;

pub use crates::{Crate, crates};
pub use source::{Source, sources};

use std::fs;
use std::path::{Path, PathBuf};

/// The root of the repository.
#[must_use]
pub fn root() -> PathBuf {
    // Cargo sets it for each run, and a compiled test may come from another checkout.
    let own = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    let root = Path::new(&own).ancestors().find(|dir| dir.join("Cargo.lock").exists());
    root.expect("the crate lies in the workspace").to_owned()
}

/// The text of a file, by its path from the root.
///
/// # Panics
/// When it cannot be read.
#[must_use]
pub fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The paths from the root of all files whose names end in `ending`, in order. Hidden folders, caches and build
/// directories are left out.
#[must_use]
pub fn files(ending: &str) -> Vec<String> {
    let (root, mut found) = (root(), Vec::new());
    let mut open = vec![String::new()];
    while let Some(dir) = open.pop() {
        for entry in fs::read_dir(root.join(&dir)).expect("a directory of the workspace can be listed") {
            let entry = entry.expect("a directory entry can be read");
            let name = entry.file_name().to_string_lossy().into_owned();
            if !entry.path().is_dir() {
                found.extend(name.ends_with(ending).then(|| format!("{dir}{name}")));
            } else if !name.starts_with('.')
                && !["target", "node_modules"].contains(&name.as_str())
                && !entry.path().join("CACHEDIR.TAG").exists()
            {
                open.push(format!("{dir}{name}/"));
            }
        }
    }
    found.sort();
    found
}

/// The cells of a line of a table, none of any other line.
#[must_use]
pub fn cells(line: &str) -> Vec<&str> {
    let inside = line.trim().strip_prefix('|').and_then(|line| line.strip_suffix('|'));
    inside.map(|inside| inside.split('|').map(str::trim).collect()).unwrap_or_default()
}

/// Fails with all complaints at once.
///
/// # Panics
/// When there are any.
#[track_caller]
pub fn check(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "house rules:\n  {}\n", complaints.join("\n  "));
}
