//! `ebla watches` and `ebla snapshot`.

use super::{context, output};
use crate::cli::{Global, Snapshot, Watches};
use crate::operations::holds::{self, Hold};
use std::process::ExitCode;

/// The columns of named watches.
pub const WATCH_COLUMNS: &[&str] = &["table", "name", "from", "to", "lag_ms", "held_until"];

/// Runs one of the commands about named watches.
pub async fn watches(global: &Global, command: Watches) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Watches::List(args) => {
            out.list(WATCH_COLUMNS, &holds::list_watches(&context(global, args.wait).await?, &args).await?)?
        }
        Watches::Drop(args) => {
            let dropped = holds::drop_watch(&context(global, args.wait).await?, &args).await?;
            out.one(&dropped, || format!("dropped the watch {:?}", args.name))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs one of the commands about snapshots.
pub async fn snapshot(global: &Global, command: Snapshot) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Snapshot::Create(args) => {
            let created = holds::create_snapshot(&context(global, args.wait).await?, &args).await?;
            let Hold { name, ts, held_until, .. } = &created.hold;
            let [ts, until] = [ts, held_until].map(|text| text.as_deref().unwrap_or_default());
            out.one(&created, || format!("snapshot {name}: read with --at {ts} until {until}"))?;
            if out.is_table() {
                out.list_whole(&["from", "to"], &created.parts)?;
            }
        }
        Snapshot::List(args) => {
            let snapshots = holds::list_snapshots(&context(global, args.wait).await?, &args).await?;
            out.list(&["table", "name", "from", "to", "ts", "held_until"], &snapshots)?;
        }
        Snapshot::Drop(args) => {
            let dropped = holds::drop_snapshot(&context(global, args.wait).await?, &args).await?;
            out.one(&dropped, || format!("dropped the snapshot {:?}", args.name))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
