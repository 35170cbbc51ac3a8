//! The clients: what they do until they are told to stop, and what they ask after all faults have ended. Each
//! waits a random time between its calls, so that together they do not overload the machine.
//!
//! | File | Its clients |
//! |---|---|
//! | `registers.rs`, `counters.rs`, `bank.rs` | write rows and read them back; count; move money |
//! | `lists.rs` | read lists and append to them in transactions |
//! | `locks.rs` | take a lock, and write behind its fence |
//! | `sessions.rs`, `watches.rs` | read from any copy; watch all rows |
//! | `probes.rs` | measure how long each tablet is not served |
//! | `finish.rs` | ask at the end how unknown writes ended, and what every copy holds |

mod bank;
mod counters;
mod finish;
mod lists;
mod locks;
mod probes;
mod registers;
mod sessions;
mod watches;

use crate::judge::rows;
use crate::record::{Call, End, History, Probe, Said, Told, What, now};
use anyhow::Result;
use ebla_client::v1::kv_service_client::KvServiceClient;
use ebla_client::{
    AckLevel, Batch, Client, Consistency, Error, Outcome, Reason, SessionToken, Ticket, Value, WriteOptions,
};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

/// The table of registers and counters, and that of accounts.
pub const REGISTERS: &str = "regs";
pub const BANK: &str = "bank";

/// The table of the lock, and of the row that it guards.
pub const LOCKS: &str = "locks";

/// The tables of lists.
pub const LISTS: [&str; 2] = ["lists1", "lists2"];

/// First letters of the keys of [`REGISTERS`]: a tablet each.
pub const TABLETS: [char; 4] = ['a', 'b', 'c', 'd'];

/// Rows get new names so often: the search for an order takes longer the more calls a row has.
const ROW_LASTS_US: u64 = 12_000_000;

/// How long calls may take to end when the clients are to stop.
const ALL_END_WITHIN: Duration = Duration::from_secs(40);

/// What all clients share.
pub struct World {
    masters: Vec<String>,
    servers: Vec<String>,
    seed: u64,
    /// Whether some writes name a level. Otherwise all have the default, and none may be lost.
    names_levels: bool,
    begun: u64,
    stops: AtomicBool,
    /// The last questions were answered, too: watches end.
    is_over: AtomicBool,
    next_value: AtomicU64,
    calls: Mutex<Vec<Call>>,
    probes: Mutex<Vec<Probe>>,
    told: Mutex<Vec<Told>>,
}

impl World {
    fn goes_on(&self) -> bool {
        !self.stops.load(Ordering::Relaxed)
    }

    fn note(&self, call: Call) {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).push(call);
    }

    /// A value that no client has written yet.
    fn value(&self, who: &str) -> String {
        format!("{who}-{}", self.next_value.fetch_add(1, Ordering::Relaxed))
    }

    /// A row that is written above `leader` only.
    fn strong_key(&self, rng: &mut StdRng) -> String {
        let age = (now() - self.begun) / ROW_LASTS_US;
        format!("{}/{}{}-{age}", tablet(rng), rows::STRONG, rng.random_range(0..2))
    }

    /// A level above `leader`; none stands for the table's.
    fn strong(&self, rng: &mut StdRng) -> Option<AckLevel> {
        (rng.random_bool(0.34) && self.names_levels).then_some(AckLevel::InSync)
    }

    fn weak(&self) -> Option<AckLevel> {
        self.names_levels.then_some(AckLevel::Leader)
    }

    fn any(&self, rng: &mut StdRng) -> Option<AckLevel> {
        if rng.random_bool(0.4) { self.weak() } else { self.strong(rng) }
    }

    fn rng(&self, kind: u64, number: u64) -> StdRng {
        rand::SeedableRng::seed_from_u64(self.seed.wrapping_mul(10_000) + kind * 100 + number)
    }
}

fn tablet(rng: &mut StdRng) -> char {
    TABLETS[rng.random_range(0..TABLETS.len())]
}

