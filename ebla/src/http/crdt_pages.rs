//! The pages of a scan of a `crdt` table, which has no timestamp for `next`.
//!
//! Instead `next` repeats the range, and names the rows that were shown. The port keeps the scan open between its pages,
//! so that they come from one snapshot. Any other port reads the range again, and continues if those rows are unchanged.

use super::accounts::Account;
use super::answers::Answer;
use super::api::Call;
use super::limits::{FIRST_OPEN_SCANS_MAX, OPEN_SCANS_MAX, PAGE_PIN_LEASE};
use super::lines::{self, Listing};
use super::{Site, scan};
use crate::operations::Returns;
use crate::operations::schema::Typed;
use crate::output::{Notation, RowObject};
use ebla_client::internal::Shown;
use ebla_client::{Client, Row, Scan, ScanStream};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::Take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// A scan between two pages.
#[derive(Clone)]
pub struct Cursor {
    pub account: Arc<Account>,
    pub table: String,
    pub scan: Scan,
    pub shown: Shown,
}

impl Cursor {
    /// The same rows with another limit.
    fn limited(&self, limit: Option<u64>) -> Scan {
        Scan { limit, ..self.scan.clone() }
    }

    /// Each page may have its own limit.
    fn is_at(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.account, &other.account)
            && (&self.table, self.shown, self.limited(None))
                == (&other.table, other.shown, other.limited(None))
    }
}

type Open = Vec<(Cursor, ScanStream, Instant)>;

/// The scans that wait for a request of their next page, the oldest first, each with the end of its lease.
#[derive(Clone, Default)]
pub struct OpenScans(Arc<Mutex<Open>>);

impl OpenScans {
    fn lock(&self) -> MutexGuard<'_, Open> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, cursor: &Cursor) -> Option<ScanStream> {
        let mut open = self.lock();
        let at = open.iter().position(|(known, ..)| known.is_at(cursor))?;
        Some(open.remove(at).1)
    }

    fn keep(&self, cursor: Cursor, rows: ScanStream) {
        let (scans, until, mut open) = (self.clone(), Instant::now() + PAGE_PIN_LEASE, self.lock());
        if open.len() >= OPEN_SCANS_MAX {
            drop(open.remove(0));
        }
        open.push((cursor, rows, until));
        tokio::spawn(async move {
            tokio::time::sleep_until(until).await;
            scans.lock().retain(|(.., end)| *end > until);
        });
    }
}

/// Answers with the page at `cursor`.
pub async fn answer(
    returns: Returns<RowObject>,
    call: &Call,
    cursor: Cursor,
    typed: Typed,
    place: OwnedSemaphorePermit,
) -> Answer {
    let (client, scans, limit) = (call.client().await?, &call.site.0.open_scans, cursor.scan.limit);
    let stays_open =
        limit.is_some() && (cursor.shown.count() > 0 || scans.lock().len() < FIRST_OPEN_SCANS_MAX);
    let rows = if let Some(rows) = scans.take(&cursor) {
        rows
    } else {
        // With any limit, a scan reads ahead in only one tablet.
        let mut rows =
            client.scan(&cursor.table, cursor.limited(if stays_open { Some(u64::MAX) } else { limit }))?;
        cursor.shown.skip(&mut rows).await?;
        rows
    };
    let rows = rows.take(limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX));
    lines::answer(returns, Rows { site: call.site.clone(), client, typed, cursor, stays_open }, rows, place)
        .await
}

struct Rows {
    site: Site,
    client: Client,
    typed: Typed,
    cursor: Cursor,
    stays_open: bool,
}

impl Listing for Rows {
    type Source = Take<ScanStream>;
    type Item = Row;
    type Object = RowObject;

    fn limit(&self) -> Option<u64> {
        self.cursor.scan.limit
    }

    fn object(&mut self, row: Row) -> RowObject {
        self.cursor.shown.add(&row);
        self.typed.show(Notation::default().row(&row, self.cursor.scan.keys_only), &row.key, &row.value)
    }

    fn prepare_rest<'a>(&'a self, rows: &'a mut Self::Source) -> BoxFuture<'a, ()> {
        if self.stays_open
            && let Ok(ended) = self.client.scan(&self.cursor.table, self.cursor.limited(Some(0)))
        {
            self.site.0.open_scans.keep(self.cursor.clone(), std::mem::replace(rows.get_mut(), ended));
        }
        Box::pin(std::future::ready(()))
    }

    fn rest(&self, _: &Self::Source) -> Option<String> {
        let Cursor { table, scan, shown, .. } = &self.cursor;
        let address = scan::address_of(table, scan);
        Some(format!("{address}{}shown={shown}", if address.ends_with('?') { "" } else { "&" }))
    }
}
