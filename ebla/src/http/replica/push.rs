//! Writes the pushes of a replica, one after the other.

use super::limits::{PUSH_CHECK_INTERVAL, PUSH_READS_MAX};
use super::places::{Memory, Reserved};
use super::socket::{End, Output};
use super::table::Table;
use ebla_client::{Action, Batch, Cause, Condition, Error, Reason};
use ebla_replica::protocol::{Attempt, Base, Op, Push, PushedOp, Pushing, Rebase, Receipt, Response};
use futures::future::try_join_all;
use std::convert::Infallible;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

/// A push, and its share of the memory for requests.
pub type Queued = Box<(Push<PushedOp>, Reserved)>;

pub struct Pusher<'a> {
    pub table: &'a Table,
    pub output: &'a Output,
    /// Counts the values that checksums stand for.
    pub memory: Memory,
}

impl Pusher<'_> {
    /// `shown` is the number of the receipt in the last update.
    pub async fn run(
        &self,
        mut pushes: mpsc::Receiver<Queued>,
        shown: watch::Receiver<u64>,
    ) -> Result<Infallible, End> {
        let mut written: Option<Receipt> = None;
        loop {
            let number = written.as_ref().map_or(0, |receipt| receipt.number);
            let is_unshown = || *shown.borrow() < number;
            tokio::select! {
                next = pushes.recv() => {
                    let (push, _memory) = *next.ok_or(End::Lost)?;
                    let number = written.insert(Box::pin(self.write(&push, written.clone())).await?).number;
                    Box::pin(self.output.send(Response::Ack { number, resend: false })).await?;
                }
                () = sleep(PUSH_CHECK_INTERVAL), if is_unshown() => {
                    // Otherwise the replica would wait for ever.
                    if is_unshown() && Box::pin(self.table.receipt()).await?.is_none_or(|receipt| receipt.number < number) {
                        return Err(Error::new(Reason::Unavailable, "a failover dropped a push: reconnect").into());
                    }
                }
            }
        }
    }

    /// Handles every write of a push. `known` saves a read, unless another connection has written since.
    pub async fn write(&self, push: &Push<PushedOp>, known: Option<Receipt>) -> Result<Receipt, End> {
        push.check(&self.table.prefix)?;
        if let Some(receipt) = self.write_after(push, known).await? {
            return Ok(receipt);
        }
        let stored = self.table.receipt().await?;
        self.write_after(push, stored).await?.ok_or_else(|| {
            Error::new(Reason::Unavailable, "the push does not follow the replica's receipt: reconnect")
                .into()
        })
    }

    /// None if the push does not follow this receipt, or the table has another one.
    async fn write_after(
        &self,
        push: &Push<PushedOp>,
        receipt: Option<Receipt>,
    ) -> Result<Option<Receipt>, End> {
        let Some(mut receipt) = receipt else { return Ok(None) };
        let (mut reads, mut memory) = (false, Reserved::default());
        // Rows are read only for a checksum, or after a condition has failed.
        'rebase: loop {
            let mut rebase = Rebase::new(push, receipt.number);
            reads |= rebase.needs_rows();
            if reads {
                self.read(&mut rebase, &mut memory).await?;
            }
            self.memory.reserve(&mut memory, rebase.bytes())?;
            let Some(rebased) = rebase.finish() else { return Err(self.ask_for_values(push).await) };
            let Some(mut pushing) = Pushing::begin(receipt, &rebased) else { return Ok(None) };
            while let Some(Attempt { before, after, ops }) = pushing.attempt() {
                let batch = ops
                    .into_iter()
                    .cloned()
                    .fold(self.table.replace_receipt(Some(&before), &after)?, with_op);
                let Err(error) = self.table.write(batch).await else {
                    pushing.commit();
                    continue;
                };
                // The first operation is the receipt.
                let op = match error.fact("op").and_then(|op| op.parse::<usize>().ok()) {
                    Some(0) => return Ok(None),
                    op => op.map(|op| op - 1),
                };
                if error.reason() == Reason::ConditionFailed && !reads {
                    (receipt, reads) = (before, true);
                    continue 'rebase;
                }
                if !refusal(&error).is_some_and(|(reason, message)| pushing.refuse(op, &reason, message)) {
                    return Err(with_next_step(error).into());
                }
            }
            return Ok(Some(pushing.into_receipt()));
        }
    }

    async fn read(&self, rebase: &mut Rebase<'_>, memory: &mut Reserved) -> Result<(), End> {
        let (Table { client, name, .. }, keys) = (self.table, Vec::from_iter(rebase.keys()));
        for keys in keys.chunks(PUSH_READS_MAX) {
            let reads: Vec<_> = keys.iter().map(|key| client.get(name, key.to_vec())).collect();
            let cells = try_join_all(reads).await?;
            for (&key, cell) in keys.iter().zip(cells) {
                rebase.learn(key, cell.map(|cell| cell.value.into_bytes()).as_deref());
            }
            self.memory.reserve(memory, rebase.bytes())?;
        }
        Ok(())
    }

    async fn ask_for_values(&self, push: &Push<PushedOp>) -> End {
        let number = push.writes.last().map_or(0, |write| write.number);
        let hint = "the table lacks the value of a checksum: reconnect, and push the value itself";
        match self.output.send(Response::Ack { number, resend: true }).await {
            Ok(()) => Error::new(Reason::Unavailable, hint).into(),
            Err(error) => error.into(),
        }
    }
}

fn with_next_step(error: Error) -> Error {
    if error.reason() != Reason::ReadOnly {
        return error;
    }
    let step = "the pending writes stay: move the replica with `ebla replica create`, or `formerTables` in a browser";
    Error::new(Reason::ReadOnly, format!("{}; {step}", error.message()))
}

/// Reason and message of a conflict. After any other error the writes stay pending (o4).
fn refusal(error: &Error) -> Option<(String, &str)> {
    let message = match error.reason() {
        Reason::ConditionFailed => return Some(("changed".to_owned(), "")),
        // The table's messages count operations of a batch that the replica does not know.
        Reason::NotACounter => "the row holds no counter",
        Reason::CounterOverflow => "the sum does not fit 64 bits",
        Reason::SchemaMismatch | Reason::ConstraintViolated | Reason::BadRequest => error.message(),
        _ => return None,
    };
    Some((error.reason().as_str().to_ascii_lowercase(), message))
}

fn with_op(batch: Batch, op: Op) -> Batch {
    let (base, action) = match op {
        Op::Set { key, value, base } => {
            (base, Action::Set { key: key.0.into(), value: value.0.into(), ttl_ms: None })
        }
        Op::Delete { key, base } => (base, Action::Delete { key: key.0.into(), cause: Cause::Deleted }),
        Op::Add { key, delta } => {
            (Base::Any, Action::Add { key: key.0.into(), delta: delta.0, ttl_ms: None })
        }
    };
    let condition = match base {
        Base::Any => None,
        Base::Seen(None) => Some(Condition::Absent),
        Base::Seen(Some(value)) => Some(Condition::ValueIs(value.into_bytes().into())),
    };
    batch.op(condition, action)
}
