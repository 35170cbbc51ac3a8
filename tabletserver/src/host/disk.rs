//! How full the disk is, whether it answers, and which writes that forbids.
//!
//! A full disk must never surprise the log or a flush. While a reserve is left, the server refuses
//! new rows and still takes deletes; below that it refuses all writes. Rows in memory need space in
//! data files at the next flush, so the reserve grows with them.

use crate::host::backpressure::Backpressure;
use crate::limits;
use ebla_kernel::allocator::{Disk, Space};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The fill of one file system, read now and then.
pub struct DiskGauge {
    /// Slows writes down while compaction is behind.
    pub backpressure: Backpressure,
    path: PathBuf,
    bytes: AtomicU64,
    bytes_free: AtomicU64,
    /// Bytes of rows that a flush has yet to write.
    unflushed: AtomicU64,
    /// When a log last asked, in milliseconds since `started`, and the bytes that it has written since.
    read_ms: AtomicU64,
    unread: AtomicU64,
    /// How long a sync takes, in microseconds; 0 when that is not known.
    sync_us: AtomicU64,
    /// For how long the disk has hung, in milliseconds; 0 when it answers.
    hangs_ms: AtomicU64,
    started: Instant,
}

impl DiskGauge {
    /// A gauge of the file system that holds `path`, read once.
    #[must_use]
    pub fn new(path: &Path) -> Self {
        let gauge = Self {
            backpressure: Backpressure::default(),
            path: path.to_owned(),
            bytes: AtomicU64::new(0),
            bytes_free: AtomicU64::new(u64::MAX),
            unflushed: AtomicU64::new(0),
            read_ms: AtomicU64::new(0),
            unread: AtomicU64::new(0),
            sync_us: AtomicU64::new(0),
            hangs_ms: AtomicU64::new(0),
            started: Instant::now(),
        };
        gauge.read();
        gauge
    }

    /// A place on the disk: the data directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Asks the system; keeps the last numbers when it does not answer.
    pub fn read(&self) {
        if let Some((bytes, bytes_free)) = statvfs(&self.path) {
            self.bytes.store(bytes, Ordering::Relaxed);
            self.bytes_free.store(bytes_free, Ordering::Relaxed);
        }
    }

    /// Asks the system if the last answer is old, or if much was written since: `bytes` more are now. The
    /// question costs as much as a tenth of a sync. One thread does.
    pub fn read_in_time(&self, bytes: u64) {
        let now_ms = whole_ms(self.started.elapsed());
        let is_old = u128::from(now_ms.saturating_sub(self.read_ms.load(Ordering::Relaxed)))
            >= limits::DISK_READ_EVERY.as_millis();
        let unread = self.unread.load(Ordering::Relaxed) + bytes;
        if is_old || unread >= limits::DISK_READ_BYTES {
            self.read();
            self.read_ms.store(now_ms, Ordering::Relaxed);
            self.unread.store(0, Ordering::Relaxed);
        } else {
            self.unread.store(unread, Ordering::Relaxed);
        }
    }

    /// Sets what a flush would write now.
    pub fn set_unflushed(&self, bytes: u64) {
        self.unflushed.store(bytes, Ordering::Relaxed);
    }

