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

// The modules are stages. Each imports only those before it, and a request passes them from the last to the first:
// - `row.rs`, `tuple.rs`: the results of reads; keys made of several values
// - `connections/`: carries calls to an address
// - `routes/`: finds the servers of a key
// - `client.rs`: the client, which owns both. The later stages add its methods
// - `retries/`: tries a request until it has an answer
// - `calls/`: requests that one server answers, such as gets and writes
// - `ranges/`: requests over many tablets, such as scans
// - `streams/`: watches, consumers and rooms
// - `transaction/`: transactions and row locks
// - `leases/`: leases and locks, which renew themselves
// - `admin/`: what operators ask of a cluster
// - `internal.rs`: what only Ebla's own crates use
mod admin;
mod calls;
mod client;
mod connections;
mod error;
pub mod internal;
mod leases;
pub mod limits;
mod ranges;
mod retries;
mod routes;
mod row;
mod streams;
mod transaction;
pub mod tuple;

pub use admin::audit::{AuditLine, AuditLog};
pub use admin::heat::{Heat, HeatHistory};
pub use admin::inspect::{Files, InspectOptions, Inspected, InspectedProcess};
pub use admin::lost::{LostPage, LostPlace, LostQuery, LostRecords};
pub use admin::metadata::KeptMetadata;
pub use admin::replay::Replayed;
pub use admin::tenants::{Snapshot, SnapshotOptions};
pub use admin::transactions::Transactions;
pub use admin::upgrade::RestartCheck;
pub use admin::{Admin, job};
pub use bytes::Bytes;
pub use calls::{
    Batch, Cell, Committed, Consistency, MalformedSession, MalformedTicket, Outcome, Query, QueryRows, Row,
    SessionToken, Ticket, Value, WriteOptions,
};
pub use client::{Builder, Client};
pub use ebla_kernel::client_lease::{LeaseId, MalformedLeaseId};
pub use ebla_kernel::hlc::Hlc;
pub use ebla_kernel::op::{AckLevel, Action, Cause, Condition, NEVER_EXPIRES, Token, WITH_LEASE};
pub use ebla_kernel::room::selector::Selector;
pub use ebla_kernel::shape::Shape;
pub use ebla_kernel::shape::log::Offset;
pub use ebla_kernel::shape::run::Points;
pub use ebla_kernel::shape::series::Names;
pub use ebla_kernel::shape::sums::{Column, Histogram, StepSums, Sums};
pub use ebla_proto::error::Reason;
pub use ebla_proto::v1::{self, LockMode};
pub use ebla_tls::{Mode as TlsMode, TlsSettings};
pub use error::Error;
pub use leases::{Fence, Lease, Lock, LockOptions};
pub use ranges::{
    GetMany, GroupPosition, Grouping, LogGroup, LogMessage, LogStream, ManyRows, Part, ReadLog, Revert,
    Reverted, Scan, ScanCount, ScanStream, SeriesPoints, SeriesQuery, UnwrittenPoints, Usage,
};
pub use routes::TabletRoute;
pub use streams::{
    ConsumeOptions, Consumed, Consumer, Delivery, MalformedWatchToken, MemberPage, NamedWatch, Published,
    RelayEvent, RelayRooms, Results, RoomEvent, RoomMember, RoomMessage, RoomPublisher, RoomRelay,
    RoomSubscriber, RoomSubscription, RoomUpdate, Sending, Since, SubscriberHandle, Watch, WatchChange,
    WatchEvent, WatchStream, WatchToken, Who,
};
pub use transaction::{Check, LockWait, Locked, ReadSet, RowLocks, Transaction};
