//! What a round says to other servers. All of it leaves together, when the round is over.
//!
//! A round may write to many tablets, and each has a message of its own for each copy. If each message left
//! at once, the first one would wake the task of the connection, which would send a frame with few of them.
//! The other server would sync and acknowledge these entries alone. So one group would become several.

use super::limits::DEPARTURES_KEPT_MAX;
use crate::tablet::peers::{Outgoing, Peers};
use ebla_kernel::ids::{ReplicaId, Seq, ServerId, TabletId};
use std::sync::{Arc, Mutex, MutexGuard};

/// The last entry of a tablet's log that has left for a copy.
type Sent = (TabletId, ReplicaId, Seq);

/// Entries that have left since the last round of a sequencer: at most one stream for each copy. The sequencer reads
/// them in each round, and does not wake up for them.
#[derive(Clone, Default)]
pub struct SentNotes(Arc<Mutex<Vec<Sent>>>);

impl SentNotes {
    /// Notes which entries have left for copies.
    pub fn add(&self, sent: Vec<Sent>) {
        self.lock().extend(sent);
    }

    /// The notes since the last call.
    pub(super) fn take(&self) -> Vec<Sent> {
        std::mem::take(&mut *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Sent>> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

/// Messages that gather until [`Self::leave`].
#[derive(Default)]
pub(super) struct Departures {
    waiting: Vec<(ServerId, Outgoing)>,
}

impl Departures {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn add(&mut self, to: ServerId, outgoing: Outgoing) {
        self.waiting.push((to, outgoing));
    }

    /// Lets everything leave. Notes in `unsent` the streams for which there is no way. Any other message is
    /// lost then, like on any network: its core sends it again.
    pub(super) fn leave(&mut self, peers: &Peers, unsent: &mut Vec<(TabletId, ReplicaId)>) {
        for (server, outgoing) in self.waiting.drain(..) {
            let stream = match &outgoing {
                Outgoing::Entries(handle, stream) => Some((handle.id, stream.to)),
                Outgoing::Message(_) | Outgoing::Journal(_) => None,
            };
            if !peers.send(server, outgoing) {
                unsent.extend(stream);
            }
        }
        self.waiting.shrink_to(DEPARTURES_KEPT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::elapsed::Elapsed;
    use crate::instruction_tests::{TABLET, handle};
    use crate::tablet::leases::Leases;
    use ebla_kernel::ids::{Epoch, Pos};
    use ebla_kernel::tablet::Stream;
    use ebla_proto::v1;
    use std::collections::BTreeSet;

    const HERE: ServerId = ServerId(1);
    const GONE: ServerId = ServerId(3);

    fn stream(to: u64) -> Outgoing {
        let (to, epoch, from) = (ReplicaId(to), Epoch(1), Seq(1));
        Outgoing::Entries(handle(), Stream { to, epoch, prev: Pos::ZERO, from, upto: from, q: Pos::ZERO })
    }

    #[test]
    fn messages_leave_together_and_streams_without_a_way_are_told() {
        let peers = Peers::default();
        peers.want(&BTreeSet::from([HERE, GONE]), &Leases::new(Elapsed::start(), 0));
        let mut opened = peers.wanted()[&HERE].open();
        let (mut departures, mut unsent) = (Departures::default(), Vec::new());
        for server in [HERE, GONE] {
            departures.add(server, stream(server.0));
            departures.add(server, Outgoing::Message(v1::ReplicaMessage::default()));
        }
        assert!(opened.orders.try_recv().is_err(), "they wait for the end of the round");
        departures.leave(&peers, &mut unsent);
        assert!(matches!(opened.orders.try_recv(), Ok(Outgoing::Entries(..))));
        assert!(matches!(opened.orders.try_recv(), Ok(Outgoing::Message(_))));
        assert!(opened.orders.try_recv().is_err() && departures.is_empty());
        assert_eq!(unsent, [(TABLET, ReplicaId(GONE.0))]);
    }
}
