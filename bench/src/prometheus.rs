//! Prometheus, to compare series with: its own storage, by the calls that other Prometheus servers write and
//! ask with.

use crate::dev::size;
use anyhow::{Context as _, Result, bail, ensure};
use ebla_client::Points;
use futures::future::try_join_all;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Connections that write at the same time, each its share of the series.
const CONNECTIONS: usize = 4;

/// How long the server may take to start.
const PATIENCE: Duration = Duration::from_secs(30);

/// A running server, ended when dropped.
pub struct Prometheus {
    process: Child,
    address: String,
    data: PathBuf,
    writers: Vec<TcpStream>,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Prometheus {
    /// Starts a server on an empty directory; none when `program` is not installed.
    ///
    /// # Errors
    /// When it does not come up.
    pub async fn start(program: &Path, place: &Path) -> Result<Option<Self>> {
        let (config, data) = (place.join("prometheus.yml"), place.join("prometheus"));
        std::fs::write(&config, "")?;
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let started = Command::new(program)
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", data.display()))
            .arg(format!("--web.listen-address={address}"))
            .args(["--web.enable-remote-write-receiver", "--web.enable-admin-api"])
            .args(["--storage.tsdb.retention.time=10y", "--log.level=error"])
            .stdout(Stdio::null())
            .spawn();
        let process = match started {
            Ok(process) => process,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).context(format!("start {}", program.display())),
        };
        let mut server = Self { process, address, data, writers: Vec::new() };
        tokio::time::timeout(PATIENCE, server.wait()).await.context("Prometheus did not become ready")?;
        for _ in 0..CONNECTIONS {
            let stream = TcpStream::connect(&server.address).await?;
            stream.set_nodelay(true)?;
            server.writers.push(stream);
        }
        Ok(Some(server))
    }

    async fn wait(&self) {
        while self.ask("GET /-/ready").await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Writes points of series, which have their places as names. The times of all must advance together.
    ///
    /// # Errors
    /// When the server refuses them.
    pub async fn write(&mut self, runs: &[Points]) -> Result<()> {
        let share = runs.len().div_ceil(CONNECTIONS).max(1);
        let shares = self.writers.iter_mut().zip(runs.chunks(share)).enumerate();
        let writes = shares.map(|(at, (stream, runs))| {
            let series = runs.iter().zip(at * share..);
            let request: Vec<u8> =
                series.flat_map(|(points, number)| field(1, &series_of(number, points))).collect();
            send(stream, uncompressed(&request))
        });
        try_join_all(writes).await?;
        Ok(())
    }

    /// The answer to a request, such as `GET /api/v1/query?query=up`.
    ///
    /// # Errors
    /// When it has another status than 200.
    pub async fn ask(&self, request: &str) -> Result<Vec<u8>> {
        let mut stream = TcpStream::connect(&self.address).await?;
        stream.write_all(format!("{request} HTTP/1.0\r\n\r\n").as_bytes()).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        let is_good = answer.split(|byte| *byte == b' ').nth(1) == Some(&b"200"[..]);
        ensure!(is_good, "{request}: {}", String::from_utf8_lossy(&answer));
        Ok(answer)
    }

    /// Bytes that all points take in files that are written for good.
    ///
    /// # Errors
    /// When they cannot be made.
    pub async fn stored_bytes(&self) -> Result<u64> {
        self.ask("POST /api/v1/admin/tsdb/snapshot").await?;
        size(&self.data.join("snapshots"))
    }
}

async fn send(stream: &mut TcpStream, body: Vec<u8>) -> Result<()> {
    let head = format!(
        "POST /api/v1/write HTTP/1.1\r\nhost: prometheus\r\ncontent-encoding: snappy\r\n\
         content-type: application/x-protobuf\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), &body].concat()).await?;
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") {
        let is_open = stream.read_buf(&mut answer).await? > 0;
        if !is_open || !answer.starts_with(b"HTTP/1.1 204") {
            bail!("Prometheus refused points: {}", String::from_utf8_lossy(&answer));
        }
    }
    Ok(())
}

/// Labels and samples of a series, as remote write has them.
fn series_of(number: usize, points: &Points) -> Vec<u8> {
    let host = number.to_string();
    let labels = [("__name__", "cpu"), ("host", host.as_str())];
    let labels = labels
        .map(|(name, value)| field(1, &[field(1, name.as_bytes()), field(2, value.as_bytes())].concat()));
    let mut series = labels.concat();
    for (time_us, values) in points.iter() {
        let value = values.first().copied().unwrap_or_default();
        let sample = [&[0x09][..], &value.to_le_bytes(), &[0x10], &varint(time_us / 1_000)].concat();
        series.extend(field(2, &sample));
    }
    series
}

/// A field of a protobuf message that has bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[(number << 3) | 2][..], &varint(bytes.len() as u64), bytes].concat()
}

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(number, &mut bytes);
    bytes
}

/// A Snappy block that has its bytes as they are: the server has less to do than with a compressed one.
fn uncompressed(bytes: &[u8]) -> Vec<u8> {
    let last = u32::try_from(bytes.len().saturating_sub(1)).unwrap_or(u32::MAX);
    [&varint(bytes.len() as u64)[..], &[63 << 2], &last.to_le_bytes(), bytes].concat()
}
