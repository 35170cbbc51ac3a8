//! Background work, on threads of low priority, so that the threads that answer clients go first.

use crate::limits;
use rustix::process::{getpriority_process, setpriority_process};
use std::panic::resume_unwind;
use std::thread;
use tracing::warn;

/// Does `work` on a thread of its own that the scheduler puts behind all others, and waits for it.
/// The caller must be a thread that may block.
///
/// A panic of `work` is one of the caller.
pub fn work<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let yielding = || {
        step_back();
        work()
    };
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("ebla-background".to_owned());
        let thread = builder.spawn_scoped(scope, yielding).expect("the system gives a thread");
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Lets others go first. The scheduler lets a thread of any niceness work for a few milliseconds
/// before it looks at which others are ready: too long for a client that waits for an answer.
pub(crate) fn give_way() {
    thread::yield_now();
}

/// Puts this thread behind those that answer clients, for good.
pub fn step_back() {
    if let Err(error) = lower_priority() {
        warn!(%error, "cannot lower the priority of background work");
    }
}

/// Of this thread alone: on Linux niceness is not the process's.
fn lower_priority() -> rustix::io::Result<()> {
    match getpriority_process(None)? {
        niceness if niceness < limits::BACKGROUND_NICENESS => {
            setpriority_process(None, limits::BACKGROUND_NICENESS)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_yields_and_the_caller_does_not() {
        let niceness = || getpriority_process(None).unwrap();
        let before = niceness();
        assert_eq!(work(niceness), limits::BACKGROUND_NICENESS.max(before));
        assert_eq!(niceness(), before);
    }

    #[test]
    #[should_panic(expected = "broken")]
    fn a_panic_is_the_callers() {
        work(|| panic!("broken"));
    }
}
