//! Brokers to compare rooms with, as far as a benchmark needs them: NATS core and Redis pub/sub,
//! spoken to over plain TCP, and rooms behind the same three calls.
//!
//! A subscriber is one connection with its subjects, a publisher one connection; both send and take
//! as much as there is. What is published begins with the time, so that latencies can be told.

use anyhow::{Context as _, Result, bail, ensure};
use ebla_client::{Client, RoomEvent, RoomPublisher, RoomSubscriber, RoomSubscription};
use std::collections::VecDeque;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// How long a call may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// Messages of a publisher whose answers are waited for later.
const PUBLISHED_MAX: usize = 10_000;

/// Long enough for the routes of a cluster on one machine to connect, and to pass on 10,000 subscriptions.
const NATS_SETTLING: Duration = Duration::from_secs(2);

/// What is compared.
#[expect(dead_code, reason = "a server runs until it is dropped")]
pub enum Broker {
    /// Rooms, by these connections in turn.
    Ebla(Vec<Client>, AtomicUsize),
    /// NATS servers at these addresses, which are used in turn.
    Nats(Vec<String>, AtomicUsize, Vec<Server>),
    /// A Redis server at an address.
    Redis(String, Server),
}

/// A process that is ended when dropped.
pub struct Server(pub Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Broker {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Ebla(..) => "ebla",
            Self::Nats(..) => "NATS core",
            Self::Redis(..) => "Redis pub/sub",
        }
    }

    /// Rooms of the cluster at `address`, by so many connections.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn ebla(address: &str, connections: usize) -> Result<Self> {
        let mut clients = Vec::new();
        for _ in 0..connections {
            clients.push(Client::builder().endpoints([address]).timeout(PATIENCE).connect().await?);
        }
        Ok(Self::Ebla(clients, AtomicUsize::new(0)))
    }

    /// Starts so many NATS servers as one cluster; none when NATS is not installed.
    ///
    /// # Errors
    /// When it does not come up.
    pub async fn nats(count: usize) -> Result<Option<Self>> {
        let routes =
            (0..count).map(|_| Ok(format!("nats://{}", free_port()?.0))).collect::<Result<Vec<_>>>()?;
        let (mut addresses, mut servers, all) = (Vec::new(), Vec::new(), routes.join(","));
        for route in &routes {
            let (address, port) = free_port()?;
            let mut flags = vec!["-a", "127.0.0.1", "-p", &port];
            if count > 1 {
                flags.extend(["--cluster_name", "bench", "--cluster", route, "--routes", &all]);
            }
            let Some(server) = start("nats-server", &flags)? else { return Ok(None) };
            servers.push(server);
            wait_for(&address).await?;
            addresses.push(address);
        }
        Ok(Some(Self::Nats(addresses, AtomicUsize::new(0), servers)))
    }

    /// Waits until all servers know the subscriptions. A cluster of NATS confirms them earlier.
    pub async fn settle(&self) {
        if matches!(self, Self::Nats(addresses, ..) if addresses.len() > 1) {
            tokio::time::sleep(NATS_SETTLING).await;
        }
    }

    /// The times of so many requests, one after the other, to one responder. None for Redis, which has no requests.
    ///
    /// # Errors
    /// When a connection breaks.
    pub async fn round_trips(&self, count: usize, message: &[u8]) -> Result<Option<Vec<Duration>>> {
        if matches!(self, Self::Redis(..)) {
            return Ok(None);
        }
        let mut responding = JoinSet::new();
        responding.spawn(
            self.subscribe(&["service".to_owned()], Some("responders"))
                .await?
                .respond(self.publisher().await?),
        );
        let mut caller = match self {
            Self::Ebla(..) => Caller::Ebla(self.publisher().await?),
            Self::Nats(..) | Self::Redis(..) => {
                Caller::Nats(self.subscribe(&["inbox".to_owned()], None).await?)
            }
        };
        self.settle().await;
        let mut times = Vec::new();
        for _ in 0..count {
            let began = Instant::now();
            match &mut caller {
                Caller::Ebla(Publisher::Ebla(publisher)) => {
                    drop(publisher.request("service", message.to_vec()).await?)
                }
                Caller::Nats(Subscriber::Nats(read, write)) => {
                    nats_publish(write, "service inbox", message).await?;
                    write.flush().await?;
                    nats_message(read, write).await?;
                }
                Caller::Ebla(_) | Caller::Nats(_) => bail!("the caller is of another broker"),
            }
            times.push(began.elapsed());
        }
        Ok(Some(times))
    }

    /// Starts a Redis server that keeps nothing; none when it is not installed.
    ///
    /// # Errors
    /// When it does not come up.
    pub async fn redis() -> Result<Option<Self>> {
        let (address, port) = free_port()?;
        let quiet = ["--save", "", "--appendonly", "no", "--bind", "127.0.0.1", "--port", &port];
        let unlimited = ["--client-output-buffer-limit", "pubsub 0 0 0", "--maxclients", "20000"];
        let server = start("redis-server", &[&quiet[..], &unlimited].concat());
        let Some(server) = server? else { return Ok(None) };
        wait_for(&address).await?;
        Ok(Some(Self::Redis(address, server)))
    }

    /// A subscriber of subjects, perhaps in a group, which hears everything from when this returns.
    ///
    /// # Errors
    /// When the server refuses.
    pub async fn subscribe(&self, subjects: &[String], group: Option<&str>) -> Result<Subscriber> {
        match self {
            Self::Ebla(clients, next) => {
                let client = in_turn(clients, next);
                let mut subscriber = client.subscriber().await?;
                let rooms = subjects.iter().cloned().map(RoomSubscription::room);
                subscriber
                    .subscribe(Vec::from_iter(
                        rooms.map(|room| group.into_iter().fold(room, RoomSubscription::group)),
                    ))
                    .await?;
                Ok(Subscriber::Ebla(Box::new(subscriber)))
            }
            Self::Nats(addresses, next, _) => {
                let (mut read, mut write) = nats(in_turn(addresses, next).as_str()).await?;
                for (id, subject) in subjects.iter().enumerate() {
                    write
                        .write_all(format!("SUB {subject} {} {id}\r\n", group.unwrap_or_default()).as_bytes())
                        .await?;
                }
                write.write_all(b"PING\r\n").await?;
                write.flush().await?;
                let mut line = String::new();
                while line.trim() != "PONG" {
                    line.clear();
                    ensure!(read.read_line(&mut line).await? > 0, "the server hung up");
                }
                Ok(Subscriber::Nats(read, write))
            }
            Self::Redis(address, _) => {
                let (mut read, mut write) = connect(address).await?;
                for subject in subjects {
                    write.write_all(&command(&[b"SUBSCRIBE", subject.as_bytes()])).await?;
                }
                write.flush().await?;
                for _ in subjects {
                    redis_array(&mut read).await?;
                }
                Ok(Subscriber::Redis(read, write))
            }
        }
    }

    /// A publisher.
    ///
    /// # Errors
    /// When the server refuses.
    pub async fn publisher(&self) -> Result<Publisher> {
        match self {
            Self::Ebla(clients, next) => {
                let client = in_turn(clients, next);
                Ok(Publisher::Ebla(client.publisher().await?))
            }
            Self::Nats(addresses, next, _) => {
                let (read, write) = nats(in_turn(addresses, next).as_str()).await?;
                tokio::spawn(swallow(read));
                Ok(Publisher::Nats(write))
            }
            Self::Redis(address, _) => {
                let (read, write) = connect(address).await?;
                tokio::spawn(swallow(read));
                Ok(Publisher::Redis(write))
            }
        }
    }
}

