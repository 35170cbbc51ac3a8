//! Receipts let a port learn the outcome of a call after a failover (r7).
//!
//! A call stores its replies with its changes, in one row in the slot of its first command. An inquiry gets these replies. The
//! call's messages leave then: they would have left with the replies, and Celery waits for them. An inquiry that finds no receipt
//! writes one, so that the call cannot run later.

use crate::bug::Bug;
use crate::edit::{Header, Interim, Ticket, arguments};
use crate::limits::{RECEIPT_BYTES_MAX, RECEIPT_KEPT_MS, SMALL_RECEIPT_BYTES_MAX};
use crate::protocol::{Refusal, Reply, packed};
use crate::store::channels::Topic;
use crate::store::{Cx, Mode, Result};
use bytes::Bytes;
use ebla_kernel::edit::{CallEffects, Fault, Message, Receipt};

/// Gives the answer of `run`, which is the first edit of a call. The call takes effect at most once for a ticket.
pub(super) fn once(cx: Cx, header: Header, run: impl FnOnce(Cx) -> Result<Bytes>) -> Result<Bytes> {
    let Some(ticket) = header.ticket else { return run(cx) };
    let key = cx.slot.receipt(ticket.connection);
    if let Some(known) = recall(cx, &key, ticket).transpose() {
        cx.rows.end_call();
        return known;
    }
    let answer = run(cx)?;
    if cx.has_effect && !header.shares_receipt {
        let row = encode(ticket, &[&answer[..], &cx.published[..]], bytes_max(header, cx.rows.is_full()));
        // A large edit may have no space left for its reply.
        if cx.rows.put(key.clone(), row, Some(RECEIPT_KEPT_MS)).is_err() {
            cx.rows.put(key, encode(ticket, &[], 0), Some(RECEIPT_KEPT_MS))?;
        }
    }
    Ok(answer)
}

/// Answers an inquiry about a call that has no receipt.
pub(super) fn fence(cx: Cx) -> Bytes {
    cx.has_effect = !Bug::InquiryLeavesNoFence.is_seeded();
    Interim::Again.encode()
}

/// The receipt of a call of several edits. It keeps reads and failures too, because they must not run after later writes.
pub(super) fn of_call(header: Header, call: CallEffects<'_>, space_bytes: usize) -> Option<Receipt> {
    let ticket = header.ticket.filter(|_| header.shares_receipt)?;
    let bytes = call.answers.iter().flatten().map(|answer| answer.len() + size_of::<u32>()).sum();
    let mut answers = Vec::with_capacity(bytes);
    for answer in call.answers {
        match answer {
            Ok(answer) => packed::put(&mut answers, answer),
            Err((fault, text)) => packed::put(&mut answers, &failure(*fault, text).encode(header.resp)),
        }
    }
    let answer = Interim::Replayed(&answers).encode();
    let mut items: Vec<&[u8]> = vec![&answer[..], &[]];
    for (_, message) in call.messages.iter().filter(|(edit, _)| *edit < call.answers.len()) {
        items.extend([&message.room[..], &message.body[..]]);
    }
    let value = encode(ticket, &items, bytes_max(header, call.is_full).min(space_bytes));
    Some(Receipt { key: header.slot.receipt(ticket.connection), value, ttl_ms: RECEIPT_KEPT_MS })
}

/// The reply that a port gives for a failed edit.
fn failure(fault: Fault, text: &str) -> Reply {
    let has_code = text.bytes().take(3).all(|byte| byte.is_ascii_uppercase());
    let code = if fault == Fault::Unavailable { "LOADING" } else { "ERR" };
    Reply::Error(Refusal(if has_code { text.to_owned() } else { format!("{code} {text}") }.into()))
}

fn bytes_max(header: Header, is_full: bool) -> usize {
    if header.has_small_receipt || is_full { SMALL_RECEIPT_BYTES_MAX } else { RECEIPT_BYTES_MAX }
}

/// A receipt whose items are too long says only that the call has run.
fn encode(ticket: Ticket, items: &[&[u8]], bytes_max: usize) -> Bytes {
    let bytes: usize = items.iter().map(|item| item.len() + size_of::<u32>()).sum();
    let (items, bytes) = if bytes <= bytes_max { (items, bytes) } else { (&items[..0], 0) };
    let mut row = Vec::with_capacity(packed::number_bytes(ticket.number) + bytes);
    packed::put_number(&mut row, ticket.number);
    items.iter().for_each(|item| packed::put(&mut row, item));
    row.into()
}

/// None if the ticket is unused.
fn recall(cx: Cx, key: &[u8], ticket: Ticket) -> Result<Option<Bytes>> {
    let row = cx.get(key)?.filter(|_| !Bug::ReceiptIgnored.is_seeded()).unwrap_or_default();
    match packed::read_record(&row) {
        Some(([number], kept)) if number == ticket.number => replay(cx, kept).map(Some),
        Some(([number], _)) if number > ticket.number => Ok(Some(Interim::Forgotten.encode())),
        _ => Ok(None),
    }
}

fn replay(cx: Cx, kept: &[u8]) -> Result<Bytes> {
    let items = arguments(kept);
    let [answer, published, ref messages @ ..] = items[..] else { return Ok(Interim::Forgotten.encode()) };
    cx.mode = Mode::Transaction;
    arguments(published)
        .as_chunks()
        .0
        .iter()
        .try_for_each(|[channel, body]| cx.publish(Topic::Channel, channel, body))?;
    for pair in messages.as_chunks::<2>().0 {
        let [room, body] = pair.map(Bytes::copy_from_slice);
        cx.rows.publish(Message { room, body, count_offset: None })?;
    }
    Ok(Bytes::copy_from_slice(answer))
}
