//! What every gateway needs. A gateway serves a foreign protocol, such as HTTP, and is a client of the cluster.
//!
//! ```text
//!   Port ──▶ Incoming ── handshake ──▶ Connection ──▶ the protocol ──▶ Accounts ──▶ Client
//!    │ ConnectionLimit, metrics, stop                    │ Budget
//! ```
//!
//! - Connections, the memory of request bodies, and cached clients are bounded.
//! - A gateway presents its caller's token and no credential of its own. The servers decide rights.
//! - The crate knows no API, and neither masters nor tablet servers.
//!
//! | File | What it holds |
//! |---|---|
//! | `port.rs` | the accept loop, and its graceful stop |
//! | `slot.rs` | the slots of a port, and the metrics of connections |
//! | `connection.rs` | one connection: TLS, and the write timeout |
//! | `budget.rs` | the memory that requests share |
//! | `accounts.rs`, `expiry.rs` | a client for each access token; the end of a token |
//! | `limits.rs` | every bound with its reason |
//! | `grpc.rs` | a port for gRPC services |
//!
//! # Example
//!
//! This gateway answers each line with its length. At a stop it finishes the current answer.
//!
//! ```
//! use ebla_gateway::{ConnectionLimit, Incoming, Port};
//! use ebla_tls::Transport;
//! use std::{io, time::Duration};
//! use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
//! use tokio::net::{TcpListener, TcpStream};
//!
//! async fn serve(incoming: Incoming, transport: Transport) -> io::Result<()> {
//!     let mut stop = incoming.stop_signal();
//!     let mut lines = BufReader::new(incoming.handshake(&transport).await?).lines();
//!     loop {
//!         let line = tokio::select! {
//!             line = lines.next_line() => line?,
//!             () = stop.requested() => None,
//!         };
//!         let Some(line) = line else { return Ok(()) };
//!         lines.get_mut().write_all(format!("{}\n", line.len()).as_bytes()).await?;
//!     }
//! }
//!
//! # #[tokio::main]
//! # async fn main() -> io::Result<()> {
//! let listener = TcpListener::bind("127.0.0.1:0").await?;
//! let address = listener.local_addr()?;
//! let transport = Transport::default();
//! let port = Port::start(listener, "lengths", ConnectionLimit::of_process(), move |incoming| {
//!     serve(incoming, transport.clone())
//! });
//!
//! let mut client = BufReader::new(TcpStream::connect(address).await?).lines();
//! client.get_mut().write_all(b"hello\n").await?;
//! assert_eq!(client.next_line().await?.as_deref(), Some("5"));
//!
//! port.stop(Duration::from_secs(5)).await;
//! assert_eq!(client.next_line().await?, None);
//! # Ok(())
//! # }
//! ```

mod accounts;
mod budget;
mod connection;
mod expiry;
mod grpc;
mod limits;
mod port;
mod slot;
#[cfg(test)]
mod tests;

pub use accounts::{Accounts, LazyClient};
pub use budget::{Budget, BudgetError, Reservation};
pub use connection::{Connection, Incoming, Stalls, StopSignal};
pub use ebla_tls::ConnectionLimit;
pub use expiry::TokenEnd;
pub use grpc::{GrpcPort, bearer_token};
pub use port::Port;
