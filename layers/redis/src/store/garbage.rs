//! Large removals. One edit cannot delete or rewrite any number of rows. Past a budget it changes only the upper levels of the
//! tree, which hides the elements at once. The *sweep* then frees their rows in small edits.
//!
//! | Garbage | How commands avoid it | The sweep |
//! |---|---|---|
//! | a *detached* page, with all below it | it has no parent; the head lists it | deletes the pages |
//! | the rows of a sorted set for the members in those pages | a row counts only if the tree has its member | deletes those that do not count |
//! | some elements of a leaf | its entry in the parent has a *filter*: the positions that remain | rewrites the leaf |
//!
//! The entry of an inner page has a mark in place of a filter, if there is a filter below it. After the sweep, the key has
//! the format that release 0.4.0 reads.

use super::context::{Cx, Result, damaged};
use super::head::{Head, Kind};
use super::page::{self, Entry, entries, level};
use super::tree::Removal;
use crate::bug::Bug;
use crate::limits::{EAGER_PAGES_MAX, ELEMENT_BYTES_MIN, SWEEP_PAGES};
use crate::protocol::packed;
use bytes::Bytes;

impl Head {
    /// Removes the elements with these rising ranks.
    pub(crate) fn remove_each(&mut self, cx: Cx, ranks: &[u64]) -> Result<()> {
        // This way also joins small pages.
        if ranks.len() <= cx.table.page_bytes / ELEMENT_BYTES_MIN {
            let mut runs = ranks.chunk_by(|a, b| a + 1 == *b).rev();
            return runs.try_for_each(|run| self.remove(cx, run[0]..run[0] + run.len() as u64));
        }
        let former = self.body.clone();
        let root = self.without(cx, &former, 0, ranks)?;
        self.set_root(cx, root.into())
    }

    /// Frees a part of the garbage.
    pub(crate) fn sweep(&mut self, cx: Cx) -> Result<()> {
        let mut read_bytes = 0;
        while self.garbage.is_some()
            && read_bytes + cx.rows.changed_bytes() < SWEEP_PAGES * cx.table.page_bytes
        {
            if let Some(number) = self.garbage.as_mut().and_then(Vec::pop) {
                read_bytes += self.delete_detached(cx, number)?;
            } else if let Some(rank) = self.first_filtered(cx, &self.body)? {
                self.replace(cx, rank..rank, &[], Removal::Elements)?;
                read_bytes += cx.table.page_bytes;
            } else {
                self.garbage = None;
            }
        }
        Ok(())
    }

    /// A packed key needs none of its other rows. They then go as those of a deleted key do.
    pub(super) fn disown_garbage(&mut self) {
        if self.garbage.is_some() && self.is_packed() {
            (self.id, self.garbage) = (0, None);
        }
    }

    /// Whether the edit leaves a page to the sweep. One that it has already changed costs nothing more.
    pub(super) fn defers(&self, cx: Cx, number: u64) -> bool {
        cx.rows.changed_bytes() > EAGER_PAGES_MAX * cx.table.page_bytes
            && !crate::bug::removes_eagerly()
            && !cx.rows.has_changed(&cx.slot.page(self.id, number))
    }

    /// Lists a page that has lost its parent. A long list becomes a detached inner page itself.
    pub(super) fn detach(&mut self, cx: Cx, number: u64) -> Result<()> {
        let detached = self.garbage.get_or_insert_default();
        if !Bug::DetachedPageForgotten.is_seeded() {
            detached.push(number);
        }
        if detached.len() < cx.table.page_bytes / ELEMENT_BYTES_MIN {
            return Ok(());
        }
        self.last_page += 1;
        let children = std::mem::replace(detached, vec![self.last_page]).into_iter();
        let children =
            packed::pack(children.flat_map(|child| [Vec::new(), packed::record(&[child, 0], &[])]));
        cx.put(cx.slot.page(self.id, self.last_page), [vec![1_u8], children].concat())
    }

