//! Where the program under test is: in the target directory of the test itself. Cargo first brings it up to date.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Overrides the search, for tests against another build.
const BINARY_VARIABLE: &str = "EBLA_BIN";

/// Names the program of the release before, for tests of upgrades.
const FORMER_VARIABLE: &str = "EBLA_OLD";

/// The program of the release before, if somebody has one.
#[must_use]
pub fn former() -> Option<PathBuf> {
    env::var_os(FORMER_VARIABLE).map(PathBuf::from)
}

/// The `ebla` binary of this build profile.
///
/// # Panics
/// When it cannot be built: no test of this crate can run without it.
#[must_use]
pub fn ebla() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| match env::var_os(BINARY_VARIABLE) {
        Some(path) => PathBuf::from(path),
        None => built(&["--bin", "ebla"]).join("ebla"),
    })
}

/// Whether the program under test has failpoints.
#[must_use]
pub fn is_chaos_build() -> bool {
    let version = Command::new(ebla()).arg("--version").output();
    version.is_ok_and(|said| String::from_utf8_lossy(&said.stdout).contains("chaos build"))
}

/// An example of the client library, of this build profile.
///
/// # Panics
/// When it cannot be built.
#[must_use]
pub fn example(name: &str) -> PathBuf {
    built(&["--example", name]).join("examples").join(name)
}

/// Builds a program unless it is up to date, and returns `target/PROFILE`.
fn built(what: &[&str]) -> PathBuf {
    let this = env::current_exe().expect("a running program has a path");
    let is_profile = |dir: &&Path| dir.ends_with("debug") || dir.ends_with("release");
    let profile =
        this.ancestors().skip(1).find(is_profile).expect("Cargo builds into the folder of a profile");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--locked", "--quiet", "--workspace"]).args(what);
    cargo.args(["--profile", if profile.ends_with("release") { "release" } else { "test" }]);
    cargo.arg("--target-dir").arg(profile.parent().expect("it is in the target directory"));
    // Cargo sets these for a test. Some build scripts watch them, and would run again.
    for (name, _) in env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    let status = cargo.current_dir(ebla_tiers::crate_dir()).status().expect("cargo can be started");
    assert!(status.success(), "cannot build {what:?}: mend the errors above, or set {BINARY_VARIABLE}");
    profile.to_owned()
}
