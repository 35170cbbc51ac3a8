//! `ebla-bench web`: what idle and slow WebSockets cost a server, and whether others notice them.
//!
//! It starts a whole cluster of its own in one process, opens the sockets, and joins one room with each. Then
//! it measures the memory of the process, gets by HTTP beside the sockets, and a message to all of them. At
//! the end it publishes more to another room than its sockets read. One of them reads everything.

use crate::closed_loop::new_histogram;
use crate::dev::{Dev, scratch};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ebla_client::{Batch, WriteOptions, v1};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hdrhistogram::Histogram;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

/// Sockets from one address. The system has about 28,000 ports for each.
const SOCKETS_PER_ADDRESS: usize = 20_000;

/// Sockets that are opened at the same time.
const OPENED_AT_ONCE: usize = 200;

/// The value of the row that is read.
const VALUE: &str = "a value that ends an answer";

/// The room of all sockets.
const ROOM: &str = "all";

/// The room of those that do not read, and what is published there: more than a socket may leave unread.
const SLOW_ROOM: &str = "slow";
const LONG_MESSAGES: usize = 200;
const LONG_MESSAGE_BYTES: usize = 64 * 1024;

/// Bytes that the system keeps for a socket that does not read. Further ones wait in the server.
const UNREAD_BYTES: u32 = 4 * 1024;

/// First bytes of a ping, and a masked pong.
const PING: u8 = 0x89;
const PONG: [u8; 6] = [0x8a, 0x80, 0, 0, 0, 0];

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// WebSockets; the server takes half as many as it may open files
    #[arg(long, default_value_t = 50_000)]
    sockets: usize,
    /// WebSockets that do not read, in a room of their own
    #[arg(long, default_value_t = 100)]
    slow: usize,
    /// Seconds of gets, without and with the sockets
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Where to put the temporary directory
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

pub async fn run(args: Args) -> Result<()> {
    let place = scratch(&args.dir)?;
    let web = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let address = web.to_string();
    let flags = ["--http", &address];
    let dev =
        Dev::start_with(&args.ebla, &place.path().join("cluster"), &flags).await.context("the cluster")?;
    let spec = Some(v1::TableSpec::default());
    let table = v1::CreateTableRequest { name: "t".to_owned(), spec, ..Default::default() };
    dev.client.admin().create_table(table).await?;
    let _ =
        dev.client.write("t", Batch::new().set("k", VALUE), WriteOptions::default()).await?.committed()?;
    let time = Duration::from_secs(args.seconds);
    let without = gets(web, time).await?;

    let (before, since) = (dev.resident_bytes()?, Instant::now());
    let heard = Arc::new(AtomicUsize::new(0));
    let sockets = stream::iter(0..args.sockets).map(|number| open(web, number, ROOM, None));
    let sockets = sockets.buffer_unordered(OPENED_AT_ONCE).try_for_each(|socket| {
        tokio::spawn(listen(socket, Arc::clone(&heard)));
        std::future::ready(Ok(()))
    });
    sockets.await.context("not all sockets could be opened: see `ulimit -n`, or give --sockets")?;
    let opened = since.elapsed();
    let with = gets(web, time).await?;
    let bytes = dev.resident_bytes()?.saturating_sub(before) / args.sockets.max(1) as u64;

    let since = Instant::now();
    let published = dev.client.publish(ROOM, "hello").await?;
    ensure!(
        published.delivered == args.sockets as u64,
        "the message was delivered to {}",
        published.delivered
    );
    while heard.load(Ordering::Relaxed) < args.sockets {
        ensure!(since.elapsed() < Duration::from_secs(30), "{heard:?} sockets heard the message");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let reached = since.elapsed();

    println!(
        "| sockets | opened in s | bytes of memory each | a message reaches all in ms | gets without them: \
         p50 / p99 ms | with them |"
    );
    println!("|---:|---:|---:|---:|---:|---:|");
    let ms = |times: &Histogram<u64>, quantile| times.value_at_quantile(quantile) as f64 / 1_000.0;
    println!(
        "| {} | {:.1} | {bytes} | {} | {:.2} / {:.2} | {:.2} / {:.2} |",
        args.sockets,
        opened.as_secs_f64(),
        reached.as_millis(),
        ms(&without, 0.5),
        ms(&without, 0.99),
        ms(&with, 0.5),
        ms(&with, 0.99),
    );
    if args.slow > 0 {
        let bytes = overfeed(&dev, web, args.slow).await?;
        println!(
            "\n| sockets that do not read | bytes of memory each, at most | messages that another missed |"
        );
        println!("|---:|---:|---:|\n| {} | {bytes} | 0 |", args.slow);
    }
    Ok(())
}

/// Publishes more than some sockets of a room read. Gives the memory that each of these takes at most.
async fn overfeed(dev: &Dev, web: SocketAddr, slow: usize) -> Result<u64> {
    let mut idle = Vec::new();
    for number in 0..slow {
        idle.push(open(web, number, SLOW_ROOM, Some(UNREAD_BYTES)).await?);
    }
    let mut reader = open(web, slow, SLOW_ROOM, None).await?;
    let reading = tokio::spawn(async move {
        let (mut piece, mut left) = (vec![0; LONG_MESSAGE_BYTES], LONG_MESSAGES * LONG_MESSAGE_BYTES);
        while left > 0 {
            let read = reader.read(&mut piece).await?;
            ensure!(read > 0, "the socket that reads was closed, too");
            left = left.saturating_sub(read);
        }
        anyhow::Ok(())
    });
    let (message, before) = (Bytes::from(vec![b'x'; LONG_MESSAGE_BYTES]), dev.resident_bytes()?);
    let mut most = before;
    for _ in 0..LONG_MESSAGES {
        dev.client.publish(SLOW_ROOM, message.clone()).await?;
        most = most.max(dev.resident_bytes()?);
    }
    reading.await??;
    drop(idle);
    Ok((most - before) / slow as u64)
}

/// Times of gets by one connection, in microseconds.
async fn gets(web: SocketAddr, time: Duration) -> Result<Histogram<u64>> {
    let mut stream = TcpStream::connect(web).await?;
    stream.set_nodelay(true)?;
    let request = format!("GET /v1/tables/t/rows/k HTTP/1.1\r\nhost: {web}\r\n\r\n");
    let (mut times, begun) = (new_histogram(), Instant::now());
    while begun.elapsed() < time {
        let since = Instant::now();
        ask(&mut stream, request.as_bytes(), VALUE.as_bytes()).await?;
        times.record(u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX))?;
    }
    Ok(times)
}

