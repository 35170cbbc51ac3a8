//! Which series lie in several slots: rows of the table's first tablet.
//!
//! A writer of points must know them all, so a row counts only once it is on as many copies as the table
//! promises: a failover must not revert what a writer has heard.

use crate::checked::Checked;
use crate::request::{Node, PlacedWrite, SCAN_PAGE, from_file, store_error};
use crate::routes::TableInfo;
use crate::store::scan::{Order, Projection, ScanSpec, scan_page};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{AckLevel, Action, Op};
use ebla_kernel::shape::series::{check_name, spreads};
use ebla_kernel::shape::spread::{Spread, Spreads, spread_route};
use ebla_kernel::tablet::Patience;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use tracing::info;

/// Tells which series are spread.
///
/// # Errors
/// As the API says of `GetSpreads`.
pub async fn read_spreads(
    node: &Node,
    request: &v1::GetSpreadsRequest,
) -> Result<v1::GetSpreadsResponse, ApiError> {
    let (table, _) = node.table_of_series(&request.table)?;
    let (_, known) = read(node, &table, request.at_ts).await?;
    let spreads = known.iter().map(|(series, spread)| v1::SeriesSpread {
        series: series.clone(),
        from_us: spread.from_us,
        ways: spread.ways.into(),
    });
    Ok(v1::GetSpreadsResponse { spreads: spreads.collect(), ts: known.known_at.0 })
}

/// Spreads a series over twice as many slots from some minutes on.
///
/// # Errors
/// As the API says of `SpreadSeries`.
pub async fn spread(
    node: &Node,
    request: v1::SpreadSeriesRequest,
) -> Result<v1::SpreadSeriesResponse, ApiError> {
    let v1::SpreadSeriesRequest { table, series } = request;
    check_name(&series).map_err(|error| ApiError::new(Reason::BadRequest, error.to_string()))?;
    let (table, _) = node.table_of_series(&table)?;
    let (tablet, known) = read(node, &table, 0).await?;
    let Some(ways) = Spread::next(known.of_series(&series), known.known_at) else {
        return Ok(v1::SpreadSeriesResponse { ways: 0 });
    };
    let action = Action::Append { route: spread_route(&series, ways), value: Bytes::new(), ttl_ms: None };
    let write = PlacedWrite {
        checked: Checked::default(),
        tablet,
        ops: vec![Op { condition: None, action }],
        level: AckLevel::Copies(u8::try_from(table.min_in_sync).unwrap_or(u8::MAX)),
        token: node.tokens.make(&node.clock),
        deadline: node.deadline(0),
        memory: None,
        sealer: node.keys.sealer(&table)?,
        delay: None,
        until: None,
        patience: Patience::Waits,
    };
    let written = node.run_write(write).await?;
    if written.outcome != v1::WriteOutcome::Committed as i32 {
        let hint = "too few copies have the row that spreads the series: try again";
        return Err(ApiError::new(Reason::TimedOut, hint));
    }
    info!(table = %table.table.name, ways, "a busy series is spread over more slots");
    Ok(v1::SpreadSeriesResponse { ways: ways.into() })
}

/// The tablet that has these rows, and what they say.
async fn read(
    node: &Node,
    table: &Arc<TableInfo>,
    at_ts: u64,
) -> Result<(Arc<TabletHandle>, Spreads), ApiError> {
    let at = match at_ts {
        0 => node.present_of(table)?,
        at => Hlc(at),
    };
    let range = spreads();
    let _pin = node.pin(table, at)?;
    let tablet = node.locate_at(table, range.start(), at)?;
    node.reach(&tablet, &range, at).await?;
    let mut rows = Vec::new();
    let spec = ScanSpec {
        table: table.id,
        range,
        at,
        order: Order::Forward,
        projection: Projection::Keys,
        skips_hidden: false,
    };
    let mut rest = Some(spec);
    while let Some(spec) = rest {
        let (store, tombstones, part) =
            (Arc::clone(&node.reader.store), tablet.overlay.tombstones.load_full(), spec.clone());
        let page = from_file(move || scan_page(&*store, &tombstones, &part, &SCAN_PAGE))
            .await?
            .map_err(store_error)?;
        rows.extend(page.rows.into_iter().map(|row| row.key));
        rest = page.next.and_then(|next| spec.resume(&next));
    }
    node.check_floor(table, at)?;
    node.check_serving_at(table, &tablet, spreads().start(), at)?;
    Ok((tablet, Spreads::of(at, &rows)))
}
