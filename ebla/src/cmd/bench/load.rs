//! Writes all rows before the calls begin, many at a time.

use super::calls::Calls;
use ebla_client::Client;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use indicatif::{ProgressBar, ProgressStyle};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use std::io::{self, IsTerminal as _};

/// Rows at which a batch is full: they share the cost of a log entry.
const BATCH_ROWS_MAX: usize = 500;

/// Bytes of values at which a batch is full.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// Batches under way at the same time.
const BATCHES: usize = 16;

/// Writes the rows and shows on a terminal how far it is.
///
/// # Errors
/// The first error of a batch.
pub async fn run(client: &Client, calls: &Calls) -> anyhow::Result<()> {
    let rows = calls.rows.count();
    let bar = progress(rows);
    let batch_rows = (BATCH_BYTES_MAX / calls.rows.value_bytes()).clamp(1, BATCH_ROWS_MAX);
    let load = async |first: u64| {
        let numbers = first..rows.min(first + batch_rows as u64);
        let written = numbers.end - first;
        calls.load(client, numbers, &mut SmallRng::seed_from_u64(first)).await?;
        bar.inc(written);
        anyhow::Ok(())
    };
    stream::iter((0..rows).step_by(batch_rows)).map(load).buffer_unordered(BATCHES).try_collect::<()>().await
}

/// A bar on a terminal, nothing anywhere else. It goes when dropped.
fn progress(rows: u64) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{bar:30} {human_pos}/{human_len} rows, {per_sec}, ETA {eta}");
    ProgressBar::new(rows).with_style(style.expect("the template is well-formed"))
}
