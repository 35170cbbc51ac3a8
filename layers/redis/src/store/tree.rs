//! A B+ tree whose children carry their counts. Its root is in the head, so a small collection is one row.
//!
//! Elements are read and changed by rank. Where their keys are in order, [`Head::seek`] finds the rank of a key.

use super::Item;
use super::context::{Cx, Result, damaged};
use super::head::{EMPTY_PAGE, Head};
use super::page::{self, Entry, entries, level};
use crate::limits::SEPARATOR_BYTES_MAX;
use crate::protocol::packed;
use bytes::Bytes;
use smallvec::SmallVec;
use std::ops::Range;

/// What goes when elements are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    Elements,
    /// Also the rows that a sorted set has for them.
    WithRows,
}

impl Head {
    /// The elements with these ranks.
    pub(crate) fn items(&self, cx: Cx, ranks: Range<u64>) -> Result<Vec<Item>> {
        let mut items = Vec::new();
        if !ranks.is_empty() {
            self.collect(cx, &self.body, ranks, &mut items)?;
        }
        Ok(items)
    }

    /// The element with a rank below its length.
    pub(crate) fn item(&self, cx: Cx, rank: u64) -> Result<Item> {
        self.items(cx, rank..rank + 1)?.pop().ok_or_else(damaged)
    }

    /// The number of elements below a key, and the value of that key.
    pub(crate) fn seek(&self, cx: Cx, key: &[u8]) -> Result<(u64, Option<Bytes>)> {
        let (mut page, mut rank) = (self.body.clone(), 0_u64);
        while level(&page) > 0 {
            let children: SmallVec<Entry<'_>, 32> = entries(&page).collect();
            let (mut low, mut high) = (0, children.len());
            while high - low > 1 {
                let middle = low.midpoint(high);
                *(if self.begins_after(cx, &page, &children[middle], key)? { &mut high } else { &mut low }) =
                    middle;
            }
            rank = children[..low].iter().fold(rank, |rank, child| rank.saturating_add(child.child().1));
            let child = self.load(cx, &page, children.get(low).ok_or_else(damaged)?)?;
            drop(children);
            page = child;
        }
        let next =
            entries(&page).inspect(|entry| rank += u64::from(entry.key < key)).find(|entry| entry.key >= key);
        Ok((rank, next.filter(|next| next.key == key).map(|found| page.slice_ref(found.value))))
    }

    /// Sets the value of a key, or removes the key. Gives its former value.
    pub(crate) fn assign(&mut self, cx: Cx, key: &[u8], value: Option<&[u8]>) -> Result<Option<Bytes>> {
        let (rank, former) = self.seek(cx, key)?;
        self.splice(cx, rank..rank + u64::from(former.is_some()), value.map(|value| (key, value)))?;
        Ok(former)
    }

    pub(crate) fn remove(&mut self, cx: Cx, ranks: Range<u64>) -> Result<()> {
        self.splice(cx, ranks, None)
    }

    /// Replaces the elements with these ranks.
    pub(crate) fn splice<'a>(
        &mut self,
        cx: Cx,
        ranks: Range<u64>,
        new: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Result<()> {
        let new = packed::pack(new.into_iter().flat_map(<[_; 2]>::from));
        if ranks.is_empty() && new.is_empty() {
            return Ok(());
        }
        self.replace(cx, ranks, &new, Removal::Elements)
    }

    /// The same for packed elements. If nothing changes, it still visits the leaf of the first rank.
    pub(super) fn replace(&mut self, cx: Cx, ranks: Range<u64>, new: &[u8], removal: Removal) -> Result<()> {
        let former = self.body.clone();
        let root = self.spliced(cx, &former, ranks, new, removal)?;
        self.set_root(cx, root.into())
    }

    /// Takes a root that may be empty or too large.
    pub(super) fn set_root(&mut self, cx: Cx, mut root: Bytes) -> Result<()> {
        let page_bytes = cx.table.page_bytes;
        while !page::fits(&root, page_bytes) {
            let mut parent = vec![level(&root).saturating_add(1)];
            self.store(cx, root.into(), None, &mut parent)?;
            root = parent.into();
        }
        while let Some(child) = self.only_small_child(cx, &root)? {
            root = child;
        }
        self.len = page::count(&root);
        self.body = if self.len == 0 { EMPTY_PAGE } else { root };
        Ok(())
    }

    pub(super) fn load(&self, cx: Cx, parent: &[u8], child: &Entry<'_>) -> Result<Bytes> {
        let page = cx.get(&cx.slot.page(self.id, child.child().0))?;
        let page = page.filter(|page| page.first().copied() == level(parent).checked_sub(1));
        page.map(|page| self.filtered(page, child)).ok_or_else(damaged)
    }

    fn collect(&self, cx: Cx, page: &Bytes, ranks: Range<u64>, items: &mut Vec<Item>) -> Result<()> {
        let mut end = 0_u64;
        for entry in entries(page) {
            let start = end;
            end = end.saturating_add(if level(page) == 0 { 1 } else { entry.child().1 });
            if end > ranks.start && level(page) == 0 {
                cx.hold(1, entry.span.len())?;
                items.push((page.slice_ref(entry.key), page.slice_ref(entry.value)));
            } else if end > ranks.start {
                let child = self.load(cx, page, &entry)?;
                self.collect(cx, &child, ranks.start.saturating_sub(start)..ranks.end - start, items)?;
            }
            if end >= ranks.end {
                break;
            }
        }
        Ok(())
    }

