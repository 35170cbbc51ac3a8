//! A process that starts itself again, because its tablet server has damaged files.
//!
//! Only a start replaces such files by those of other copies (`tabletserver/src/control/damage/`). The process keeps
//! its id: the program takes its own place. So no service manager is needed, and one that is there notices
//! nothing. After some times the process ends for good, because the disk may damage every new file.

use ebla_tabletserver::Error;
use rustix::io::{FdFlags, fcntl_setfd};
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

/// The variable in which a process that was started so finds how many times that has happened.
const STARTED: &str = "EBLA_STARTED_AGAIN";

/// This program, also when an upgrade has removed its file meanwhile.
const RUNNING_PROGRAM: &str = "/proc/self/exe";

/// Standard input, output and error stay open in the new program.
const STANDARD_FILES: RawFd = 3;

/// The context of the error with which a role has ended that had started.
#[derive(Debug)]
pub struct Died(pub String);

impl fmt::Display for Died {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} died", self.0)
    }
}

/// Starts the program again if that may mend `error`, at most `times_max` times in a row. Returns if it does
/// not.
pub fn start_again(error: &anyhow::Error, times_max: u32) {
    let times = std::env::var(STARTED).ok().and_then(|times| times.parse::<u32>().ok()).unwrap_or_default();
    if !may_mend(error) || times >= times_max {
        return;
    }
    tracing::warn!(error = %format!("{error:#}"), "the process starts itself again, to replace damaged files");
    let program = std::env::current_exe().ok().filter(|program| program.exists());
    let mut command = Command::new(program.unwrap_or_else(|| PathBuf::from(RUNNING_PROGRAM)));
    command.args(arguments(std::env::args_os().skip(1))).env(STARTED, (times + 1).to_string());
    close_files_at_start();
    crate::stderr::drain();
    let error = command.exec();
    tracing::warn!(%error, "the process cannot start itself again");
}

/// Whether a server had started, and its next start replaces damaged files. A start that fails has tried that.
fn may_mend(error: &anyhow::Error) -> bool {
    let has_died =
        error.is::<Died>() || matches!(error.downcast_ref(), Some(ebla_embedded::Error::Died { .. }));
    has_died && error.chain().filter_map(|cause| cause.downcast_ref()).any(Error::is_mended_by_a_start)
}

/// The same arguments, without the one that people give for a single start.
fn arguments(given: impl Iterator<Item = OsString>) -> impl Iterator<Item = OsString> {
    given.filter(|argument| argument.as_os_str() != OsStr::new("--accept-loss"))
}

/// The library of the log does not ask the system to close its files when another program begins. They would
/// take their space until the process ends.
fn close_files_at_start() {
    let open = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let numbers = open.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok());
    for number in numbers.filter(|number| *number >= STANDARD_FILES) {
        // SAFETY: the number is used for this one call, which reads and closes nothing. If another thread has
        // closed the file meanwhile, the call fails, or marks the one that took the number: that is right, too.
        let file = unsafe { BorrowedFd::borrow_raw(number) };
        let _ = fcntl_setfd(file, FdFlags::CLOEXEC);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_that_ran_and_met_damage_starts_again() {
        let damaged = || Error::Damaged { what: "a file".to_owned() };
        let died = |error: Error| anyhow::Error::from(error).context(Died("the tablet server".to_owned()));
        assert_eq!(died(Error::Discarded).to_string(), "the tablet server died");
        assert!(may_mend(&died(damaged())));
        assert!(may_mend(&died(Error::ReplacesFiles { what: "a file".to_owned() })));
        assert!(!may_mend(&died(Error::Fatal { what: "log".to_owned() })));
        assert!(!may_mend(&anyhow::Error::from(damaged()).context("the tablet server cannot start")));
    }

    #[test]
    fn losses_are_accepted_for_one_start() {
        let given = ["tabletserver", "--accept-loss", "--zone", "a"].map(OsString::from);
        assert!(arguments(given.into_iter()).eq(["tabletserver", "--zone", "a"].map(OsString::from)));
    }
}
