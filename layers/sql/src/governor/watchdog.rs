//! A thread that interrupts activities at their deadlines, and lets long statements take turns at the cores.
//!
//! The kernel shares the cores among threads. Without turns, many long statements would leave little for a short one,
//! or for a tablet server on the same machine. A turn ends by time alone, so a paused thread may hold locks.

use super::{Activity, lock};
use crate::limits::{THREADS_PER_CORE, TURN, TURNS_FREE};
use std::num::NonZero;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::thread::{self, Thread};
use std::time::Instant;

/// Past turns count half after 700 more, so newer statements cannot starve an old one.
const DECAY: f64 = 0.999;

static ARRIVED: Mutex<Vec<Watched>> = Mutex::new(Vec::new());

static WATCHDOG: LazyLock<Option<Thread>> = LazyLock::new(|| {
    Some(thread::Builder::new().name("sql-watchdog".to_owned()).spawn(run).ok()?.thread().clone())
});

struct Watched {
    activity: Weak<Activity>,
    deadline: Instant,
    /// Its recent turns. The lowest runs first.
    usage: f64,
}

pub(super) fn watch(activity: &Arc<Activity>, deadline: Instant) {
    if let Some(watchdog) = &*WATCHDOG {
        lock(&ARRIVED).push(Watched { activity: Arc::downgrade(activity), deadline, usage: 0.0 });
        watchdog.unpark();
    }
}

fn run() {
    let threads = THREADS_PER_CORE * thread::available_parallelism().map_or(1, NonZero::get);
    let mut all: Vec<Watched> = Vec::new();
    loop {
        if all.is_empty() {
            thread::park();
        }
        thread::sleep(TURN);
        all.append(&mut lock(&ARRIVED));
        all.sort_by(|a, b| a.usage.total_cmp(&b.usage));
        let (now, mut free) = (Instant::now(), threads);
        all.retain_mut(|watched| watched.schedule(now, &mut free));
    }
}

impl Watched {
    /// Gives it the next turn if there are `free` threads. False once it has ended.
    fn schedule(&mut self, now: Instant, free: &mut usize) -> bool {
        let Some(activity) = self.activity.upgrade() else { return false };
        if now >= self.deadline || activity.is_stopped() {
            activity.stop();
            return false;
        }
        let (threads, is_long) = (activity.threads.load(Relaxed), activity.steps.load(Relaxed) >= TURNS_FREE);
        let pauses = activity.is_queued.load(Relaxed) || is_long && *free == 0;
        activity.set_paused(pauses);
        self.usage *= DECAY;
        if is_long && threads > 0 && !pauses {
            *free = free.saturating_sub(threads);
            self.usage += 1.0;
        }
        true
    }
}
