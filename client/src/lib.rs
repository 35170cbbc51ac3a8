//! The client of Ebla: rows by key and by range, over tables that are cut into tablets.
//!
//! ```no_run
//! # async fn f() -> Result<(), ebla_client::Error> {
//! let client = ebla_client::Client::builder().endpoints(["127.0.0.1:7400"]).connect().await?;
//! client.set("towns", "ebla", "3500 BC").await?.committed()?;
//! let cell = client.get("towns", "ebla").await?;
//! # Ok(()) }
//! ```
//!
//! - Endpoints may be masters, tablet servers or both; one that answers is enough.
//! - Every call has a deadline and is tried again until then if that is safe. Every write
//!   carries a token, so that trying it again never runs it twice.
//! - A write ends as committed, reverted or unknown; never as an error that pretends that
//!   nothing happened.
//! - A batch is atomic, also across tablets. [`Client::transact`] adds reads and further tables.

// Which file holds what:
// - `client.rs`, `channel.rs`: the client, its connections, calls to the leader of a key
// - `read.rs`, `session.rs`, `row.rs`: reads from any copy, their session, what they give
// - `hedge.rs`: which copy gets such a read, and when a second one does
// - `nearest.rs`: the nearest copy, for tables whose every copy takes reads and writes
// - `copies.rs`: a tablet as its copies know it, while no master answers
// - `write.rs`, `split.rs`, `outcome.rs`: writes, batches cut by tablet, how they ended
// - `joined.rs`, `held.rs`: writes of several callers that leave as one batch, and wait for each other
// - `undated.rs`: writes under names of the caller
// - `transaction/`: transactions and row locks
// - `edit.rs`, `edit_wait.rs`: edits, on which layers such as wide rows stand
// - `query.rs`, `fragment.rs`: SQL at a worker; definitions and fragments, for layers
// - `workers.rs`, `changes.rs`: searches and other calls of workers; what feeds read and write
// - `pipe.rs`, `silence.rs`, `retry.rs`: calls in frames, servers that do not answer, pauses
// - `scan.rs`, `first_page.rs`: scans over tablets, and scans that one call answers
// - `shown.rs`: how a scan of a `crdt` table continues without its snapshot
// - `spans.rs`: several keys and ranges of one tablet in one call
// - `common_time.rs`: the timestamp of a read over several leaders
// - `pin.rs`, `position.rs`: how a long read keeps its versions, and notices a failover that drops its rows
// - `route.rs`, `route_source.rs`, `survey.rs`: the map of tablets, its sources, what they agree on
// - `users.rs`, `subscriptions.rs`: the routes of a gateway's many users; their rooms and watches
// - `points.rs`, `series.rs`, `spreads.rs`: points of series written and read; series that lie in several
//   places
// - `watch.rs`, `watch_piece.rs`: watches over tablets, and one tablet's part
// - `log.rs`, `consumer.rs`: topics of log tables; consumers of their messages
// - `room.rs`, `publisher.rs`: subscribers and publishers of rooms
// - `relay.rs`: a subscriber that passes messages on to others
// - `admin/`: what operators ask of a cluster
// - `endpoints.rs`, `remembered.rs`: addresses of the cluster that clients share, and that they keep on disk
mod admin;
mod changes;
mod channel;
mod client;
mod common_time;
mod consumer;
mod copies;
mod edit;
mod edit_wait;
mod endpoints;
mod error;
mod first_page;
mod fragment;
mod hedge;
mod held;
mod joined;
pub mod limits;
mod log;
mod nearest;
mod outcome;
mod pin;
mod pipe;
mod points;
mod position;
mod publisher;
mod query;
mod read;
mod relay;
mod remembered;
mod retry;
mod room;
mod route;
mod route_source;
mod row;
mod scan;
mod series;
mod session;
mod shown;
mod silence;
mod spans;
mod split;
mod spreads;
mod subscriptions;
mod survey;
mod transaction;
mod undated;
mod users;
mod watch;
mod watch_piece;
mod workers;
mod write;

pub use admin::audit::{AuditLine, AuditLog};
pub use admin::heat::{Heat, HeatHistory};
pub use admin::inspect::{Files, InspectOptions, Inspected, InspectedProcess};
pub use admin::lost::{LostPage, LostPlace, LostQuery, LostRecords};
pub use admin::metadata::KeptMetadata;
pub use admin::replay::Replayed;
pub use admin::transactions::Transactions;
pub use admin::upgrade::RestartCheck;
pub use admin::{Admin, job};
pub use bytes::Bytes;
pub use client::{Builder, Client};
pub use consumer::{ConsumeOptions, Consumed, Consumer, Delivery, Results};
pub use ebla_kernel::hlc::Hlc;
pub use ebla_kernel::op::{AckLevel, Action, Cause, Condition, Token};
pub use ebla_kernel::shape::Shape;
pub use ebla_kernel::shape::log::Offset;
pub use ebla_kernel::shape::run::Points;
pub use ebla_kernel::shape::series::Names;
pub use ebla_kernel::shape::sums::{Column, Histogram, StepSums, Sums};
pub use ebla_proto::error::Reason;
pub use ebla_proto::v1::{self, LockMode};
pub use ebla_tls::{Mode as TlsMode, TlsSettings};
#[doc(hidden)]
pub use endpoints::Endpoints;
pub use error::Error;
pub use log::{GroupPosition, LogGroup, LogMessage, LogStream, ReadLog};
pub use outcome::{Committed, MalformedTicket, Outcome, Ticket};
#[doc(hidden)]
pub use pin::{ReadPin, ReadProgress};
pub use points::{SeriesPoints, UnwrittenPoints};
#[doc(hidden)]
pub use position::{ReadPosition, ReadPositions};
pub use publisher::{RoomPublisher, Sending};
pub use query::{Query, QueryRows};
pub use read::Consistency;
pub use relay::{RelayEvent, RelayRooms, RelayUpdate, RoomRelay};
pub use room::{Published, RoomEvent, RoomMessage, RoomSubscriber, Who};
pub use route::TabletRoute;
pub use row::{Cell, Row, Value};
pub use scan::{Scan, ScanCount, ScanStream};
pub use series::SeriesQuery;
pub use session::{MalformedSession, SessionToken};
#[doc(hidden)]
pub use shown::Shown;
pub use split::Part;
pub use transaction::{Check, LockOwner, LockWait, Locked, LockedTable, ReadSet, RowLocks, Transaction};
pub use watch::{MalformedWatchToken, Since, Watch, WatchChange, WatchEvent, WatchStream, WatchToken};
pub use write::{Batch, WriteOptions};
