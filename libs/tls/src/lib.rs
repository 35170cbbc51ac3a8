//! Encrypted connections between servers and from clients, and the identity of the other end.
//!
//! A process begins with [`TlsSettings`], the paths of its certificates, and makes a [`Transport`] of
//! them. Servers turn accepted streams into connections with [`enter`] and [`Transport::welcome`], and put
//! [`Transport::guard`] around their services. Clients and servers connect with
//! [`Transport::connect`]. Without settings the same calls speak plain text. [`Peer::of`] tells a service its
//! caller.
//!
//! | File | What it holds |
//! |---|---|
//! | `settings.rs`, `limits.rs`, `error.rs` | paths and mode; every bound with its reason; errors |
//! | `transport.rs`, `material.rs` | certificates that follow their files; from files to hand-shakes |
//! | `accept.rs`, `connect.rs`, `connection.rs` | both ends of a connection, and the connection itself |
//! | `socket.rs`, `network.rs` | TCP or pipes below a connection; the connections of an embedded database |
//! | `slot.rs` | the connection limit of the process |
//! | `trial.rs` | a connection until its first allowed call |
//! | `one_task.rs` | the futures of a connection in one task |
//! | `judge.rs`, `certificate.rs`, `reading.rs` | judge the certificate of a client; its holder; read it |
//! | `guard.rs` | which requests may pass |
//! | `fault.rs`, `said.rs` | messages about faults; log lines that do not repeat |
//! | `algorithms.rs` | the algorithms of connections, and names of those that are not supported |
//! | `authority.rs` | makes certificates |
//!
//! This crate does not know who may read or write which rows.
//!
//! Programs that only connect build neither the feature `server` nor `authority`, and none of the libraries
//! that these need.
#![cfg_attr(not(any(test, feature = "server")), allow(dead_code))]

mod accept;
mod algorithms;
#[cfg(any(test, feature = "authority"))]
mod authority;
mod certificate;
mod connect;
mod connection;
mod error;
mod fault;
#[cfg(test)]
mod foreign_tests;
mod guard;
mod judge;
pub mod limits;
mod material;
mod network;
mod one_task;
#[cfg(any(test, feature = "server"))]
mod reading;
mod said;
mod settings;
mod slot;
mod socket;
#[cfg(test)]
mod tests;
mod transport;
mod trial;

/// Without the feature `server` no process takes connections, so that there is no certificate to read.
#[cfg(not(any(test, feature = "server")))]
mod reading {
    use crate::certificate::Identity;

    pub fn identity(_: &[u8]) -> Option<Identity> {
        None
    }

    pub fn unsupported_key(_: &[u8]) -> Option<String> {
        None
    }

    pub fn is_issuer(_: &[u8], _: &[u8]) -> bool {
        false
    }

    pub fn chain_ends_ms<'a>(
        _: impl IntoIterator<Item = &'a [u8]>,
        _: impl IntoIterator<Item = &'a [u8]>,
    ) -> u64 {
        0
    }
}

pub use accept::{Arrival, Connections, enter};
pub use algorithms::provider;
#[cfg(any(test, feature = "authority"))]
pub use authority::{Authority, Made};
pub use certificate::{Identity, Role};
pub use connect::{ConnectError, innermost};
pub use connection::{Connection, Peer, address_of, peer_at_gate};
pub use error::Error;
pub use guard::{Guard, Guarded, REFUSED, from_server};
pub use judge::Standing;
pub use network::Network;
pub use one_task::OneTask;
pub use settings::{Mode, OwnFiles, TlsSettings};
pub use slot::{ConnectionLimit, Slot};
pub use socket::{Detached, Listener, Socket, configure_accepted};
pub use transport::{Transport, host_of};
