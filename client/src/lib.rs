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
mod calls;
mod client;
mod connections;
mod error;
pub mod limits;
mod ranges;
mod retries;
mod routes;
mod streams;
mod transaction;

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
pub use calls::get::Consistency;
pub use calls::outcome::{Committed, MalformedTicket, Outcome, Ticket};
#[doc(hidden)]
pub use calls::position::{ReadPosition, ReadPositions};
pub use calls::query::{Query, QueryRows};
pub use calls::row::{Cell, Row, Value};
pub use calls::session::{MalformedSession, SessionToken};
pub use calls::write::{Batch, WriteOptions};
pub use client::{Builder, Client};
#[doc(hidden)]
pub use connections::endpoints::Endpoints;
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
pub use error::Error;
pub use ranges::log::{GroupPosition, LogGroup, LogMessage, LogStream, ReadLog};
#[doc(hidden)]
pub use ranges::pin::{ReadPin, ReadProgress};
pub use ranges::points::{SeriesPoints, UnwrittenPoints};
#[doc(hidden)]
pub use ranges::scan::shown::Shown;
pub use ranges::scan::{Scan, ScanCount, ScanStream};
pub use ranges::series::SeriesQuery;
pub use ranges::split::Part;
pub use routes::cache::TabletRoute;
pub use streams::consumer::{ConsumeOptions, Consumed, Consumer, Delivery, Results};
pub use streams::publisher::{RoomPublisher, Sending};
pub use streams::relay::{RelayEvent, RelayRooms, RelayUpdate, RoomRelay};
pub use streams::room::{Published, RoomEvent, RoomMessage, RoomSubscriber, Who};
pub use streams::watch::{
    MalformedWatchToken, Since, Watch, WatchChange, WatchEvent, WatchStream, WatchToken,
};
pub use transaction::{Check, LockOwner, LockWait, Locked, LockedTable, ReadSet, RowLocks, Transaction};
