//! Lines to a tablet server of the same process. Their frames stay in memory, and the client's task serves them.
//!
//! A client gets its ticket from `KvService.OpenLine`, as for any [`crate::line`]. So the line has the same rights and
//! limits. Only the server that has issued a ticket takes it, so no addresses are compared.

use crate::v1::PipeResponse;
use bytes::Bytes;
use futures::stream::BoxStream;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tonic::Status;

/// Encoded frames of calls.
pub type Calls = BoxStream<'static, Bytes>;

/// Frames of answers. Polling them runs the calls.
pub type Answers = BoxStream<'static, Result<PipeResponse, Status>>;

/// A line whose ticket was taken.
pub type LocalLine = Box<dyn FnOnce(Calls) -> Answers + Send>;

/// Opens a line if the ticket is one of this server's.
pub type Acceptor = dyn Fn(&[u8]) -> Option<LocalLine> + Send + Sync;

static SERVERS: Mutex<Vec<Weak<Acceptor>>> = Mutex::new(Vec::new());

/// Offers lines until `server` is dropped.
pub fn listen(server: &Arc<Acceptor>) {
    let mut servers = SERVERS.lock().unwrap_or_else(PoisonError::into_inner);
    servers.retain(|known| known.strong_count() > 0);
    servers.push(Arc::downgrade(server));
}

/// None if the ticket is that of another process.
#[must_use]
pub fn open(ticket: &[u8]) -> Option<LocalLine> {
    let servers = SERVERS.lock().unwrap_or_else(PoisonError::into_inner).clone();
    servers.iter().filter_map(Weak::upgrade).find_map(|accept| accept(ticket))
}
