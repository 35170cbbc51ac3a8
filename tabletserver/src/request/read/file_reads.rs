//! Where reads run, so that the threads of the runtime go on with other calls. Other threads run those that may wait for
//! a file, and only a few tasks at once read pages from memory.

use crate::host::extensions::Extensions;
use crate::limits;
use crate::storage::store::Unread;
use ebla_proto::error::{ApiError, Reason};
use std::fmt::Display;
use tokio::sync::Semaphore;

/// Turns of reads that may wait for a file.
static FILE_READS: Semaphore = Semaphore::const_new(limits::FILE_READS_AT_ONCE);

/// Tasks that read a page of a pipe from memory at once, for each core. A heartbeat waits for no more than these.
const PAGE_TASKS_PER_CORE: usize = 4;

/// Lets a thread read that may wait for a file, once it is the read's turn.
///
/// # Errors
/// `INTERNAL` if that thread has failed.
pub async fn from_file<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    let failed = |error: &dyn Display| ApiError::new(Reason::Internal, format!("the read failed: {error}"));
    metrics::counter!("ebla_store_waiting_reads_total").increment(1);
    let turn = FILE_READS.acquire().await.map_err(|error| failed(&error))?;
    let reading = tokio::task::spawn_blocking(move || {
        // The turn ends with the read, not with the call that waits for it.
        let _turn = turn;
        read()
    });
    reading.await.map_err(|error| failed(&error))
}

/// What a read of memory has found. If only a file may have it, a thread runs the read that `prepare` gives.
pub async fn or_from_file<T, R>(
    in_memory: Result<T, Unread<ApiError>>,
    prepare: impl FnOnce() -> R,
) -> Result<T, ApiError>
where
    T: Send + 'static,
    R: FnOnce() -> Result<T, Unread<ApiError>> + Send + 'static,
{
    match in_memory {
        Err(Unread::InFile) => Ok(from_file(prepare()).await??),
        read => Ok(read?),
    }
}

/// For a read that may wait for files.
impl From<Unread<Self>> for ApiError {
    fn from(unread: Unread<Self>) -> Self {
        match unread {
            Unread::InFile => {
                Self::new(Reason::Internal, "a read refused to wait for a file: report this as a bug")
            }
            Unread::Failed(error) => error,
        }
    }
}

/// Turns of the tasks that read a page from memory.
struct PageTurns(Semaphore);

impl Default for PageTurns {
    fn default() -> Self {
        Self(Semaphore::new(PAGE_TASKS_PER_CORE * crate::host::machine::cores()))
    }
}

/// Reads a page from memory once it is its turn.
pub(super) async fn in_turn<T>(extensions: &Extensions, read: impl FnOnce() -> T) -> T {
    let turns = extensions.get::<PageTurns>();
    let _turn = turns.0.acquire().await;
    // Sockets and timers come first. They may also tell that the client has left.
    tokio::task::yield_now().await;
    read()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Mutex, mpsc};
    use tokio::sync::mpsc::unbounded_channel;
    use tokio::task::{spawn_blocking, yield_now};

    #[tokio::test]
    async fn reads_that_wait_for_files_leave_threads_to_other_work() {
        let (disk, answers) = mpsc::channel::<()>();
        let (answers, (begins, mut begun)) = (Arc::new(Mutex::new(answers)), unbounded_channel());
        let reads = (0..=limits::FILE_READS_AT_ONCE).map(|_| {
            let (answers, begins) = (Arc::clone(&answers), begins.clone());
            tokio::spawn(from_file(move || {
                begins.send(()).unwrap();
                answers.lock().unwrap().recv().unwrap_err();
            }))
        });
        let reads: Vec<_> = reads.collect();
        for _ in 0..limits::FILE_READS_AT_ONCE {
            begun.recv().await.unwrap();
        }
        yield_now().await;
        spawn_blocking(|| ()).await.unwrap();
        assert!(begun.try_recv().is_err(), "one has to wait for its turn");
        drop(disk);
        for read in reads {
            read.await.unwrap().unwrap();
        }
    }
}
