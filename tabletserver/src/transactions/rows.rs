//! Reads for constraints: old rows for a coordinator, and entries for a client.

use super::Transactions;
use super::catalog::Catalog;
use super::limits::ANSWERED_BYTES_MAX;
use super::request::bad_request;
use crate::request::{Node, SCAN_PAGE, check_right, from_file, span, store_error};
use crate::store::scan::{Order, Projection, ScanSpec, scan_page};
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
pub(super) type Rows = Vec<Option<(Hlc, Bytes)>>;

pub(super) fn unread() -> ApiError {
    ApiError::new(
        Reason::Unavailable,
        "no leader has the rows of the transaction now; nothing was written: try again",
    )
}

impl Transactions {
    /// The newest rows of the first of these keys, which this server leads.
    pub(super) async fn read_here(&self, table: TableId, keys: Vec<Bytes>) -> Result<Rows, ApiError> {
        let table = Arc::clone(self.node.routes.look().table_of(table).ok_or_else(unread)?);
        let (mut request, mut rows, mut bytes) =
            (v1::GetRequest { table: table.table.name.clone(), ..Default::default() }, Rows::new(), 0);
        for key in keys {
            request.key = key;
            // The route of another tablet would mislead the client.
            let is_misrouted =
                |error: &ApiError| matches!(error.reason, Reason::NotLeader | Reason::StaleRoute);
            // The commit validates these rows, and only then meets the gate.
            let row = match table.gate.admits(None) {
                true => self.node.get(&request).await,
                false => Box::pin(self.node.get_newest_in(&table, &request.key)).await,
            };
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
        let at = self.present_of(&table)?;
        let (tablet, _pin) = (self.locate(&table, span.start())?, self.pin(&table, at)?);
        let range = span.intersect(&tablet.range).ok_or_else(unread)?;
        self.reach(&tablet, &range, at).await?;
        let spec = ScanSpec {
            table: table.id,
            range,
            at,
            order: Order::Forward,
            projection: Projection::Rows,
            skips_hidden: false,
        };
        let (reader, tombstones) = (self.reader.clone(), tablet.overlay.tombstones.load_full());
        let page = from_file(move || scan_page(reader.small_rows(), &tombstones, &spec, &SCAN_PAGE))
            .await?
            .map_err(store_error)?;
        self.check_floor(&table, at)?;
        self.check_serving(&table, &tablet, span.start())?;
        let entries = page.rows.into_iter().filter_map(|row| {
            let Body::Value(value) = row.body? else { return None };
            Some(v1::Row { key: row.key, value, ..Default::default() })
        });
        let next = page.next.or_else(|| span.without(&tablet.range).next().map(|rest| rest.start().clone()));
        Ok(v1::ReadEntriesResponse { entries: entries.collect(), next: next.unwrap_or_default() })
    }
}
