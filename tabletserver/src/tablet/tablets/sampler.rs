//! Keys of a busy tablet's requests and spans of its calls, drawn at random from the last two windows of time.
//!
//! Requests never wait for it: who finds it taken leaves it. Its size is bounded, whatever the
//! load.

use crate::limits::{HEAT_SAMPLE_EVERY, LOAD_SAMPLE_KEY_BYTES_MAX, LOAD_WINDOW};
use bytes::Bytes;
use ebla_kernel::limits::{LOAD_SAMPLE_KEYS_MAX, LOAD_SAMPLE_KEYS_MIN};
use ebla_kernel::plan::{CallSpan, LoadSample};
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

/// Samples the requests of one tablet.
#[derive(Default)]
pub struct Sampler {
    windows: Mutex<Windows>,
}

/// The least and the greatest key of a call.
#[derive(Clone, Copy)]
pub struct Span<'a> {
    /// The least key.
    pub first: &'a [u8],
    /// The greatest key. None for the end of the table.
    pub last: Option<&'a [u8]>,
}

impl<'a> Span<'a> {
    /// The span of some keys. None if they are all the same, so that no cut can part them.
    pub fn of(keys: impl Iterator<Item = &'a [u8]> + Clone) -> Option<Self> {
        let (first, last) = keys.clone().min().zip(keys.max()).filter(|(first, last)| first != last)?;
        Some(Self { first, last: Some(last) })
    }
}

impl Sampler {
    /// Notes the key of a request.
    pub fn note(&self, key: &[u8]) {
        if let Some(mut windows) = self.free_windows() {
            windows.note(Instant::now(), key);
        }
    }

    /// Notes the span of a call with so many rows.
    pub fn note_span(&self, span: Span<'_>, rows: usize) {
        if let Some(mut windows) = self.free_windows() {
            windows.note_span(span, rows);
        }
    }

