//! The gRPC services of a tablet server. Others lie beside their work: `replication/service.rs`,
//! `bootstrap/source.rs`, `promises/answering.rs`, `transactions/peer.rs` and `backup/mod.rs`.
//!
//! | File | What it holds |
//! |---|---|
//! | `all.rs` | the gRPC server with all of them |
//! | `kv.rs` | `KvService`: reads, writes, outcomes; the work is in `request/` |
//! | `edit.rs` | `WaitService`: edits that wait for rows |
//! | `pipe.rs`, `pipe_frames.rs`, `pipe_delays.rs` | its fast path: many calls in a frame, frames that their client takes, delayed writes |
//! | `connections.rs`, `answer_body.rs` | the HTTP/2 server below all services; its unsent bytes |
//! | `requests.rs` | reads the requests of writes once their bytes are reserved |
//! | `items.rs` | counts the calls and operations of a long request before it is decoded |
//! | `line.rs`, `local_line.rs` | the same without gRPC; the same without a socket |
//! | `reader.rs` | `ReaderService`: pins, positions and timestamps of long reads |
//! | `transaction.rs` | `TransactionService`; the work is in `transactions/` |
//! | `lease.rs`, `usage.rs` | `LeaseService` and `UsageService`; the work is in `leases.rs` and `tenants/` |
//! | `route.rs` | `RouteService` from the cached map |
//! | `watch.rs` | `WatchService`; the work is in `watch/` |
//! | `subscription.rs` | `SubscriptionService`: rooms and watches of many users on one stream |
//! | `room.rs`, `room_peer.rs` | `RoomService` for clients, `RoomPeerService` for other servers; the work is in `rooms/` |
//! | `log.rs` | `LogService`: topics and consumer groups; the work is in `logs/` |
//! | `series.rs` | `SeriesService`; the work is in `series/` |
//! | `heat.rs` | `HeatService`: busy tablets and keys |
//! | `rights.rs` | rights that depend on what this server knows |
//! | `lost.rs` | `LostService`: the loss ledger |
//! | `metadata.rs` | `MetadataService`: the masters' metadata as this server keeps it |
//! | `split.rs` | `SplitService`: keys at which a tablet can be split |
//! | `verify.rs` | `VerifyService`, `DigestService`: whether copies are equal; the work is in `scrub/` |
//! | `change.rs` | `ChangeService`: what feeds read and write |
//! | `fragment.rs`, `pace.rs` | `FragmentService`: functions over scans; how they yield the CPU |
//! | `reader_tests.rs` | puts every reader through every event |

mod all;
mod answer_body;
mod change;
mod connections;
mod edit;
mod fragment;
mod heat;
mod items;
mod kv;
mod lease;
mod limits;
mod line;
mod local_line;
mod log;
mod lost;
mod metadata;
mod pace;
mod pipe;
mod pipe_delays;
mod pipe_frames;
mod reader;
#[cfg(test)]
mod reader_tests;
mod requests;
mod rights;
mod room;
mod room_peer;
mod route;
mod series;
mod split;
mod subscription;
mod transaction;
mod usage;
mod verify;
mod watch;

pub use all::Services;
pub use heat::Heat as HeatReport;
pub use kv::Kv;
pub use line::Lines;
pub use log::Log as Topics;
pub use lost::Lost;
pub use metadata::Metadata;
pub use room::Room;
pub use room_peer::RoomPeer;
pub use route::Route;
pub use series::Series;
pub use split::Split;
pub use verify::{Digest, Verify};
pub use watch::Watch;
