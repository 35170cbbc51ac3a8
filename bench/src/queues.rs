//! Queues to compare logs with, as far as a benchmark needs them: NATS JetStream with three servers and
//! Redis Streams, spoken to over plain TCP, and a log behind the same calls.
//!
//! Many callers share the connection of an appender. A consumer acknowledges what it has read in batches, as
//! each of the three can.

use crate::brokers::{
    Reading, Server, Writing, command, connect, find, free_port, nats, payload, start, wait_for,
};
use anyhow::{Context as _, Result, ensure};
use ebla_client::{Bytes, Client, ConsumeOptions, Consumed, Delivery, v1};
use futures::FutureExt as _;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Messages that a consumer asks for, or acknowledges, at once.
const BATCH: usize = 1_000;

/// How often JetStream is asked for a stream: its servers elect a leader first, and say nothing until then.
const READY_TRIES: usize = 30;

/// How long it may take over an answer.
const ANSWER_PATIENCE: Duration = Duration::from_secs(1);

/// A consumer of JetStream whose acknowledgements stand for all earlier messages.
const GROUP: &str = concat!(
    r#"{"stream_name":"Q","config":{"durable_name":"G","deliver_policy":"all","#,
    r#""ack_policy":"all","max_ack_pending":20000}}"#
);

/// What is compared.
#[expect(dead_code, reason = "a server runs until it is dropped")]
pub enum Queue {
    /// A log of a cluster, and its copies.
    Ebla(Client, u32),
    /// JetStream at the first of three servers.
    JetStream {
        /// Its address.
        address: String,
        /// Whether each message is synced before its answer.
        is_synced: bool,
        /// They end with this.
        servers: Vec<Server>,
    },
    /// A Redis server at an address.
    Redis(String, Server),
}

