//! The Rust files of the repository.

use crate::{files, read, root};

/// A Rust file.
pub struct Source {
    /// Relative to the repository, with `/`.
    pub path: String,
    /// All of it.
    pub text: String,
}

impl Source {
    /// Numbered lines of code: without comment lines, and without the tests at the end.
    pub fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let tests = self.text.find("\n#[cfg(test)]\nmod tests {").unwrap_or(self.text.len());
        let lines = self.text[..tests].lines().enumerate();
        lines.filter(|(_, line)| !line.trim_start().starts_with("//")).map(|(index, line)| (index + 1, line))
    }

    /// Whether it is no part of the product.
    #[must_use]
    pub fn is_test(&self) -> bool {
        let in_tests = ["/tests/", "/examples/"].iter().any(|part| self.path.contains(part));
        in_tests || self.path.ends_with("tests.rs") || self.path.starts_with("cluster-tests/")
    }
}

/// All Rust files.
///
/// # Panics
/// When they are not found.
#[must_use]
pub fn sources() -> Vec<Source> {
    let found: Vec<_> = files(".rs").into_iter().map(|path| Source { text: read(&path), path }).collect();
    assert!(found.len() > 20, "the sources of the workspace were not found under {}", root().display());
    found
}
