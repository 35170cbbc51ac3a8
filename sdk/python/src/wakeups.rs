//! Tells an event loop which calls to poll, through a socket that the loop watches.

use crate::process::lock;
use pyo3::prelude::*;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

/// The socket holds one byte exactly while some call is due.
struct Queue {
    due: Mutex<Vec<u64>>,
    reader: UnixStream,
    writer: UnixStream,
}

struct Wakeup(Arc<Queue>, u64);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        let mut due = lock(&self.0.due);
        if due.is_empty() {
            // The buffer is empty, and the queue owns the other end.
            _ = (&self.0.writer).write_all(&[0]);
        }
        due.push(self.1);
    }
}

#[pyclass(frozen)]
pub(crate) struct Wakeups(Arc<Queue>);

impl Wakeups {
    pub(crate) fn waker(&self, id: u64) -> Waker {
        Arc::new(Wakeup(Arc::clone(&self.0), id)).into()
    }
}

#[pymethods]
impl Wakeups {
    #[new]
    fn new() -> PyResult<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        Ok(Self(Arc::new(Queue { due: Mutex::default(), reader, writer })))
    }

    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    fn take(&self) -> Vec<u64> {
        let mut due = lock(&self.0.due);
        _ = (&self.0.reader).read(&mut [0]);
        std::mem::take(&mut *due)
    }
}
