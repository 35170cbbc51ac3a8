//! Memory for bursts. A relay of channels stands for many subscribers, so one edit can send it more than its queue holds.
//!
//! All relays of a server share the overflow. When it fills, it first refuses the rooms that use much of it.

use super::limits::{OVERFLOW_BYTES_MAX, OVERFLOW_HEAVY_BYTES, OVERFLOW_RESERVE_BYTES, OVERFLOW_TASK_BYTES};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::oneshot;

/// An extension of the node.
#[derive(Default)]
pub struct Overflow(Mutex<Usage>);

#[derive(Default)]
struct Usage {
    bytes: usize,
    by_room: BTreeMap<Bytes, usize>,
}

/// The part of the overflow that one unsent message holds.
pub struct Share {
    overflow: Arc<Overflow>,
    room: Bytes,
    bytes: usize,
    _held: oneshot::Sender<()>,
}

impl Overflow {
    /// Space for a message, if there is any. The receiver ends when the share is dropped.
    pub fn reserve(self: &Arc<Self>, room: &Bytes, size: usize) -> Option<(Share, oneshot::Receiver<()>)> {
        let (mut usage, bytes) = (self.usage(), size + OVERFLOW_TASK_BYTES);
        let is_heavy = usage.by_room.get(room).is_some_and(|held| *held >= OVERFLOW_HEAVY_BYTES);
        if usage.bytes + bytes + usize::from(is_heavy) * OVERFLOW_RESERVE_BYTES > OVERFLOW_BYTES_MAX {
            return None;
        }
        usage.bytes += bytes;
        *usage.by_room.entry(room.clone()).or_default() += bytes;
        let (held, freed) = oneshot::channel();
        Some((Share { overflow: Arc::clone(self), room: room.clone(), bytes, _held: held }, freed))
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut usage = self.overflow.usage();
        usage.bytes -= self.bytes;
        if let Some(held) = usage.by_room.remove(&self.room).filter(|held| *held > self.bytes) {
            usage.by_room.insert(self.room.clone(), held - self.bytes);
        }
    }
}