    /// Counts rows that are on their way into memory.
    pub fn add_unflushed(&self, bytes: u64) {
        self.unflushed.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Size and free bytes as last read.
    #[must_use]
    pub fn get(&self) -> (u64, u64) {
        (self.bytes.load(Ordering::Relaxed), self.bytes_free.load(Ordering::Relaxed))
    }

    /// Publishes how long a sync takes.
    pub fn set_sync_us(&self, sync_us: u64) {
        self.sync_us.store(sync_us, Ordering::Relaxed);
    }

    /// How long a sync takes, in microseconds; 0 when that is not known.
    #[must_use]
    pub fn sync_us(&self) -> u64 {
        self.sync_us.load(Ordering::Relaxed)
    }

    /// Publishes for how long the disk has hung.
    pub fn set_hangs_ms(&self, hangs_ms: u64) {
        self.hangs_ms.store(hangs_ms, Ordering::Relaxed);
    }

    /// For how long the disk has hung, in milliseconds; 0 when it answers.
    #[must_use]
    pub fn hangs_ms(&self) -> u64 {
        self.hangs_ms.load(Ordering::Relaxed)
    }

    /// Whether there is space for copies of other servers' tablets.
    #[must_use]
    pub fn takes_replicas(&self) -> bool {
        let (bytes, bytes_free) = self.get();
        Disk { bytes, bytes_free }.space() != Space::Full
    }

    /// Whether a write may continue; one that adds no rows may for longer.
    ///
    /// # Errors
    /// `DISK_FULL`.
    pub fn check(&self, adds_rows: bool) -> Result<(), ApiError> {
        let (bytes, free) = self.get();
        let wanted = if adds_rows {
            let unflushed = self.unflushed.load(Ordering::Relaxed);
            let reserve = (bytes / limits::DISK_FREE_SHARE_FOR_SETS).min(limits::DISK_FREE_BYTES_FOR_SETS);
            reserve.saturating_add(unflushed).saturating_add(unflushed / 4)
        } else {
            (bytes / limits::DISK_FREE_SHARE_FOR_WRITES).min(limits::DISK_FREE_BYTES_FOR_WRITES)
        };
        if free >= wanted {
            return Ok(());
        }
        let hint = format!(
            "the server's disk has {free} bytes free, and the server keeps {wanted} in reserve: delete rows, \
             drop tables with --purge, run `ebla table purge` for dropped ones, or add disk space"
        );
        Err(ApiError::new(Reason::DiskFull, hint))
    }
}

/// Watches the syncs of the log: a disk that hangs must not hold leases (a leader on it could
/// neither write nor be replaced).
pub struct SyncWatch {
    started: Instant,
    log: Stretch,
    probe: Stretch,
    path: PathBuf,
    shortest: Shortest,
}

/// The shortest sync of each stretch of time, in microseconds: the speed of the disk, however much it has to
/// do.
struct Shortest {
    /// Of the present stretch, [`NONE_YET`] before there was one.
    now: AtomicU64,
    /// Of the last one in which there was any.
    last: AtomicU64,
    /// When the present one began, in milliseconds of the watch.
    since: AtomicU64,
}

const NONE_YET: u64 = u64::MAX;

/// One who syncs, and when.
#[derive(Default)]
struct Stretch {
    /// When the sync under way began, in milliseconds of the watch plus one; 0 for none.
    under_way: AtomicU64,
    /// When the last one ended.
    ended: AtomicU64,
}

impl SyncWatch {
    /// A watch over the disk that holds `data_dir`.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        let (log, probe) = (Stretch::default(), Stretch::default());
        let zero = || AtomicU64::new(0);
        let shortest = Shortest { now: AtomicU64::new(NONE_YET), last: zero(), since: zero() };
        Self { started: Instant::now(), log, probe, path: data_dir.join("probe"), shortest }
    }

    /// Runs a sync of the log. One thread does.
    pub fn watch<T>(&self, sync: impl FnOnce() -> T) -> T {
        self.run(&self.log, sync)
    }

    /// Whether a sync has been under way for too long.
    #[must_use]
    pub fn hangs(&self) -> bool {
        self.hangs_ms() > 0
    }

    /// For how long a sync has been under way, in milliseconds, if that is too long; else 0.
    #[must_use]
    pub fn hangs_ms(&self) -> u64 {
        let now = self.now_ms();
        let waits_ms = |stretch: &Stretch| match stretch.under_way.load(Ordering::Acquire) {
            0 => 0,
            began => now.saturating_sub(began - 1),
        };
        let longest_ms = waits_ms(&self.log).max(waits_ms(&self.probe));
        if longest_ms >= limits::DISK_HANGS_AFTER_MS { longest_ms } else { 0 }
    }

    /// How long the shortest recent sync took, in microseconds; one that has not ended counts, too. 0 before
    /// there was any. Only one thread may call it.
    #[must_use]
    pub fn shortest_us(&self) -> u64 {
        self.shortest_us_at(self.now_ms())
    }

    fn shortest_us_at(&self, now_ms: u64) -> u64 {
        let Shortest { now, last, since } = &self.shortest;
        if now_ms.saturating_sub(since.load(Ordering::Relaxed)) >= limits::SYNC_STRETCH_MS {
            since.store(now_ms, Ordering::Relaxed);
            let shortest = now.swap(NONE_YET, Ordering::Relaxed);
            let under_way = self.log.under_way.load(Ordering::Acquire);
            if shortest != NONE_YET {
                last.store(shortest, Ordering::Relaxed);
            } else if under_way > 0 {
                last.store(now_ms.saturating_sub(under_way - 1).saturating_mul(1_000), Ordering::Relaxed);
            }
        }
        last.load(Ordering::Relaxed)
    }