    /// Whether the first key below an entry is above `key`. A parent has only the start of a long key.
    fn begins_after(&self, cx: Cx, page: &[u8], entry: &Entry<'_>, key: &[u8]) -> Result<bool> {
        if level(page) == 0 || entry.key.len() < SEPARATOR_BYTES_MAX || !key.starts_with(entry.key) {
            return Ok(entry.key > key);
        }
        let child = self.load(cx, page, entry)?;
        self.begins_after(cx, &child, &entries(&child).next().ok_or_else(damaged)?, key)
    }

    /// A page after the change. Its children are stored, but it may be empty or too large.
    fn spliced(
        &mut self,
        cx: Cx,
        page: &[u8],
        ranks: Range<u64>,
        mut new: &[u8],
        removal: Removal,
    ) -> Result<Vec<u8>> {
        if level(page) == 0 {
            if removal == Removal::WithRows {
                self.delete_rows(cx, entries(page).take(ranks.end as usize).skip(ranks.start as usize))?;
            }
            return Ok(page::replaced(page, page::span(page, &ranks), new));
        }
        let (mut children, mut end, mut first, mut changed) = (entries(page), 0_u64, None, Vec::new());
        while let Some(child) = children.next() {
            let (start, (number, count), mut upto) = (end, child.child(), child.span.end);
            end = end.saturating_add(count);
            if end <= ranks.start && upto < page.len() {
                continue;
            }
            let first = *first.get_or_insert(child.span.start);
            let [from, to] = [ranks.start, ranks.end].map(|rank| rank.clamp(start, end) - start);
            if to - from == count && new.is_empty() {
                self.free(cx, page, &child, removal)?;
            } else {
                let former = self.load(cx, page, &child)?;
                let mut content = self.spliced(cx, &former, from..to, std::mem::take(&mut new), removal)?;
                if end >= ranks.end
                    && content.len() < former.len()
                    && let Some(next) = children.next()
                    && self.absorb(cx, &mut content, page, &next)?
                {
                    upto = next.span.end;
                }
                // A filtered leaf differs from its row.
                let stored: &[u8] = if self.filter_of(&child).is_empty() { &former[..] } else { &[] };
                self.store(cx, content, Some((number, stored)), &mut changed)?;
            }
            if end >= ranks.end {
                return Ok(page::replaced(page, first..upto, &changed));
            }
        }
        Err(damaged())
    }

    /// Appends the next page to a small one, if both fit.
    fn absorb(&self, cx: Cx, content: &mut Vec<u8>, parent: &[u8], next: &Entry<'_>) -> Result<bool> {
        let ((number, count), page_bytes) = (next.child(), cx.table.page_bytes);
        // A single element may be very large.
        if count == 1 || !page::fits(content, page_bytes / 4) {
            return Ok(false);
        }
        let both = [&content[..], &self.load(cx, parent, next)?[1..]].concat();
        let fits = page::fits(&both, page_bytes);
        if fits {
            *content = both;
            cx.rows.delete(cx.slot.page(self.id, number))?;
        }
        Ok(fits)
    }

    /// Writes content as one page or more in place of the `former` one, and appends their entries to `parent`.
    pub(super) fn store(
        &mut self,
        cx: Cx,
        content: Vec<u8>,
        former: Option<(u64, &[u8])>,
        parent: &mut Vec<u8>,
    ) -> Result<()> {
        let (id, page_bytes) = (cx.id_of(self)?, cx.table.page_bytes);
        let pieces: SmallVec<_, 1> = if page::fits(&content, page_bytes) {
            SmallVec::from([content])
        } else {
            page::split(&content, page_bytes).into()
        };
        // A push beside a large element does not write that again.
        let unchanged = former.and_then(|(_, former)| pieces.iter().position(|piece| piece == former));
        for (at, piece) in pieces.into_iter().enumerate() {
            let kept = former.filter(|_| at == unchanged.unwrap_or(0)).map(|(number, _)| number);
            self.last_page += u64::from(kept.is_none());
            let number = kept.unwrap_or(self.last_page);
            page::put_child(parent, &piece, number, self.mark_for(&piece)).ok_or_else(damaged)?;
            if unchanged != Some(at) {
                cx.put(cx.slot.page(id, number), piece)?;
            }
        }
        Ok(())
    }

    /// Deletes a child and all pages below it, or leaves them to the sweep.
    pub(super) fn free(&mut self, cx: Cx, parent: &[u8], child: &Entry<'_>, removal: Removal) -> Result<()> {
        let (number, _) = child.child();
        cx.spend(1)?;
        if self.defers(cx, number) {
            return self.detach(cx, number);
        }
        if level(parent) > 1 {
            let page = self.load(cx, parent, child)?;
            entries(&page).try_for_each(|child| self.free(cx, &page, &child, removal))?;
        } else if removal == Removal::WithRows {
            let leaf = self.load(cx, parent, child)?;
            self.delete_rows(cx, entries(&leaf))?;
        }
        Ok(cx.rows.delete(cx.slot.page(self.id, number))?)
    }

    /// Takes the page that can replace the root.
    fn only_small_child(&self, cx: Cx, root: &[u8]) -> Result<Option<Bytes>> {
        let only = entries(root).next().filter(|first| level(root) > 0 && first.span.end == root.len());
        let Some(only) = only else { return Ok(None) };
        let child =
            Some(self.load(cx, root, &only)?).filter(|child| page::fits(child, cx.table.page_bytes / 2));
        if child.is_some() {
            cx.rows.delete(cx.slot.page(self.id, only.child().0))?;
        }
        Ok(child)
    }
}
