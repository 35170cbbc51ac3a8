//! Reads the log of a tablet for its checksums when the copies of the tablet are compared.
//!
//! Nothing else reads old entries while the server runs: their rows are in memory and in data files, and every
//! copy answers with them. But the next start refuses a damaged log, and has no rows in memory any more. So the
//! server must know of the damage while it still serves.

use super::limits;
use crate::limits::REPLAY_BATCH_BYTES;
use crate::storage::oplog::{Oplog, OplogError};
use ebla_kernel::ids::TabletId;
use std::sync::OnceLock;
use std::thread::sleep;
use std::time::Instant;
use tracing::error;

/// What is known of damage in the log of this server.
#[derive(Default)]
pub struct LogCheck {
    damage: OnceLock<String>,
}

impl LogCheck {
    /// What was met first; none while nothing was.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.damage.get().cloned()
    }

    /// Reads the log of a tablet, for some seconds at most. The caller must be a thread that may block.
    pub fn run(&self, oplog: &Oplog, tablet: TabletId) {
        if self.damage.get().is_some() || Self::read(oplog, tablet).is_none() {
            return;
        }
        // The engine may have moved the entries just then.
        sleep(limits::LOG_AGAIN_AFTER);
        let Some(what) = Self::read(oplog, tablet) else { return };
        let what = format!("the log of tablet {}: {what}", tablet.0);
        error!(%what, "the log is damaged: the server serves all rows, and its next start refuses the log");
        self.damage.get_or_init(|| what);
    }

    /// What cannot be read.
    fn read(oplog: &Oplog, tablet: TabletId) -> Option<String> {
        let began = Instant::now();
        let mut next = oplog.bounds(tablet).map(|(first, _)| first);
        while let Some(from) = next.filter(|_| began.elapsed() < limits::LOG_WITHIN) {
            next = match oplog.read(tablet, from, REPLAY_BATCH_BYTES) {
                Ok(entries) => entries.last().map(|last| last.seq().next()),
                Err(OplogError::Damaged { what }) => return Some(what),
                // Others purge or write meanwhile, and tell of their own failures.
                Err(
                    OplogError::Purged { .. }
                    | OplogError::NotContiguous { .. }
                    | OplogError::GroupTooLarge { .. }
                    | OplogError::Write { .. }
                    | OplogError::SyncFailed { .. }
                    | OplogError::NewerFormat { .. }
                    | OplogError::Open { .. },
                ) => None,
            };
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::copies::scrub::{LogCheck, first_damage};
    use crate::shared_by_tests::open_server;
    use crate::storage::oplog::{Append, Fsync, Logged, Tail};
    use ebla_kernel::entry::{LogEnd, Payload};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Incarnation, ReplicaId, TabletId};
    use std::fs;
    use std::sync::Arc;
    use std::thread;

    const T: TabletId = TabletId(5);

    #[test]
    fn damage_in_the_log_is_known_before_the_next_start() {
        let place = tempfile::tempdir().unwrap();
        let (opened, node) = open_server(place.path());
        let payload = Payload::EpochStart { replica: ReplicaId(9), incarnation: Incarnation(1) };
        let entry = Arc::new(Logged::from(LogEnd::default().follow(Epoch(1), Hlc(1), payload)));
        let append = Append::new(T, Tail::Continue, vec![&entry]);
        opened.oplog.append_group(&[append], Fsync::Now).unwrap();
        let check = node.extensions.get::<LogCheck>();
        // The engine remembers in each thread what it has read last.
        thread::scope(|scope| scope.spawn(|| check.run(&opened.oplog, T)).join().unwrap());
        assert_eq!(first_damage(&node), None);

        for file in fs::read_dir(place.path().join("oplog")).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_some_and(|it| it == "raftlog") {
                let bytes = fs::read(&path).unwrap();
                fs::write(&path, bytes.iter().map(|byte| byte ^ 0x10).collect::<Vec<u8>>()).unwrap();
            }
        }
        check.run(&opened.oplog, T);
        assert!(first_damage(&node).is_some_and(|what| what.contains("the log of tablet 5")));
    }
}
