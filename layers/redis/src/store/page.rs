//! One page of a tree. Pages are read and changed in their encoded form.
//!
//! ```text
//! page  := level (1) · (key · value)*                         each with its length; a leaf has level 0
//! child := start of its first key → page number · elements below it · filter      see `garbage.rs`; usually empty
//! ```

use crate::limits::{CHILD_BYTES_MIN, ELEMENT_BYTES_MIN, SEPARATOR_BYTES_MAX};
use crate::protocol::packed;
use std::ops::Range;

#[derive(Clone)]
pub(super) struct Entry<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// Its bytes in the page.
    pub span: Range<usize>,
}

impl Entry<'_> {
    /// The page number and the count of a child. No page has the number 0.
    #[inline]
    pub(super) fn child(&self) -> (u64, u64) {
        packed::read_record(self.value).map_or((0, 0), |([number, count], _)| (number, count))
    }

    fn weight(&self, level: u8) -> usize {
        weight(self.key, self.value).max(if level == 0 { 0 } else { CHILD_BYTES_MIN })
    }
}

/// What an element counts towards the size of a page.
pub(super) fn weight(key: &[u8], value: &[u8]) -> usize {
    ELEMENT_BYTES_MIN.max(key.len() + value.len())
}

pub(super) fn level(page: &[u8]) -> u8 {
    page.first().copied().unwrap_or(0)
}

pub(super) fn entries(page: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut rest = page.get(1..).unwrap_or_default();
    std::iter::from_fn(move || {
        let start = page.len() - rest.len();
        let (key, value) = (packed::take(&mut rest)?, packed::take(&mut rest)?);
        Some(Entry { key, value, span: start..page.len() - rest.len() })
    })
}

/// Appends the entry for a child with this content. None if that is empty.
pub(super) fn put_child(parent: &mut Vec<u8>, content: &[u8], number: u64, filter: &[u8]) -> Option<()> {
    let (first, count) = (entries(content).next()?.key, count(content));
    packed::put(parent, &first[..first.len().min(SEPARATOR_BYTES_MAX)]);
    packed::put_number(
        parent,
        (packed::number_bytes(number) + packed::number_bytes(count) + filter.len()) as u64,
    );
    packed::put_number(parent, number);
    packed::put_number(parent, count);
    parent.extend_from_slice(filter);
    Some(())
}

/// A page with some of its bytes replaced.
pub(super) fn replaced(page: &[u8], span: Range<usize>, new: &[u8]) -> Vec<u8> {
    [&page[..span.start], new, &page[span.end..]].concat()
}

/// The bytes of these elements of a leaf.
pub(super) fn span(leaf: &[u8], ranks: &Range<u64>) -> Range<usize> {
    let mut starts = entries(leaf).map(|entry| entry.span.start).fuse();
    let start = starts.nth(ranks.start as usize).unwrap_or(leaf.len());
    start
        ..(ranks.end - ranks.start)
            .checked_sub(1)
            .map_or(start, |more| starts.nth(more as usize).unwrap_or(leaf.len()))
}

/// The elements below a page.
pub(super) fn count(page: &[u8]) -> u64 {
    let is_leaf = level(page) == 0;
    entries(page).map(|entry| if is_leaf { 1 } else { entry.child().1 }).fold(0, u64::saturating_add)
}

fn size(page: &[u8]) -> usize {
    entries(page).map(|entry| entry.weight(level(page))).sum()
}

/// Two children always fit, so that each level has fewer pages than the one below.
pub(super) fn fits(page: &[u8], page_bytes: usize) -> bool {
    size(page) <= page_bytes || level(page) > 0 && entries(page).nth(2).is_none()
}

/// Divides a page into pages of about the same size. A large element gets one of its own.
pub(super) fn split(page: &[u8], page_bytes: usize) -> Vec<Vec<u8>> {
    let (level, total) = (level(page), size(page));
    let aim = total / total.div_ceil(page_bytes).max(1);
    let (mut pieces, mut start, mut filled, mut count) = (Vec::new(), 1, 0, 0);
    for entry in entries(page) {
        let weight = entry.weight(level);
        if count > usize::from(level > 0) && (filled >= aim || filled + weight > page_bytes) {
            pieces.push([&[level], &page[start..entry.span.start]].concat());
            (start, filled, count) = (entry.span.start, 0, 0);
        }
        (filled, count) = (filled + weight, count + 1);
    }
    pieces.extend((count > 0).then(|| [&[level], &page[start..]].concat()));
    pieces
}
