//! Writes over several tablets: a batch cut by tablet, and a delete range clipped to each.
//!
//! Atomicity ends at the tablet. Each part is atomic and has its own outcome; some parts may take effect
//! while others do not.

use super::scan::Scan;
use crate::calls::{Batch, Outcome, Row, WriteOptions};
use crate::client::{Client, Internal};
use crate::connections::{Deadline, Scope};
use crate::error::Error;
use crate::limits::{DELETE_STEP_ROWS, PARTS_IN_FLIGHT};
use crate::routes::{Lookup, TabletRoute};
use bytes::Bytes;
use ebla_kernel::key::successor;
use ebla_kernel::op::{Action, BadRequest, Op, check_batch};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_proto::convert::non_empty;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::ops::Bound;
use tokio::time::Instant;

/// How the part of a batch that lies in one tablet ended.
#[derive(Clone, Debug)]
pub struct Part {
    /// The tablet, as known when the batch was cut.
    pub tablet_id: u64,
    /// Places in the batch of the operations of this part, rising. A delete range is in the part of every tablet that
    /// it reaches.
    pub ops: Vec<usize>,
    /// How it ended; an error is definite as to this part.
    pub result: Result<Outcome, Error>,
}

/// What goes to one tablet.
struct Cut {
    tablet_id: u64,
    /// The first key above the tablet; empty for the last one.
    end: Bytes,
    /// Operations, and their places in the batch.
    ops: Vec<Op>,
    places: Vec<usize>,
}

/// The cut of the tablet that holds `key`, if there is one among these.
fn cut_of<'a>(cuts: &'a mut BTreeMap<Bytes, Cut>, key: &[u8]) -> Option<&'a mut Cut> {
    let (_, cut) = cuts.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
    (cut.end.is_empty() || key < &cut.end[..]).then_some(cut)
}

/// Adds the cut for `key`, which has none. Tablets may have merged since the others were made, but no two cuts overlap:
/// all operations on one row stay together, in their order.
fn add_cut<'a>(cuts: &'a mut BTreeMap<Bytes, Cut>, route: TabletRoute, key: &[u8]) -> &'a mut Cut {
    let before = cuts.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
    let start = before.map_or(&route.start, |(_, before)| (&before.end).max(&route.start)).clone();
    let next =
        cuts.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded)).next().map(|(next, _)| next.clone());
    let end = next.into_iter().chain(non_empty(route.end)).min().unwrap_or_default();
    cuts.entry(start).or_insert(Cut { tablet_id: route.tablet_id, end, ops: Vec::new(), places: Vec::new() })
}

/// Whether the tablet of a part was split after the batch was cut; nothing of it was written.
fn was_split_meanwhile(part: &Part) -> bool {
    part.result.as_ref().is_err_and(Error::spans_tablets)
}

/// The pieces of a delete range before and behind the `end` of the tablet in which it begins; none for what lies in
/// that tablet.
fn cut_range(action: &Action, end: &Bytes) -> Option<[Op; 2]> {
    let Action::DeleteRange { from, to } = action else { return None };
    let asked = KeyRange::new(from.clone(), to.clone()).ok()?;
    let tablet = KeyRange::new(from.clone(), non_empty(end.clone())).ok()?;
    let pieces = [asked.intersect(&tablet)?, asked.without(&tablet).next()?];
    Some(pieces.map(|piece| {
        let action = Action::DeleteRange { from: piece.start().clone(), to: piece.end().cloned() };
        Op { condition: None, action }
    }))
}

/// Divides parts by the table's row `groups`. A part with a range over several groups stays whole, because its order
/// matters.
fn by_group(cuts: BTreeMap<Bytes, Cut>, groups: &[u8]) -> BTreeMap<Bytes, Cut> {
    let Some(groups) = RowGroups::decode(groups) else { return cuts };
    let mut parts = BTreeMap::new();
    for (start, cut) in cuts {
        if cut.ops.iter().any(|op| groups.is_spanned_by(op)) {
            parts.insert(start, cut);
            continue;
        }
        for (op, place) in cut.ops.into_iter().zip(cut.places) {
            let group = op.action.route_key().slice_ref(groups.group_of(op.action.route_key()));
            let empty =
                || Cut { tablet_id: cut.tablet_id, end: Bytes::new(), ops: Vec::new(), places: Vec::new() };
            let part = parts.entry(group).or_insert_with(empty);
            part.ops.push(op);
            part.places.push(place);
        }
    }
    parts
}