    /// Tries the disk with a small write when the log has been idle for a while. Only for
    /// servers that others ask for promises: an idle server writes nothing. One thread does.
    pub fn probe_if_idle(&self) {
        let idle_since = self.log.ended.load(Ordering::Acquire).max(self.probe.ended.load(Ordering::Acquire));
        let idle_ms = self.now_ms().saturating_sub(idle_since);
        let is_idle = self.log.under_way.load(Ordering::Acquire) == 0;
        if !is_idle || Duration::from_millis(idle_ms) < limits::DISK_PROBE_IDLE {
            return;
        }
        let tried = self.run(&self.probe, || {
            // In place, as the log writes: a file that gets new blocks would cost a commit of the file system's journal.
            let mut file = File::options().write(true).create(true).truncate(false).open(&self.path)?;
            file.write_all(b"this file is written to see whether the disk answers\n")?;
            file.sync_data()
        });
        if let Err(error) = tried {
            tracing::debug!(%error, "a small write to the data directory failed");
        }
    }

    fn run<T>(&self, stretch: &Stretch, sync: impl FnOnce() -> T) -> T {
        stretch.under_way.store(self.now_ms() + 1, Ordering::Release);
        let began = Instant::now();
        let result = sync();
        let took_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(NONE_YET);
        self.shortest.now.fetch_min(took_us.max(1), Ordering::Relaxed);
        stretch.ended.store(self.now_ms(), Ordering::Release);
        stretch.under_way.store(0, Ordering::Release);
        result
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX - 1)
    }
}

/// Size and available bytes of the file system that holds `path`; none when the system does not answer.
pub(crate) fn statvfs(path: &Path) -> Option<(u64, u64)> {
    let out = rustix::fs::statvfs(path).ok()?;
    Some((out.f_blocks.saturating_mul(out.f_frsize), out.f_bavail.saturating_mul(out.f_frsize)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gauge(bytes: u64, free: u64) -> DiskGauge {
        let gauge = DiskGauge::new(Path::new("there is no such file system"));
        gauge.bytes.store(bytes, Ordering::Relaxed);
        gauge.bytes_free.store(free, Ordering::Relaxed);
        gauge
    }

    #[test]
    fn a_sync_that_does_not_end_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let syncs = SyncWatch::new(dir.path());
        assert!(!syncs.hangs());
        let hung = syncs.watch(|| {
            std::thread::sleep(Duration::from_millis(limits::DISK_HANGS_AFTER_MS + 20));
            syncs.hangs()
        });
        assert!(hung && !syncs.hangs());
    }

    #[test]
    fn the_shortest_sync_says_what_the_disk_can_do() {
        let dir = tempfile::tempdir().unwrap();
        let syncs = SyncWatch::new(dir.path());
        let began = Instant::now();
        for ms in [40, 10, 20] {
            syncs.watch(|| std::thread::sleep(Duration::from_millis(ms)));
        }
        assert_eq!(syncs.shortest_us_at(limits::SYNC_STRETCH_MS - 1), 0, "the stretch has not ended");
        let shortest_us = syncs.shortest_us_at(limits::SYNC_STRETCH_MS);
        let all_us = began.elapsed().as_micros();
        assert!(shortest_us >= 10_000 && u128::from(3 * shortest_us) <= all_us, "{shortest_us} of {all_us}");
        assert_eq!(
            syncs.shortest_us_at(2 * limits::SYNC_STRETCH_MS),
            shortest_us,
            "nothing was synced since"
        );
        let under_way = syncs.watch(|| syncs.shortest_us_at(3 * limits::SYNC_STRETCH_MS));
        assert!(under_way > shortest_us, "it did not end for seconds: {under_way}");
    }

    #[test]
    fn reads_this_machine() {
        let (bytes, free) = DiskGauge::new(Path::new("/")).get();
        assert!(bytes > 0 && free <= bytes);
    }

    #[test]
    fn deletes_go_on_where_sets_end() {
        let nearly_full = gauge(100_000_000, 6_000_000);
        assert_eq!(nearly_full.check(true).unwrap_err().reason, Reason::DiskFull);
        assert_eq!(nearly_full.check(false), Ok(()));
        assert!(gauge(100_000_000, 1_000_000).check(false).is_err());
    }

    #[test]
    fn rows_in_memory_keep_their_reserve() {
        let disk = gauge(100_000_000, 40_000_000);
        assert_eq!(disk.check(true), Ok(()));
        disk.set_unflushed(30_000_000);
        assert_eq!(disk.check(true).unwrap_err().reason, Reason::DiskFull);
        assert_eq!(disk.check(false), Ok(()));
    }

    #[test]
    fn a_large_disk_keeps_no_more_than_a_fixed_reserve() {
        assert_eq!(gauge(1 << 50, 4 << 30).check(true), Ok(()));
    }
}
