//! The history of a run: every call with its answer, and what was asked when all was healed. It is
//! enough to judge the run again from a file.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::LazyLock;
use std::time::Instant;

/// Microseconds since the first look at this clock, which never goes back.
pub fn now() -> u64 {
    static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);
    u64::try_from(BEGAN.elapsed().as_micros()).unwrap_or(u64::MAX)
}

/// What a client asked for.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum What {
    #[default]
    Get,
    /// A read of any copy that is at most [`Call::bound`] milliseconds old.
    Bounded,
    /// A read that must show the write with the timestamp [`Call::bound`].
    Session,
    /// The sum over one bank.
    Scan,
    Set,
    /// A set on the condition that the row has the value [`Call::expected`].
    Swap,
    Delete,
    /// One more in a counter.
    Add,
    /// An amount from one account to another.
    Transfer,
    /// Reads of lists and appends to them. A get of a list is a transaction of one step.
    Transaction,
    /// Reads of lists at one timestamp, which nothing validates.
    Snapshot,
    /// A commit that checks the fencing token [`Call::bound`].
    Fenced,
}

/// The row of a list.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Hash, Debug)]
pub struct List {
    pub table: String,
    pub key: String,
}

/// A read of a list, and perhaps an append to it.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Step {
    pub list: List,
    pub read: Vec<String>,
    pub appended: Option<String>,
}

impl Step {
    /// The elements that it leaves.
    pub fn after(&self) -> Vec<&str> {
        self.read.iter().chain(&self.appended).map(String::as_str).collect()
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} [{}]", self.list.table, self.list.key, self.read.join(","))?;
        self.appended.iter().try_for_each(|element| write!(f, " + {element}"))
    }
}

/// How a call ended for its client.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum End {
    #[default]
    Unknown,
    Done,
    Reverted,
    /// The row did not have the expected value.
    Condition,
    /// A write that was refused before it began.
    Refused,
    /// A read without an answer.
    Failed,
}

/// What was said of a write whose end was unknown.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Said {
    Committed,
    Reverted,
    Unknown,
    /// The cluster no longer knows writes of that age.
    TooOld,
    Error,
}

/// One call. Times are those of [`now`].
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct Call {
    pub begun: u64,
    pub ended: u64,
    pub who: String,
    pub what: What,
    pub key: String,
    /// Written or read.
    pub value: Option<String>,
    pub expected: Option<String>,
    /// Of a transaction or a snapshot.
    pub steps: Vec<Step>,
    /// Whether more copies than the leader's had to have the write.
    pub is_strong: bool,
    pub end: End,
    pub why: String,
    pub ts: u64,
    pub epoch: u64,
    pub seq: u64,
    pub tablet: u64,
    /// Value of a counter, or sum of a scan.
    pub number: Option<i64>,
    /// Rows of a scan.
    pub rows: u64,
    pub bound: u64,
    /// Asks how the write ended.
    pub ticket: Option<String>,
    /// The first answer to the ticket, in the middle of the faults, and the timestamp in it.
    pub early: Option<(Said, u64)>,
    /// The answer when all was healed.
    pub later: Option<Said>,
    /// When an answer to the ticket first settled it.
    pub settled: u64,
    /// Whether one token had two different answers.
    pub has_two_answers: bool,
}

impl Call {
    pub fn new(who: &str, what: What, key: &str) -> Self {
        Self { who: who.to_owned(), what, key: key.to_owned(), ..Self::default() }
    }

    pub fn is_write(&self) -> bool {
        matches!(self.what, What::Set | What::Swap | What::Delete | What::Add | What::Transfer)
            || self.appended().next().is_some()
    }

    /// Whether it goes to the table of registers and counters.
    pub fn is_of_registers(&self) -> bool {
        !matches!(self.what, What::Scan | What::Transfer | What::Transaction | What::Snapshot | What::Fenced)
    }

    /// The elements that it appends to lists.
    pub fn appended(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| step.appended.as_deref())
    }

    /// A write that took effect.
    pub fn stands(&self) -> bool {
        self.is_write() && (self.end == End::Done || self.later == Some(Said::Committed))
    }

    /// A write that may have taken effect.
    pub fn is_open(&self) -> bool {
        let is_settled = matches!(self.later, Some(Said::Committed | Said::Reverted));
        self.is_write() && self.end == End::Unknown && !is_settled
    }

    /// When its client knew how it ended; never if it is open.
    pub fn known_at(&self) -> u64 {
        match self.end {
            End::Unknown if self.is_open() => u64::MAX,
            End::Unknown => self.settled,
            End::Done | End::Reverted | End::Condition | End::Refused | End::Failed => self.ended,
        }
    }

    /// A write whose client heard that it does not stand and never will.
    pub fn never_was(&self) -> bool {
        let is_refused = matches!(self.end, End::Reverted | End::Refused | End::Condition);
        self.is_write() && (is_refused || self.later == Some(Said::Reverted))
    }
}

/// A row as of a timestamp, or as one copy has it.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct Seen {
    pub key: String,
    pub at: u64,
    /// The copy's server; empty for the leader of the time.
    pub server: String,
    pub value: Option<String>,
    pub ts: u64,
    pub error: String,
}

/// A row of a loss ledger.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct Lost {
    pub server: u64,
    pub tablet: u64,
    pub epoch: u64,
    pub seq: u64,
    pub ts: u64,
    pub key: String,
}

/// What a watch said.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Event {
    #[default]
    Resolved,
    Set,
    Delete,
    /// The watch was begun again with its token.
    Resumed,
    Other,
}

/// An event of a watch.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct Told {
    pub watch: u64,
    pub event: Event,
    pub key: String,
    pub value: Option<String>,
    pub number: Option<i64>,
    pub ts: u64,
}

/// A write or a read that is made ten times a second, to see how long a tablet is not served.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Probe {
    pub begun: u64,
    pub ended: u64,
    pub tablet: char,
    pub is_write: bool,
    pub is_served: bool,
}

/// All of a run.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct History {
    pub calls: Vec<Call>,
    /// Each write that stands, read at its own timestamp and just before the next one.
    pub past: Vec<Seen>,
    pub copies: Vec<Seen>,
    pub lost: Vec<Lost>,
    pub told: Vec<Told>,
    pub probes: Vec<Probe>,
    /// Whether tablets were merged: a merged tablet answers for its parents, with their places in
    /// the log, and sessions of before may not hear of a loss.
    pub has_merged: bool,
    /// Most milliseconds by which clocks of two servers were apart.
    pub skew_ms: u64,
}
