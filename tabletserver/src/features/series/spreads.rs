//! Which series lie in several slots: rows of the table's first tablet.
//!
//! A writer of points must know them all, so a row counts only once it is on as many copies as the table
//! promises: a failover must not revert what a writer has heard.

use crate::request::read::{At, ReadSpec, SCAN_PAGE, ScanOptions};
use crate::request::{Node, PlacedWrite};
use crate::tablet::routes::TableInfo;
use bytes::Bytes;
use ebla_kernel::op::{AckLevel, Action, Op};
use ebla_kernel::shape::series::{check_name, spreads};
use ebla_kernel::shape::spread::{Spread, Spreads, spread_route};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use tracing::info;

/// Tells which series are spread.
///
/// # Errors
/// As the API says of `GetSpreads`.
pub async fn read_spreads(
    node: &Arc<Node>,
    request: &v1::GetSpreadsRequest,
) -> Result<v1::GetSpreadsResponse, ApiError> {
    let (table, _) = node.table_of_series(&request.table)?;
    let known = read(node, &table, At::from_wire(request.at_ts)).await?;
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
    node: &Arc<Node>,
    request: v1::SpreadSeriesRequest,
) -> Result<v1::SpreadSeriesResponse, ApiError> {
    let v1::SpreadSeriesRequest { table, series } = request;
    check_name(&series).map_err(|error| ApiError::new(Reason::BadRequest, error.to_string()))?;
    let (table, _) = node.table_of_series(&table)?;
    let (tablet, known) = (node.locate(&table, spreads().start())?, read(node, &table, At::Present).await?);
    let Some(ways) = Spread::next(known.of_series(&series), known.known_at) else {
        return Ok(v1::SpreadSeriesResponse { ways: 0 });
    };
    let action = Action::Append { route: spread_route(&series, ways), value: Bytes::new(), ttl_ms: None };
    let level = AckLevel::Copies(u8::try_from(table.min_in_sync).unwrap_or(u8::MAX));
    let write = PlacedWrite {
        level,
        sealer: node.keys.sealer(&table)?,
        ..PlacedWrite::own(node, tablet, vec![Op { condition: None, action }])
    };
    let written = node.run_write(write).await?;
    if written.outcome != v1::WriteOutcome::Committed as i32 {
        let hint = "too few copies have the row that spreads the series: try again";
        return Err(ApiError::new(Reason::TimedOut, hint));
    }
    info!(table = %table.table.name, ways, "a busy series is spread over more slots");
    Ok(v1::SpreadSeriesResponse { ways: ways.into() })
}

/// Reads all spreads. It names no position, because their rows are replicated before they are applied.
async fn read(node: &Arc<Node>, table: &Arc<TableInfo>, at: At) -> Result<Spreads, ApiError> {
    let read = node.begin_read(Arc::clone(table), ReadSpec::new(&spreads(), at))?.reach().await?;
    let read = read.run_on_thread(|rows| {
        let mut keys = Vec::new();
        for page in rows.pages(spreads(), ScanOptions::KEYS, SCAN_PAGE) {
            keys.extend(page?.rows.into_iter().map(|row| row.key));
        }
        Ok(Spreads::of(rows.at, &keys))
    });
    Ok(read.await?.value)
}
