//! Migrations through `psql`, during faults and upgrades. Each rewrites one table and counts itself in another.

use crate::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use std::process::Command;
use std::time::Duration;

/// The rewritten table, and the one that only gets a write.
pub const TABLES: [&str; 2] = ["migrated", "migrations"];

/// How long marks and leases of a dead worker may keep the tables closed.
const RECOVERY_MAX: Duration = Duration::from_secs(90);

/// A client that migrates. The column of `migrated` has the number of migrations in its name.
pub struct Migrations {
    url: String,
    /// How many must have been committed.
    count: u64,
    /// How many were acknowledged.
    pub acknowledged: u64,
}

impl Migrations {
    /// Creates the tables through the PostgreSQL port at `url`.
    ///
    /// # Errors
    /// When that fails.
    pub fn create(url: String) -> Result<Self> {
        let this = Self { url, count: 0, acknowledged: 0 };
        eventually("the worker answers", RECOVERY_MAX, || this.psql("SELECT 1").is_ok())?;
        this.psql("CREATE TABLE migrated (id int PRIMARY KEY, c0 int)")?;
        this.psql("CREATE TABLE migrations (n int PRIMARY KEY)")?;
        this.psql("INSERT INTO migrated VALUES (1, 10), (2, 20)")?;
        Ok(this)
    }

    /// Tries the next migration, and waits until both tables agree. Returns whether it was acknowledged.
    ///
    /// # Errors
    /// When they do not agree in time, or lack an acknowledged migration.
    pub fn migrate(&mut self) -> Result<bool> {
        let (old, new) = (self.count, self.count + 1);
        let sql = format!(
            "BEGIN; ALTER TABLE migrated RENAME c{old} TO c{new}; INSERT INTO migrations VALUES ({new}); COMMIT"
        );
        let is_acknowledged =
            self.psql(&sql).inspect_err(|error| println!("migration {new}: {error}")).is_ok();
        self.acknowledged += u64::from(is_acknowledged);
        let mut found = Ok(0);
        let agreed = eventually("the tables agree", RECOVERY_MAX, || {
            found = self.committed();
            found.is_ok()
        });
        self.count = found.with_context(|| format!("{agreed:?}"))?;
        ensure!(
            self.count >= if is_acknowledged { new } else { old },
            "a migration is lost: {} remain",
            self.count
        );
        Ok(is_acknowledged)
    }

    fn committed(&self) -> Result<u64> {
        let count = self.psql("SELECT count(*) FROM migrations")?.parse()?;
        let sum = self.psql(&format!("SELECT sum(c{count}) FROM migrated"))?;
        ensure!(sum == "30", "the rows of the migrated table add up to {sum}");
        Ok(count)
    }

    fn psql(&self, sql: &str) -> Result<String> {
        let output =
            Command::new("psql").args(["-XAtq", "-c", sql, &self.url]).output().context("run psql")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }
}
