//! The connections of one embedded database.
//!
//! In a network, the addresses `memory:N` are pipes within the process. They mean nothing in any other network, so
//! two databases never reach each other, whatever addresses their directories have stored.
//!
//! A network can also break all of its connections at once, those over TCP included. The end of a process does that
//! for a server that runs alone. An embedded server needs it to release its files while clients are still connected.

use crate::limits::{CONNECTIONS_READY_MAX, PIPE_BYTES};
use crate::socket::{Listener, Socket, Source};
use ebla_proto::address::is_memory;
use futures::task::AtomicWaker;
use std::collections::HashMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Context;
use tokio::io::{DuplexStream, duplex};
use tokio::sync::mpsc;

/// The connections of one embedded database. Clones share everything.
#[derive(Clone)]
pub struct Network(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    has_tcp: bool,
    is_closed: bool,
    listeners: HashMap<String, mpsc::Sender<DuplexStream>>,
    fuses: Vec<Weak<Fuse>>,
}

impl Network {
    /// A network of pipes alone: no connection leaves the process.
    #[must_use]
    pub fn isolated() -> Self {
        Self(Arc::default())
    }

    /// A network that also connects over TCP.
    #[must_use]
    pub fn with_tcp() -> Self {
        Self(Arc::new(Mutex::new(State { has_tcp: true, ..State::default() })))
    }

    /// Breaks all connections, and refuses new ones.
    pub fn close(&self) {
        let fuses = {
            let mut state = self.state();
            state.is_closed = true;
            state.listeners.clear();
            std::mem::take(&mut state.fuses)
        };
        fuses.iter().filter_map(Weak::upgrade).for_each(|fuse| fuse.blow());
    }

    /// Takes the pipes to `address`.
    pub(crate) fn listen(&self, address: &str) -> io::Result<Listener> {
        let mut state = self.state();
        if state.listeners.get(address).is_some_and(|listener| !listener.is_closed()) {
            return Err(ErrorKind::AddrInUse.into());
        }
        let (listener, pipes) = mpsc::channel(CONNECTIONS_READY_MAX);
        state.listeners.insert(address.to_owned(), listener);
        Ok(Listener { source: Source::Pipes(pipes), network: Some(self.clone()) })
    }

    /// Opens a pipe to `address`; none if TCP is the way there.
    pub(crate) async fn connect(&self, address: &str) -> io::Result<Option<Socket>> {
        let refused = |why| io::Error::new(ErrorKind::ConnectionRefused, why);
        let listener = {
            let state = self.state();
            if state.is_closed {
                return Err(refused(CLOSED));
            }
            if state.has_tcp && !is_memory(address) {
                return Ok(None);
            }
            state.listeners.get(address).cloned()
        };
        let absent = || refused("the embedded database has no server at this address");
        let (near, far) = duplex(PIPE_BYTES);
        listener.ok_or_else(absent)?.send(far).await.map_err(|_| absent())?;
        Ok(Some(self.adopt(Socket::of_pipe(near))))
    }

    /// Makes a socket break when the network closes.
    pub(crate) fn adopt(&self, socket: Socket) -> Socket {
        let mut state = self.state();
        let fuse = Arc::new(Fuse { is_blown: AtomicBool::new(state.is_closed), ..Fuse::default() });
        if state.fuses.len() == state.fuses.capacity() {
            state.fuses.retain(|fuse| fuse.strong_count() > 0);
        }
        state.fuses.push(Arc::downgrade(&fuse));
        socket.fused(fuse)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").finish_non_exhaustive()
    }
}

const CLOSED: &str = "the embedded database is closed or has failed";

/// What breaks one socket, and wakes the tasks that wait for it.
#[derive(Default)]
pub(crate) struct Fuse {
    is_blown: AtomicBool,
    pub reader: AtomicWaker,
    pub writer: AtomicWaker,
}

impl Fuse {
    /// Fails if the network has closed. Otherwise the task of `context` is woken when it does.
    pub fn check(&self, waker: &AtomicWaker, context: &Context<'_>) -> io::Result<()> {
        waker.register(context.waker());
        if self.is_blown.load(Ordering::Acquire) {
            return Err(io::Error::new(ErrorKind::ConnectionReset, CLOSED));
        }
        Ok(())
    }

    fn blow(&self) {
        self.is_blown.store(true, Ordering::Release);
        self.reader.wake();
        self.writer.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn an_address_belongs_to_one_network() {
        let (ours, other) = (Network::isolated(), Network::isolated());
        let mut incoming = ours.listen("memory:1").unwrap().incoming().unwrap();
        assert!(ours.listen("memory:1").is_err());
        assert!(other.connect("memory:1").await.is_err());
        assert!(ours.connect("127.0.0.1:1").await.is_err());
        assert!(Network::with_tcp().connect("127.0.0.1:1").await.unwrap().is_none());
        let mut near = ours.connect("memory:1").await.unwrap().unwrap();
        near.write_all(b"ab").await.unwrap();
        let mut far = incoming.next().await.unwrap().unwrap();
        assert_eq!((far.peek().await.unwrap(), far.peek().await.unwrap()), (Some(b'a'), Some(b'a')));
        assert_eq!(far.detach().unwrap().attach().unwrap().read_u16().await.unwrap().to_be_bytes(), *b"ab");
    }

    #[tokio::test]
    async fn closing_wakes_readers_and_writers() {
        let network = Network::isolated();
        let _listener = network.listen("memory:1").unwrap();
        let (mut reader, mut writer) = tokio::io::split(network.connect("memory:1").await.unwrap().unwrap());
        let reading = tokio::spawn(async move { reader.read_u8().await.map(drop) });
        let writing = tokio::spawn(async move { writer.write_all(&vec![0; 2 * PIPE_BYTES]).await });
        tokio::task::yield_now().await;
        network.close();
        for task in [reading, writing] {
            assert_eq!(task.await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
        assert!(network.connect("memory:1").await.is_err());
    }
}
