//! Tells what a TSV file holds that is loaded into a table with a schema: keys and values as `ebla export` writes
//! them, cells below a header, or cells in the order of the columns as `COPY` writes them.

use super::layout::ROWS_LOOKED_AT;
use super::tsv::ESCAPED_LINE;
use ebla_schema::{Schema, Type, members};

/// Whether the lines of a text that begins with `head` are a key, a TAB and a JSON object.
pub fn has_objects(head: &[u8], schema: &Schema) -> bool {
    // The second cell of such a table looks like an object.
    let is_alike = matches!(&schema.fields()[..], [_, last] if last.kind.is_json() || matches!(last.kind, Type::Array(_)));
    let is_object = |line: &[u8]| {
        let Some(tab) = line.iter().position(|byte| *byte == b'\t') else { return false };
        let (key, value) = (&line[..tab], &line[tab + 1..]);
        let may_be_cut = !line.ends_with(b"\n") && value.starts_with(b"{") && !value.ends_with(b"}");
        let fits = || !is_alike || schema.check(Some(key), value).is_ok();
        key.starts_with(ESCAPED_LINE.as_bytes())
            || may_be_cut
            || (members(value, |_, _| ()).is_some() && fits())
    };
    let end = head.iter().rposition(|byte| *byte == b'\n').map_or(head.len(), |last| last + 1);
    let mut lines =
        head[..end].split_inclusive(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    if is_alike { lines.all(is_object) } else { head.trim_ascii().is_empty() || lines.any(is_object) }
}

/// Whether a cell of its first lines is one of these names.
pub fn has_name<'a>(head: &[u8], mut names: impl Iterator<Item = &'a str>) -> bool {
    let head = String::from_utf8_lossy(head);
    let lines = head.lines().filter(|line| !line.trim().is_empty()).take(ROWS_LOOKED_AT);
    let cells: Vec<_> =
        lines.flat_map(|line| line.split('\t')).map(|cell| cell.trim_matches([' ', '"'])).collect();
    names.any(|name| cells.iter().any(|cell| cell.eq_ignore_ascii_case(name)))
}
