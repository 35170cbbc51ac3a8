//! Tests that need a privilege. A developer may lack it, but CI must not.

use anyhow::{Result, ensure};

/// Reports that a check is skipped, and why.
///
/// # Errors
/// When the variable `CI` is set.
pub fn skip_outside_ci(why: &str) -> Result<()> {
    ensure!(std::env::var_os("CI").is_none(), "CI skips no test, so run it as root: {why}");
    eprintln!("skipped: {why}");
    Ok(())
}
