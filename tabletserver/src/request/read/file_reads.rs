//! Reads that may wait for a file. Other threads run them, so that the threads of the runtime go on with other
//! calls.

use crate::limits;
use crate::store::Unread;
use ebla_proto::error::{ApiError, Reason};
use std::fmt::Display;
use tokio::sync::Semaphore;

/// Turns of reads that may wait for a file.
static FILE_READS: Semaphore = Semaphore::const_new(limits::FILE_READS_AT_ONCE);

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

/// What a look into memory has found. If only a file may have it, a thread runs the read that `prepare` gives.
///
/// # Errors
/// As [`from_file`]. The errors of the look and of the read are inside.
pub async fn or_from_file<T, E, R>(
    in_memory: Result<T, Unread<E>>,
    prepare: impl FnOnce() -> R,
) -> Result<Result<T, E>, ApiError>
where
    T: Send + 'static,
    E: Send + 'static,
    R: FnOnce() -> Result<T, E> + Send + 'static,
{
    match in_memory {
        Ok(found) => Ok(Ok(found)),
        Err(Unread::Failed(error)) => Ok(Err(error)),
        Err(Unread::InFile) => from_file(prepare()).await,
    }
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
