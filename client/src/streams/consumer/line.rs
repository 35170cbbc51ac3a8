//! One stream of a consumer, as its deliveries see it: the way back to the server, and which messages are open.

use crate::error::Error;
use ebla_kernel::shape::log::Offset;
use ebla_proto::convert::offset_to_wire;
use ebla_proto::v1;
use ebla_proto::v1::consume_request::Request;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::{mpsc, oneshot};

/// Acknowledgements that wait for their answers, by number.
pub(super) type Answers = HashMap<u64, oneshot::Sender<Result<(), Error>>>;

/// One delivery of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receipt {
    pub lane: u16,
    pub turn: u64,
    pub offset: Offset,
}

#[derive(Debug)]
pub(super) enum Said {
    Ack { request: v1::AckMessages, answer: oneshot::Sender<Result<(), Error>> },
    Reject(Receipt),
}

impl Said {
    /// What the server is told. The answer to an acknowledgement comes with its number.
    pub fn request(self, last_id: &mut u64, answers: &mut Answers) -> Request {
        match self {
            Self::Ack { request, answer } => {
                *last_id += 1;
                answers.insert(*last_id, answer);
                Request::Ack(v1::AckMessages { id: *last_id, ..request })
            }
            Self::Reject(Receipt { lane, turn, offset }) => {
                let offset = Some(offset_to_wire(offset));
                Request::Reject(v1::RejectMessage { lane: u32::from(lane), turn, offset })
            }
        }
    }
}

/// The way back to the server that gave a message.
#[derive(Debug)]
pub(super) struct Line {
    pub said: mpsc::Sender<Said>,
    /// The consumer was dropped while it worked on a message of this line.
    pub has_failed: AtomicBool,
    lanes: Mutex<BTreeMap<u16, LaneState>>,
}

#[derive(Debug, Default)]
struct LaneState {
    /// Earlier turns are over, and so is this one from this offset on.
    over: Option<(u64, Offset)>,
    /// What the caller has taken and not answered, each with its number among all deliveries of the consumer.
    open: VecDeque<(Receipt, u64)>,
}

impl LaneState {
    fn is_over(&self, receipt: Receipt) -> bool {
        self.over.is_some_and(|(turn, from)| {
            receipt.turn < turn || (receipt.turn == turn && receipt.offset >= from)
        })
    }
}

impl Line {
    pub fn new(said: mpsc::Sender<Said>) -> Self {
        Self { said, has_failed: AtomicBool::new(false), lanes: Mutex::default() }
    }

    /// The server takes this message back, with the later ones of its turn.
    pub fn end(&self, from: Receipt) {
        let mut lanes = self.lanes();
        let lane = lanes.entry(from.lane).or_default();
        if !lane.is_over(from) {
            lane.over = Some((from.turn, from.offset));
            let mut open = std::mem::take(&mut lane.open);
            open.retain(|(open, _)| !lane.is_over(*open));
            lane.open = open;
        }
    }

    pub fn is_over(&self, receipt: Receipt) -> bool {
        self.said.is_closed() || self.lanes().get(&receipt.lane).is_some_and(|lane| lane.is_over(receipt))
    }

    /// The caller takes a message.
    pub fn hand_out(&self, receipt: Receipt, number: u64) {
        self.lanes().entry(receipt.lane).or_default().open.push_back((receipt, number));
    }

    /// The caller is done with a message and the earlier ones of its lane.
    pub fn acknowledge(&self, upto: Receipt) {
        if let Some(lane) = self.lanes().get_mut(&upto.lane) {
            let is_done = |(open, _): &(Receipt, u64)| (open.turn, open.offset) <= (upto.turn, upto.offset);
            lane.open.drain(..lane.open.partition_point(is_done));
        }
    }

    /// The number of the first delivery that the caller has not answered.
    pub fn first_open(&self) -> Option<u64> {
        let first = self.lanes().values().filter_map(|lane| Some(lane.open.front()?.1)).min();
        first.filter(|_| !self.said.is_closed())
    }

    fn lanes(&self) -> MutexGuard<'_, BTreeMap<u16, LaneState>> {
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
