//! The rows of a range as lines of JSON, as `ebla range -o jsonl` prints them. All pages show the same time,
//! because `next` has the timestamp of the first one.

use super::answers::Answer;
use super::api::Call;
use super::cells::Cells;
use super::crdt_pages::{self, Cursor};
use super::lines::{self, Listing, address};
use super::page_pins::PagePin;
use super::percent::encode;
use super::trouble::Trouble;
use crate::operations::Returns;
use crate::operations::cells::refuse;
use crate::operations::rows::timestamp;
use crate::operations::schema::Typed;
use crate::output::{Notation, RowObject};
use crate::parse;
use bytes::Bytes;
use ebla_client::internal::{AsInternal as _, ReadPosition, Shown};
use ebla_client::{Client, Hlc, Row, Scan, ScanStream, SessionToken, v1};
use ebla_kernel::range::KeyRange;
use futures::future::BoxFuture;
use std::sync::Arc;

/// `ebla range`.
pub async fn rows(returns: Returns<RowObject>, mut call: Call) -> Answer {
    let table = call.parameters.next_text()?;
    let mut bytes = |name: &str| call.query.take_bytes(name).unwrap_or_default();
    let (from, to, prefix, after) = (bytes("from"), bytes("to"), bytes("prefix"), bytes("after"));
    let limit = call.query.take("limit", lines::limit)?;
    let (reverse, keys_only) = (call.query.take_switch("reverse")?, call.query.take_switch("keys_only")?);
    let at = call.query.take("at", parse::at)?;
    let position = call.query.take("position", parse::session)?;
    let shown: Option<Shown> = call.query.take("shown", str::parse)?;
    let cells = Cells::to_read(&mut call.query)?;
    call.query.end()?;
    let place = call.site.place_for_stream()?;
    let client = call.client().await?;
    let at = timestamp(&client, &table, at).await?;
    let scan = Scan { from, to, prefix, after, limit, reverse, keys_only, at, merged_copies: 0 };
    let pin = call.account.pins.page(&client, &table, &scan);
    // Asked first, so that a missing table is an error even of an empty range.
    if let Some(table) = cells.table(&client, &table).await? {
        refuse("after", !scan.after.is_empty())?;
        return cells.scan(returns, &table, scan, pin, place).await;
    }
    let typed = if keys_only { Typed(None) } else { Typed::cached(&client, &table).await? };
    if at.is_none() && client.shape(&table).await?.is_crdt() {
        let cursor =
            Cursor { account: Arc::clone(&call.account), table, scan, shown: shown.unwrap_or_default() };
        return crdt_pages::answer(returns, &call, cursor, typed, place).await;
    }
    if shown.is_some() {
        return Err(Trouble::bad_request("shown continues a scan of a crdt table without at: leave it out"));
    }
    let rows = client.internal().scan_after(
        &table,
        scan.clone(),
        position.map(|position| earlier(&scan, position)),
    )?;
    lines::answer(returns, Rows { client, typed, table, scan, pin, last: None }, rows, place).await
}

/// What the page before `scan` depends on. [`rest`] has made a bound of its last key.
fn earlier(scan: &Scan, SessionToken { lineage, epoch, seq, ts }: SessionToken) -> ReadPosition {
    let last =
        if scan.reverse { scan.to.clone() } else { scan.from.slice(..scan.from.len().saturating_sub(1)) };
    ReadPosition::new(&last, Some(v1::SessionToken { lineage, epoch, seq, ts }))
}

struct Rows {
    client: Client,
    typed: Typed,
    table: String,
    scan: Scan,
    pin: PagePin,
    /// The key of the last row that was sent.
    last: Option<Bytes>,
}

impl Listing for Rows {
    type Source = ScanStream;
    type Item = Row;
    type Object = RowObject;

    fn limit(&self) -> Option<u64> {
        self.scan.limit
    }

    fn object(&mut self, row: Row) -> RowObject {
        let object =
            self.typed.show(Notation::default().row(&row, self.scan.keys_only), &row.key, &row.value);
        self.last = Some(row.key);
        object
    }

    fn prepare_rest<'a>(&'a self, rows: &'a mut ScanStream) -> BoxFuture<'a, ()> {
        let Self { client, table, last, .. } = self;
        Box::pin(async move {
            if let Some(last) = last {
                rows.internal_mut().await_replication(client, table, last).await;
            }
        })
    }

    fn rest(&self, rows: &ScanStream) -> Option<String> {
        let next = rest(&self.table, &self.scan, self.last.as_ref()?, rows.ts())?;
        if let Some(at) = rows.ts() {
            self.pin.renew(at);
        }
        let Some(v1::SessionToken { lineage, epoch, seq, ts }) = rows.internal().unreplicated() else {
            return Some(next);
        };
        Some(format!("{next}&position={}", SessionToken { lineage, epoch, seq, ts }))
    }
}

/// The address of the same scan behind its `last` row, at the same time. None if no key can follow.
pub fn rest(table: &str, scan: &Scan, last: &Bytes, ts: Option<Hlc>) -> Option<String> {
    let mut rest = Scan { at: scan.at.or(ts), ..scan.clone() };
    if scan.reverse {
        rest.to = last.clone();
    } else {
        rest.from = KeyRange::all().after(last, false)?.start().clone();
    }
    (rest.from != rest.to).then(|| address_of(table, &rest))
}

/// The address that asks for a scan.
pub fn address_of(table: &str, scan: &Scan) -> String {
    let Scan { from, to, prefix, after, limit, reverse, keys_only, at, merged_copies: _ } = scan;
    let path = format!("/v1/tables/{}/rows", encode(table.as_bytes()));
    address(
        &path,
        [
            ("prefix", (!prefix.is_empty()).then(|| encode(prefix))),
            ("from", (!from.is_empty()).then(|| encode(from))),
            ("to", (!to.is_empty()).then(|| encode(to))),
            ("after", (!after.is_empty()).then(|| encode(after))),
            ("limit", limit.map(|limit| limit.to_string())),
            ("reverse", reverse.then(|| true.to_string())),
            ("keys_only", keys_only.then(|| true.to_string())),
            ("at", at.map(|at| at.0.to_string())),
        ],
    )
}
