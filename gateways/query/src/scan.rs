//! The pages of a scan over all tablets of its range.

use crate::RESPONSE_BYTES;
use ebla_client::internal::{AsInternal as _, ReadPosition, Shown};
use ebla_client::{Bytes, Client, Error, Hlc, Reason, Row, Scan, ScanStream, Value, v1};
use ebla_kernel::key::successor;
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_proto::convert::scan_range;
use ebla_proto::message::{Filling, ReaderLimit};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use tonic::Status;

/// Begins a resume token, and tells it from that of a tablet server.
const MARK: &[u8] = b"worker 1";

/// Begins it instead while replication lags. A log position follows.
const UNREPLICATED_MARK: &[u8] = b"worker 2";

/// What a page has beside its rows.
const BESIDE_BYTES: usize = KEY_BYTES_MAX + 176;

pub(crate) async fn pages(
    client: &Client,
    request: v1::ScanRequest,
) -> Result<BoxStream<'static, Result<v1::ScanResponse, Status>>, Error> {
    let v1::ScanRequest {
        table,
        from,
        to,
        prefix,
        limit,
        reverse,
        keys_only,
        at_ts,
        resume,
        count_only,
        message_bytes_max,
        merged_copies,
        after,
    } = request;
    let reader = ReaderLimit::new(message_bytes_max)?;
    let only = |count, ts| {
        Ok(stream::iter([Ok(v1::ScanResponse { count, ts, tablet_done: true, ..Default::default() })])
            .boxed())
    };
    let Some(range) = scan_range(&from, &to, &prefix)? else { return only(0, at_ts) };
    let (mut scan, mut at_ts, mut given) =
        (Scan { from, to, prefix, after, reverse, keys_only, merged_copies, ..Scan::all() }, at_ts, 0);
    let mut earlier = None;
    if !resume.is_empty() {
        let foreign =
            || Error::new(Reason::BadRequest, "the resume token is not from this scan: restart the scan");
        let key;
        (at_ts, given, key, earlier) =
            parse_resume(&resume).filter(|(.., key, _)| range.contains(key)).ok_or_else(foreign)?;
        // Only a scan of a `crdt` table has no timestamp, and its snapshot has ended with its stream.
        if at_ts == 0 {
            return Err(Shown::changed());
        }
        if reverse { scan.to = successor(&key) } else { scan.from = key }
    }
    (scan.at, scan.limit) =
        ((at_ts > 0).then_some(Hlc(at_ts)), (limit > 0).then(|| limit.saturating_sub(given)));
    if count_only && merged_copies > 1 {
        return Err(Error::new(
            Reason::BadRequest,
            "a worker does not count merged copies: scan with keys_only",
        ));
    }
    if count_only {
        let counted = client.count(&table, scan).await?;
        return only(counted.count, counted.ts.0);
    }
    let mut rows = client.internal().scan_after(&table, scan, earlier)?;
    let next = rows.try_next().await?.map(to_wire);
    let first = Pager { client: client.clone(), table, rows, next, reader, given };
    let pages = stream::try_unfold(Some(first), async |pager| {
        let Some(mut pager) = pager else { return Ok::<_, Status>(None) };
        let messages = stream::iter(pager.page().await?).map(Ok);
        Ok(Some((messages, pager.next.is_some().then_some(pager))))
    });
    Ok(pages.try_flatten().boxed())
}

/// The timestamp, the number of rows given, the next key, and what its tablet must still have.
fn parse_resume(token: &Bytes) -> Option<(u64, u64, Bytes, Option<ReadPosition>)> {
    let (position, rest) = match token.strip_prefix(UNREPLICATED_MARK) {
        Some(mut rest) => (Some(v1::SessionToken::decode_length_delimited(&mut rest).ok()?), rest),
        None => (None, token.strip_prefix(MARK)?),
    };
    let (ts, rest) = rest.split_first_chunk()?;
    let (given, key) = rest.split_first_chunk()?;
    let key = token.slice_ref(key);
    let position = position.map(|position| ReadPosition::new(&key, Some(position)));
    Some((u64::from_be_bytes(*ts), u64::from_be_bytes(*given), key, position))
}

pub(crate) fn to_wire(Row { key, value, ts, expires_ms }: Row) -> v1::Row {
    let (counter, expires_ms) = (matches!(value, Value::Counter(_)), expires_ms.unwrap_or(0));
    v1::Row { key, value: value.into_bytes(), ts: ts.0, counter, expires_ms, value_bytes: 0 }
}

struct Pager {
    client: Client,
    table: String,
    rows: ScanStream,
    next: Option<v1::Row>,
    reader: ReaderLimit,
    given: u64,
}

impl Pager {
    /// A page without rows that continues with the next one.
    fn position(&self) -> v1::ScanResponse {
        let ts = self.rows.ts().unwrap_or_default().0;
        let (mark, position) = match self.rows.internal().unreplicated() {
            Some(position) => (UNREPLICATED_MARK, position.encode_length_delimited_to_vec()),
            None => (MARK, Vec::new()),
        };
        let resume = self.next.as_ref().map(|row| {
            [mark, &position[..], &ts.to_be_bytes(), &self.given.to_be_bytes(), &row.key].concat()
        });
        v1::ScanResponse {
            tablet_done: resume.is_none(),
            resume: resume.unwrap_or_default().into(),
            ts,
            ..Default::default()
        }
    }

    /// One message, or several with the parts of one long row.
    async fn page(&mut self) -> Result<Vec<v1::ScanResponse>, Error> {
        let mut filling = Filling::new(RESPONSE_BYTES.min(self.reader.together - BESIDE_BYTES));
        let (before, mut rows) = (self.position(), Vec::new());
        while let Some(row) = self.next.take_if(|row| filling.takes(row.encoded_len())) {
            rows.push(row);
            self.next = self.rows.try_next().await?.map(to_wire);
        }
        if let Some(next) = &self.next {
            self.rows.internal_mut().await_replication(&self.client, &self.table, &next.key).await;
        }
        let (count, mut messages) = (rows.len() as u64, Vec::new());
        self.given += count;
        if count == 1 {
            let mut parts = self.reader.cut(rows.remove(0), BESIDE_BYTES);
            rows.extend(parts.pop());
            messages.extend(
                parts.into_iter().map(|part| v1::ScanResponse { rows: vec![part], ..before.clone() }),
            );
        }
        messages.push(v1::ScanResponse { rows, count, ..self.position() });
        Ok(messages)
    }
}
