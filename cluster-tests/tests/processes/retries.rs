//! The retry of a committed write reports the commit, also when a new write like it would be refused.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Dev, eventually, free_addresses};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const TRANSFER: &str = r#"[{"type":"add","key":"a","delta":-5},{"type":"add","key":"z","delta":5}]"#;

/// A cluster that takes batches by HTTP.
struct Site {
    dev: Dev,
    address: String,
    started_ms: u128,
}

impl Site {
    fn start() -> Result<Self> {
        let address = free_addresses(1).remove(0);
        let dev = Dev::start(&["--servers", "1", "--http", &address])?;
        Ok(Self { dev, address, started_ms: SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() })
    }

    fn run(&self, args: &[&str]) -> String {
        self.dev.cli().run(args).expect(exit::OK).text().trim().to_owned()
    }

    /// Sends a batch under the idempotency key with this number. Gives `committed`, or the response.
    fn write(&self, table: &str, number: u32, batch: &str) -> String {
        let (high, low) = (self.started_ms >> 16, self.started_ms & 0xffff);
        let key = format!("Idempotency-Key: {high:08x}-{low:04x}-7000-8000-{number:012x}");
        let url = format!("http://{}/v1/tables/{table}:write", self.address);
        let sent =
            Command::new("curl").args(["-s", "--fail-with-body", "-H", &key, "-d", batch, &url]).output();
        match sent.expect("curl runs") {
            sent if sent.status.success() => "committed".to_owned(),
            sent => String::from_utf8_lossy(&sent.stdout).into_owned(),
        }
    }
}

#[test]
fn after_a_split() -> Result<()> {
    let site = Site::start()?;
    let batches = [TRANSFER, r#"[{"type":"delete_range","from":"b","to":"y"}]"#];
    for shape in ["rows", "crdt"] {
        site.run(&["table", "create", shape, "--shape", shape]);
        for batch in batches {
            assert_eq!(site.write(shape, 1, batch), "committed");
        }
        site.run(&["set", shape, "c", "later"]);
        let tablets = site.dev.cli().list(&["tablet", "list", shape]).context("no tablets")?;
        site.run(&["tablet", "split", &tablets[0]["id"].to_string(), "--at", "m"]);
        for batch in batches {
            assert_eq!(site.write(shape, 1, batch), "committed", "{shape}");
        }
        assert_eq!([site.run(&["get", shape, "z"]), site.run(&["get", shape, "c"])], ["5", "later"]);
    }
    assert_eq!(site.write("rows", 2, TRANSFER), "committed");
    ensure!(site.write("crdt", 2, TRANSFER).contains("BATCH_SPANS_TABLETS"));
    Ok(())
}

#[test]
fn after_a_new_schema() -> Result<()> {
    let site = Site::start()?;
    site.run(&["table", "create", "t"]);
    assert_eq!(site.write("t", 1, TRANSFER), "committed");
    site.run(&["schema", "set", "t", "--columns", "name text", "--allow-misfits"]);
    assert_eq!(site.write("t", 1, TRANSFER), "committed");
    ensure!(site.write("t", 2, TRANSFER).contains("SCHEMA_MISMATCH"));
    assert_eq!(site.run(&["get", "t", "z"]), "5");
    Ok(())
}

#[test]
fn at_a_limit_and_a_refused_token_stays_usable() -> Result<()> {
    let (site, patience) = (Site::start()?, Duration::from_secs(30));
    let set = |number: u32| {
        site.write("t", number, &format!(r#"[{{"type":"set","key":"{number}","value":"{:60000}"}}]"#, ""))
    };
    site.run(&["table", "create", "t", "--kind", "memory", "--max-memory", "1MiB", "--eviction", "none"]);
    let refused = (1..200).find(|number| set(*number).contains("MEMORY_LIMIT")).context("no limit")?;
    assert_eq!(set(refused - 1), "committed");
    site.run(&["table", "set", "t", "--max-memory", "32MiB"]);
    eventually("the refused write runs", patience, || set(refused) == "committed").map(drop)
}
