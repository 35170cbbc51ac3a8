//! The gRPC contract of Ebla (package `ebla.v1`): generated code, conversion to kernel
//! types at the border, the one shape of errors on the wire, how large a message may become, and who may
//! make which call.
//!
//! | File | What it holds |
//! |---|---|
//! | `proto/ebla/v1/*.proto` | the calls of applications and operators |
//! | `proto/ebla/internal/*.proto` | the calls that only Ebla's own programs make |
//! | `convert.rs` | rows, writes and ranges: wire to kernel types and back |
//! | `meta.rs`, `split.rs`, `backup.rs`, `history.rs`, `clock.rs` | the same of metadata, jobs, backups, versions of metadata, time |
//! | `replication.rs`, `keys.rs`, `masters.rs`, `shape.rs` | the same of messages between copies, of keys of encrypted tables, of masters, of the shapes of tables |
//! | `room.rs` | the same of subscriptions to rooms |
//! | `reconfigure.rs`, `definition.rs` | the same of the settings that a job changes, and of those that features keep |
//! | `table_requests.rs` | short ways to write the common requests about tables |
//! | `error.rs`, `header.rs` | the one shape of errors; errors short enough for headers |
//! | `message.rs`, `listing.rs` | how large a message may become; long lists in several |
//! | `codec.rs`, `fields.rs` | how messages become bytes; reads one in place |
//! | `page.rs` | rows of scans, straight into bytes and out of them |
//! | `line.rs`, `local_line.rs` | frames on connections without gRPC; frames within a process |
//! | `subscription.rs` | the paths and bounds of subscriptions that share a stream |
//! | `previous_release.rs` | the calls of release 0.5.0 that have another form now, for a rolling upgrade |
//! | `access/` | tokens, the right that each call needs, the gate before all services, the audit log |
//! | `hex.rs` | bytes as hexadecimal digits |
//! | `address.rs`, `shell.rs` | free ports, and why an address cannot be bound; words of commands that people paste |
//! | `hooks.rs` | code of layers that runs at tablet servers |

pub mod access;
pub mod address;
pub mod backup;
pub mod clock;
pub mod codec;
pub mod convert;
pub mod definition;
pub mod error;
pub mod fields;
mod header;
pub mod hex;
pub mod history;
pub mod hooks;
pub mod keys;
pub mod line;
pub mod listing;
pub mod local_line;
pub mod masters;
pub mod message;
pub mod meta;
pub mod page;
pub mod previous_release;
pub mod reconfigure;
pub mod replication;
pub mod room;
pub mod shape;
pub mod shell;
pub mod split;
pub mod subscription;
mod table_requests;

/// Generated messages, clients and servers of package `ebla.v1`.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("ebla.v1");
}

/// The compiled descriptors, for server reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/ebla_descriptor.bin"));