/// Who makes requests.
enum Caller {
    Ebla(Publisher),
    /// It hears its replies on the connection on which it asks.
    Nats(Subscriber),
}

fn in_turn<'a, T>(all: &'a [T], next: &AtomicUsize) -> &'a T {
    &all[next.fetch_add(1, Ordering::Relaxed) % all.len()]
}

pub(crate) type Reading = BufReader<OwnedReadHalf>;
pub(crate) type Writing = BufWriter<OwnedWriteHalf>;

/// One connection that hears.
#[expect(dead_code, reason = "the writing half keeps a connection open")]
pub enum Subscriber {
    /// Of rooms.
    Ebla(Box<RoomSubscriber>),
    /// Of NATS; the other half keeps it open.
    Nats(Reading, Writing),
    /// Of Redis.
    Redis(Reading, Writing),
}

impl Subscriber {
    /// The next message.
    ///
    /// # Errors
    /// When the connection breaks.
    pub async fn next(&mut self) -> Result<Vec<u8>> {
        match self {
            Self::Ebla(subscriber) => match subscriber.next().await? {
                RoomEvent::Message(message) => Ok(message.message.into()),
                RoomEvent::Rejoined(_) => bail!("the stream of a subscriber broke"),
            },
            Self::Nats(read, write) => Ok(nats_message(read, write).await?.1),
            Self::Redis(read, _) => redis_array(read).await?.pop().context("a message"),
        }
    }

    /// Answers each request with its own message.
    async fn respond(mut self, publisher: Publisher) -> Result<()> {
        loop {
            match (&mut self, &publisher) {
                (Self::Ebla(subscriber), Publisher::Ebla(publisher)) => {
                    let RoomEvent::Message(request) = subscriber.next().await? else {
                        bail!("a request was missed")
                    };
                    drop(
                        publisher.send(request.reply_to.context("it is a request")?, request.message).await?,
                    );
                }
                (Self::Nats(read, write), _) => {
                    let (line, message) = nats_message(read, write).await?;
                    nats_publish(write, line.split_whitespace().nth(3).context("it is a request")?, &message)
                        .await?;
                    write.flush().await?;
                }
                (Self::Ebla(_) | Self::Redis(..), _) => bail!("this broker has no requests"),
            }
        }
    }
}

/// One connection that speaks.
pub enum Publisher {
    /// To rooms.
    Ebla(RoomPublisher),
    /// To NATS.
    Nats(Writing),
    /// To Redis.
    Redis(Writing),
}

