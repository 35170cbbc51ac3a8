//! Meilisearch, on loopback and without analytics. It indexes with all cores and allows typos.

use super::texts::Text;
use super::{Args, HITS};
use crate::brokers::{find, free_port};
pub use crate::http::Connection;
use crate::suites::peers::processes::Processes;
use anyhow::{Result, bail};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

pub struct Meilisearch {
    /// With its version.
    pub name: String,
    pub address: String,
    _process: Processes,
}

impl Meilisearch {
    /// None, and a line that says so, if it is not installed.
    pub async fn start(args: &Args) -> Result<Option<Self>> {
        let Some(program) = find(&args.meilisearch) else {
            println!("Skipped Meilisearch: {} is not installed; give --meilisearch.\n", args.meilisearch);
            return Ok(None);
        };
        let mut process = Processes::new(&program.canonicalize()?, &args.dir)?;
        let (address, _) = free_port()?;
        let threads = format!("--max-indexing-threads={}", std::thread::available_parallelism()?);
        process.start(&["--no-analytics", "--http-addr", &address, "--log-level=ERROR", &threads])?;
        let about = async || Connection::open(&address).await?.call::<Value>("GET /version", "").await;
        let about = process.wait_until(about).await?;
        let name = format!("Meilisearch {}", about["pkgVersion"].as_str().unwrap_or_default());
        Ok(Some(Self { name, address, _process: process }))
    }

    /// The time from its receipt of the texts until it has stored and indexed them.
    pub async fn build(&self, texts: &[Text]) -> Result<Duration> {
        self.task("PATCH /indexes/texts/settings", json!({"searchableAttributes": ["title", "body"]}))
            .await?;
        self.task("POST /indexes/texts/documents?primaryKey=id", texts).await
    }

    async fn task(&self, request: &str, body: impl Serialize) -> Result<Duration> {
        let (body, mut connection) = (serde_json::to_string(&body)?, Connection::open(&self.address).await?);
        let task: Value = connection.call(request, &body).await?;
        let (look, began) = (format!("GET /tasks/{}", task["taskUid"]), Instant::now());
        loop {
            let task: Value = connection.call(&look, "").await?;
            match task["status"].as_str() {
                Some("succeeded") => return Ok(began.elapsed()),
                Some("enqueued" | "processing") => tokio::time::sleep(Duration::from_millis(50)).await,
                _ => bail!("{request}: {task}"),
            }
        }
    }
}

#[derive(Deserialize)]
struct Found {
    hits: Vec<IgnoredAny>,
}

impl Connection {
    /// Asks for the best rows with all words, and counts them.
    pub async fn search(&mut self, query: &str) -> Result<usize> {
        // Without the space, the last word would be a prefix.
        let body = json!({"q": format!("{query} "), "limit": HITS, "matchingStrategy": "all"});
        Ok(self.call::<Found>("POST /indexes/texts/search", &body.to_string()).await?.hits.len())
    }
}
