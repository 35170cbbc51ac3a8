//! Writes the keys of a table as commands in RESP2, which `redis-cli --pipe` reads.

use super::link::Link;
use super::sink::{Batch, Sink};
use super::{Report, database_count, server};
use crate::table::RedisTable;
use ebla_client::{Error, Reason};
use ebla_redis::protocol::{Reply, Resp};
use std::io::{self, Write};

/// Exports one database, or all, at one timestamp.
///
/// # Errors
/// Those of `out`. An [`Error`] of the cluster is wrapped.
pub async fn export(table: RedisTable, only: Option<u8>, mut out: impl Write) -> io::Result<Report> {
    let count = database_count(&table);
    if only.is_some_and(|db| db >= count) {
        let hint = format!("table {:?} has no such database: give --db a number below {count}", table.name);
        return Err(io::Error::other(Error::new(Reason::BadRequest, hint)));
    }
    let databases: Vec<u32> = only.map_or(0..count, |db| db..db + 1).map(u32::from).collect();
    let table = table.snapshot().await.map_err(io::Error::other)?;
    let (mut batches, reader) =
        Sink::start(count, move |sink| server::copy(&mut Link::of_table(table), &databases, sink));
    let (mut report, mut selected, mut written) = (Report::default(), None, Ok(()));
    while written.is_ok() {
        let Some(mut batch) = batches.recv().await else { break };
        report.count(&mut batch);
        written = out.write_all(&encode(&batch, &mut selected));
    }
    // The reader needs the runtime until it ends.
    drop(batches);
    written.and(reader.await?)?;
    out.flush().map(|()| report)
}

fn encode(batch: &Batch, selected: &mut Option<u8>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for request in &batch.requests {
        if selected.replace(batch.db) != Some(batch.db) {
            Reply::pair("select", batch.db.to_string()).write(Resp::Two, &mut bytes);
        }
        Reply::array(request.args().iter().copied()).write(Resp::Two, &mut bytes);
    }
    bytes
}
