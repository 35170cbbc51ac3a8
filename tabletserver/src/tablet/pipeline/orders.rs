//! Orders on their way to the apply thread. It wakes up once for all that leave together. So the rows of many tablets
//! are one batch, and the answers to their writers leave together.
//!
//! No writer waits for the rows of a follower. While the log is busy, their orders wait for one that is urgent, or for
//! [`ORDERS_HELD_MS`]. The sequencer needs no timer for that: the log tells it of each group.

use super::apply::Order;
use super::limits::ORDERS_HELD_MS;
use crossbeam::channel::Sender;
use ebla_kernel::ids::Tick;

/// The orders of the cores, in their order.
pub(super) struct Orders {
    to: Sender<Order>,
    waiting: Vec<Order>,
    /// When they are to leave, if none of them is urgent.
    held_until: Option<Tick>,
}

impl Orders {
    pub(super) fn new(to: Sender<Order>) -> Self {
        Self { to, waiting: Vec::new(), held_until: None }
    }

    /// Adds an order for which somebody waits.
    pub(super) fn add(&mut self, order: Order) {
        self.waiting.push(order);
        self.held_until = None;
    }

    /// Adds one that may wait for company.
    pub(super) fn add_without_hurry(&mut self, order: Order, now: Tick) {
        if self.waiting.is_empty() {
            self.held_until = Some(now.plus_ms(ORDERS_HELD_MS));
        }
        self.waiting.push(order);
    }

    /// Lets all leave, unless they may wait. `now` is none while the log is idle.
    pub(super) fn leave_if_due(&mut self, now: impl FnOnce() -> Option<Tick>) {
        if self.held_until.is_none_or(|until| now().is_none_or(|now| until <= now)) {
            self.leave();
        }
    }

    /// Lets all leave.
    pub(super) fn leave(&mut self) {
        self.held_until = None;
        for order in self.waiting.drain(..) {
            // Without that thread the server ends.
            let _ = self.to.send(order);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crossbeam::channel::{self, Receiver};
    use ebla_kernel::ids::TabletId;

    fn order(number: u64) -> Order {
        Order::Forget(TabletId(number))
    }

    fn left(from: &Receiver<Order>) -> Vec<u64> {
        let number = |order| if let Order::Forget(TabletId(number)) = order { number } else { 0 };
        from.try_iter().map(number).collect()
    }

    #[test]
    fn orders_without_hurry_leave_with_an_urgent_one_in_their_order() {
        let (to, from) = channel::unbounded();
        let (mut orders, now) = (Orders::new(to), Tick(5));
        orders.add_without_hurry(order(1), now);
        orders.leave_if_due(|| Some(now));
        assert!(from.is_empty());
        orders.add(order(2));
        orders.add_without_hurry(order(3), now);
        orders.leave_if_due(|| Some(now));
        assert_eq!(left(&from), [1, 2, 3]);
    }

    #[test]
    fn they_wait_neither_for_long_nor_for_an_idle_log() {
        let (to, from) = channel::unbounded();
        let (mut orders, due) = (Orders::new(to), Tick(ORDERS_HELD_MS));
        orders.add_without_hurry(order(1), Tick(0));
        orders.add_without_hurry(order(2), due);
        orders.leave_if_due(|| Some(due));
        assert_eq!(left(&from), [1, 2]);
        orders.add_without_hurry(order(3), due);
        orders.leave_if_due(|| None);
        assert_eq!(left(&from), [3]);
    }
}
