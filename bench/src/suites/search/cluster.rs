//! Ebla with one server and one worker, and its table of texts.

use super::texts::Text;
use super::{Args, HITS};
use crate::dev::{Dev, scratch};
use crate::ebla::LOAD_BATCH_ROWS;
use crate::suites::sql::postgres::output;
use anyhow::Result;
use ebla_client::{Batch, Client, WriteOptions, v1};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const TABLE: &str = "texts";

pub struct Cluster {
    pub dev: Dev,
    program: PathBuf,
    _place: TempDir,
}

impl Cluster {
    pub async fn start(args: &Args) -> Result<Self> {
        let place = scratch(&args.dir)?;
        let dev = Dev::start_with(&args.ebla, &place.path().join("cluster"), &["--servers", "1"]).await?;
        Ok(Self { dev, program: args.ebla.clone(), _place: place })
    }

    pub fn command(&self, args: &[&str]) -> Result<()> {
        output(Command::new(&self.program).args(["--endpoints", &self.dev.address]).args(args)).map(drop)
    }

    /// A client with connections of its own.
    pub async fn connect(&self) -> Result<Client> {
        Ok(Client::builder().endpoints([&self.dev.address]).connect().await?)
    }

    /// Loads the table, and then times `ebla search set`.
    pub async fn build(&self, texts: &[Text]) -> Result<Duration> {
        self.command(&["sql", &format!("CREATE TABLE {TABLE} (id bigint, title text, body text)")])?;
        for batch in texts.chunks(usize::try_from(LOAD_BATCH_ROWS)?) {
            self.write(batch).await?;
        }
        self.dev.settle().await?;
        let began = Instant::now();
        self.command(&["search", "set", TABLE, "--text", "title,body", "--language", "english"])?;
        Ok(began.elapsed())
    }

    pub async fn write(&self, texts: &[Text]) -> Result<()> {
        let mut batch = Batch::new();
        for text in texts {
            batch = batch.set(format!("{:08}", text.id), serde_json::to_vec(text)?);
        }
        for part in self.dev.client.write_split(TABLE, batch, WriteOptions::default()).await? {
            part.result?.committed()?;
        }
        Ok(())
    }

    /// The ids of the hits.
    pub async fn search(&self, request: v1::SearchRequest) -> Result<Vec<usize>> {
        let hits = self.dev.client.search(request).await?.hits;
        hits.iter().map(|hit| Ok(str::from_utf8(&hit.key)?.parse()?)).collect()
    }
}

/// A search with the default settings.
pub fn request(query: &str) -> v1::SearchRequest {
    v1::SearchRequest { table: TABLE.into(), query: query.into(), page_size: HITS, ..Default::default() }
}
