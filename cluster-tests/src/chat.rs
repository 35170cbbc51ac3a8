//! A chat that knows which messages and members must be there.
//!
//! Each client watches the members of one room, subscribes to all rooms by their prefix, and publishes numbered messages to
//! them through a stream. A message that was published must arrive in order, or its gap must be told before the next one.

use crate::cli::Cli;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ebla_client::{Client, RoomSubscriber, RoomSubscription, RoomUpdate};
use ebla_tiers::DEADLINE;
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep};

const PREFIX: &str = "chat/";
const HALL: &str = "hall";
const ROOMS: u64 = 8;

/// The messages of a publisher that may be without an answer.
const IN_FLIGHT: usize = 32;

/// A publisher and one of the rooms.
type Lane = (usize, u64);

/// A running chat.
pub struct Chat {
    clients: Vec<Client>,
    stop: Arc<AtomicBool>,
    publishers: Vec<JoinHandle<Published>>,
    heard: Vec<Arc<Mutex<Heard>>>,
    _listening: JoinSet<()>,
}

/// What has happened in a chat.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The messages that were published without an error.
    pub published: usize,
    /// The others.
    pub failed: usize,
    /// How often a subscriber was told of a gap.
    pub gaps: usize,
}

#[derive(Default)]
struct Published {
    numbers: BTreeSet<u64>,
    failed: usize,
}

#[derive(Default)]
struct Heard {
    /// The numbers of each lane as they came, each with the count of the gaps that were told before.
    messages: BTreeMap<Lane, Vec<(u64, usize)>>,
    gaps: usize,
    /// The ids of the members of the hall.
    members: BTreeSet<String>,
}

impl Chat {
    /// Starts a subscriber and a publisher for each client. A publisher pauses after each message.
    ///
    /// # Errors
    /// When a subscription fails.
    pub async fn start(clients: Vec<Client>, pause: Duration) -> Result<Self> {
        let (stop, mut listening, mut heard) = (Arc::new(AtomicBool::new(false)), JoinSet::new(), Vec::new());
        for client in &clients {
            let mut subscriber = client.subscriber().await?;
            subscriber
                .subscribe([RoomSubscription::prefix(PREFIX), RoomSubscription::room(HALL).presence()])
                .await?;
            let own = Arc::new(Mutex::new(Heard { members: member_ids(client).await?, ..Heard::default() }));
            listening.spawn(listen(client.clone(), subscriber, Arc::clone(&own)));
            heard.push(own);
        }
        let begin = |(at, client): (usize, &Client)| {
            tokio::spawn(publish(client.clone(), at, pause, Arc::clone(&stop)))
        };
        let publishers = clients.iter().enumerate().map(begin).collect();
        Ok(Self { clients, stop, publishers, heard, _listening: listening })
    }

