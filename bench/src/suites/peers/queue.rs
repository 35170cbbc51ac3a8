//! The queue of one caller, through which many jobs have passed. Ebla has a row for each job, and the others a list.

use super::{cluster, resp};
use anyhow::{Result, ensure};
use bytes::Bytes;
use ebla_client::{Batch, Scan};

/// Jobs that always wait. A list that became empty would be replaced by a new one.
const BACKLOG: u64 = 100;

/// Jobs that pass through the queue together while it is aged.
const AGEING_JOBS: u64 = 1_000;

pub enum Store {
    Rows(cluster::Link),
    List(resp::Link),
}

/// It holds the jobs `head..head + BACKLOG`.
pub struct Queue {
    store: Store,
    name: String,
    head: u64,
}

impl Queue {
    /// Creates a queue, and passes `finished` jobs through it.
    pub async fn aged(store: Store, name: String, finished: u64) -> Result<Self> {
        let mut queue = Self { store, name, head: 0 };
        queue.push(0, BACKLOG).await?;
        while queue.head < finished {
            let count = AGEING_JOBS.min(finished - queue.head);
            queue.push(queue.head + BACKLOG, count).await?;
            queue.discard(count).await?;
        }
        Ok(queue)
    }

    /// Appends a job, and takes the oldest: two synced writes. Ebla scans for it from the start of the queue.
    pub async fn cycle(&mut self) -> Result<()> {
        let head = self.head;
        self.push(head + BACKLOG, 1).await?;
        let taken = match &mut self.store {
            Store::Rows(link) => {
                let first =
                    link.scan(Scan { limit: Some(1), ..Scan::prefix(self.name.clone()) }).await?.pop();
                link.write(Batch::new().delete(key(&self.name, head))).await?;
                first.map(|row| row.value.into_bytes())
            }
            Store::List(link) => link.call(&[b"LPOP", self.name.as_bytes()]).await?,
        };
        self.head += 1;
        ensure!(taken == Some(value(head)), "job {head} is not the head of its queue");
        Ok(())
    }

    async fn push(&mut self, first: u64, count: u64) -> Result<()> {
        let (name, jobs) = (&self.name, first..first + count);
        match &mut self.store {
            Store::Rows(link) => {
                let batch = jobs.fold(Batch::new(), |batch, job| batch.set(key(name, job), value(job)));
                link.write(batch).await
            }
            Store::List(link) => {
                let values: Vec<Bytes> = jobs.map(value).collect();
                let mut words: Vec<&[u8]> = vec![b"RPUSH", name.as_bytes()];
                words.extend(values.iter().map(|value| &value[..]));
                link.write(&words).await
            }
        }
    }

    async fn discard(&mut self, count: u64) -> Result<()> {
        let (name, jobs) = (&self.name, self.head..self.head + count);
        self.head += count;
        match &mut self.store {
            Store::Rows(link) => {
                let batch = jobs.fold(Batch::new(), |batch, job| batch.delete(key(name, job)));
                link.write(batch).await
            }
            Store::List(link) => {
                link.write(&[b"LTRIM", name.as_bytes(), count.to_string().as_bytes(), b"-1"]).await
            }
        }
    }
}

fn key(queue: &str, job: u64) -> String {
    format!("{queue}{job:012}")
}

/// The number of a job, in 100 bytes.
fn value(job: u64) -> Bytes {
    format!("{job:0100}").into()
}
