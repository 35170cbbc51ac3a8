//! Copies that were let go, until nothing of them is under way.
//!
//! The log and the apply thread may still have entries of such a copy. Only afterwards its log and rows may
//! be cleared, or go over to others. Entries of other tablets never keep it waiting: on a busy server there
//! always are some.

use super::apply::Order;
use super::messages::Heir;
use crossbeam::channel::Sender;
use ebla_kernel::ids::{Seq, TabletId};

/// Copies of which entries are under way.
pub(super) struct LeavingCopies {
    orders: Sender<Order>,
    /// Each with the last of these entries.
    copies: Vec<(TabletId, Seq, Heir)>,
}

impl LeavingCopies {
    /// None yet. The apply thread hears by `orders` that it may forget a copy.
    pub(super) fn new(orders: Sender<Order>) -> Self {
        Self { orders, copies: Vec::new() }
    }

    /// Lets a copy go when the entries up to `last` have gone through; at once if none are under way.
    pub(super) fn add(&mut self, id: TabletId, last: Option<Seq>, heir: Heir) {
        // A removal may be asked for again while the first one still waits.
        let known = self.copies.iter().filter(|(known, ..)| *known == id).map(|(_, last, _)| *last).max();
        match last.max(known) {
            Some(last) => self.copies.push((id, last, heir)),
            None => self.end(id, heir),
        }
    }

    /// Notes that the apply thread has the entries of these tablets up to here. Their rows are in the store
    /// or wait for an order.
    pub(super) fn passed(&mut self, ends: &[(TabletId, Seq)]) {
        self.end_all(ends, |last, upto| last <= upto);
    }

    /// Notes that entries of these tablets from here on are never written.
    pub(super) fn refused(&mut self, starts: &[(TabletId, Seq)]) {
        self.end_all(starts, |last, from| last >= from);
    }

    fn end_all(&mut self, places: &[(TabletId, Seq)], is_over: impl Fn(Seq, Seq) -> bool) {
        if self.copies.is_empty() {
            return;
        }
        for (id, place) in places {
            let over = self.copies.extract_if(.., |(known, last, _)| *known == *id && is_over(*last, *place));
            for (id, _, heir) in over.collect::<Vec<_>>() {
                self.end(id, heir);
            }
        }
    }

    /// Orders that were given before may still put rows into the store. The apply thread tells the heir
    /// when it has done them.
    fn end(&self, id: TabletId, heir: Heir) {
        let _ = self.orders.send(Order::Forget(id));
        match heir {
            Heir::Successors { is_applied: true, .. } => heir.tell(),
            Heir::Successors { .. } | Heir::Removal(_) => drop(self.orders.send(Order::Tell(heir))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instruction_tests::empty_copy;
    use crossbeam::channel::{self, Receiver};
    use tokio::sync::oneshot;

    const GONE: TabletId = TabletId(1);
    const BUSY: TabletId = TabletId(2);

    fn start() -> (LeavingCopies, Receiver<Order>) {
        let (orders, ordered) = channel::unbounded();
        (LeavingCopies::new(orders), ordered)
    }

    fn removal() -> Heir {
        Heir::Removal(oneshot::channel().0)
    }

    /// How many copies the apply thread has heard of since the last call.
    fn ended(ordered: &Receiver<Order>) -> usize {
        let orders: Vec<Order> = ordered.try_iter().collect();
        assert!(orders.chunks(2).all(|pair| matches!(pair, [Order::Forget(GONE), Order::Tell(_)])));
        orders.len() / 2
    }

    #[test]
    fn a_copy_waits_for_its_own_entries_alone() {
        let (mut leaving, ordered) = start();
        leaving.add(GONE, None, removal());
        assert_eq!(ended(&ordered), 1);
        leaving.add(GONE, Some(Seq(5)), removal());
        leaving.passed(&[(BUSY, Seq(9)), (GONE, Seq(4))]);
        assert_eq!(ended(&ordered), 0);
        // A second order: the sequencer no longer has the copy, and its entries are still under way.
        leaving.add(GONE, None, removal());
        assert_eq!(ended(&ordered), 0);
        leaving.passed(&[(BUSY, Seq(10)), (GONE, Seq(5))]);
        assert_eq!(ended(&ordered), 2);
    }

    #[test]
    fn successors_wait_for_the_apply_thread_only_if_it_still_has_rows_of_their_parent() {
        for is_applied in [true, false] {
            let ((mut leaving, ordered), (to, mut core)) = (start(), oneshot::channel());
            leaving.add(GONE, None, Heir::Successors { core: Box::new(empty_copy()), to, is_applied });
            assert_eq!(core.try_recv().is_ok(), is_applied);
            assert_eq!(ordered.try_iter().any(|order| matches!(order, Order::Tell(_))), !is_applied);
        }
    }

    #[test]
    fn what_is_never_written_is_not_waited_for() {
        let (mut leaving, ordered) = start();
        leaving.add(GONE, Some(Seq(5)), removal());
        leaving.refused(&[(BUSY, Seq(1)), (GONE, Seq(6))]);
        assert_eq!(ended(&ordered), 0);
        leaving.refused(&[(GONE, Seq(3))]);
        assert_eq!(ended(&ordered), 1);
    }
}