impl Queue {
    /// Its name, with what it promises.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Ebla(_, 1) => "ebla, 1 copy, always synced",
            Self::Ebla(..) => "ebla, 3 copies, 2 synced",
            Self::JetStream { is_synced: true, .. } => "NATS JetStream, 3 copies, always synced",
            Self::JetStream { is_synced: false, .. } => "NATS JetStream, 3 copies, synced now and then",
            Self::Redis(..) => "Redis Streams, 1 copy, always synced",
        }
    }

    /// A new log with one topic.
    ///
    /// # Errors
    /// When the cluster refuses.
    pub async fn ebla(client: &Client, replicas: u32) -> Result<Self> {
        let spec = v1::TableSpec { shape: v1::TableShape::Log as i32, replicas, ..Default::default() };
        let request =
            v1::CreateTableRequest { name: "queue".to_owned(), spec: Some(spec), ..Default::default() };
        client.admin().create_table(request).await?;
        Ok(Self::Ebla(client.clone(), replicas))
    }

    /// Starts three servers and makes a stream; none when they are not installed, or are of a release that
    /// cannot sync each message.
    ///
    /// # Errors
    /// When they do not come up.
    pub async fn jetstream(program: &str, dir: &Path, is_synced: bool) -> Result<Option<Self>> {
        let Some(path) = find(program) else { return Ok(None) };
        let (mut addresses, mut routes) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            addresses.push(free_port()?.0);
            routes.push(free_port()?.0);
        }
        let others = routes.iter().map(|route| format!("\"nats://{route}\"")).collect::<Vec<_>>().join(", ");
        let sync = if is_synced { ", sync_interval: always" } else { "" };
        let mut servers = Vec::new();
        for (number, (address, route)) in addresses.iter().zip(&routes).enumerate() {
            let store = dir.join(format!("nats-{is_synced}-{number}"));
            let config = format!(
                "listen: \"{address}\"\nserver_name: \"n{number}\"\nping_interval: \"1h\"\n\
                 jetstream {{ store_dir: {store:?}{sync} }}\n\
                 cluster {{ name: \"bench\", listen: \"{route}\", routes: [{others}] }}\n"
            );
            let file = store.with_extension("conf");
            std::fs::write(&file, config)?;
            let file = file.to_str().context("the directory has a name that is text")?;
            // Older releases do not know how to sync always.
            if !Command::new(&path).args(["-t", "-c", file]).output()?.status.success() {
                return Ok(None);
            }
            servers.extend(start(program, &["-c", file])?);
        }
        for address in &addresses {
            wait_for(address).await?;
        }
        let queue = Self::JetStream { address: addresses.swap_remove(0), is_synced, servers };
        queue.make_stream().await?;
        Ok(Some(queue))
    }

    async fn make_stream(&self) -> Result<()> {
        let Self::JetStream { address, .. } = self else { return Ok(()) };
        let stream = br#"{"name":"Q","subjects":["q.*"],"storage":"file","num_replicas":3}"#;
        // A server may say that the stream is there before it takes messages. It loses them without a word.
        let message = [b'x'; 100];
        for (subject, body) in [("$JS.API.STREAM.CREATE.Q", &stream[..]), ("q.1", &message[..])] {
            let mut tries = 0;
            while !answers_well(address, subject, body).await? {
                tries += 1;
                ensure!(tries < READY_TRIES, "JetStream makes no stream");
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
        Ok(())
    }

    /// Starts a Redis server that syncs each command; none when it is not installed.
    ///
    /// # Errors
    /// When it does not come up.
    pub async fn redis(dir: &Path) -> Result<Option<Self>> {
        let (address, port) = free_port()?;
        let dir = dir.to_str().context("the directory has a name that is text")?;
        let args = ["--bind", "127.0.0.1", "--port", &port, "--dir", dir, "--save", ""];
        let synced = ["--appendonly", "yes", "--appendfsync", "always"];
        let Some(server) = start("redis-server", &[&args[..], &synced].concat())? else { return Ok(None) };
        wait_for(&address).await?;
        Ok(Some(Self::Redis(address, server)))
    }

    /// Appends, for as many callers as want to.
    ///
    /// # Errors
    /// When the server refuses.
    pub async fn appender(&self) -> Result<Appender> {
        let (appends, waiting) = mpsc::channel(BATCH);
        match self {
            Self::Ebla(client, _) => return Ok(Appender::Ebla(client.clone())),
            Self::JetStream { address, .. } => {
                let (read, mut write) = nats(address).await?;
                write.write_all(b"SUB done.* 1\r\n").await?;
                let open = Arc::<Mutex<HashMap<u64, oneshot::Sender<()>>>>::default();
                tokio::spawn(nats_answers(read, Arc::clone(&open)));
                tokio::spawn(nats_appends(write, waiting, open));
            }
            Self::Redis(address, _) => {
                let (read, write) = connect(address).await?;
                let open = Arc::<Mutex<VecDeque<oneshot::Sender<()>>>>::default();
                tokio::spawn(redis_answers(read, Arc::clone(&open)));
                tokio::spawn(redis_appends(write, waiting, open));
            }
        }
        Ok(Appender::Broker(appends))
    }

    /// The one consumer of a group, from the oldest message on.
    ///
    /// # Errors
    /// When the server refuses.
    pub async fn consumer(&self) -> Result<Consumer> {
        Ok(match self {
            Self::Ebla(client, _) => Consumer::Ebla {
                consumer: client.consume("queue", "q", "g", ConsumeOptions::default())?,
                last: BTreeMap::new(),
                unacked: 0,
                acks: JoinSet::new(),
            },
            Self::JetStream { address, .. } => {
                let (mut read, mut write) = nats(address).await?;
                write.write_all(b"SUB given 1\r\n").await?;
                write
                    .write_all(&publish("$JS.API.CONSUMER.DURABLE.CREATE.Q.G", "given", GROUP.as_bytes()))
                    .await?;
                write.flush().await?;
                let answer = nats_message(&mut read).await?.body;
                ensure!(
                    !String::from_utf8_lossy(&answer).contains("\"error\""),
                    "JetStream makes no consumer"
                );
                Consumer::JetStream { read, write, left: 0, last: None }
            }
            Self::Redis(address, _) => {
                let (mut read, mut write) = connect(address).await?;
                write.write_all(&command(&[b"XGROUP", b"CREATE", b"q", b"g", b"0", b"MKSTREAM"])).await?;
                write.flush().await?;
                redis_answer(&mut read).await?;
                Consumer::Redis { read, write, ready: VecDeque::new(), ids: Vec::new() }
            }
        })
    }
}

type Append = (Vec<u8>, oneshot::Sender<()>);

/// Appends messages.
#[derive(Clone)]
pub enum Appender {
    /// To a log.
    Ebla(Client),
    /// To a broker, through its connection.
    Broker(mpsc::Sender<Append>),
}

impl Appender {
    /// Appends a message. `key` chooses its lane in a log.
    ///
    /// # Errors
    /// When it does not stand.
    pub async fn append(&self, key: u32, message: Vec<u8>) -> Result<()> {
        match self {
            Self::Ebla(client) => {
                let key = Bytes::copy_from_slice(&key.to_be_bytes());
                client.append("queue", "q", key, message).await?.committed()?;
            }
            Self::Broker(appends) => {
                let (done, answered) = oneshot::channel();
                appends.send((message, done)).await.ok().context("the connection broke")?;
                answered.await.context("the broker refused a message")?;
            }
        }
        Ok(())
    }
}

fn publish(subject: &str, reply: &str, body: &[u8]) -> Vec<u8> {
    [format!("PUB {subject} {reply} {}\r\n", body.len()).as_bytes(), body, b"\r\n"].concat()
}

/// Whether JetStream soon answers a message without an error.
async fn answers_well(address: &str, subject: &str, body: &[u8]) -> Result<bool> {
    let (mut read, mut write) = nats(address).await?;
    write.write_all(b"SUB answer 1\r\n").await?;
    write.write_all(&publish(subject, "answer", body)).await?;
    write.flush().await?;
    match timeout(ANSWER_PATIENCE, nats_message(&mut read)).await {
        Ok(answer) => Ok(!String::from_utf8_lossy(&answer?.body).contains("\"error\"")),
        Err(_) => Ok(false),
    }
}

/// What a NATS server sent.
struct NatsMessage {
    subject: String,
    /// Where the answer goes.
    reply: Option<String>,
    body: Vec<u8>,
}

async fn nats_message(read: &mut Reading) -> Result<NatsMessage> {
    loop {
        let mut line = String::new();
        ensure!(read.read_line(&mut line).await? > 0, "the server hung up");
        let words: Vec<&str> = line.split_whitespace().collect();
        // MSG subject id [reply] bytes
        if let ["MSG", subject, _, rest @ ..] = &words[..] {
            let body = payload(read, rest.last().context("a size")?.parse()?).await?;
            let reply = (rest.len() == 2).then(|| rest[0].to_owned());
            return Ok(NatsMessage { subject: (*subject).to_owned(), reply, body });
        }
    }
}

async fn nats_appends(
    mut write: Writing,
    mut appends: mpsc::Receiver<Append>,
    open: Arc<Mutex<HashMap<u64, oneshot::Sender<()>>>>,
) -> Result<()> {
    let mut number = 0;
    while let Some((message, done)) = appends.recv().await {
        number += 1;
        open.lock().unwrap_or_else(PoisonError::into_inner).insert(number, done);
        write.write_all(&publish("q.1", &format!("done.{number}"), &message)).await?;
        if appends.is_empty() {
            write.flush().await?;
        }
    }
    Ok(())
}

async fn nats_answers(mut read: Reading, open: Arc<Mutex<HashMap<u64, oneshot::Sender<()>>>>) -> Result<()> {
    loop {
        let NatsMessage { subject, body, .. } = nats_message(&mut read).await?;
        let number: u64 = subject.strip_prefix("done.").context("an answer")?.parse()?;
        let done = open.lock().unwrap_or_else(PoisonError::into_inner).remove(&number);
        if let Some(done) = done.filter(|_| !String::from_utf8_lossy(&body).contains("\"error\"")) {
            // The caller may have gone.
            let _ = done.send(());
        }
    }
}

async fn redis_appends(
    mut write: Writing,
    mut appends: mpsc::Receiver<Append>,
    open: Arc<Mutex<VecDeque<oneshot::Sender<()>>>>,
) -> Result<()> {
    while let Some((message, done)) = appends.recv().await {
        open.lock().unwrap_or_else(PoisonError::into_inner).push_back(done);
        write.write_all(&command(&[b"XADD", b"q", b"*", b"m", &message])).await?;
        if appends.is_empty() {
            write.flush().await?;
        }
    }
    Ok(())
}

async fn redis_answers(mut read: Reading, open: Arc<Mutex<VecDeque<oneshot::Sender<()>>>>) -> Result<()> {
    loop {
        redis_answer(&mut read).await?;
        let done = open.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        if let Some(done) = done {
            // The caller may have gone.
            let _ = done.send(());
        }
    }
}

/// The texts of an answer, whatever lists they stand in.
async fn redis_answer(read: &mut Reading) -> Result<Vec<Vec<u8>>> {
    let (mut texts, mut left, mut line) = (Vec::new(), 1, String::new());
    while left > 0 {
        left -= 1;
        line.clear();
        ensure!(read.read_line(&mut line).await? > 0, "the server hung up");
        let line = line.trim();
        if let Some(count) = line.strip_prefix('*') {
            // None is -1.
            left += usize::try_from(count.parse::<i64>()?).unwrap_or(0);
        } else if let Some(size) = line.strip_prefix('$') {
            if let Ok(size) = usize::try_from(size.parse::<i64>()?) {
                texts.push(payload(read, size).await?);
            }
        } else {
            ensure!(!line.starts_with('-'), "the server refuses: {line}");
        }
    }
    Ok(texts)
}

/// The one consumer of a group.
pub enum Consumer {
    /// Of a log.
    Ebla {
        /// Its stream.
        consumer: ebla_client::Consumer,
        /// The last message of each lane that is not acknowledged.
        last: BTreeMap<u16, Delivery>,
        /// How many are not.
        unacked: usize,
        /// Acknowledgements under way.
        acks: JoinSet<Result<(), ebla_client::Error>>,
    },
    /// Of JetStream.
    JetStream {
        /// What comes.
        read: Reading,
        /// What goes.
        write: Writing,
        /// Messages that were asked for.
        left: usize,
        /// How to acknowledge the last one.
        last: Option<String>,
    },
    /// Of Redis.
    Redis {
        /// What comes.
        read: Reading,
        /// What goes.
        write: Writing,
        /// Messages that were read.
        ready: VecDeque<Vec<u8>>,
        /// Their ids.
        ids: Vec<Vec<u8>>,
    },
}

impl Consumer {
    /// The next message.
    ///
    /// # Errors
    /// When the connection breaks, or the server refuses an acknowledgement.
    pub async fn next(&mut self) -> Result<Vec<u8>> {
        match self {
            Self::Ebla { consumer, last, unacked, acks } => loop {
                let heard = match consumer.next().now_or_never() {
                    Some(heard) if *unacked < BATCH / 4 => heard,
                    heard => {
                        for delivery in std::mem::take(last).into_values() {
                            acks.spawn(delivery.ack());
                        }
                        *unacked = 0;
                        match heard {
                            Some(heard) => heard,
                            None => consumer.next().await,
                        }
                    }
                };
                while let Some(acked) = acks.try_join_next() {
                    acked??;
                }
                if let Consumed::Message(delivery) = heard.context("the consumer ended")?? {
                    let value = delivery.message.value.to_vec();
                    last.insert(delivery.message.lane, delivery);
                    *unacked += 1;
                    return Ok(value);
                }
            },
            Self::JetStream { read, write, left, last } => loop {
                if *left == 0 {
                    if let Some(reply) = last.take() {
                        write.write_all(format!("PUB {reply} 4\r\n+ACK\r\n").as_bytes()).await?;
                    }
                    let ask = format!("{{\"batch\":{BATCH},\"expires\":60000000000}}");
                    let ask = publish("$JS.API.CONSUMER.MSG.NEXT.Q.G", "given", ask.as_bytes());
                    write.write_all(&ask).await?;
                    write.flush().await?;
                    *left = BATCH;
                }
                let NatsMessage { reply, body, .. } = nats_message(read).await?;
                // An empty one says that the time is over for which messages were asked.
                *left = if body.is_empty() { 0 } else { *left - 1 };
                if !body.is_empty() {
                    *last = reply;
                    return Ok(body);
                }
            },
            Self::Redis { read, write, ready, ids } => loop {
                if let Some(message) = ready.pop_front() {
                    return Ok(message);
                }
                if !ids.is_empty() {
                    let mut words: Vec<&[u8]> = vec![b"XACK", b"q", b"g"];
                    words.extend(ids.iter().map(|id| &id[..]));
                    write.write_all(&command(&words)).await?;
                    ids.clear();
                    write.flush().await?;
                    redis_answer(read).await?;
                }
                let count = BATCH.to_string();
                let group: [&[u8]; 4] = [b"XREADGROUP", b"GROUP", b"g", b"c"];
                let most: [&[u8]; 4] = [b"COUNT", count.as_bytes(), b"BLOCK", b"1000"];
                let stream: [&[u8]; 3] = [b"STREAMS", b"q", b">"];
                write.write_all(&command(&[&group[..], &most, &stream].concat())).await?;
                write.flush().await?;
                // The name of the stream, then for each message its id, the name of its field, and the field.
                let texts = redis_answer(read).await?;
                for message in texts.get(1..).unwrap_or_default().as_chunks::<3>().0 {
                    ids.push(message[0].clone());
                    ready.push_back(message[2].clone());
                }
            },
        }
    }
}