impl Client {
    /// Cuts a batch by tablet, writes the parts at the same time and reports on each, in
    /// order of tablet. **Only each part is atomic, the batch is not.**
    ///
    /// # Errors
    /// As [`Client::write`] when nothing was sent because the batch breaks a limit or no
    /// route is known.
    pub async fn write_split(
        &self,
        table: &str,
        batch: Batch,
        options: WriteOptions,
    ) -> Result<Vec<Part>, Error> {
        batch.check_unnamed()?;
        check_batch(&batch.ops)?;
        let deadline = Deadline::after(self.timeout);
        let mut left: Vec<(usize, Op)> = batch.ops.into_iter().enumerate().collect();
        let mut done = BTreeMap::new();
        while !left.is_empty() {
            let cut = self.cut(table, std::mem::take(&mut left), deadline).await?;
            let cut = by_group(cut, &self.routes().groups(table).unwrap_or_default());
            let writes = cut.into_iter().map(|(start, Cut { tablet_id, ops, places, .. })| async move {
                let result = self.write_ops(table, ops.clone(), options, None, Scope::Tablet).await;
                (start, Part { tablet_id, ops: places, result }, ops)
            });
            let mut writes = stream::iter(writes).buffered(PARTS_IN_FLIGHT);
            while let Some((start, part, ops)) = writes.next().await {
                if was_split_meanwhile(&part) && !deadline.has_passed() {
                    left.extend(part.ops.into_iter().zip(ops));
                } else {
                    // After a merge two parts may begin at the same tablet.
                    done.insert((start, part.ops.first().copied(), done.len()), part);
                }
            }
            if !left.is_empty() {
                // With the old map the same parts would be refused again, until the deadline.
                let _ = self.router().refresh(table, Instant::now(), deadline).await;
            }
        }
        Ok(done.into_values().collect())
    }

    /// Cuts operations by tablet: by the start of each. A delete range has a piece in every tablet that it reaches.
    async fn cut(
        &self,
        table: &str,
        ops: Vec<(usize, Op)>,
        deadline: Deadline,
    ) -> Result<BTreeMap<Bytes, Cut>, Error> {
        let mut cuts = BTreeMap::new();
        for (at, mut op) in ops {
            loop {
                let cut = if let Some(cut) = cut_of(&mut cuts, op.action.route_key()) {
                    cut
                } else {
                    let route =
                        self.router().find_route(table, Lookup::At(op.action.route_key()), deadline).await?;
                    add_cut(&mut cuts, route, op.action.route_key())
                };
                cut.places.push(at);
                let Some([here, behind]) = cut_range(&op.action, &cut.end) else {
                    cut.ops.push(op);
                    break;
                };
                cut.ops.push(here);
                op = behind;
            }
        }
        Ok(cuts)
    }

    /// Deletes every row in `[from, to)`, tablet by tablet, and reports on each; an empty
    /// `to` means no upper bound. **Only the part in each tablet is atomic.**
    ///
    /// # Errors
    /// `BAD_REQUEST` for an inverted range, `TABLE_NOT_FOUND`, or that no route is known.
    pub async fn delete_range(
        &self,
        table: &str,
        from: impl Into<Bytes>,
        to: impl Into<Bytes>,
        options: WriteOptions,
    ) -> Result<Vec<Part>, Error> {
        let range =
            KeyRange::asked(from.into(), non_empty(to.into())).map_err(|_| BadRequest::InvertedRange)?;
        let mut clips = self.clips(table, &range).await?;
        let mut parts = Vec::new();
        while !clips.is_empty() {
            let deletes = std::mem::take(&mut clips).into_iter();
            let deletes = deletes.map(|(tablet_id, clip)| self.delete_clip(table, tablet_id, clip, options));
            let mut deleted = stream::iter(deletes).buffered(PARTS_IN_FLIGHT);
            while let Some((part, rest)) = deleted.next().await {
                parts.push(part);
                if let Some(rest) = rest {
                    clips.extend(self.clips(table, &rest).await?);
                }
            }
        }
        Ok(parts)
    }

