//! The messages that a consumer group gave up, some at a time.

use super::groups::Groups;
use super::limits;
use super::listing::{Listing, PAGE, PATIENCE};
use super::read::{Found, lane_page};
use crate::request::read::{FIRST_ROW, Rows, ScanOptions};
use crate::storage::store::scan::Order;
use bytes::Bytes;
use ebla_kernel::key::successor;
use ebla_kernel::shape::log::{self, LogKey, OFFSET_BYTES, Offset};
use ebla_proto::error::ApiError;
use ebla_proto::message::Filling;
use ebla_proto::v1;
use prost::Message as _;
use std::sync::Arc;
use std::time::Instant;

impl Groups {
    /// Some messages that a group gave up, as far as one tablet has them.
    ///
    /// # Errors
    /// As the API says of `ListDeadLetters`.
    pub async fn dead_letters(
        self: &Arc<Self>,
        request: v1::ListDeadLettersRequest,
    ) -> Result<v1::ListDeadLettersResponse, ApiError> {
        let v1::ListDeadLettersRequest { table, topic, group, from } = request;
        log::check_topic(&topic)?;
        log::check_group(&group)?;
        let asked = log::topic_range(&topic);
        self.look(&table, asked, &from, move |listing| read(listing, &topic, &group)).await
    }
}

/// Reads lane by lane until an answer is full, or the time is over. A long message comes alone. Each answer
/// comes at least one dead letter further.
fn read(
    listing: &Listing<'_>,
    topic: &Bytes,
    group: &Bytes,
) -> Result<v1::ListDeadLettersResponse, ApiError> {
    let (began, mut messages, mut filling) =
        (Instant::now(), Vec::new(), Filling::new(limits::RESPONSE_BYTES));
    for lane in 0..listing.lanes {
        let letters =
            listing.range.as_ref().and_then(|range| range.intersect(&log::dead_letters(topic, lane, group)));
        for page in
            letters.into_iter().flat_map(|letters| listing.rows.pages(letters, ScanOptions::KEYS, PAGE))
        {
            for row in page?.rows {
                if let Some(found) = message_of(listing.rows, topic, lane, &row.key)? {
                    let message = found.into_wire(lane);
                    if !filling.takes(message.encoded_len()) {
                        return Ok(v1::ListDeadLettersResponse { messages, next: row.key });
                    }
                    messages.push(message);
                }
                if began.elapsed() >= PATIENCE {
                    return Ok(v1::ListDeadLettersResponse { messages, next: successor(&row.key) });
                }
            }
        }
    }
    Ok(v1::ListDeadLettersResponse { messages, next: listing.next.clone() })
}

/// The message that the row of a dead letter names; none if it has expired.
fn message_of(rows: Rows<'_>, topic: &Bytes, lane: u16, letter: &Bytes) -> Result<Option<Found>, ApiError> {
    let name = LogKey::of(letter).map(|letter| letter.name).unwrap_or_default();
    let offset = name.len().checked_sub(OFFSET_BYTES).and_then(|at| Offset::from_bytes(&name[at..]));
    let range = offset.and_then(|offset| log::messages(topic, lane, offset.prev(), offset));
    let Some(range) = range else { return Ok(None) };
    Ok(lane_page(rows, range, Order::Forward, &FIRST_ROW)?.messages.pop())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::logs::tests::{Server, message};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::op::{Body, Change};
    use ebla_kernel::range::KeyRange;

    #[test]
    fn all_dead_letters_come_some_at_a_time() {
        let server = Server::new();
        let (topic, group) = (Bytes::from_static(b"paid"), Bytes::from_static(b"billing"));
        let offset = |ts| Offset { ts: Hlc(ts), place: 0 };
        let letter = |lane, ts, group: &[u8]| {
            let key = log::dead_letter_key(&topic, lane, group, offset(ts));
            Change::Put { key, body: Body::Value(Bytes::new()), expires_ms: None }
        };
        let long = vec![b'x'; limits::RESPONSE_BYTES];
        let rows = [
            message(&topic, 0, offset(1), &long),
            letter(0, 1, &group),
            message(&topic, 0, offset(2), b"good"),
            // Its message has expired.
            letter(3, 3, &group),
            message(&topic, 3, offset(4), b"last"),
            letter(3, 4, &group),
            message(&topic, 3, offset(5), b"given up by others"),
            letter(3, 5, b"billing-2"),
        ];
        server.put(Hlc(6), &rows);
        let groups = &Groups::new(Arc::clone(&server.node), Arc::clone(&server.opened.oplog));
        let (mut rest, mut pages, mut lengths) = (Some(KeyRange::all()), 0, Vec::new());
        while let Some(range) = rest {
            let listing = Listing {
                groups,
                rows: server.rows(Hlc(6)),
                lanes: 8,
                range: Some(range),
                next: Bytes::new(),
            };
            let listed = read(&listing, &topic, &group).unwrap();
            lengths.extend(listed.messages.iter().map(|message| message.value.len()));
            let is_last = listed.next.is_empty();
            rest = KeyRange::new(listed.next, None).ok().filter(|_| !is_last);
            pages += 1;
        }
        assert_eq!(lengths, [limits::RESPONSE_BYTES, 4]);
        assert!(pages > 1, "a long message comes alone");
    }
}
