//! One log of several in a process.
//!
//! The engine keeps the block that a thread has read last, and knows it again by its file and place, not by
//! its log. In a process with several logs a thread would take the entries of one for those of another.

use crate::Engine;
use raft_engine::{MessageExt, Result};
use std::cell::Cell;
use std::ops::Deref;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

/// Number of the log that was opened last.
static LAST: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The only log that this thread itself reads; 0 before it has read any.
    static READ_HERE: Cell<u64> = const { Cell::new(0) };
}

/// An open log. What reads its files has the name and the result of the engine's own function.
pub struct Log {
    engine: Engine,
    number: u64,
}

impl Log {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, number: LAST.fetch_add(1, Ordering::Relaxed) + 1 }
    }

    /// As [`Engine::get_entry`].
    ///
    /// # Errors
    /// As there.
    pub fn get_entry<M: MessageExt<Entry: Send>>(&self, group: u64, index: u64) -> Result<Option<M::Entry>> {
        self.read(|engine| engine.get_entry::<M>(group, index))
    }

    /// As [`Engine::fetch_entries_to`].
    ///
    /// # Errors
    /// As there.
    pub fn fetch_entries_to<M: MessageExt<Entry: Send>>(
        &self,
        group: u64,
        begin: u64,
        end: u64,
        bytes_max: Option<usize>,
        entries: &mut Vec<M::Entry>,
    ) -> Result<usize> {
        self.read(|engine| engine.fetch_entries_to::<M>(group, begin, end, bytes_max, entries))
    }

    /// As [`Engine::purge_expired_files`].
    ///
    /// # Errors
    /// As there.
    pub fn purge_expired_files(&self) -> Result<Vec<u64>> {
        self.read(Engine::purge_expired_files)
    }

    /// Reads on this thread, or on a new one if this thread reads another log.
    fn read<T: Send>(&self, read: impl FnOnce(&Engine) -> T + Send) -> T {
        if READ_HERE.get() == 0 {
            READ_HERE.set(self.number);
        }
        if READ_HERE.get() == self.number {
            return read(&self.engine);
        }
        let read = thread::scope(|scope| scope.spawn(|| read(&self.engine)).join());
        read.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Deref for Log {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}

#[cfg(test)]
mod tests {
    use crate::{Files, open};
    use protobuf::well_known_types::BytesValue;
    use raft_engine::{Config, LogBatch, MessageExt};

    struct Bytes;

    impl MessageExt for Bytes {
        type Entry = BytesValue;

        fn index(_: &BytesValue) -> u64 {
            1
        }
    }

    #[test]
    fn a_thread_reads_several_logs() {
        let dirs = [b"one", b"two"].map(|content| (tempfile::tempdir().unwrap(), content));
        let logs = dirs.each_ref().map(|(dir, content)| {
            let config = Config { dir: dir.path().to_string_lossy().into_owned(), ..Config::default() };
            let log = open(config, Files::New).unwrap();
            let mut entry = BytesValue::new();
            entry.set_value(content.to_vec());
            let mut batch = LogBatch::default();
            batch.add_entries::<Bytes>(1, &[entry]).unwrap();
            log.write(&mut batch, true).unwrap();
            (log, content)
        });
        for (log, content) in logs.iter().chain(&logs) {
            assert_eq!(log.get_entry::<Bytes>(1, 1).unwrap().unwrap().value, **content);
        }
    }
}