    /// Stops the publishers, and waits until all subscribers have the right messages and members.
    ///
    /// # Errors
    /// When they never do.
    pub async fn check(self) -> Result<Summary> {
        self.stop.store(true, Relaxed);
        let (published, began) = (try_join_all(self.publishers).await?, Instant::now());
        loop {
            let members = member_ids(&self.clients[0]).await?;
            let checked = self.heard.iter().try_for_each(|heard| lock(heard).check(&published, &members));
            match checked.and_then(|()| {
                (members.len() == self.clients.len()).then_some(()).context("a member is left over")
            }) {
                Ok(()) => break,
                Err(error) if began.elapsed() > DEADLINE => return Err(error),
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
        Ok(Summary {
            published: published.iter().map(|it| it.numbers.len()).sum(),
            failed: published.iter().map(|it| it.failed).sum(),
            gaps: self.heard.iter().map(|heard| lock(heard).gaps).sum(),
        })
    }
}

/// Splits the table of rooms within the chat's rooms, or gives one of its tablets another leader. False if that is refused.
#[must_use]
pub fn reshape(cli: &Cli, step: usize) -> bool {
    let tablets = cli.list(&["tablet", "list", "ebla.rooms"]).unwrap_or_default();
    let (Some(last), Some(any)) = (tablets.last(), tablets.get(step % tablets.len().max(1))) else {
        return false;
    };
    let output = if step.is_multiple_of(2) && tablets.len() < 4 {
        cli.run(&[
            "tablet",
            "split",
            &last["id"].to_string(),
            "--at",
            &format!("{PREFIX}{}", 2 * tablets.len()),
        ])
    } else {
        let others =
            crate::observe::servers_in(any, "in_sync").into_iter().filter(|server| any["leader"] != *server);
        let Some(to) = others.cycle().nth(step) else { return false };
        cli.run(&["tablet", "transfer-leader", &any["id"].to_string(), "--to", &to.to_string()])
    };
    output.code == crate::cli::exit::OK
}

impl Heard {
    fn check(&self, published: &[Published], members: &BTreeSet<String>) -> Result<()> {
        for (at, room) in (0..published.len()).flat_map(|at| (0..ROOMS).map(move |room| (at, room))) {
            let end = (u64::MAX, self.gaps);
            let mut last = (0, 0);
            for &next in self.messages.get(&(at, room)).into_iter().flatten().chain([&end]) {
                ensure!(next.0 > last.0, "publisher {at}: message {} came after {}", next.0, last.0);
                let missing =
                    published[at].numbers.range(last.0 + 1..next.0).find(|number| *number % ROOMS == room);
                ensure!(
                    missing.is_none() || next.1 > last.1,
                    "publisher {at}: message {missing:?} is missing, and no gap was told"
                );
                last = next;
            }
        }
        ensure!(
            self.members == *members,
            "a subscriber sees the members {:?}, not {members:?}",
            self.members
        );
        Ok(())
    }
}

async fn member_ids(client: &Client) -> Result<BTreeSet<String>> {
    Ok(client.members(HALL).await?.into_iter().map(|member| member.id).collect())
}

async fn listen(client: Client, mut subscriber: RoomSubscriber, heard: Arc<Mutex<Heard>>) {
    loop {
        match subscriber.next_update().await {
            Ok(RoomUpdate::Message(message)) => {
                let (at, number) = parse(&message.message).expect("only the chat publishes here");
                let mut heard = lock(&heard);
                let gaps = heard.gaps;
                heard.messages.entry((at, number % ROOMS)).or_default().push((number, gaps));
            }
            Ok(RoomUpdate::Joined(member)) => _ = lock(&heard).members.insert(member.id),
            Ok(RoomUpdate::Left(member)) => _ = lock(&heard).members.remove(&member.id),
            Ok(RoomUpdate::Missed { rooms, prefixes, .. }) => {
                lock(&heard).gaps += prefixes.len();
                while !rooms.is_empty()
                    && member_ids(&client).await.map(|ids| lock(&heard).members = ids).is_err()
                {
                }
            }
            // The next call subscribes again.
            Ok(_) | Err(_) => {}
        }
    }
}

async fn publish(client: Client, at: usize, pause: Duration, stop: Arc<AtomicBool>) -> Published {
    let (mut published, mut number) = (Published::default(), 0);
    while !stop.load(Relaxed) {
        let (Ok(publisher), mut open) = (client.publisher().await, VecDeque::new()) else { continue };
        let mut is_open = true;
        while is_open || !open.is_empty() {
            is_open &= !stop.load(Relaxed);
            if is_open && open.len() < IN_FLIGHT {
                number += 1;
                let sending =
                    publisher.send(format!("{PREFIX}{}", number % ROOMS), format!("{at} {number}")).await;
                is_open = sending.map(|sending| open.push_back((number, sending))).is_ok();
                sleep(pause).await;
            } else if let Some((number, sending)) = open.pop_front() {
                if sending.await.is_ok() {
                    published.numbers.insert(number);
                } else {
                    (published.failed, is_open) = (published.failed + 1, false);
                }
            }
        }
    }
    published
}

fn parse(message: &Bytes) -> Option<(usize, u64)> {
    let (at, number) = str::from_utf8(message).ok()?.split_once(' ')?;
    at.parse().ok().zip(number.parse().ok())
}

fn lock(heard: &Mutex<Heard>) -> MutexGuard<'_, Heard> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}
