//! Writes the pushes of a replica, one after the other.

use super::limits::PUSH_CHECK_INTERVAL;
use super::places::Reserved;
use super::socket::{End, Output};
use super::table::Table;
use ebla_client::{Action, Batch, Cause, Condition, Error, Reason};
use ebla_replica::protocol::{Attempt, Base, Op, Push, Pushing, Receipt, Response};
use std::convert::Infallible;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

/// `shown` is the number of the receipt in the last update.
pub async fn run(
    table: &Table,
    output: &Output,
    mut pushes: mpsc::Receiver<Box<(Push, Reserved)>>,
    shown: watch::Receiver<u64>,
) -> Result<Infallible, End> {
    let mut written: Option<Receipt> = None;
    loop {
        let number = written.as_ref().map_or(0, |receipt| receipt.number);
        let is_unshown = || *shown.borrow() < number;
        tokio::select! {
            next = pushes.recv() => {
                let (push, _memory) = *next.ok_or(End::Lost)?;
                let number = written.insert(Box::pin(write(table, &push, written.clone())).await?).number;
                Box::pin(output.send(Response::Ack { number })).await?;
            }
            () = sleep(PUSH_CHECK_INTERVAL), if is_unshown() => {
                // Otherwise the replica would wait for ever.
                if is_unshown() && Box::pin(table.receipt()).await?.is_none_or(|receipt| receipt.number < number) {
                    return Err(Error::new(Reason::Unavailable, "a failover dropped a push: reconnect").into());
                }
            }
        }
    }
}

/// Handles every write of a push. `known` saves a read, unless another connection has written since.
pub async fn write(table: &Table, push: &Push, known: Option<Receipt>) -> Result<Receipt, End> {
    push.check(&table.prefix)?;
    if let Some(receipt) = write_after(table, push, known).await? {
        return Ok(receipt);
    }
    let receipt = write_after(table, push, table.receipt().await?).await?;
    receipt.ok_or_else(|| {
        Error::new(Reason::Unavailable, "the push does not follow the replica's receipt: reconnect").into()
    })
}

/// None if the push does not follow this receipt, or the table has another one.
async fn write_after(table: &Table, push: &Push, receipt: Option<Receipt>) -> Result<Option<Receipt>, Error> {
    let Some(mut pushing) = receipt.and_then(|receipt| Pushing::begin(receipt, push)) else {
        return Ok(None);
    };
    while let Some(Attempt { before, after, ops }) = pushing.attempt() {
        let batch = ops.into_iter().cloned().fold(table.replace_receipt(Some(&before), &after)?, with_op);
        let Err(error) = table.write(batch).await else {
            pushing.commit();
            continue;
        };
        // The first operation is the receipt.
        let op = match error.fact("op").and_then(|op| op.parse::<usize>().ok()) {
            Some(0) => return Ok(None),
            op => op.map(|op| op - 1),
        };
        if !refusal(&error).is_some_and(|(reason, message)| pushing.refuse(op, &reason, message)) {
            return Err(with_next_step(error));
        }
    }
    Ok(Some(pushing.into_receipt()))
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
        Op::Add { key, delta } => (Base::Any, Action::Add { key: key.0.into(), delta: delta.0 }),
    };
    let condition = match base {
        Base::Any => None,
        Base::Seen(None) => Some(Condition::Absent),
        Base::Seen(Some(value)) => Some(Condition::ValueIs(value.into_bytes().into())),
    };
    batch.op(condition, action)
}