    fn free_windows(&self) -> Option<MutexGuard<'_, Windows>> {
        match self.windows.try_lock() {
            Ok(windows) => Some(windows),
            Err(TryLockError::Poisoned(windows)) => Some(windows.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    /// The spans of the last whole window.
    #[must_use]
    pub fn spans(&self) -> Vec<CallSpan> {
        self.windows.lock().unwrap_or_else(PoisonError::into_inner).whole_spans.clone()
    }

    /// The last two whole windows; empty ones before there are two.
    #[must_use]
    pub fn sample(&self) -> LoadSample {
        self.windows.lock().unwrap_or_else(PoisonError::into_inner).whole.clone()
    }
}

/// Two windows that are whole, and the one that is filled.
struct Windows {
    whole: LoadSample,
    keys: Vec<Bytes>,
    /// Requests in the window so far.
    seen: u64,
    /// The spans of the last whole window.
    whole_spans: Vec<CallSpan>,
    /// Those of the window that is filled. Until it is whole, the share of each is its number of rows.
    spans: Vec<CallSpan>,
    /// Calls with a span in the window so far.
    spans_seen: u64,
    began: Option<Instant>,
    random: u64,
}

impl Default for Windows {
    fn default() -> Self {
        // Any number but zero will do.
        Self {
            whole: LoadSample::default(),
            keys: Vec::new(),
            seen: 0,
            whole_spans: Vec::new(),
            spans: Vec::new(),
            spans_seen: 0,
            began: None,
            random: 0x9e37_79b9,
        }
    }
}

impl Windows {
    /// Each request of a window has the same chance to be in it at its end (Vitter's R).
    fn note(&mut self, now: Instant, key: &[u8]) {
        let passed = self.began.map_or(Duration::ZERO, |began| now.duration_since(began));
        if passed >= LOAD_WINDOW && self.seen >= LOAD_SAMPLE_KEYS_MIN as u64 {
            let older = std::mem::take(&mut self.whole.younger);
            self.whole = LoadSample { older, younger: std::mem::take(&mut self.keys) };
            // Only one key in sixteen is noted, and every span.
            let calls_per_span = self.spans_seen as f64 / self.spans.len().max(1) as f64;
            let scale = calls_per_span / (self.seen * HEAT_SAMPLE_EVERY) as f64;
            self.whole_spans =
                self.spans.drain(..).map(|span| CallSpan { share: span.share * scale, ..span }).collect();
            (self.seen, self.spans_seen, self.began) = (0, 0, None);
        }
        self.began.get_or_insert(now);
        self.seen += 1;
        let at = self.draw() % self.seen;
        keep(&mut self.keys, at, || shortened(key));
    }

    fn note_span(&mut self, Span { first, last }: Span<'_>, rows: usize) {
        self.spans_seen += 1;
        let at = self.draw() % self.spans_seen;
        keep(&mut self.spans, at, || CallSpan {
            first: shortened(first),
            last: last.map(shortened),
            share: rows as f64,
        });
    }

    /// Marsaglia's xorshift: good enough to draw from a window.
    fn draw(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }
}

/// Adds an item to a sample. In a full one, it replaces the item that was drawn, if the sample has that one.
fn keep<T>(sample: &mut Vec<T>, drawn: u64, item: impl FnOnce() -> T) {
    if sample.len() < LOAD_SAMPLE_KEYS_MAX {
        sample.push(item());
    } else if let Some(place) = usize::try_from(drawn).ok().and_then(|at| sample.get_mut(at)) {
        *place = item();
    }
}

fn shortened(key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&key[..key.len().min(LOAD_SAMPLE_KEY_BYTES_MAX)])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(windows: &mut Windows, from: Instant, keys: std::ops::Range<u32>) {
        for number in keys {
            windows.note(from, format!("{number:06}").as_bytes());
        }
    }

    #[test]
    fn two_windows_are_kept_and_both_are_bounded() {
        let (start, mut windows) = (Instant::now(), Windows::default());
        fill(&mut windows, start, 0..50_000);
        assert_eq!(windows.whole, LoadSample::default(), "no window is whole yet");
        fill(&mut windows, start + LOAD_WINDOW, 50_000..60_000);
        fill(&mut windows, start + 2 * LOAD_WINDOW, 60_000..60_010);
        let LoadSample { older, younger } = windows.whole.clone();
        assert_eq!((older.len(), younger.len()), (LOAD_SAMPLE_KEYS_MAX, LOAD_SAMPLE_KEYS_MAX));
        assert!(older.iter().all(|key| key[..] < b"050000"[..]));
        assert!(younger.iter().all(|key| key[..] >= b"050000"[..]));
        // All of the window has the same chance.
        let late = older.iter().filter(|key| key[..] >= b"025000"[..]).count();
        assert!((40..=88).contains(&late), "{late}");
    }

    #[test]
    fn a_window_with_few_requests_lasts_longer() {
        let (start, mut windows) = (Instant::now(), Windows::default());
        fill(&mut windows, start, 0..10);
        fill(&mut windows, start + 3 * LOAD_WINDOW, 10..32);
        assert_eq!(windows.whole, LoadSample::default());
        fill(&mut windows, start + 3 * LOAD_WINDOW, 32..33);
        assert_eq!(windows.whole.younger.len(), LOAD_SAMPLE_KEYS_MIN);
    }

    #[test]
    fn spans_weigh_their_share_of_all_rows() {
        let (start, mut windows) = (Instant::now(), Windows::default());
        fill(&mut windows, start, 0..1_000);
        (0..400).for_each(|_| windows.note_span(Span { first: b"a", last: Some(b"z") }, 10));
        fill(&mut windows, start + LOAD_WINDOW, 0..1);
        let share: f64 = windows.whole_spans.iter().map(|span| span.share).sum();
        assert!((share - 4_000.0 / 16_000.0).abs() < 1e-9, "{share}");
        assert_eq!((windows.whole_spans.len(), windows.spans.len()), (LOAD_SAMPLE_KEYS_MAX, 0));
    }

    #[test]
    fn long_keys_are_cut_and_nobody_waits() {
        let sampler = Sampler::default();
        sampler.note(&[b'k'; LOAD_SAMPLE_KEY_BYTES_MAX + 1]);
        let windows = sampler.windows.lock().unwrap();
        assert_eq!(windows.keys[0].len(), LOAD_SAMPLE_KEY_BYTES_MAX);
        sampler.note(b"left out");
        assert_eq!(windows.keys.len(), 1);
    }
}
