//! A connection as other tasks see it: `CLIENT` lists and ends it, and a hub brings it messages.

use crate::limits::MAIL_BYTES_MAX;
use crate::lock;
use bytes::Bytes;
use ebla_redis::Topic;
use ebla_redis::protocol::Resp;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;
use tokio::sync::Notify;

pub(crate) struct Peer {
    pub id: u64,
    pub address: SocketAddr,
    pub own_address: SocketAddr,
    pub killed: Notify,
    /// Notified after another task has changed its state.
    pub news: Notify,
    /// Notified after its session has ended a wait, or itself.
    pub settled: Notify,
    began: Instant,
    commands: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    pub token: Option<String>,
    pub name: String,
    pub db: u8,
    pub resp: Resp,
    pub last_command: Option<(&'static str, Instant)>,
    /// The commands of an open transaction.
    pub queued: Option<usize>,
    /// The names of each [`Topic`].
    pub topics: [BTreeSet<Bytes>; 3],
    pub is_blocked: bool,
    /// Set by `CLIENT UNBLOCK`: whether the wait ends with an error.
    pub unblocked: Option<bool>,
    pub is_stopping: bool,
    /// Its session is over, and has put back what a pop had taken.
    pub has_ended: bool,
    mail: Vec<Bytes>,
    mail_bytes: usize,
}

impl State {
    pub(crate) fn names(&mut self, topic: Topic) -> &mut BTreeSet<Bytes> {
        &mut self.topics[topic as usize]
    }

    pub(crate) fn is_subscriber(&self) -> bool {
        self.topics.iter().any(|names| !names.is_empty())
    }

    pub(crate) fn take_mail(&mut self, out: &mut Vec<u8>) {
        out.reserve(std::mem::take(&mut self.mail_bytes));
        std::mem::take(&mut self.mail).iter().for_each(|message| out.extend_from_slice(message));
    }
}

impl Peer {
    pub(crate) fn new(id: u64, address: SocketAddr, own_address: SocketAddr) -> Self {
        Self {
            id,
            address,
            own_address,
            killed: Notify::new(),
            news: Notify::new(),
            settled: Notify::new(),
            began: Instant::now(),
            commands: AtomicU64::new(0),
            state: Mutex::default(),
        }
    }

    pub(crate) fn commands(&self) -> u64 {
        self.commands.load(Ordering::Relaxed)
    }

    /// Only its session counts, so it needs no atomic addition.
    pub(crate) fn count_command(&self) {
        self.commands.store(self.commands() + 1, Ordering::Relaxed);
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Waits until its state passes a test, or its session is over.
    pub(crate) async fn until(&self, passes: impl Fn(&State) -> bool) {
        loop {
            let settled = self.settled.notified();
            if Some(self.state()).is_some_and(|state| state.has_ended || passes(&state)) {
                return;
            }
            settled.await;
        }
    }

    /// Queues a message in the protocol of the connection, or closes a subscriber that does not keep up.
    pub(crate) fn deliver(&self, encode: impl FnOnce(Resp) -> Bytes) {
        let mut state = self.state();
        let message = encode(state.resp);
        state.mail_bytes += message.len();
        state.mail.push(message);
        if state.mail_bytes > MAIL_BYTES_MAX { &self.killed } else { &self.news }.notify_one();
    }

    /// Its line in `CLIENT LIST`. Clients insist on the fields for Redis's buffers, which are 0.
    pub(crate) fn line(&self) -> String {
        let (Self { id, address, own_address, began, .. }, state) = (self, self.state());
        let (State { name, db, mail_bytes, .. }, (command, at)) =
            (&*state, state.last_command.unwrap_or(("NULL", *began)));
        let ([age, idle], [sub, psub, ssub]) =
            ([began, &at].map(|at| at.elapsed().as_secs()), state.topics.each_ref().map(BTreeSet::len));
        let flags = [('P', state.is_subscriber()), ('x', state.queued.is_some()), ('b', state.is_blocked)];
        let flags = flags.into_iter().find(|(_, has)| *has).map_or('N', |(flag, _)| flag);
        let (multi, resp) = (state.queued.map_or(-1, |count| count as i64), state.resp as u8);
        format!(
            "id={id} addr={address} laddr={own_address} fd=0 name={name} age={age} idle={idle} flags={flags} db={db} sub={sub} \
             psub={psub} ssub={ssub} multi={multi} qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 \
             omem={mail_bytes} tot-mem=0 events=r cmd={command} user=default redir=-1 resp={resp}\n"
        )
    }
}
