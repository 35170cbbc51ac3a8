//! `ebla get-many`: several rows and ranges at one timestamp.

use super::{context, note, output};
use crate::cli::Global;
use crate::operations::many::{GetRows, get, read};
use std::process::ExitCode;

/// Prints a line for each row, or the whole result as one object.
pub async fn run(global: &Global, args: GetRows) -> anyhow::Result<ExitCode> {
    let (context, mut out) = (context(global, args.wait).await?, output(global));
    if !out.is_table() {
        out.one(&get(&context, &args).await?, String::new)?;
        return Ok(ExitCode::SUCCESS);
    }
    let found = read(&context, &args).await?;
    let mut rows = Vec::new();
    for (key, cell) in args.keys.iter().map(|key| context.notation.argument(key)).zip(found.cells) {
        match cell {
            Some(cell) => rows.push((key, cell.value)),
            None => note(&format!("there is no key {:?}", out.text(&key))),
        }
    }
    rows.extend(found.ranges.into_iter().flatten().map(|row| (row.key, row.value)));
    for (key, value) in rows {
        let line = out.fit(format!("{}\t{}", out.text(&key), out.value_text(&value)));
        out.stream(&(), || line)?;
    }
    out.end_stream()?;
    Ok(ExitCode::SUCCESS)
}
