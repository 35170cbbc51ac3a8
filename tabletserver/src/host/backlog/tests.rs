//! Tests of the budget, of evictions and of streams.

use super::limits::{BYTES_DEFAULT, PATIENCE_MAX, PROGRESS_BYTES, WRITER_PATIENCE};
use super::{Account, Backlog, LONG_BYTES, PageSender, evictable};
use ebla_tiers::DEADLINE;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;

fn reader(backlog: &Arc<Backlog>) -> Arc<Account> {
    evictable(pin!(async { Account::current(backlog) })).now_or_never().and_then(Result::ok).unwrap()
}

#[test]
fn only_the_longest_paused_readers_are_evicted_and_only_as_many_as_needed() {
    let (backlog, began) = (Arc::<Backlog>::default(), Instant::now());
    let readers = [(); 4].map(|()| reader(&backlog));
    let charges = readers.each_ref().map(|reader| {
        std::thread::sleep(Duration::from_millis(1));
        reader.charge(BYTES_DEFAULT / 4)
    });
    assert!(backlog.holds_up(LONG_BYTES) && !backlog.holds_up(LONG_BYTES - 1));
    let evicted_at = |now| {
        backlog.evict(now);
        readers.each_ref().map(|reader| reader.is_evicted())
    };
    assert_eq!(evicted_at(began + PATIENCE_MAX), [false; 4]);
    readers[0].note_sent(PROGRESS_BYTES);
    readers[1].note_sent(1);
    for _ in 0..2 {
        assert_eq!(evicted_at(Instant::now() + PATIENCE_MAX), [false, true, false, false]);
    }
    drop(charges);
    assert!(!backlog.is_full() && backlog.state().holders.is_empty());
}

#[tokio::test]
async fn charges_are_reserved_until_they_are_freed() {
    let backlog = Arc::<Backlog>::default();
    let (sender, mut reserved) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(Arc::clone(&backlog).keep_reserved(move |bytes| sender.send(bytes).unwrap()));
    let account = reader(&backlog);
    let charge = account.charge(BYTES_DEFAULT / 2);
    assert_eq!(timeout(DEADLINE, reserved.recv()).await.unwrap(), Some(BYTES_DEFAULT / 2));
    drop(charge);
    assert_eq!(timeout(DEADLINE, reserved.recv()).await.unwrap(), Some(0));
}

#[test]
fn the_budget_can_be_below_the_default() {
    let backlog = Arc::<Backlog>::default();
    assert!(Arc::clone(&backlog).keep(BYTES_DEFAULT / 2).now_or_never().is_none());
    let _charge = reader(&backlog).charge(BYTES_DEFAULT / 2);
    assert!(backlog.is_full());
}

#[test]
fn a_writer_outlasts_a_short_pause_and_shields_no_other_reader() {
    let backlog = Arc::<Backlog>::default();
    let readers = [(); 2].map(|()| reader(&backlog));
    readers[0].note_writer();
    let (_charges, began) = (readers.each_ref().map(|reader| reader.charge(BYTES_DEFAULT)), Instant::now());
    for (since, account) in backlog.state().holders.values_mut() {
        *since = began + Duration::from_millis(u64::from(!account.is_writer()));
    }
    for (pause, evicted) in [(2 * PATIENCE_MAX, [false, true]), (WRITER_PATIENCE, [true, true])] {
        backlog.evict(began + pause);
        assert_eq!(readers.each_ref().map(|reader| reader.is_evicted()), evicted);
    }
}

#[tokio::test]
async fn a_full_budget_ends_a_paused_call_and_then_admits_the_next_read() {
    let backlog = Arc::<Backlog>::default();
    assert!(Account::current(&backlog).charge(BYTES_DEFAULT).is_none(), "it could not be evicted");
    let mut paused = Box::pin(evictable(Box::pin(async {
        let _charge = Account::current(&backlog).charge(BYTES_DEFAULT);
        std::future::pending::<()>().await;
    })));
    assert!((&mut paused).now_or_never().is_none());
    let mut turn = pin!(backlog.turn());
    assert!((&mut turn).now_or_never().is_none());
    backlog.evict(Instant::now() + PATIENCE_MAX);
    assert!(timeout(DEADLINE, paused).await.unwrap().is_err());
    assert!(turn.now_or_never().is_some());
}

#[test]
fn paused_streams_hold_no_thread_and_lose_no_page() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build();
    runtime.unwrap().block_on(async {
        let backlog = Arc::<Backlog>::default();
        let streams = [(); 20].map(|()| {
            let ((sender, pages), mut sent) = (PageSender::<u32>::open(&backlog, Duration::MAX), 0);
            tokio::spawn(sender.run(move |burst| {
                burst.send(vec![sent], 1);
                sent += 1;
                Ok(sent < 6)
            }));
            pages
        });
        for pages in streams.into_iter().rev() {
            let all = timeout(DEADLINE, pages.try_collect::<Vec<_>>()).await;
            assert_eq!(all.unwrap().unwrap(), [0, 1, 2, 3, 4, 5]);
        }
    });
}

#[tokio::test]
async fn a_stream_ends_with_its_reader_or_its_patience() {
    let backlog = Arc::<Backlog>::default();
    let (sender, pages) = PageSender::<u32>::open(&backlog, Duration::from_millis(1));
    let endless = sender.run(|burst| {
        burst.send(vec![0], 1);
        Ok(true)
    });
    timeout(DEADLINE, endless).await.unwrap();
    assert_eq!(pages.count().await, crate::limits::SCAN_PAGES_WAITING);

    let _full = reader(&backlog).charge(BYTES_DEFAULT);
    let (sender, pages) = PageSender::<u32>::open(&backlog, Duration::MAX);
    let mut waiting = pin!(sender.run(|_| Ok(true)));
    assert!((&mut waiting).now_or_never().is_none());
    drop(pages);
    assert!(waiting.now_or_never().is_some());
}
