//! Gives the servers one core and the callers another, with `taskset`.

use anyhow::{Context as _, Result, ensure};
use std::process::Command;

/// While it lives, this process runs on one core. A server inherits that core at its start.
pub struct Pinned {
    /// The cores that the process had, as in `0-3,8`.
    cores: String,
}

impl Pinned {
    /// Moves to the first core.
    pub fn for_servers() -> Result<Self> {
        let status = std::fs::read_to_string("/proc/self/status")?;
        let cores = status
            .lines()
            .find_map(|line| line.strip_prefix("Cpus_allowed_list:"))
            .unwrap_or_default()
            .trim();
        let (first, _) =
            cores.split_once([',', '-']).context("the scenario pinned needs two cores: leave it out")?;
        pin(first).map(|()| Self { cores: cores.to_owned() })
    }

    /// Moves to the last core.
    pub fn for_callers(&self) -> Result<()> {
        pin(self.cores.rsplit([',', '-']).next().unwrap_or_default())
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        pin(&self.cores).ok();
    }
}

fn pin(cores: &str) -> Result<()> {
    let process = std::process::id().to_string();
    let done = Command::new("taskset")
        .args(["-apc", cores, &process])
        .output()
        .context("run taskset: install util-linux")?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}