    /// Deletes what lay in one tablet, and says what of it does no longer: a tablet that was split
    /// meanwhile answers for its first part only.
    async fn delete_clip(
        &self,
        table: &str,
        tablet_id: u64,
        clip: KeyRange,
        options: WriteOptions,
    ) -> (Part, Option<KeyRange>) {
        let result = if self.known_shape(table).is_crdt() {
            self.delete_in_steps(table, &clip, options).await
        } else {
            let action = Action::DeleteRange { from: clip.start().clone(), to: clip.end().cloned() };
            self.write(table, Batch::new().op(None, action), options).await
        };
        let is_whole = match &result {
            Ok(Outcome::Committed(committed)) => committed.tablet_id == tablet_id,
            // Nothing is claimed of what did not succeed.
            Ok(Outcome::Reverted | Outcome::Unknown(_)) | Err(_) => true,
        };
        let rest = if is_whole { None } else { self.beyond_first_tablet(table, &clip).await };
        (Part { tablet_id, ops: vec![0], result }, rest)
    }

    /// A copy of a table with the shape crdt deletes some hundred rows at a time.
    async fn delete_in_steps(
        &self,
        table: &str,
        clip: &KeyRange,
        options: WriteOptions,
    ) -> Result<Outcome, Error> {
        let (mut from, end) = (clip.start().clone(), clip.end().cloned());
        loop {
            let to = end.clone().unwrap_or_default();
            let keys =
                Scan { keys_only: true, limit: Some(DELETE_STEP_ROWS), ..Scan::range(from.clone(), to) };
            let rows: Vec<Row> = self.scan(table, keys)?.try_collect().await?;
            let next = rows.last().filter(|_| rows.len() as u64 == DELETE_STEP_ROWS);
            let next = next.map(|row| successor(&row.key));
            let action = Action::DeleteRange { from, to: next.clone().or_else(|| end.clone()) };
            let outcome = self.write(table, Batch::new().op(None, action), options).await?;
            match (outcome, next) {
                (Outcome::Committed(_), Some(next)) if end.as_ref() != Some(&next) => from = next,
                (outcome, _) => return Ok(outcome),
            }
        }
    }

    /// What of `clip` lies behind the tablet in which it begins, by a map that is fetched now.
    async fn beyond_first_tablet(&self, table: &str, clip: &KeyRange) -> Option<KeyRange> {
        let deadline = Deadline::after(self.timeout);
        // Without a new map the old one says that there is nothing: then everything is deleted again.
        let fetched = self.router().refresh(table, Instant::now(), deadline).await;
        let route = self.router().find_route(table, Lookup::At(clip.start()), deadline).await;
        match (fetched, route) {
            (Ok(()), Ok(route)) => {
                let behind = KeyRange::new(non_empty(route.end)?, None).ok()?;
                clip.intersect(&behind)
            }
            (Err(_), _) | (_, Err(_)) => Some(clip.clone()),
        }
    }

    /// The parts of `range` by tablet.
    pub(crate) async fn clips(&self, table: &str, range: &KeyRange) -> Result<Vec<(u64, KeyRange)>, Error> {
        let deadline = Deadline::after(self.timeout);
        let mut clips = Vec::new();
        let mut start = range.start().clone();
        loop {
            let route = self.router().find_route(table, Lookup::At(&start), deadline).await?;
            let tablet = KeyRange::new(route.start, non_empty(route.end.clone()))
                .map_err(|_| BadRequest::InvertedRange)?;
            let rest = KeyRange::new(start, range.end().cloned()).map_err(|_| BadRequest::InvertedRange)?;
            clips.extend(rest.intersect(&tablet).map(|clip| (route.tablet_id, clip)));
            if route.end.is_empty() || range.is_below(&route.end) {
                return Ok(clips);
            }
            start = route.end;
        }
    }
}

impl Internal<&Client> {
    /// Cuts `range` at the bounds of tablets, as far as the client knows them.
    ///
    /// # Errors
    /// As [`Client::route`].
    pub async fn tablet_ranges(self, table: &str, range: &KeyRange) -> Result<Vec<KeyRange>, Error> {
        Ok(self.clips(table, range).await?.into_iter().map(|(_, clip)| clip).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_do_not_overlap_when_tablets_merge_meanwhile() {
        let route = |start: &'static str, end: &'static str| TabletRoute {
            tablet_id: 1,
            start: start.into(),
            end: end.into(),
            leader: None,
            replicas: Vec::new(),
        };
        let mut cuts = BTreeMap::new();
        add_cut(&mut cuts, route("f", "m"), b"g");
        add_cut(&mut cuts, route("", ""), b"a");
        add_cut(&mut cuts, route("", ""), b"x");
        let ends = [b"a", b"f", b"m"].map(|key| cut_of(&mut cuts, key).map(|cut| cut.end.clone()));
        assert_eq!(ends, ["f", "m", ""].map(|end| Some(Bytes::from(end))));
    }
}
