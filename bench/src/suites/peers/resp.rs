//! Redis, Valkey and Kvrocks, which all speak RESP: a primary, alone or with replicas, that syncs every write.

use super::data::Row;
use super::processes::Processes;
use crate::brokers::{Reading, Writing, command, connect, free_port, payload};
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::sync::{mpsc, oneshot};

/// A synced log and no snapshots. Replicas get their first copy without the usual five seconds of delay.
pub const REDIS: &[&str] =
    &["--appendonly", "yes", "--appendfsync", "always", "--save", "", "--repl-diskless-sync-delay", "0"];

/// A worker blocks while it syncs, so the default of 8 workers would limit a group commit to 8 writes.
pub const KVROCKS: &[&str] =
    &["--rocksdb.write_options.sync", "yes", "--rocksdb.block_cache_size", "512", "--workers", "32"];

/// How long `WAIT` may take, in milliseconds.
const WAIT_MS: &[u8] = b"60000";

/// Starts a primary and its replicas. Returns their addresses, the primary's first.
pub async fn start(processes: &mut Processes, flags: &[&str], copies: usize) -> Result<Vec<String>> {
    let ports = (0..copies).map(|_| free_port()).collect::<Result<Vec<_>>>()?;
    for (_, port) in &ports {
        processes.start(&[&["--bind", "127.0.0.1", "--port", port, "--dir", "."][..], flags].concat())?;
    }
    let (primary, port) = &ports[0];
    for (replica, _) in &ports[1..] {
        let follow: [&[u8]; 3] = [b"SLAVEOF", b"127.0.0.1", port.as_bytes()];
        processes.wait_until(async || Link::connect(replica, false).await?.call(&follow).await).await?;
    }
    let replicas = (copies - 1).to_string();
    let ready = async || {
        let mut link = Link::connect(primary, false).await?;
        link.call(&[b"SET", b"ready", b"yes"]).await?;
        if copies > 1 {
            let reached = link.call(&[b"WAIT", replicas.as_bytes(), b"200"]).await?;
            ensure!(reached.is_some_and(|count| count == replicas), "a replica is missing");
        }
        Ok(())
    };
    processes.wait_until(ready).await?;
    Ok(ports.into_iter().map(|(address, _)| address).collect())
}

/// A value, or the text of a status or a number; none for a missing row.
type Reply = Option<Bytes>;

/// A command and where its reply goes.
type Queued = (Vec<u8>, oneshot::Sender<Result<Reply>>);

/// A caller's way to a server.
pub enum Link {
    /// A connection of its own. If it `waits`, each write returns when a replica has it.
    Own { read: Reading, write: Writing, waits: bool },
    /// A connection on which the commands of many callers are pipelined.
    Shared(mpsc::UnboundedSender<Queued>),
}

impl Link {
    pub async fn connect(address: &str, waits: bool) -> Result<Self> {
        let (read, write) = connect(address).await?;
        Ok(Self::Own { read, write, waits })
    }

    /// So many links over one connection, which closes with the last of them.
    pub async fn share(address: &str, count: usize) -> Result<Vec<Self>> {
        let (mut read, mut write) = connect(address).await?;
        let (queue, mut queued) = mpsc::unbounded_channel::<Queued>();
        let (sent, mut unanswered) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some((command, caller)) = queued.recv().await {
                sent.send(caller).ok().context("the reader has ended")?;
                write.write_all(&command).await?;
                if queued.is_empty() {
                    // Callers that were answered together share the next packet.
                    tokio::task::yield_now().await;
                }
                if queued.is_empty() {
                    write.flush().await?;
                }
            }
            anyhow::Ok(())
        });
        tokio::spawn(async move {
            while let Some(caller) = unanswered.recv().await {
                // The caller may have gone.
                let _ = caller.send(reply(&mut read).await);
            }
        });
        Ok((0..count).map(|_| Self::Shared(queue.clone())).collect())
    }

    pub async fn get(&mut self, key: &[u8]) -> Result<Reply> {
        self.call(&[b"GET", key]).await
    }

    pub async fn set(&mut self, (key, value): Row) -> Result<()> {
        self.write(&[b"SET", &key, &value]).await
    }

    pub async fn load(&mut self, rows: Vec<Row>) -> Result<()> {
        let mut words: Vec<&[u8]> = vec![b"MSET"];
        words.extend(rows.iter().flat_map(|(key, value)| [&key[..], &value[..]]));
        self.write(&words).await
    }

    pub async fn write(&mut self, words: &[&[u8]]) -> Result<()> {
        let Self::Own { read, write, waits: true } = self else { return self.call(words).await.map(drop) };
        // Both commands share a round trip.
        write.write_all(&[command(words), command(&[b"WAIT", b"1", WAIT_MS])].concat()).await?;
        write.flush().await?;
        let (written, reached) = (reply(read).await, reply(read).await);
        written?;
        ensure!(reached?.is_some_and(|count| count != "0"), "the write reached no replica");
        Ok(())
    }

    pub async fn call(&mut self, words: &[&[u8]]) -> Result<Reply> {
        match self {
            Self::Own { read, write, .. } => {
                write.write_all(&command(words)).await?;
                write.flush().await?;
                reply(read).await
            }
            Self::Shared(queue) => {
                let (caller, replied) = oneshot::channel();
                queue.send((command(words), caller)).ok().context("the connection is closed")?;
                replied.await.context("the connection is closed")?
            }
        }
    }
}

async fn reply(read: &mut Reading) -> Result<Reply> {
    let mut line = String::new();
    ensure!(read.read_line(&mut line).await? > 0, "the server hung up");
    match line.trim_end().split_at_checked(1) {
        Some(("$", "-1")) => Ok(None),
        Some(("$", size)) => Ok(Some(payload(read, size.parse()?).await?.into())),
        Some(("+" | ":", text)) => Ok(Some(Bytes::copy_from_slice(text.as_bytes()))),
        _ => bail!("the server refuses: {}", line.trim_end()),
    }
}