async fn pause(rng: &mut StdRng, ms: std::ops::Range<u64>) {
    sleep(Duration::from_millis(rng.random_range(ms))).await;
}

/// Clients at work.
pub struct Clients {
    world: Arc<World>,
    first: Client,
    working: JoinSet<()>,
    watching: JoinSet<()>,
}

impl Clients {
    /// Lets all of them begin.
    ///
    /// # Errors
    /// When the cluster does not answer.
    pub async fn start(
        masters: Vec<String>,
        servers: Vec<String>,
        seed: u64,
        names_levels: bool,
    ) -> Result<Self> {
        let world = Arc::new(World {
            masters,
            servers,
            seed,
            names_levels,
            begun: now(),
            stops: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            next_value: AtomicU64::new(1),
            calls: Mutex::default(),
            probes: Mutex::default(),
            told: Mutex::default(),
        });
        let mut clients = Vec::new();
        for _ in 0..6 {
            let all = world.masters.iter().chain(&world.servers).cloned();
            clients.push(Client::builder().endpoints(all).connect().await?);
        }
        bank::open(&clients[0]).await?;
        let mut working = JoinSet::new();
        let client = |number: u64| clients[usize::try_from(number).unwrap_or(0) % 5].clone();
        for number in 0..10 {
            working.spawn(registers::write(world.clone(), client(number), number));
        }
        for number in 0..6 {
            working.spawn(lists::append(world.clone(), client(number), number));
        }
        for number in 0..4 {
            working.spawn(sessions::follow(world.clone(), client(number), number));
            working.spawn(registers::hurry(world.clone(), client(number), number));
            working.spawn(counters::count(world.clone(), client(number + 1), number));
        }
        for number in 0..3 {
            working.spawn(sessions::read_bounded(world.clone(), client(number), number));
            working.spawn(locks::hold(world.clone(), client(number + 1), number));
            working.spawn(bank::transfer(world.clone(), client(number + 2), number));
        }
        for number in 0..2 {
            working.spawn(lists::observe(world.clone(), client(number + 4), number));
            working.spawn(bank::sum(world.clone(), client(number + 3), number));
        }
        for number in 0..world.servers.len() {
            working.spawn(registers::read_one_server(world.clone(), number));
        }
        for tablet in TABLETS {
            working.spawn(probes::probe(world.clone(), clients[5].clone(), tablet));
        }
        let mut watching = JoinSet::new();
        for watch in 0..2 {
            watching.spawn(watches::watch(world.clone(), clients.clone(), watch));
        }
        Ok(Self { world, first: clients[0].clone(), working, watching })
    }

