//! The messages and timers of transactions.
//!
//! Messages are delayed and lost like others, but no partition stops them. So they reach a leader that is cut off from
//! its copies, which is the hard case.

use crate::env::{self, Env};
use crate::fault::SECOND_US;
use crate::network::Address as Node;
use crate::oracle::Read;
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_kernel::op::Token;
use ebla_kernel::tablet::Answer;
use ebla_kernel::transaction::{Call, Method, Notice, Transaction};

/// The only table.
pub const TABLE: TableId = TableId(1);

/// Who waits for a response.
#[derive(Clone, Copy, Debug)]
pub enum Caller {
    /// A client, by the number of its wait.
    Client(u64),
    /// A coordinator.
    Coordinator {
        /// The number of its round.
        round: u64,
        /// The place of the call in it.
        call: usize,
    },
    /// The response does not matter.
    Nobody,
}

/// What a leader is asked.
#[derive(Clone, Debug)]
pub enum Question {
    /// A call. `Reach` and `Lock` also read their rows; `Reach` at zero lets the leader pick the timestamp.
    Call(Box<Call>),
    /// How the transaction with this home key ended.
    Outcome(Bytes, Token),
}

/// A question on its way.
#[derive(Clone, Debug)]
pub struct Request {
    /// Who asks.
    pub caller: Caller,
    /// What.
    pub question: Question,
    /// How long the leader may take.
    pub timeout_ms: u64,
}

/// Something that is going to happen to transactions.
#[derive(Clone, Debug)]
pub enum Event {
    /// A client begins its next one.
    Begin,
    /// Clients renew their locks.
    Renew,
    /// A clock leaps ahead.
    Leap,
    /// A server is cut off.
    Ambush(usize),
    /// A commit reaches its coordinator.
    Commit(Caller, Transaction),
    /// A request reaches a leader.
    Request(Request),
    /// A notice reaches a leader.
    Notice(Box<Notice>),
    /// A response reaches its caller, with the rows that were read.
    Response(Caller, Answer, Option<Read>),
    /// A client's pause is over.
    Resume(u64),
    /// A coordinator's pause or deadline is over.
    EndOfRound(u64),
}

impl Request {
    pub(super) fn key(&self) -> &Bytes {
        match &self.question {
            Question::Call(call) => &call.to.key,
            Question::Outcome(key, _) => key,
        }
    }

    /// A request arrives at most once. Only a prepare may come again, as x10 allows.
    pub(super) fn send(self, env: &mut Env) {
        let is_prepare =
            matches!(&self.question, Question::Call(call) if matches!(call.method, Method::Prepare(..)));
        if is_prepare && env.rng.chance(env.profile.transactions.late_pm) {
            let delay_us = env.rng.below(SECOND_US / 4);
            Event::Request(self.clone()).after(env, delay_us);
        }
        Event::Request(self).send(env);
    }
}

impl Caller {
    pub(super) fn respond(self, env: &mut Env, answer: Answer, read: Option<Read>) {
        env.say(|| format!("to {self:?}: {answer:?} {read:?}"));
        Event::Response(self, answer, read).send(env);
    }
}

impl Event {
    pub(super) fn after(self, env: &mut Env, delay_us: u64) {
        env.after(delay_us, env::Event::Transaction(Box::new(self)));
    }

    pub(super) fn send(self, env: &mut Env) {
        let (faults, never_cut) = (&env.profile.transactions, (Node::Meta, Node::Meta));
        let is_fragile = matches!(self, Self::Notice(_) | Self::Response(Caller::Client(_), _, None));
        if is_fragile && env.rng.chance(faults.lost_pm) {
            return;
        }
        let late_us = if env.rng.chance(faults.late_pm) { env.rng.below(3 * SECOND_US) } else { 0 };
        let arrivals = env.network.deliveries(&mut env.rng, &env.profile.network, never_cut, late_us);
        let copies = if matches!(self, Self::Notice(_)) { arrivals.len() } else { 1 };
        arrivals.into_iter().take(copies).for_each(|delay_us| self.clone().after(env, delay_us));
    }
}
