//! `ebla backup log`: lists attempts to back up and restore, with their results.

use crate::cli::{Global, Wait};
use crate::cmd::{context, output};
use crate::operations::backup::attempts;

const COLUMNS: [&str; 12] =
    ["job", "kind", "id", "url", "state", "by", "started", "duration_ms", "ts", "rows", "bytes", "error"];

/// Prints the attempts that the cluster remembers, oldest first.
pub async fn run(global: &Global, wait: Wait) -> anyhow::Result<()> {
    output(global).list(&COLUMNS, &attempts(&context(global, wait).await?, &wait).await?)
}
