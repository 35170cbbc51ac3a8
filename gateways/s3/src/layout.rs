//! The parts that a file was uploaded in. One label has their sizes as runs, such as `3*5242880,1*7`. Another one has their
//! checksums. A label that would be too long stays empty.

use crate::checksum::Checksum;
use crate::error::{Result, refusal};
use crate::limits::LAYOUT_BYTES_MAX;
use ebla_files::limits::FILE_PARTS_MAX;
use ebla_files::{File, Labels, Part};
use std::iter::repeat_n;
use std::ops::Range;

const SIZES: &str = "part-sizes";
const CHECKSUMS: &str = "part-checksums";

/// A part within its file.
pub(crate) struct Span {
    pub range: Range<u64>,
    pub checksum: Option<Checksum>,
}

pub(crate) fn labels(parts: &[Part], has_checksum: bool) -> Labels {
    let label = |name: &str, items: Vec<String>| {
        (
            name.to_owned(),
            Some(items.join(",")).filter(|text| text.len() <= LAYOUT_BYTES_MAX).unwrap_or_default(),
        )
    };
    let runs = parts
        .chunk_by(|left, right| left.size == right.size)
        .map(|run| format!("{}*{}", run.len(), run[0].size));
    let sums = parts.iter().filter_map(|part| Checksum::stored(&part.gateway)).map(|sum| sum.value);
    [label(SIZES, runs.collect())]
        .into_iter()
        .chain(has_checksum.then(|| label(CHECKSUMS, sums.collect())))
        .collect()
}

/// None unless the file came as a multipart upload.
pub(crate) fn spans(file: &File) -> Result<Option<Vec<Span>>> {
    let labels = &file.attributes.gateway;
    let Some(sizes) = labels.get(SIZES) else { return Ok(None) };
    let run = |run: &str| {
        run.split_once('*')
            .and_then(|(count, size)| Some(repeat_n(size.parse::<u64>().ok()?, count.parse().ok()?)))
    };
    let Some(runs) = sizes.split(',').map(run).collect::<Option<Vec<_>>>() else {
        return Err(refusal!(
            NotImplemented,
            "the file has too many sizes of parts to keep them: read it by ranges"
        ));
    };
    let algorithm = Checksum::stored(labels).map(|sum| sum.algorithm);
    let (mut sums, mut end) = (labels.get(CHECKSUMS).map_or("", String::as_str).split_terminator(','), 0u64);
    let spans = runs.into_iter().flatten().take(FILE_PARTS_MAX as usize).map(|size| {
        let range = end..end.saturating_add(size);
        end = range.end;
        Span {
            range,
            checksum: algorithm
                .zip(sums.next())
                .map(|(algorithm, sum)| Checksum { algorithm, value: sum.to_owned() }),
        }
    });
    Ok(Some(spans.collect()))
}
