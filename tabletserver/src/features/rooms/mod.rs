//! Rooms (pub/sub): the subscribers of this server, messages on their way, and the calls between servers
//! about both. `ebla_kernel::room` makes the decisions.
//!
//! ```text
//!  publisher ─▶ outbox.rs ─(publish)─▶ fan_out.rs ─(deliver)─▶ delivery.rs ─▶ subscribers
//!               any server             the leader of            each server with
//!                                      the room's row           a bit or an interest
//! ```
//!
//! - No message is kept after it was sent. A message is answered when it is in the queues of its subscribers, and a
//!   publisher has a bounded number of bytes without an answer. So a slow link slows its publishers down.
//! - The server disconnects a subscriber that does not keep up.
//! - An idle room costs its row, its name and its subscribers, and no task or timer. Its bit is
//!   repeated twice a minute, with a thousand others in one call.
//!
//! A *channel* is a room `TABLE/…` of a hashed table, whose edits publish to it. A *relay* is a subscriber that stands for many.
//!
//! | Part | File | What it holds |
//! |---|---|---|
//! | subscribers | `session.rs`, `quota.rs` | the subscriptions of one stream; the limits of its token |
//! | | `registry.rs`, `selections.rs`, `members.rs` | the subscribers of each room, and of each prefix and group |
//! | | `bits.rs`, `sweep.rs` | the bits in the rows of rooms; removes those of runs that are over |
//! | | `announcer.rs`, `interests.rs` | tells the leaders of prefixes and groups; what a leader knows of them |
//! | messages | `message.rs`, `seqs.rs` | a message and its number |
//! | | `outbox.rs`, `fan_out.rs`, `delivery.rs` | its way, as above |
//! | | `requests.rs` | the callers that wait for a reply |
//! | | `changes.rs`, `outlet.rs` | publish the changes of tables, and the messages of edits |
//! | | `overflow.rs` | memory for bursts to relays of channels |
//! | | `losses.rs`, `gaps.rs` | the rooms in which this server has lost messages; tells subscribers of all losses |
//! | presence | `who.rs` | counts and lists the subscribers of a room |
//! | | `member_feeds.rs`, `presence.rs` | pushes the members of a room to the servers that watch it; tells the watchers |
//! | servers | `link.rs`, `peer.rs` | calls to other servers, and from them |
//! | | `limits.rs` | bounds, each with its reason |

mod announcer;
mod bits;
mod changes;
mod delivery;
mod fan_out;
mod gaps;
mod interests;
mod limits;
mod link;
mod losses;
mod member_feeds;
mod members;
mod message;
mod outbox;
mod outlet;
mod overflow;
mod peer;
mod presence;
mod quota;
mod registry;
mod requests;
mod selections;
mod seqs;
mod session;
mod sweep;
mod who;

pub use limits::{MESSAGE_OVERHEAD_BYTES, PUBLISHER_WINDOW_BYTES};
pub use link::FRAME;
pub use members::Parcel;
pub use message::Message;
pub use outbox::{Outbox, Publication, Publisher, StreamFrame};
pub use peer::{Peer, Responder};
pub use registry::RoomLimits;
pub use session::{Session, Subscription};

use crate::host::id_map::IdMap;
use crate::request::Node;
use crate::storage::oplog::Oplog;
use arc_swap::ArcSwap;
use ebla_kernel::ids::{Incarnation, Ordinal, ServerId, ServerRun};
use ebla_kernel::room::ServerRuns;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use tokio::sync::oneshot;

/// Bytes that a thing takes in a queue beside its own: about what the queue and a frame add.
pub const PARCEL_BYTES: usize = 64;

/// How often a write of bits that was reverted is tried before its server hears that it failed.
const ROOM_OP_TRIES: usize = 3;

/// Everything about rooms on one server.
pub struct Rooms {
    pub(crate) node: Arc<Node>,
    this: Weak<Self>,
    registry: registry::Registry,
    selections: selections::Selections,
    quotas: quota::Quotas,
    announcer: announcer::Announcer,
    interests: interests::KnownInterests,
    /// For publishers without a stream, by the hash of the room.
    outboxes: Vec<Arc<Outbox>>,
    seqs: seqs::Seqs,
    requests: requests::Requests,
    losses: losses::Losses,
    gaps: gaps::Gaps,
    member_feeds: member_feeds::MemberFeeds,
    presence: presence::Presence,
    links: link::Links,
    servers: ArcSwap<Servers>,
}

