//! `ebla backup timelines`: the continuous backups at a target.

use crate::cli::Global;
use crate::cmd::{note, output};
use crate::operations::backup_list::BackupsAt;
use crate::operations::timelines::read;

const COLUMNS: [&str; 7] = ["timeline", "cluster_id", "parent", "from", "until", "gaps", "ended"];

/// Lists the timelines, oldest first.
pub async fn run(global: &Global, at: BackupsAt) -> anyhow::Result<()> {
    let timelines = read(&at.url).await?;
    for (timeline, error) in timelines.iter().filter_map(|it| Some((&it.timeline, it.error.as_ref()?))) {
        note(&format!("warning: timeline {timeline} cannot be restored to its end: {error}"));
    }
    output(global).list(&COLUMNS, &timelines)
}
