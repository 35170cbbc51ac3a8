//! A PostgreSQL server, and its programs as clients of both databases.

use crate::brokers::free_port;
use anyhow::{Context as _, Result, ensure};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// The output of a program that must succeed.
pub fn output(command: &mut Command) -> Result<String> {
    let done = command.output().with_context(|| format!("cannot run {}", command.get_program().display()))?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8(done.stdout)?)
}

/// The protocol mode and the connections of `pgbench`.
#[derive(Clone, Copy)]
pub struct Load {
    pub mode: &'static str,
    pub clients: u32,
}

pub struct Postgres {
    programs: PathBuf,
    place: TempDir,
    pub address: String,
}

impl Postgres {
    pub fn start() -> Result<Self> {
        Self::start_from("initdb", "-U postgres --locale=C -E UTF8")
    }

    /// A second server, for whose syncs all later commits wait.
    pub fn standby(&self) -> Result<Self> {
        let standby = Self::start_from(
            "pg_basebackup",
            &format!("-R -c fast -d postgresql://postgres@{}", self.address),
        )?;
        self.psql(&self.address, "ALTER SYSTEM SET synchronous_standby_names = '*'")?;
        output(self.own("pg_ctl").arg("reload")).map(|_| standby)
    }

    /// The program makes its data directory.
    fn start_from(program: &str, flags: &str) -> Result<Self> {
        let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let programs = versions
            .map(|version| version.path().join("bin"))
            .max()
            .context("install Debian's package postgresql")?;
        let (address, port) = free_port()?;
        let server = Self { programs, place: tempfile::tempdir_in("/var/tmp")?, address };
        if rustix::process::getuid().is_root() {
            std::os::unix::fs::chown(server.place.path(), Some(NOBODY), None)?;
        }
        output(server.own(program).arg("--no-sync").args(flags.split(' ')))?;
        let settings = format!("-h 127.0.0.1 -p {port} -k . --shared_buffers=2GB --work_mem=128MB");
        output(server.own("pg_ctl").args(["start", "-l", "log", "-o", &settings]))?;
        Ok(server)
    }

    fn own(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.current_dir(self.place.path()).args(["-D", "data"]);
        if rustix::process::getuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    /// The rows of a statement at `address`, with `|` between values.
    pub fn psql(&self, address: &str, sql: &str) -> Result<String> {
        output(Command::new(self.programs.join("psql")).args([
            "-XAtq",
            "-c",
            sql,
            &format!("postgresql://postgres@{address}"),
        ]))
    }

    pub fn pgbench(&self, address: &str, flags: &[&str]) -> Result<String> {
        output(
            Command::new(self.programs.join("pgbench"))
                .args(flags)
                .arg(format!("postgresql://postgres@{address}")),
        )
    }

    /// How often per second the script of `pgbench` runs.
    pub fn rate(&self, address: &str, flags: &[&str]) -> Result<f64> {
        let report = self.pgbench(address, &[&["-n"], flags].concat())?;
        ensure!(report.contains("failed transactions: 0 "), "{report}");
        Ok(report
            .split("tps = ")
            .nth(1)
            .and_then(|rest| rest.split(' ').next())
            .context("pgbench printed no rate")?
            .parse()?)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        output(self.own("pg_ctl").args(["stop", "-m", "immediate"])).ok();
    }
}