    /// Lets the clients end, asks the last questions, and returns all that the clients saw.
    ///
    /// # Errors
    /// When calls do not end.
    pub async fn finish(mut self) -> Result<History> {
        self.world.stops.store(true, Ordering::Relaxed);
        let all_end = async { while self.working.join_next().await.is_some() {} };
        anyhow::ensure!(timeout(ALL_END_WITHIN, all_end).await.is_ok(), "calls of clients do not end");
        let take = |calls: &Mutex<Vec<Call>>| {
            std::mem::take(&mut *calls.lock().unwrap_or_else(PoisonError::into_inner))
        };
        let mut history = finish::ask(&self.world, &self.first, take(&self.world.calls)).await?;
        self.world.is_over.store(true, Ordering::Relaxed);
        while self.watching.join_next().await.is_some() {}
        history.told = std::mem::take(&mut *self.world.told.lock().unwrap_or_else(PoisonError::into_inner));
        history.probes =
            std::mem::take(&mut *self.world.probes.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(history)
    }
}

/// Text, or the number of a counter.
fn split(value: Value) -> (Option<String>, Option<i64>) {
    match value {
        Value::Bytes(bytes) => (Some(String::from_utf8_lossy(&bytes).into_owned()), None),
        Value::Counter(count) => (None, Some(count)),
    }
}

fn fails(call: &mut Call, error: &Error) {
    call.end = End::Failed;
    call.why = format!("{:?}, definite: {}, {}", error.reason(), error.is_definite(), error.message());
}

/// Writes to one row or two of a table, and notes how it ended.
async fn write(
    client: &Client,
    batch: Batch,
    ack: Option<AckLevel>,
    mut call: Call,
) -> (Call, Option<SessionToken>) {
    let table = if call.what == What::Transfer { BANK } else { REGISTERS };
    call.is_strong = ack != Some(AckLevel::Leader);
    call.begun = now();
    let written = client.write(table, batch, WriteOptions { ack }).await;
    let session = note_outcome(&mut call, written);
    (call, session)
}

/// Ends a write or a commit.
fn note_outcome(call: &mut Call, written: Result<Outcome, Error>) -> Option<SessionToken> {
    call.ended = now();
    let mut session = None;
    match written {
        Ok(Outcome::Committed(committed)) => {
            call.end = End::Done;
            (call.ts, call.epoch, call.seq) = (committed.ts.0, committed.epoch, committed.seq);
            call.tablet = committed.tablet_id;
            call.number = committed.counters.first().copied().flatten();
            session = committed.session;
        }
        Ok(Outcome::Reverted) => call.end = End::Reverted,
        Ok(Outcome::Unknown(ticket)) => call.ticket = Some(ticket.to_string()),
        Err(error) => {
            fails(call, &error);
            let is_condition = error.reason() == Reason::ConditionFailed;
            call.end = if is_condition { End::Condition } else { End::Refused };
        }
    }
    session
}

/// Most often asks at once how a write with an unknown outcome has ended. Then it returns the ticket.
async fn ask_early(client: &Client, call: &mut Call, rng: &mut StdRng) -> Option<Ticket> {
    let ticket: Ticket = call.ticket.as_deref()?.parse().ok().filter(|_| rng.random_bool(0.8))?;
    let patient = client.with_timeout(Duration::from_millis(rng.random_range(300..4_000)));
    call.early = Some(match patient.outcome(&ticket).await {
        Ok(Outcome::Committed(committed)) => (Said::Committed, committed.ts.0),
        Ok(Outcome::Reverted) => (Said::Reverted, 0),
        Ok(Outcome::Unknown(_)) => (Said::Unknown, 0),
        Err(_) => (Said::Error, 0),
    });
    call.settled = now();
    Some(ticket)
}

/// Reads a row of [`REGISTERS`], and notes what was there.
async fn read(client: &Client, consistency: Consistency, mut call: Call) -> Call {
    call.begun = now();
    let got = client.get_with(REGISTERS, call.key.clone(), consistency).await;
    call.ended = now();
    match got {
        Ok(cell) => {
            call.end = End::Done;
            if let Some(cell) = cell {
                call.ts = cell.ts.0;
                (call.value, call.number) = split(cell.value);
            }
        }
        Err(error) => fails(&mut call, &error),
    }
    call
}

async fn get(client: &Client, who: &str, key: &str) -> Call {
    read(client, Consistency::Linearizable, Call::new(who, What::Get, key)).await
}

/// A batch that sets a row if it has a value.
fn swap(key: &str, expected: &str, value: &str) -> Batch {
    use ebla_kernel::op::{Action, Condition};
    let bytes = |text: &str| text.to_owned().into();
    let action = Action::Set { key: bytes(key), value: bytes(value), ttl_ms: None };
    Batch::new().op(Some(Condition::ValueIs(bytes(expected))), action)
}

/// A connection to one server alone, which follows no hint to another one.
fn only(address: &str) -> Result<KvServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(Duration::from_secs(1))
        .http2_keep_alive_interval(Duration::from_secs(2))
        .keep_alive_timeout(Duration::from_secs(2));
    Ok(KvServiceClient::new(endpoint.connect_lazy()))
}
