//! Reads a packed row whose filter at most limits versions. It needs no sieve, and copies consecutive cells together.

use super::live::Live;
use crate::head::{Packed, damaged, take_cell};
use crate::page::PageWriter;
use ebla_kernel::edit::Stop;

/// Cells of one family that are not copied yet.
struct Run<'a> {
    family: (u32, &'a str),
    start: usize,
    count: u64,
}

/// Adds the newest `versions` of each column to the page. Gives the number of stored cells.
pub(super) fn copy<'a>(
    Packed(cells): Packed<'a>,
    mut live: Live<'a>,
    versions: u32,
    page: &mut PageWriter,
) -> Result<usize, Stop> {
    let (mut rest, mut stored, mut open) = (cells, 0, None::<Run<'_>>);
    while !rest.is_empty() {
        let start = cells.len() - rest.len();
        let (name, _) = take_cell(&mut rest).ok_or_else(damaged)?;
        let (id, shown) = (name.column.family, live.shows(name));
        stored += 1;
        page.stats.cells_seen += u64::from(shown.is_some());
        let wanted = shown.filter(|(_, newer)| *newer < versions);
        if let Some(run) = open.take_if(|run| wanted.is_none() || run.family.0 != id) {
            page.put_packed(run.family, &cells[run.start..start], run.count);
        }
        if let Some((family, _)) = wanted {
            open.get_or_insert(Run { family: (id, &family.name), start, count: 0 }).count += 1;
        }
    }
    if let Some(run) = open {
        page.put_packed(run.family, &cells[run.start..], run.count);
    }
    Ok(stored)
}
