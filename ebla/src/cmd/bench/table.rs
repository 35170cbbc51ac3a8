//! The table of a benchmark, from its creation to its end.
//!
//! - Its name holds 64 random bits, so that no other table has it.
//! - A table that is kept gets a row that says what it holds. A table without this row was not made by
//!   `ebla bench`, which therefore does not touch it.
//! - The masters may finish a creation for which the command no longer waits. So the command also drops the
//!   table after a failed creation, and a signal does not interrupt a creation.
//! - A command that is killed cannot drop its table. The next one names it, and leaves it alone: another
//!   `ebla bench` may use it.

use super::rows::Rows;
use super::{interrupted, until_signal};
use crate::cmd::note;
use crate::exit::Failure;
use crate::load::Destination;
use crate::signals::Signals;
use anyhow::Context as _;
use ebla_client::{Action, Client, Error, Reason, WriteOptions, v1};
use ebla_kernel::limits::VALUE_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// Key of the row that says what a table holds. No scan meets it, because it lies before all other keys.
const CONTENTS_KEY: &str = "ebla bench";

/// How the names of all tables begin. 16 hexadecimal digits follow.
const NAME_PREFIX: &str = "bench-";

/// Tablets of a new table for each tablet server, so that all servers take part from the beginning.
const TABLETS_PER_SERVER: u64 = 2;

/// What a table holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Contents {
    pub rows: u64,
    pub value_bytes: usize,
}

impl Contents {
    fn read(text: &[u8]) -> Option<Self> {
        let contents: Self = serde_json::from_slice(text).ok()?;
        (contents.rows > 0 && (1..=VALUE_BYTES_MAX).contains(&contents.value_bytes)).then_some(contents)
    }
}

/// The table of a benchmark.
pub struct Table {
    pub client: Client,
    pub name: String,
    pub contents: Contents,
    pub is_kept: bool,
    /// Whether the masters have refused to create it, so that nothing is left.
    is_refused: bool,
}

impl Table {
    /// A table that does not exist yet.
    pub fn new(client: Client, contents: Contents) -> Self {
        let name = format!("{NAME_PREFIX}{:016x}", rand::random::<u64>());
        Self { client, name, contents, is_kept: false, is_refused: false }
    }

    /// A table that was kept.
    ///
    /// # Errors
    /// When there is none of that name, or something else made it.
    pub async fn open(client: Client, name: &str) -> anyhow::Result<Self> {
        let cell = client.get(name, CONTENTS_KEY).await?;
        let contents = cell.and_then(|cell| Contents::read(&cell.value.into_bytes())).ok_or_else(|| {
            Failure::usage(format!(
                "`ebla bench --keep` did not make table {name:?}: it has no row {CONTENTS_KEY:?} that says what the table holds; leave --table out to measure with a new table"
            ))
        })?;
        Ok(Self { client, name: name.to_owned(), contents, is_kept: true, is_refused: false })
    }

    /// Creates it with tablets on all servers.
    ///
    /// # Errors
    /// What the masters report, or that a signal came.
    pub async fn create(&mut self, spec: v1::TableSpec, signals: &mut Signals) -> anyhow::Result<()> {
        let admin = self.client.admin();
        let servers = admin.list_servers().await.inspect_err(|error| self.note_refusal(error))?;
        let servers = servers.len().max(1) as u64;
        self.note_others().await;
        let request = v1::CreateTableRequest {
            name: self.name.clone(),
            spec: Some(spec),
            split_keys: Rows::split_keys(servers * TABLETS_PER_SERVER),
            ..Default::default()
        };
        let mut has_signal = false;
        let second_signal = async {
            signals.next().await;
            has_signal = true;
            note("waiting for the new table, to drop it; another Ctrl-C ends the wait");
            signals.next().await;
        };
        tokio::select! {
            created = admin.create_table(request) => {
                drop(created.inspect_err(|error| self.note_refusal(error))?);
            }
            () = second_signal => return Err(interrupted().context(self.left())),
        }
        if has_signal { Err(interrupted()) } else { Ok(()) }
    }

    /// Drops it, or notes what it holds if it is kept. A signal ends the wait.
    ///
    /// # Errors
    /// Names the table that may be left, and says how to drop it.
    pub async fn end(&self, signals: &mut Signals) -> anyhow::Result<()> {
        if self.is_refused {
            return Ok(());
        }
        let ending =
            async { if self.is_kept { self.write_contents().await } else { self.drop_table().await } };
        until_signal(signals, ending).await.with_context(|| self.left())?;
        if self.is_kept {
            let name = &self.name;
            note(&format!(
                "table {name:?} is kept: use it again with `ebla bench --table {name}`, drop it with `ebla table drop {name} --yes`"
            ));
        }
        Ok(())
    }

    /// Names the tables of other benchmarks.
    async fn note_others(&self) {
        // This benchmark goes on without an answer.
        let Ok(tables) = self.client.admin().list_tables(Default::default()).await else { return };
        let names = tables.iter().filter_map(|summary| summary.table.as_ref()).map(|table| &table.name[..]);
        let others: Vec<&str> = names.filter(|name| is_of_benchmark(name)).collect();
        if !others.is_empty() {
            note(&format!(
                "there are tables of other benchmarks: {}; if one was killed, drop its table with `ebla table drop NAME --yes`",
                others.join(", ")
            ));
        }
    }

    fn note_refusal(&mut self, error: &Error) {
        let refusals = [Reason::BadRequest, Reason::Unauthenticated, Reason::PermissionDenied];
        self.is_refused = refusals.contains(&error.reason());
    }

    fn left(&self) -> String {
        let name = &self.name;
        format!("table {name:?} may be left: drop it with `ebla table drop {name} --yes`")
    }

    async fn write_contents(&self) -> anyhow::Result<()> {
        let text = serde_json::to_vec(&self.contents)?;
        let set = Action::Set { key: CONTENTS_KEY.into(), value: text.into(), ttl_ms: None };
        let (client, table) = (self.client.clone(), self.name.clone());
        let to = Destination { client, table, options: WriteOptions::default(), waits: true };
        for (_, result) in to.write(vec![0], |_| set.clone()).await {
            result?.committed()?;
        }
        Ok(())
    }

    async fn drop_table(&self) -> anyhow::Result<()> {
        match self.client.admin().drop_table(v1::DropTableRequest::purging(&self.name)).await {
            Err(error) if error.reason() != Reason::TableNotFound => Err(error.into()),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// Whether `ebla bench` gives such names.
fn is_of_benchmark(name: &str) -> bool {
    let digits = name.strip_prefix(NAME_PREFIX);
    digits.is_some_and(|digits| digits.len() == 16 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_tell_tables_of_benchmarks_from_others() {
        assert!(is_of_benchmark("bench-00f6ac2c0804a8ec"));
        for other in ["bench-", "bench-1", "bench-results-of-2026", "t", "my-bench-00f6ac2c0804a8ec"] {
            assert!(!is_of_benchmark(other), "{other}");
        }
    }

    #[test]
    fn only_what_was_written_says_what_a_table_holds() {
        let contents = Contents { rows: 5, value_bytes: 100 };
        assert_eq!(Contents::read(&serde_json::to_vec(&contents).unwrap()), Some(contents));
        for other in ["", "5", "{}", r#"{"rows":0,"value_bytes":1}"#, r#"{"rows":1,"value_bytes":9000000}"#] {
            assert_eq!(Contents::read(other.as_bytes()), None, "{other}");
        }
    }
}
