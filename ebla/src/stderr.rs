//! The stderr of a server. No thread that serves waits for its reader.
//!
//! A pipe, a socket or a terminal blocks its writer when the reader stops. So lines go into a bounded queue, and
//! one thread writes them. A full queue drops new lines, and the log says how many when it moves again. A
//! regular file has no reader to wait for. It is written directly, so that a crash loses no line.
//!
//! Commands that are no servers always write directly. A terminal gets no control characters (`terminal.rs`).

use crate::terminal::escaped;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Bytes that wait for the reader: some thousand lines, which outlasts a restart of journald.
const QUEUED_BYTES_MAX: usize = 1 << 20;

/// How long a process that ends waits for the reader.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause after a full pipe that another process has made non-blocking.
const FULL_PAUSE: Duration = Duration::from_millis(20);

static IS_QUEUED: AtomicBool = AtomicBool::new(false);
static QUEUE: Mutex<Queue> = Mutex::new(Queue { lines: VecDeque::new(), bytes: 0, dropped: 0 });
static CHANGED: Condvar = Condvar::new();

#[derive(Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    /// Bytes of `lines`, and of the line that is being written.
    bytes: usize,
    /// Lines dropped since the log last said so.
    dropped: u64,
}

impl Queue {
    fn push(&mut self, line: &[u8]) {
        if self.bytes >= QUEUED_BYTES_MAX {
            self.dropped += 1;
        } else if !line.is_empty() {
            self.bytes += line.len();
            self.lines.push_back(line.to_vec());
        }
    }

    /// Notes that a line is written. Gives the number of dropped lines once there is room to report it.
    fn finish(&mut self, line: &[u8]) -> u64 {
        self.bytes -= line.len();
        if self.bytes < QUEUED_BYTES_MAX / 2 { std::mem::take(&mut self.dropped) } else { 0 }
    }
}

/// Takes whole lines, each with one call. It never fails: a closed stderr is no reason to stop.
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if IS_QUEUED.load(Ordering::Relaxed) {
            queue().push(line);
            CHANGED.notify_all();
        } else {
            write_directly(line);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a line.
pub fn print(line: &str) {
    // It never fails.
    let _ = Stderr.write_all(format!("{line}\n").as_bytes());
}

/// Starts the queue, unless stderr is a regular file. Panics go through it, too.
pub fn start_queue() {
    let file = io::stderr().as_fd().try_clone_to_owned().map(File::from);
    if file.and_then(|file| file.metadata()).is_ok_and(|file| file.is_file())
        || std::thread::Builder::new().name("ebla-stderr".to_owned()).spawn(write_queued).is_err()
    {
        return;
    }
    IS_QUEUED.store(true, Ordering::Relaxed);
    std::panic::set_hook(Box::new(|panic| {
        print(&format!("thread '{}' {panic}", std::thread::current().name().unwrap_or("<unnamed>")));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            print(&backtrace.to_string());
        }
        drain();
    }));
}

/// Waits a bounded time until all lines are written.
pub fn drain() {
    drop(CHANGED.wait_timeout_while(queue(), DRAIN_TIMEOUT, |queue| queue.bytes > 0));
}

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn write_queued() {
    loop {
        let waited = CHANGED.wait_while(queue(), |queue| queue.lines.is_empty());
        let line = waited.unwrap_or_else(PoisonError::into_inner).lines.pop_front().unwrap_or_default();
        write_directly(&line);
        let dropped = queue().finish(&line);
        if dropped > 0 {
            tracing::warn!(lines = dropped, "dropped log lines, because the reader of stderr was too slow");
        }
        CHANGED.notify_all();
    }
}

fn write_directly(line: &[u8]) {
    let mut stderr = io::stderr().lock();
    let shown = stderr.is_terminal().then(|| escaped(line));
    let mut rest = shown.as_ref().map_or(line, String::as_bytes);
    while !rest.is_empty() {
        match stderr.write(rest) {
            Ok(written @ 1..) => rest = &rest[written..],
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(FULL_PAUSE),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_lines_and_reports_them_once() {
        let (mut queue, line) = (Queue::default(), [b'x'; 1024]);
        (0..1_500).for_each(|_| queue.push(&line));
        assert_eq!((queue.lines.len(), queue.bytes), (1_024, QUEUED_BYTES_MAX));
        let reported: Vec<u64> = (0..1_024).map(|_| queue.finish(&line)).filter(|lines| *lines > 0).collect();
        assert_eq!((reported, queue.bytes), (vec![476], 0));
    }
}