impl Publisher {
    /// Publishes everything that comes, as fast as the server takes it.
    ///
    /// # Errors
    /// When the connection breaks or a message is refused.
    pub async fn publish_all(self, mut messages: mpsc::Receiver<(String, Vec<u8>)>) -> Result<()> {
        match self {
            Self::Ebla(publisher) => {
                let mut open = VecDeque::new();
                while let Some((subject, message)) = messages.recv().await {
                    open.push_back(publisher.send(subject, message).await?);
                    if open.len() > PUBLISHED_MAX {
                        open.pop_front().context("there are many")?.await?;
                    }
                }
                for sent in open {
                    sent.await?;
                }
            }
            Self::Nats(mut write) => {
                while let Some((subject, message)) = messages.recv().await {
                    nats_publish(&mut write, &subject, &message).await?;
                    if messages.is_empty() {
                        write.flush().await?;
                    }
                }
                write.flush().await?;
            }
            Self::Redis(mut write) => {
                while let Some((subject, message)) = messages.recv().await {
                    write.write_all(&command(&[b"PUBLISH", subject.as_bytes(), &message])).await?;
                    if messages.is_empty() {
                        write.flush().await?;
                    }
                }
                write.flush().await?;
            }
        }
        Ok(())
    }
}

pub(crate) fn free_port() -> Result<(String, String)> {
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    Ok((address.to_string(), address.port().to_string()))
}

/// A program on `PATH` or where Debian installs it, if it is there. A path stays as it is.
pub(crate) fn find(program: &str) -> Option<PathBuf> {
    if program.contains('/') {
        return Path::new(program).is_file().then(|| program.into());
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let places = std::env::split_paths(&path).chain(["/usr/sbin", "/usr/bin"].map(PathBuf::from));
    places.map(|place| place.join(program)).find(|path| path.is_file())
}

/// What an installed program says of its version.
#[must_use]
pub fn version(program: &str) -> Option<String> {
    let said = Command::new(find(program)?).arg("--version").output().ok()?;
    let said = String::from_utf8_lossy(&said.stdout).into_owned();
    said.lines().next().and_then(|line| line.split(" sha=").next()).map(str::to_owned)
}

pub(crate) fn start(program: &str, args: &[&str]) -> Result<Option<Server>> {
    let Some(path) = find(program) else { return Ok(None) };
    let started = Command::new(path).args(args).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    Ok(Some(Server(started.with_context(|| format!("start {program}"))?)))
}

pub(crate) async fn wait_for(address: &str) -> Result<()> {
    for _ in 0..200 {
        if TcpStream::connect(address).await.is_ok() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    bail!("nobody listens at {address}")
}

pub(crate) async fn connect(address: &str) -> Result<(Reading, Writing)> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let (read, write) = stream.into_split();
    Ok((BufReader::with_capacity(64 * 1024, read), BufWriter::with_capacity(64 * 1024, write)))
}

pub(crate) async fn nats(address: &str) -> Result<(Reading, Writing)> {
    let (read, mut write) = connect(address).await?;
    write.write_all(b"CONNECT {\"verbose\":false,\"pedantic\":false}\r\n").await?;
    write.flush().await?;
    Ok((read, write))
}

/// `subjects` is the subject, and perhaps that of the reply.
async fn nats_publish(write: &mut Writing, subjects: &str, message: &[u8]) -> Result<()> {
    write.write_all(format!("PUB {subjects} {}\r\n", message.len()).as_bytes()).await?;
    write.write_all(message).await?;
    Ok(write.write_all(b"\r\n").await?)
}

/// The line that announces the next message, and the message.
async fn nats_message(read: &mut Reading, write: &mut Writing) -> Result<(String, Vec<u8>)> {
    loop {
        let mut line = String::new();
        ensure!(read.read_line(&mut line).await? > 0, "the server hung up");
        if line.starts_with("PING") {
            write.write_all(b"PONG\r\n").await?;
            write.flush().await?;
        } else if line.starts_with("MSG ") {
            let size = line.split_whitespace().last().context("a size")?.parse()?;
            return Ok((line, payload(read, size).await?));
        }
    }
}

/// Reads and drops all answers.
async fn swallow(mut read: Reading) {
    let mut bytes = vec![0; 16 * 1024];
    while read.read(&mut bytes).await.is_ok_and(|read| read > 0) {}
}

pub(crate) async fn payload(read: &mut Reading, size: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; size + 2];
    read.read_exact(&mut bytes).await?;
    bytes.truncate(size);
    Ok(bytes)
}

pub(crate) fn command(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// The texts of an answer, without its numbers.
async fn redis_array(read: &mut Reading) -> Result<Vec<Vec<u8>>> {
    let mut line = String::new();
    read.read_line(&mut line).await?;
    let count: usize = line.trim().strip_prefix('*').context("an array")?.parse()?;
    let mut texts = Vec::with_capacity(count);
    for _ in 0..count {
        line.clear();
        read.read_line(&mut line).await?;
        if let Some(size) = line.trim().strip_prefix('$') {
            texts.push(payload(read, size.parse()?).await?);
        }
    }
    Ok(texts)
}
