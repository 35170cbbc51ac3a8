//! Reads for constraints: old rows for a coordinator, and entries for a client.

use super::Transactions;
use super::catalog::Catalog;
use super::limits::ANSWERED_BYTES_MAX;
use super::request::bad_request;
use crate::request::read::{At, ReadSpec, SCAN_PAGE, ScanOptions};
use crate::request::{Node, check_right, span};
use bytes::Bytes;
use ebla_kernel::constraint::{entries_of, id_of};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::op::Body;
use ebla_proto::access::{Action, Caller};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;

/// The version and the value of each row that exists.
pub(super) type OldRows = Vec<Option<(Hlc, Bytes)>>;

pub(super) fn unread() -> ApiError {
    ApiError::new(
        Reason::Unavailable,
        "no leader has the rows of the transaction now; nothing was written: try again",
    )
}

impl Transactions {
    /// The newest rows of the first of these keys, which this server leads.
    pub(super) async fn read_here(&self, table: TableId, keys: Vec<Bytes>) -> Result<OldRows, ApiError> {
        let table = Arc::clone(self.node.routes.look().table_of(table).ok_or_else(unread)?);
        let (mut rows, mut bytes) = (OldRows::new(), 0);
        for key in keys {
            self.node.meters.get();
            // The route of another tablet would mislead the client.
            let is_misrouted =
                |error: &ApiError| matches!(error.reason, Reason::NotLeader | Reason::StaleRoute);
            // A DDL commit may have marked the table. The commit validates these rows, and only then meets the gate.
            let row = self.node.get_newest(Arc::clone(&table), &key).await;
            let row = row.map_err(|error| if is_misrouted(&error) { unread() } else { error })?;
            bytes += row.value.len();
            rows.push(row.found.then_some((Hlc(row.ts), row.value)));
            if bytes > ANSWERED_BYTES_MAX {
                break;
            }
        }
        Ok(rows)
    }
}

impl Node {
    /// Reads a page of entries.
    ///
    /// # Errors
    /// As the API says of `ReadEntries`.
    pub async fn read_entries(
        self: &Arc<Self>,
        caller: &Caller,
        request: v1::ReadEntriesRequest,
    ) -> Result<v1::ReadEntriesResponse, ApiError> {
        let span = span(&v1::Span { key: request.from, to: Some(request.to) })?;
        check_right(caller, Action::Read, &request.table, &span)?;
        if id_of(span.start()).is_none_or(|id| !entries_of(id).covers(&span)) {
            return Err(bad_request("these keys are no entries of one constraint: use Scan"));
        }
        let table = Catalog::of(self).stored(&request.table)?;
        let read = self.begin_read(table, ReadSpec::new(&span, At::Present))?.reach().await?;
        let (range, rest) = (read.range.clone(), span.without(&read.range).next());
        let options = ScanOptions { shows_hidden: true, ..ScanOptions::ROWS };
        // It names no position. Its client changes entries in a transaction, which validates them.
        let page = read
            .run_on_thread(move |rows| Ok(rows.without_large().page(range, options, &SCAN_PAGE)?))
            .await?
            .value;
        let entries = page.rows.into_iter().filter_map(|row| {
            let Body::Value(value) = row.body? else { return None };
            Some(v1::Row { key: row.key, value, ..Default::default() })
        });
        let next = page.next.or_else(|| rest.map(|rest| rest.start().clone()));
        Ok(v1::ReadEntriesResponse { entries: entries.collect(), next: next.unwrap_or_default() })
    }
}
