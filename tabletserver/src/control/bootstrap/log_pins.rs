//! Pins of log entries that a new copy needs next: those above the entry up to which it got rows.
//!
//! A pin lasts while the leader sends the copy, and a while longer, until the copy asks for entries
//! itself. There is one pin per copy. The size of the log bounds the entries that pins keep, see
//! [`crate::limits::OPLOG_PINNED_BYTES_MIN`].

use crate::limits::BOOTSTRAP_PIN_TTL;
use ebla_kernel::ids::{ReplicaId, Seq, TabletId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Whose copy, and which.
type Name = (TabletId, ReplicaId);

/// All pins of a server: what stays, and until when.
#[derive(Default)]
pub struct LogPins {
    pins: Mutex<BTreeMap<Name, (Seq, Instant)>>,
}

/// Keeps what is above an entry; for [`BOOTSTRAP_PIN_TTL`] more when it is dropped.
pub struct LogPin {
    pins: Arc<LogPins>,
    name: Name,
}

impl LogPins {
    /// Keeps the whole log of a tablet for a copy, until the pin is raised.
    #[must_use]
    pub fn pin(self: &Arc<Self>, tablet: TabletId, replica: ReplicaId) -> LogPin {
        let name = (tablet, replica);
        let now = Instant::now();
        let mut pins = self.lock();
        pins.retain(|_, (_, until)| *until > now);
        pins.insert(name, (Seq(0), now + BOOTSTRAP_PIN_TTL));
        drop(pins);
        LogPin { pins: Arc::clone(self), name }
    }

    /// The entry from which on all of a tablet's log stays, if there is one.
    #[must_use]
    pub fn lowest(&self, tablet: TabletId) -> Option<Seq> {
        let (pins, now) = (self.lock(), Instant::now());
        let of_tablet = pins.range((tablet, ReplicaId(0))..=(tablet, ReplicaId(u64::MAX)));
        of_tablet.filter(|(_, (_, until))| *until > now).map(|(_, (seq, _))| *seq).min()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, (Seq, Instant)>> {
        self.pins.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LogPin {
    /// From now on only what follows `seq` is needed.
    pub fn raise(&self, seq: Seq) {
        self.pins.lock().insert(self.name, (seq, Instant::now() + BOOTSTRAP_PIN_TTL));
    }

    /// The copy still takes what it is sent.
    pub fn renew(&self) {
        if let Some((_, until)) = self.pins.lock().get_mut(&self.name) {
            *until = Instant::now() + BOOTSTRAP_PIN_TTL;
        }
    }
}

impl Drop for LogPin {
    fn drop(&mut self) {
        self.renew();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_outlasts_its_stream_and_each_copy_has_one() {
        let pins = Arc::new(LogPins::default());
        assert_eq!(pins.lowest(TabletId(1)), None);
        let first = pins.pin(TabletId(1), ReplicaId(7));
        assert_eq!(pins.lowest(TabletId(1)), Some(Seq(0)));
        first.raise(Seq(30));
        let second = pins.pin(TabletId(1), ReplicaId(8));
        second.raise(Seq(20));
        assert_eq!((pins.lowest(TabletId(1)), pins.lowest(TabletId(2))), (Some(Seq(20)), None));
        drop(second);
        assert_eq!(pins.lowest(TabletId(1)), Some(Seq(20)), "the copy catches up from there");
        pins.pin(TabletId(1), ReplicaId(8)).raise(Seq(40));
        assert_eq!(pins.lowest(TabletId(1)), Some(Seq(30)), "a new try takes the place of the old one");
    }
}