/// The servers of the cluster as rooms know them.
#[derive(Default)]
struct Servers {
    /// Version of the map that it was made of.
    version: u64,
    /// Their present runs, by their bits.
    runs: Arc<ServerRuns>,
    by_ordinal: IdMap<Ordinal, ServerId>,
    /// Their present runs, by their ids.
    by_id: IdMap<ServerId, Incarnation>,
    /// The bit of this server.
    own: Option<Ordinal>,
}

impl Servers {
    fn run_of(&self, server: ServerId) -> Option<ServerRun> {
        self.by_id.get(&server).map(|&incarnation| ServerRun { server, incarnation })
    }

    fn is_present(&self, run: ServerRun) -> bool {
        self.run_of(run.server) == Some(run)
    }
}

impl Rooms {
    /// The rooms of a server, and what runs for them as long as the server does.
    pub fn start(
        node: Arc<Node>,
        oplog: Arc<Oplog>,
        limits: RoomLimits,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let (links, own_calls) = link::Links::new(Arc::clone(&node));
        let rooms = Arc::new_cyclic(|this: &Weak<Self>| Self {
            this: this.clone(),
            registry: registry::Registry::new(node.clock.tick(), rand::random(), limits),
            selections: selections::Selections::default(),
            quotas: quota::Quotas::new(limits),
            announcer: announcer::Announcer::default(),
            interests: interests::KnownInterests::default(),
            outboxes: (0..limits::SHARED_OUTBOXES).map(|_| Outbox::new(this.clone())).collect(),
            seqs: seqs::Seqs::default(),
            requests: requests::Requests::default(),
            losses: losses::Losses::default(),
            gaps: gaps::Gaps::default(),
            member_feeds: member_feeds::MemberFeeds::default(),
            presence: presence::Presence::default(),
            links,
            servers: ArcSwap::default(),
            node,
        });
        let parts = {
            let rooms = Arc::clone(&rooms);
            async move {
                tokio::join!(
                    Arc::clone(&rooms).keep_bits(),
                    Arc::clone(&rooms).watch_leaders(),
                    Arc::clone(&rooms).take_own_calls(own_calls),
                    Arc::clone(&rooms).publish_changes(oplog),
                    Arc::clone(&rooms).poll_sources(),
                    Arc::clone(&rooms).repair(),
                    rooms.sweep(),
                );
            }
        };
        (rooms, parts)
    }

    /// Mends what failed pushes and lost servers have left, for ever.
    async fn repair(self: Arc<Self>) {
        loop {
            tokio::time::sleep(limits::REPAIR_EVERY).await;
            let servers = self.servers();
            self.repair_announcements();
            self.interests.forget_former_runs(&servers);
            self.repair_member_feeds(&servers);
            self.repair_presence(&servers);
        }
    }

    /// Runs a task to its end, whether or not its result is awaited.
    fn detach<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (to, result) = oneshot::channel();
        self.node.spawn(async move { drop(to.send(task.await)) });
        result
    }

    fn this(&self) -> Arc<Self> {
        self.this.upgrade().expect("its caller holds it")
    }

    /// The run of this server; none before it has registered.
    fn own_run(&self) -> Option<ServerRun> {
        self.node.peers.identity().map(|own| own.run)
    }

    /// The servers of the cluster as the map has them now.
    fn servers(&self) -> Arc<Servers> {
        let routes = self.node.routes.look();
        let known = self.servers.load_full();
        if known.version == routes.version {
            return known;
        }
        let own = self.own_run().map(|own| own.server.0);
        let runs = routes.servers().map(|one| (Ordinal(one.ordinal), Incarnation(one.incarnation)));
        let servers = Arc::new(Servers {
            version: routes.version,
            runs: Arc::new(ServerRuns { runs: runs.collect() }),
            by_ordinal: routes.servers().map(|one| (Ordinal(one.ordinal), ServerId(one.id))).collect(),
            by_id: routes.servers().map(|one| (ServerId(one.id), Incarnation(one.incarnation))).collect(),
            own: routes.servers().find(|one| Some(one.id) == own).map(|one| Ordinal(one.ordinal)),
        });
        self.servers.store(Arc::clone(&servers));
        servers
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}
