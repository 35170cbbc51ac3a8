//! Profiles: samples of the call stacks of this process.
//!
//! A timer of the system interrupts whichever thread has just used the processor, some times in each second
//! of such use. A thread that waits is in no sample.
//!
//! ```text
//! ebla-apply;ebla_tabletserver::tablet::pipeline::apply::Apply::run;...;ebla_kernel::key::put_row 17
//! thread     outermost function                                 innermost function        samples
//! ```

use crate::limits::{NAMES_WITHIN, PROFILE_LOOK_EVERY, PROFILE_MAX, SAMPLES_PER_SECOND};
use nix::sys::signal::{SigSet, Signal};
use pprof::{Frames, ProfilerGuardBuilder};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, oneshot};

/// Libraries in which the profiler takes no sample: they may hold locks that it needs.
const NOT_LOOKED_AT: [&str; 4] = ["libc", "libgcc", "pthread", "vdso"];

/// Stands for all stacks whose names were not looked up in time.
const NOT_NAMED: &str = "(no time for names)";

/// Held while a profile is taken.
static UNDER_WAY: Mutex<()> = Mutex::const_new(());

/// Why there is no profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// The process takes one at a time.
    #[error("another profile of this process is being taken: try again when it is done")]
    Busy,
    /// The time is zero, or above the limit.
    #[error("a profile takes 1 to {} seconds: give for example 30", PROFILE_MAX.as_secs())]
    Time,
    /// The system does not allow it.
    #[error("this process cannot take a CPU profile")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl ProfileError {
    fn failed(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Failed(Box::new(error))
    }
}

/// Takes samples for so long and returns a line for each stack, with its number of samples. Ends early when
/// the caller no longer waits.
///
/// # Errors
/// [`ProfileError`].
pub async fn profile(time: Duration) -> Result<String, ProfileError> {
    if time < Duration::from_secs(1) || time > PROFILE_MAX {
        return Err(ProfileError::Time);
    }
    let turn = UNDER_WAY.try_lock().map_err(|_| ProfileError::Busy)?;
    let (done, taken) = oneshot::channel();
    // Names are looked up for seconds, and a process that ends does not wait for this thread.
    let thread = std::thread::Builder::new().name("profile".to_owned()).spawn(move || {
        let taken = sample(time, || done.is_closed());
        drop(turn);
        // The caller may be gone.
        let _ = done.send(taken);
    });
    drop(thread.map_err(ProfileError::failed)?);
    taken.await.map_err(ProfileError::failed)?
}

fn sample(time: Duration, is_over: impl Fn() -> bool) -> Result<String, ProfileError> {
    let builder = ProfilerGuardBuilder::default().frequency(SAMPLES_PER_SECOND);
    let profiler = builder.blocklist(&NOT_LOOKED_AT).build().map_err(ProfileError::failed)?;
    let began = Instant::now();
    while began.elapsed() < time && !is_over() {
        std::thread::sleep(PROFILE_LOOK_EVERY.min(time.saturating_sub(began.elapsed())));
    }
    let samples = profiler.report().build_unresolved().map_err(ProfileError::failed)?;
    // The names are looked up after the timer has stopped.
    drop(profiler);
    let stacks: Vec<_> = samples.data.into_iter().collect();
    let sampled = Instant::now();
    let is_late = || is_over() || sampled.elapsed() >= NAMES_WITHIN;
    Ok(fold(with_names(stacks, |stack| stack_line(&Frames::from(stack)), is_late)))
}

/// Looks up the names of stacks, the most frequent ones first, until it `is_late`: a busy machine takes long.
fn with_names<S>(
    mut stacks: Vec<(S, isize)>,
    name: impl Fn(S) -> String,
    is_late: impl Fn() -> bool,
) -> impl Iterator<Item = (String, isize)> {
    stacks.sort_unstable_by_key(|(_, count)| Reverse(*count));
    stacks.into_iter().map(move |(stack, count)| {
        let line = if is_late() { NOT_NAMED.to_owned() } else { name(stack) };
        (line, count)
    })
}

/// A stack with its thread, the outermost function first.
fn stack_line(stack: &Frames) -> String {
    let functions = stack.frames.iter().rev().flat_map(|frame| frame.iter().rev());
    let names = functions.map(|function| function.name());
    std::iter::once(stack.thread_name_or_id()).chain(names).map(plain).collect::<Vec<_>>().join(";")
}

/// A name without the characters that would end it, such as the semicolon of `[u8; 4]`.
fn plain(name: String) -> String {
    name.replace([';', '\n'], ":")
}

/// One line for equal stacks of several threads of the same name.
fn fold(stacks: impl Iterator<Item = (String, isize)>) -> String {
    let mut counts: BTreeMap<String, isize> = BTreeMap::new();
    for (stack, count) in stacks {
        *counts.entry(stack).or_default() += count;
    }
    counts.into_iter().map(|(stack, count)| format!("{stack} {count}\n")).collect()
}

/// Keeps the present thread out of all profiles. For threads that write a log: a sample may interrupt the
/// system while it reserves space for the next file, and the log would take that for a disk that failed.
pub fn stay_out_of_profiles() {
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGPROF);
    signals.thread_block().expect("a thread may block every signal that a program can catch");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn equal_stacks_are_one_line() {
        let stacks = [("b;f", 1), ("a;g", 2), ("b;f", 3)];
        let folded = fold(stacks.into_iter().map(|(stack, count)| (stack.to_owned(), count)));
        assert_eq!(folded, "a;g 2\nb;f 4\n");
        assert_eq!(plain("f<[u8; 4]>".to_owned()), "f<[u8: 4]>");
    }

    #[test]
    fn the_most_frequent_stacks_get_their_names_first() {
        let looked_up = Cell::new(0);
        let name = |stack: &str| {
            looked_up.set(looked_up.get() + 1);
            stack.to_owned()
        };
        let stacks = vec![("a;f", 1), ("b;g", 5), ("c;h", 2)];
        let folded = fold(with_names(stacks, name, || looked_up.get() == 1));
        assert_eq!(folded, "(no time for names) 3\nb;g 5\n");
    }

    /// Takes processor time until `has_ended`.
    #[inline(never)]
    fn work_at_something(has_ended: impl Fn() -> bool) -> u64 {
        let mut sum = 0_u64;
        while !has_ended() {
            sum = (0..10_000_u64).fold(sum, |sum, number| std::hint::black_box(sum ^ number.rotate_left(7)));
        }
        sum
    }

    #[tokio::test]
    async fn a_busy_function_is_found_and_one_profile_is_taken_at_a_time() {
        let (ended, has_ended) = std::sync::mpsc::channel::<()>();
        let worker = std::thread::Builder::new().name("worker".to_owned()).spawn(move || {
            work_at_something(|| has_ended.try_recv() != Err(std::sync::mpsc::TryRecvError::Empty))
        });
        assert!(matches!(profile(Duration::from_millis(999)).await, Err(ProfileError::Time)));
        let (taken, second) = tokio::join!(profile(Duration::from_secs(1)), profile(Duration::from_secs(1)));
        drop(ended);
        worker.unwrap().join().unwrap();
        assert!(matches!(second, Err(ProfileError::Busy)), "{second:?}");
        let taken = taken.unwrap();
        let busy =
            taken.lines().find(|line| line.starts_with("worker;") && line.contains("work_at_something"));
        assert!(busy.is_some(), "{taken}");
    }
}
