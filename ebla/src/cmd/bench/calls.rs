//! The calls themselves. All callers share one table, and each brings its client.

use super::rows::Rows;
use super::workload::Call;
use crate::exit::Failure;
use crate::load::Destination;
use ebla_client::{Action, Batch, Client, Scan, WriteOptions};
use futures::StreamExt as _;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use std::ops::Range;

/// Keys, spread over the table, that a client reads to open its connections.
const OPENING_GETS: u64 = 32;

/// Most rows that a scan reads, as in YCSB.
const SCAN_ROWS_MAX: u64 = 100;

/// A table and how to call it.
pub struct Calls {
    pub table: String,
    pub options: WriteOptions,
    pub rows: Rows,
}

impl Calls {
    /// Makes a call. A row that is there has the number `number`.
    ///
    /// # Errors
    /// What the client reports, or that the row is missing.
    pub async fn make(
        &self,
        client: &Client,
        call: Call,
        number: u64,
        rng: &mut SmallRng,
    ) -> anyhow::Result<()> {
        match call {
            Call::Get => self.get(client, number).await,
            Call::Set => self.set(client, number, rng).await,
            Call::Insert => {
                let number = self.rows.begin_insert();
                let written = self.set(client, number, rng).await;
                self.rows.end_insert(number);
                written
            }
            Call::Scan => self.scan(client, number, rng.random_range(1..=SCAN_ROWS_MAX)).await,
            Call::ReadModifyWrite => {
                self.get(client, number).await?;
                self.set(client, number, rng).await
            }
        }
    }

    /// Writes new rows, each tablet's at once. Waits for a server that is overloaded.
    ///
    /// # Errors
    /// What the client reports.
    pub async fn load(&self, client: &Client, numbers: Range<u64>, rng: &mut SmallRng) -> anyhow::Result<()> {
        let set = |number| Action::Set { key: Rows::key(number), value: self.rows.value(rng), ttl_ms: None };
        let sets: Vec<_> = numbers.map(set).collect();
        let (client, table) = (client.clone(), self.table.clone());
        let to = Destination { client, table, options: self.options, waits: true };
        for (_, result) in to.write((0..sets.len()).collect(), |place| sets[place].clone()).await {
            result?.committed()?;
        }
        Ok(())
    }

    /// Lets each client connect to the servers, so that the run does not measure that. The run reports failures.
    pub async fn open_connections(&self, clients: &[Client]) {
        let touch = async |client: &Client| {
            for _ in 0..2 {
                for key in Rows::split_keys(OPENING_GETS) {
                    let _ = client.get(&self.table, key).await;
                }
                tokio::time::sleep(2 * ebla_client::limits::LINE_AFTER).await;
            }
        };
        futures::future::join_all(clients.iter().map(touch)).await;
    }

    async fn get(&self, client: &Client, number: u64) -> anyhow::Result<()> {
        let found = client.get(&self.table, Rows::key(number)).await?;
        let missing = || Failure::key_not_found(format!("row {number} is missing"));
        found.map(drop).ok_or_else(|| missing().into())
    }

    async fn set(&self, client: &Client, number: u64, rng: &mut SmallRng) -> anyhow::Result<()> {
        let batch = Batch::new().set(Rows::key(number), self.rows.value(rng));
        client.write(&self.table, batch, self.options).await?.committed()?;
        Ok(())
    }

    async fn scan(&self, client: &Client, number: u64, limit: u64) -> anyhow::Result<()> {
        let scan = Scan { from: Rows::key(number), limit: Some(limit), ..Scan::default() };
        let mut rows = client.scan(&self.table, scan)?;
        while let Some(row) = rows.next().await {
            row?;
        }
        Ok(())
    }
}