/// Sends bytes, and reads until the answer ends as it should.
async fn ask(stream: &mut TcpStream, request: &[u8], end: &[u8]) -> Result<()> {
    stream.write_all(request).await?;
    let mut answer = Vec::new();
    while !answer.ends_with(end) {
        ensure!(stream.read_buf(&mut answer).await? > 0, "closed: {}", String::from_utf8_lossy(&answer));
    }
    Ok(())
}

/// Opens a WebSocket and joins a room. The system keeps `unread_bytes` for it, if they are given.
async fn open(web: SocketAddr, number: usize, room: &str, unread_bytes: Option<u32>) -> Result<TcpStream> {
    let own =
        Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + u32::try_from(number / SOCKETS_PER_ADDRESS)?);
    let socket = TcpSocket::new_v4()?;
    if let Some(bytes) = unread_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    socket.bind((own, 0).into())?;
    let mut stream = socket.connect(web).await?;
    let request = format!(
        "GET /v1/rooms HTTP/1.1\r\nhost: {web}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    ask(&mut stream, request.as_bytes(), b"\r\n\r\n").await?;
    let join = format!(r#"{{"type":"join","rooms":["{room}"]}}"#);
    // A mask of zeros leaves the text as it is.
    let head = [0x81, 0x80 | u8::try_from(join.len())?, 0, 0, 0, 0];
    ask(&mut stream, &[&head[..], join.as_bytes()].concat(), b"}").await?;
    Ok(stream)
}

/// Counts messages and answers pings, until the connection ends.
async fn listen(mut stream: TcpStream, heard: Arc<AtomicUsize>) {
    let mut frame = [0; 128];
    while let Ok(1..) = stream.read(&mut frame).await {
        if frame[0] != PING {
            heard.fetch_add(1, Ordering::Relaxed);
        } else if stream.write_all(&PONG).await.is_err() {
            return;
        }
    }
}
