//! A scan as a stream of pages.
//!
//! It continues in the next tablet while this server serves it. Otherwise the last page carries a resume token for the
//! server that does. A stretch also ends with its [`Burst`], so a scan that waits for its client holds only its pin.

use super::crdt_scan;
use super::rows::SCAN_PAGE;
use super::scan::Stretch;
use super::tablet_read::Stamp;
use crate::host::backlog::{Burst, PageSender, PageStream};
use crate::limits;
use crate::request::Node;
use crate::storage::store::scan::PageLimits;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use std::sync::Arc;
use std::time::{Duration, Instant};

type Pages = PageSender<v1::ScanResponse>;

/// How the reading of a stretch has ended.
enum StretchEnd {
    /// With what is left of the scan.
    Sent(Option<KeyRange>),
    /// Its first page must wait for replication. Nothing was sent.
    Unreplicated(Stamp),
}

/// Starts a scan; its pages come out of the stream.
///
/// # Errors
/// As the API says of `Scan`, for everything that can be known before reading.
pub async fn scan(
    node: Arc<Node>,
    request: v1::ScanRequest,
) -> Result<PageStream<v1::ScanResponse>, ApiError> {
    node.meters.scan();
    let table = node.table_of_rows(&request.table)?;
    if crdt_scan::is_local(&table, &request) {
        return crdt_scan::scan(node, request).await;
    }
    let (pages, out) = Pages::open(&node.extensions.get(), limits::SCAN_CLIENT_PATIENCE);
    if let Some(first) = Stretch::first(&node, table, &request)? {
        let first = first.reach().await?;
        Arc::clone(&node).spawn(async move {
            if let Err(error) = node.meters.count_refusal(send_stretches(first, &pages).await) {
                pages.fail(error).await;
            }
        });
    }
    Ok(out)
}

async fn send_stretches(mut stretch: Stretch, pages: &Pages) -> Result<(), ApiError> {
    let mut may_wait = true;
    loop {
        let sent = pages.burst(move |burst| Ok((send_pages(&mut stretch, burst, may_wait)?, stretch)));
        let Some((end, last)) = sent.await? else { return Ok(()) };
        let rest = match end {
            StretchEnd::Sent(None) => return Ok(()),
            StretchEnd::Sent(Some(rest)) => rest,
            StretchEnd::Unreplicated(stamp) => {
                last.read.await_replication(stamp).await?;
                (stretch, may_wait) = (last, false);
                continue;
            }
        };
        // The pause comes before the next stretch, because the tablet may split during it.
        if !pages.space().await {
            return Ok(());
        }
        let is_in_same_tablet = rest.overlaps(&last.read.tablet.range);
        (stretch, may_wait) = match async { last.continue_with(rest)?.reach().await }.await {
            Ok(next) => (next, true),
            Err(error) if is_in_same_tablet => return Err(error),
            // The client has a token to continue in the next tablet.
            Err(_) => return Ok(()),
        };
    }
}

/// Sends the pages of a stretch, until it or the burst ends.
fn send_pages(
    Stretch { scan, read }: &mut Stretch,
    burst: &Burst<v1::ScanResponse>,
    mut may_wait: bool,
) -> Result<StretchEnd, ApiError> {
    read.with_scanner(scan.options, |scanner| {
        loop {
            let (began, bytes_max) = (Instant::now(), burst.page_bytes(SCAN_PAGE.bytes_max));
            let checked = scanner.next_page(&scan.page_limits(PageLimits { bytes_max, ..SCAN_PAGE }))?;
            let page = &checked.value;
            read.node.note_slow_page(&read.tablet, began, Duration::ZERO, page);
            if std::mem::take(&mut may_wait) && scan.needs_replication(read, page) {
                return Ok(StretchEnd::Unreplicated(checked.stamp));
            }
            let (next, bytes) = (page.next.clone(), page.bytes + page.rows.len() * size_of::<v1::Row>());
            burst.send(scan.messages(read, checked)?, bytes);
            return Ok(StretchEnd::Sent(match next {
                _ if scan.rest.rows_left() == 0 => None,
                None => scan.rest.after(&read.range),
                Some(_) if burst.continues() => continue,
                Some(next) => scan.rest.order.rest(&scan.rest.range, &next),
            }));
        }
    })
}