    /// The filter or the mark of a child. Empty if it has none.
    pub(super) fn filter_of<'a>(&self, child: &Entry<'a>) -> &'a [u8] {
        let record = self.garbage.as_ref().and_then(|_| packed::read_record::<2>(child.value));
        record.map(|(_, filter)| filter).unwrap_or_default()
    }

    /// What ends the entry for a page that is stored with this content.
    pub(super) fn mark_for(&self, page: &[u8]) -> &'static [u8] {
        let is_marked = self.garbage.is_some()
            && level(page) > 0
            && entries(page).any(|child| !self.filter_of(&child).is_empty());
        if is_marked { &[0] } else { &[] }
    }

    /// The page of a child without its removed elements.
    pub(super) fn filtered(&self, page: Bytes, child: &Entry<'_>) -> Bytes {
        let filter = self.filter_of(child);
        if filter.is_empty() || level(&page) > 0 {
            return page;
        }
        let mut kept = vec![0_u8];
        for (_, entry) in (0..=u8::MAX).zip(entries(&page)).filter(|(position, _)| filter.contains(position))
        {
            kept.extend_from_slice(&page[entry.span]);
        }
        kept.into()
    }

    /// A page without the elements with these ranks. Its own ranks begin at `first`.
    fn without(&mut self, cx: Cx, page: &[u8], first: u64, mut ranks: &[u64]) -> Result<Vec<u8>> {
        let (mut kept, mut end) = (vec![level(page)], first);
        for entry in entries(page) {
            let (start, (number, count)) = (end, if level(page) == 0 { (0, 1) } else { entry.child() });
            end = end.saturating_add(count);
            let (inside, later) = ranks.split_at(ranks.partition_point(|rank| *rank < end));
            ranks = later;
            if inside.is_empty() {
                kept.extend_from_slice(&page[entry.span]);
            } else if (inside.len() as u64) < count {
                let former = self.load(cx, page, &entry)?;
                let content = self.without(cx, &former, start, inside)?;
                if level(page) == 1 && self.defers(cx, number) {
                    let before = self.filter_of(&entry);
                    let shown =
                        (0..=u8::MAX).filter(|position| before.is_empty() || before.contains(position));
                    let left =
                        (start..end).zip(shown).filter(|(rank, _)| inside.binary_search(rank).is_err());
                    let filter: Vec<u8> = left.map(|(_, position)| position).collect();
                    self.garbage.get_or_insert_default();
                    page::put_child(&mut kept, &content, number, &filter).ok_or_else(damaged)?;
                } else {
                    self.store(cx, content, Some((number, &b""[..])), &mut kept)?;
                }
            } else if level(page) > 0 {
                self.free(cx, page, &entry, Removal::Elements)?;
            }
        }
        Ok(kept)
    }

    /// Deletes a detached page, and detaches its children. Gives its length.
    fn delete_detached(&mut self, cx: Cx, number: u64) -> Result<usize> {
        let key = cx.slot.page(self.id, number);
        let page = cx.get(&key)?.unwrap_or_default();
        if level(&page) > 0 {
            self.garbage.get_or_insert_default().extend(entries(&page).map(|child| child.child().0));
        } else if self.kind == Kind::Sorted {
            self.delete_stale_rows(cx, &page)?;
        }
        cx.rows.delete(key)?;
        Ok(page.len())
    }

    /// The first rank of the first leaf below a page that has a filter.
    fn first_filtered(&self, cx: Cx, page: &[u8]) -> Result<Option<u64>> {
        let mut rank = 0_u64;
        for child in entries(page).take_while(|_| level(page) > 0) {
            if !self.filter_of(&child).is_empty() {
                let below = self.load(cx, page, &child)?;
                return Ok(Some(rank.saturating_add(self.first_filtered(cx, &below)?.unwrap_or(0))));
            }
            rank = rank.saturating_add(child.child().1);
        }
        Ok(None)
    }
}
