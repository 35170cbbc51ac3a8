//! Libraries for `LD_PRELOAD`, which change how the operating system appears to a server.

use anyhow::{Result, ensure};
use std::path::Path;
use std::process::Command;

/// Compiles `tests/preload/NAME.c` into `place`. Gives the variable that loads it.
///
/// # Errors
/// When there is no C compiler, or it fails.
pub fn build(name: &str, place: &Path) -> Result<(&'static str, String)> {
    let source = ebla_tiers::crate_dir().join(format!("tests/preload/{name}.c"));
    let library = place.join(format!("{name}.so"));
    let built =
        Command::new("cc").args(["-shared", "-fPIC", "-O1", "-o"]).args([&library, &source]).status()?;
    ensure!(built.success(), "cc cannot build {}", source.display());
    Ok(("LD_PRELOAD", library.to_string_lossy().into_owned()))
}
