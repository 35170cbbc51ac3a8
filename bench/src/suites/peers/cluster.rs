//! Ebla as it is deployed: one master and its tablet servers, each a process, with one table.

use super::data::{Data, Row};
use super::database::LOAD_TIME_MAX;
use super::processes::Processes;
use crate::brokers::free_port;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::kv_service_client::KvServiceClient;
use ebla_client::{AckLevel, Batch, Client, Scan, WriteOptions, v1};
use futures::TryStreamExt as _;

pub const TABLE: &str = "bench";

/// Starts the cluster and creates the table. Returns the address of the master.
pub async fn start(processes: &mut Processes, copies: usize, data: Data) -> Result<Vec<String>> {
    let (master, _) = free_port()?;
    processes.start(&["master", "--id", "1", "--peers", &format!("1={master}"), "--data-dir", "data"])?;
    for _ in 0..data.servers {
        let (listen, _) = free_port()?;
        let own = ["--listen", &listen, "--data-dir", "data", "--memory", "512MiB"];
        processes.start(&[&["tabletserver", "--masters", &master][..], &own].concat())?;
    }
    let ready = async || {
        let client = Client::builder().endpoints([&master]).connect().await?;
        ensure!(client.admin().list_servers().await?.len() == data.servers, "a tablet server is missing");
        Ok(client)
    };
    let client = processes.wait_until(ready).await?;
    let spec = Some(v1::TableSpec { replicas: u32::try_from(copies)?, ..v1::TableSpec::default() });
    let split_keys = data.split_keys();
    client
        .with_timeout(LOAD_TIME_MAX)
        .admin()
        .create_table(v1::CreateTableRequest {
            name: TABLE.to_owned(),
            spec,
            split_keys,
            ..Default::default()
        })
        .await?;
    Ok(vec![master])
}

/// A client. Its clones share its connections.
#[derive(Clone)]
pub struct Link {
    client: Client,
    options: WriteOptions,
}

impl Link {
    pub async fn connect(masters: &[String], is_replicated: bool) -> Result<Self> {
        let client = Client::builder().endpoints(masters).connect().await?;
        let level = if is_replicated { AckLevel::Copies(2) } else { AckLevel::Leader };
        Ok(Self { client, options: WriteOptions { ack: Some(level) } })
    }

    /// A thin client with the same level.
    pub async fn thin(&self, data: Data) -> Result<super::thin::Link> {
        super::thin::Link::connect(&self.client, data, self.options.ack.unwrap_or(AckLevel::Leader)).await
    }

    pub async fn get(&self, key: Bytes) -> Result<Option<Bytes>> {
        Ok(self.client.get(TABLE, key).await?.map(|cell| cell.value.into_bytes()))
    }

    pub async fn set(&self, (key, value): Row) -> Result<()> {
        self.write(Batch::new().set(key, value)).await
    }

    pub async fn write(&self, batch: Batch) -> Result<()> {
        self.client.write(TABLE, batch, self.options).await?.committed()?;
        Ok(())
    }

    pub async fn scan(&self, scan: Scan) -> Result<Vec<ebla_client::Row>> {
        let rows = self.client.scan(TABLE, scan)?;
        Ok(rows.try_collect::<Vec<_>>().await?)
    }

    pub async fn get_unary(&self, key: Bytes) -> Result<Option<Bytes>> {
        crate::ebla::get_unary(&self.client, TABLE, key).await
    }

    pub async fn set_unary(&self, (key, value): Row) -> Result<()> {
        let leader = self.client.route(TABLE, &key).await?.leader.context("a tablet has no leader")?;
        let set = v1::write_op::Op::Set(v1::SetOp { key, value, ..Default::default() });
        let ops = vec![v1::WriteOp { op: Some(set), ..Default::default() }];
        let request = v1::WriteRequest { table: TABLE.to_owned(), ops, ..Default::default() };
        let written = KvServiceClient::new(self.client.internal().line_to(&leader)?).write(request).await?;
        ensure!(written.get_ref().outcome() == v1::WriteOutcome::Committed, "a set was not committed");
        Ok(())
    }

    pub async fn transact(&self, reads: &[Row], writes: &[Row]) -> Result<()> {
        let transaction = self.client.transact_with(async |tx| {
            for (key, _) in reads {
                ensure!(tx.get(TABLE, key.clone()).await?.is_some(), "a row is missing");
            }
            tx.write(TABLE, sets(writes.to_vec()));
            Ok(())
        });
        transaction.await
    }

    pub async fn lock_and_unlock(&self, key: Bytes) -> Result<()> {
        Ok(self.client.lock(TABLE, key).await?.unlock().await?)
    }

    pub async fn load(&self, rows: Vec<Row>) -> Result<()> {
        let batch = sets(rows);
        for part in self.client.with_timeout(LOAD_TIME_MAX).write_split(TABLE, batch, self.options).await? {
            part.result?.committed()?;
        }
        Ok(())
    }
}

fn sets(rows: Vec<Row>) -> Batch {
    rows.into_iter().fold(Batch::new(), |batch, (key, value)| batch.set(key, value))
}
