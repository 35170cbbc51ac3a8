//! The throttle, and its limit against a model of a server.

use super::limits::{NEIGHBOUR_MEMORY, OPERATION_WEIGHT, PERMIT_PATIENCE, WEIGHT_AT_FIRST};
use super::permits::Permits;
use super::throttle::Throttle;
use ebla_kernel::ids::AccessTokenId;
use futures::FutureExt as _;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

const GREEDY: AccessTokenId = AccessTokenId(1);
const QUIET: AccessTokenId = AccessTokenId(2);

/// The time that the model works on one request of the greedy token.
const WORK: Duration = Duration::from_millis(1);

/// A greedy token with an endless backlog, at a server with one thread. After its work, each request waits for disks and
/// links. Returns the share of the time in which the thread works, and the longest queue that a quiet token would meet.
fn overload(wait: Duration) -> (f64, Duration) {
    let began = Instant::now();
    let (warm, end) = (began + Duration::from_secs(3), began + Duration::from_secs(30));
    let (mut permits, mut now, mut free_at) = (Permits::new(began), began, began);
    let (mut running, mut next) = (VecDeque::new(), None);
    let (mut worked, mut longest) = (Duration::ZERO, Duration::ZERO);
    while now < end {
        let (ticket, granted) =
            next.get_or_insert_with(|| permits.begin(GREEDY, 100 * OPERATION_WEIGHT, now));
        if granted.as_mut().is_none_or(|granted| granted.try_recv().is_ok()) {
            free_at = free_at.max(now) + WORK;
            running.push_back((free_at + wait, *ticket));
            next = None;
            if now >= warm {
                (worked, longest) = (worked + WORK, longest.max(free_at - now));
            }
        } else {
            let (answered, ticket) = running.pop_front().unwrap();
            now = answered;
            permits.end(ticket, now);
        }
    }
    (worked.div_duration_f64(end - warm), longest)
}

#[test]
fn the_server_stays_busy_and_its_queue_short() {
    // A local disk, and copies in another region.
    for wait in [2, 40].map(Duration::from_millis) {
        let (share, longest) = overload(wait);
        assert!(share > 0.9 && longest <= 4 * (wait + WORK), "{wait:?}: {share}, {longest:?}");
    }
}

#[test]
fn tokens_are_limited_only_while_another_one_is_active() {
    let now = Instant::now();
    let mut permits = Permits::new(now);
    assert_eq!(
        [GREEDY, GREEDY, QUIET, GREEDY].map(|token| permits.note(token, now)),
        [false, false, true, true]
    );
    assert_eq!([GREEDY, QUIET].map(|token| permits.note(token, now + NEIGHBOUR_MEMORY)), [false, true]);
}

#[tokio::test]
async fn stalled_and_cancelled_writes_do_not_block_their_token() {
    let (throttle, began) = (Arc::<Throttle>::default(), Instant::now());
    let stalled = throttle.admit(GREEDY, 2 * WEIGHT_AT_FIRST).await;
    assert!(throttle.admit(GREEDY, 1).now_or_never().is_none());
    assert!(throttle.admit(QUIET, 1).now_or_never().is_some());
    let next = throttle.admit(GREEDY, WEIGHT_AT_FIRST).await;
    assert!(began.elapsed() >= PERMIT_PATIENCE);
    drop(stalled);
    assert!(throttle.admit(GREEDY, 1).now_or_never().is_none(), "the forgotten write frees nothing");
    drop(next);
    assert!(throttle.admit(GREEDY, 1).now_or_never().is_some());
}
