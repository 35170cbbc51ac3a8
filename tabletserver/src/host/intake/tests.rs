//! The budget, its order, its leases, and uploads that stall.

use super::limits::{ALLOWANCE_BYTES, BYTES_DEFAULT, CLAIM_WITHIN, LEASE};
use super::*;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;

const HALF: usize = BYTES_DEFAULT / 2;

/// A request on a new connection that has asked for its bytes, and waits.
fn waiting(intake: &Arc<Intake>, token: Option<u64>, bytes: usize) -> BoxFuture<'static, Reservation> {
    let inflow = Inflow::new(Arc::clone(intake));
    let mut request = async move { inflow.reserve(token.map(AccessTokenId), bytes).await }.boxed();
    assert!((&mut request).now_or_never().is_none());
    request
}

fn at_once(intake: &Arc<Intake>, bytes: usize) -> Reservation {
    Inflow::new(Arc::clone(intake)).reserve(None, bytes).now_or_never().unwrap()
}

#[test]
fn a_full_budget_holds_up_all_but_the_allowance_of_each_connection() {
    let intake = Arc::default();
    let longer_than_the_budget = at_once(&intake, 2 * BYTES_DEFAULT);
    let inflow = Inflow::new(Arc::clone(&intake));
    let short = || inflow.reserve(None, ALLOWANCE_BYTES / 2).now_or_never();
    let allowed = [short().unwrap(), short().unwrap()];
    assert!(short().is_none());
    drop(allowed);
    assert!(short().is_some());

    let [first, second, mut third] = [(); 3].map(|()| waiting(&intake, None, HALF));
    drop(longer_than_the_budget);
    let both = [first, second].map(|request| request.now_or_never().unwrap());
    assert!((&mut third).now_or_never().is_none());
    drop((both, third));
    let state = intake.state();
    assert_eq!((state.bytes, state.holders.len(), state.queue.len()), (0, 0, 0));
}

#[test]
fn tokens_take_turns() {
    let intake = Arc::default();
    let full = at_once(&intake, BYTES_DEFAULT);
    let mut greedy: Vec<_> = (0..10).map(|_| waiting(&intake, Some(1), HALF)).collect();
    let quiet = waiting(&intake, Some(2), HALF);
    drop(full);
    let granted = [greedy.remove(0), quiet].map(|request| request.now_or_never());
    assert!(granted.iter().all(Option::is_some));
    assert_eq!(intake.state().queue.len(), 9);
}

#[test]
fn a_shorter_request_overtakes_long_ones_but_not_for_ever() {
    let intake = Arc::default();
    let mut running = at_once(&intake, BYTES_DEFAULT);
    let mut long = waiting(&intake, None, BYTES_DEFAULT);
    let mut overtaken = 0;
    while (&mut long).now_or_never().is_none() {
        let shorter = waiting(&intake, None, HALF + 1);
        drop(running);
        let Some(granted) = shorter.now_or_never() else { break };
        (running, overtaken) = (granted, overtaken + 1);
        assert!(overtaken < 5);
    }
    assert!(overtaken > 0);
}

#[test]
fn leases_expire_only_while_requests_wait() {
    let intake: Arc<Intake> = Arc::default();
    let blocked = at_once(&intake, BYTES_DEFAULT);
    assert!(!intake.expire(Instant::now() + LEASE));
    let [mut unpolled, next] = [(); 2].map(|()| waiting(&intake, None, BYTES_DEFAULT));
    assert!(intake.expire(Instant::now() + LEASE));
    assert!(!intake.expire(Instant::now() + CLAIM_WITHIN));
    let next = next.now_or_never().unwrap();
    drop(blocked);
    assert!((&mut unpolled).now_or_never().is_none(), "it has missed its turn");
    drop(next);
    assert!(unpolled.now_or_never().is_some());
}

/// A client that announces a long message and sends none of it.
struct Silent;

impl Source for Silent {
    type Error = Stalled;

    async fn length(&mut self) -> Result<Option<usize>, Stalled> {
        Ok(Some(BYTES_DEFAULT))
    }

    fn received(&self) -> usize {
        0
    }

    async fn message(&mut self) -> Result<Bytes, Stalled> {
        std::future::pending().await
    }
}

#[tokio::test]
async fn a_stalled_upload_gives_way_to_a_waiting_request() {
    let intake = Arc::default();
    let inflow = Inflow::new(Arc::clone(&intake));
    let mut stalled = async { inflow.next(None, &mut Silent).await }.boxed();
    assert!((&mut stalled).now_or_never().is_none());
    let other = waiting(&intake, None, HALF);
    assert!(stalled.await.is_err());
    assert!(other.now_or_never().is_some());
}
