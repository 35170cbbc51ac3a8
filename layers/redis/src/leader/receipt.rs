//! Receipts let a port learn the outcome of a write after a failover (r7).
//!
//! A closed connection would lose the job that a blocking pop has just taken. So such a command, a transaction or a script stores
//! its reply with its changes, in one row for each connection. If the same command comes again, it gets that reply and does not run.
//! Its messages leave then: they would have left with the reply, and Celery waits for them.

use crate::bug::Bug;
use crate::edit::{Interim, Ticket, arguments};
use crate::limits::{RECEIPT_BYTES_MAX, RECEIPT_KEPT_MS};
use crate::protocol::packed;
use crate::store::channels::Topic;
use crate::store::{Cx, Mode, Result};
use bytes::Bytes;

/// Gives the answer of `run`, which takes effect at most once for a ticket.
pub(super) fn once(cx: Cx, ticket: Ticket, run: impl FnOnce(Cx) -> Result<Bytes>) -> Result<Bytes> {
    let key = cx.slot.receipt(ticket.connection);
    let row = cx.get(&key)?.filter(|_| !Bug::ReceiptIgnored.is_seeded()).unwrap_or_default();
    match packed::read_record(&row) {
        Some(([number], kept @ [_, ..])) if number == ticket.number => return replay(cx, kept),
        Some(([number], _)) if number >= ticket.number => return Ok(Interim::Forgotten.encode()),
        _ => {}
    }
    let answer = run(cx)?;
    if cx.has_effect {
        let fits = answer.len() + cx.published.len() <= RECEIPT_BYTES_MAX && !cx.rows.is_full();
        let kept = if fits { packed::pack([&answer[..], &cx.published]) } else { Vec::new() };
        cx.rows.put(key, packed::record(&[ticket.number], &kept).into(), Some(RECEIPT_KEPT_MS))?;
    }
    Ok(answer)
}

fn replay(cx: Cx, kept: &[u8]) -> Result<Bytes> {
    let [answer, published] = arguments(kept)[..] else { return Ok(Interim::Forgotten.encode()) };
    cx.mode = Mode::Transaction;
    arguments(published)
        .as_chunks()
        .0
        .iter()
        .try_for_each(|[channel, body]| cx.publish(Topic::Channel, channel, body))?;
    Ok(Bytes::copy_from_slice(answer))
}
