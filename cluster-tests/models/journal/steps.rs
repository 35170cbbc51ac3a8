//! What may happen next, and what it changes.

use super::rules::Without;
use super::{Counts, END, Entry, Kind, OfCopy, OfLog, OfPart, Op, Parent, Part, State, Step, Tablet};

/// Entries of one tablet's log: closing and reopening must end.
const ENTRIES_MAX: usize = 24;

impl State {
    /// Everything that may happen next.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (copy, parts) in (0_u8..).zip(&self.copies) {
            for part in parts {
                self.steps_of_part(copy, part, &mut |act| steps.push(Step::Part(copy, part.tablet, act)));
            }
            self.steps_of_copy(parts, &mut |act| steps.push(Step::Copy(copy, act)));
        }
        for tablet in self.present() {
            self.steps_of_log(tablet, &mut |act| steps.push(Step::Log(tablet, act)));
        }
        steps
    }

    fn steps_of_part(&self, copy: u8, part: &Part, may: &mut dyn FnMut(OfPart)) {
        let tablet = self.tablet(part.tablet);
        if self.left.ops > 0 {
            self.operations(part, may);
        }
        if part.unsynced > 0 {
            may(OfPart::Sync);
        }
        for (to, other) in (0_u8..).zip(&self.copies).filter(|(to, _)| *to != copy) {
            let other = other.iter().filter(|other| other.tablet == part.tablet);
            other.for_each(|other| self.gifts(part, other, &mut |op| may(OfPart::Give(op, to))));
        }
        let end = if tablet.is_retired { tablet.end() } else { tablet.q };
        if part.applied < end {
            may(OfPart::Apply);
        }
        if part.unsynced == 0 && self.purged(part).len() < part.journal.len() {
            may(OfPart::Purge);
        }
        if self.may_switch(usize::from(copy), part.tablet) {
            may(OfPart::Switch);
        }
    }

    /// Operations that a copy may take.
    fn operations(&self, part: &Part, may: &mut dyn FnMut(OfPart)) {
        let rows = self.tablet(part.tablet).rows;
        if rows.count_ones() > 1 {
            may(OfPart::Put(rows));
            may(OfPart::Delete(rows));
        }
        for row in (0..self.left.rows).filter(|row| rows & 1 << row != 0) {
            may(OfPart::Put(1 << row));
            if self.left.expiries > 0 {
                may(OfPart::Lend(1 << row));
            }
            let shown = self.shown(part, row);
            if !shown.is_empty() {
                may(OfPart::Delete(1 << row));
            }
            shown.into_keys().for_each(|value| may(OfPart::Add(row, value)));
        }
    }

    /// Operations that a copy may take from another one.
    fn gifts(&self, from: &Part, to: &Part, may: &mut dyn FnMut(u8)) {
        let tablet = from.tablet;
        let unknown_drops = self.gone(tablet, from.applied) & !self.gone(tablet, to.applied);
        if unknown_drops != 0 && self.without != Without::DropsBeforeGifts {
            return;
        }
        let known = self.known(to);
        let may_be_unseen = self.without == Without::GiveAfterSeen;
        for op in &from.journal {
            let is_next = self.is_next(tablet, *op, &known);
            if is_next && (may_be_unseen || self.has_seen_of(tablet, *op, &known)) {
                may(*op);
            }
        }
    }

    /// What a copy knows of each writer.
    fn known(&self, part: &Part) -> Counts {
        let mut known = self.marks(part.tablet, part.applied);
        part.journal.iter().for_each(|op| self.op(*op).raise(&mut known));
        known
    }

    /// The journal without what is folded.
    fn purged(&self, part: &Part) -> Vec<u8> {
        let upto = if self.without == Without::JournalUntilQ { END } else { part.applied };
        let marks = self.marks(part.tablet, upto);
        let is_open = |id: &u8| self.op(*id).seq > marks[usize::from(self.op(*id).writer)];
        part.journal.iter().copied().filter(is_open).collect()
    }

    fn children(&self, tablet: u8) -> Vec<u8> {
        let is_child = |child: &Tablet| child.parents.iter().any(|parent| parent.tablet == tablet);
        (0_u8..).zip(&self.tablets).filter(|(_, child)| is_child(child)).map(|(id, _)| id).collect()
    }

    /// Whether a copy has everything of a tablet, and of the one that it is merged with.
    pub(super) fn may_switch(&self, copy: usize, tablet: u8) -> bool {
        let Some(child) = self.children(tablet).first().copied() else { return false };
        let is_whole = |parent: &Parent| {
            let end = self.tablet(parent.tablet).end();
            let mut parts = self.copies[copy].iter().filter(|part| part.tablet == parent.tablet);
            parts.any(|part| part.applied == end && part.unsynced == 0)
        };
        self.tablet(child).parents.iter().all(is_whole)
    }

    fn steps_of_copy(&self, parts: &[Part], may: &mut dyn FnMut(OfCopy)) {
        if self.left.restarts > 0 {
            may(OfCopy::Restart);
        }
        if self.left.replacements > 0 {
            may(OfCopy::Wipe);
            if parts.iter().all(|part| part.unsynced == 0)
                && parts.iter().any(|part| !part.journal.is_empty())
            {
                may(OfCopy::Replace);
            }
        }
    }

    fn steps_of_log(&self, id: u8, may: &mut dyn FnMut(OfLog)) {
        let (tablet, closed) = (self.tablet(id), self.closed(id));
        let has_room = tablet.entries.len() < ENTRIES_MAX;
        if has_room && (closed.is_none() || self.without == Without::NothingFoldedAfterClose) {
            self.entries(id, may);
        }
        if tablet.q < tablet.end() {
            may(OfLog::RaiseQ);
        }
        if self.left.failovers > 0 {
            (tablet.q..=tablet.end()).for_each(|keep| may(OfLog::FailOver(keep)));
        }
        if let Some(least) = self.parts(id).map(|part| part.applied).min().filter(|_| self.left.losses > 0) {
            (least.max(tablet.base)..tablet.q).for_each(|keep| may(OfLog::Lose(keep)));
        }
        if closed.is_none() && self.left.splits > 0 && tablet.rows.count_ones() > 1 && self.is_settled(id) {
            may(OfLog::Split);
        }
        if has_room && self.left.merges > 0 {
            match closed {
                Some(_) => may(OfLog::Reopen),
                None if self.present().count() > 1 => may(OfLog::Close),
                None => {}
            }
        }
        let others =
            self.present().filter(|other| *other > id && self.may_merge(id) && self.may_merge(*other));
        others.for_each(|other| may(OfLog::Merge(other)));
    }

    /// What the leader of a tablet may append.
    fn entries(&self, tablet: u8, may: &mut dyn FnMut(OfLog)) {
        self.foldable(tablet).into_iter().for_each(|op| may(OfLog::Fold(op)));
        if self.left.expiries > 0 {
            let rows = (0..self.left.rows).filter(|row| self.tablet(tablet).has(*row));
            let mut values: Vec<u8> = rows.flat_map(|row| self.row(tablet, row, END).into_keys()).collect();
            values.retain(|value| self.op(*value).kind == Kind::Lend);
            values.into_iter().for_each(|value| may(OfLog::Expire(value)));
        }
        if self.left.drops > 0 {
            (0..self.writers)
                .filter(|writer| self.may_drop(tablet, *writer))
                .for_each(|w| may(OfLog::Drop(w)));
        }
        let lost = if self.has_lost { self.lost(tablet) } else { None };
        lost.into_iter().for_each(|op| may(OfLog::GiveUp(op)));
    }

    /// Whether a split may happen: everything is at or below Q, and two copies have applied it.
    fn is_settled(&self, id: u8) -> bool {
        let end = self.tablet(id).end();
        self.tablet(id).q == end && self.parts(id).filter(|part| part.applied == end).count() >= 2
    }

    fn may_merge(&self, tablet: u8) -> bool {
        let Some(closed) = self.closed(tablet) else { return false };
        let is_asked = || self.all_have(tablet) && self.parts(tablet).all(|part| self.is_past(part, closed));
        closed <= self.tablet(tablet).q
            && self.is_settled(tablet)
            && (is_asked() || self.without == Without::AllAskedForMerge)
    }

    fn may_drop(&self, tablet: u8, writer: u8) -> bool {
        let log = self.log(tablet, END);
        let is_its = |entry: &Entry| entry.folded().is_some_and(|op| self.op(op).writer == writer);
        let Some((last, _)) = log.iter().rfind(|(_, entry)| is_its(entry)) else { return false };
        let is_dropped = log.iter().any(|(_, entry)| entry.dropped() == Some(writer));
        let writes = self.copies.iter().flatten().any(|part| part.writer == Some(writer));
        let holds_none = |part: &Part| part.journal.iter().all(|op| self.op(*op).writer != writer);
        let is_free = |part: &Part| self.is_past(part, *last) && holds_none(part);
        !is_dropped
            && (!writes || self.without == Without::DropsTheSilent)
            && (self.all_have(tablet) || self.without == Without::AllAskedForDrop)
            && (self.parts(tablet).all(is_free) || self.without == Without::DropsTheDone)
    }

    /// What is after a step.
    pub(super) fn after(&self, step: Step) -> Self {
        let mut next = self.clone();
        next.take(step);
        next
    }

    pub(super) fn take(&mut self, step: Step) {
        match step {
            Step::Part(copy, tablet, act) => self.take_of_part(usize::from(copy), tablet, act),
            Step::Copy(copy, act) => self.take_of_copy(usize::from(copy), act),
            Step::Log(tablet, act) => self.take_of_log(tablet, act),
        }
    }

    fn part(&mut self, copy: usize, tablet: u8) -> &mut Part {
        let mut parts = self.copies[copy].iter_mut();
        parts.find(|part| part.tablet == tablet).expect("a step names a copy that is there")
    }

    fn take_of_part(&mut self, copy: usize, tablet: u8, act: OfPart) {
        match act {
            OfPart::Put(rows) => self.write(copy, tablet, Kind::Put, rows),
            OfPart::Lend(rows) => self.write(copy, tablet, Kind::Lend, rows),
            OfPart::Delete(rows) => self.write(copy, tablet, Kind::Delete, rows),
            OfPart::Add(row, value) => self.write(copy, tablet, Kind::Add(value), 1 << row),
            OfPart::Sync => self.part(copy, tablet).unsynced = 0,
            OfPart::Give(op, to) => {
                let taker = self.part(usize::from(to), tablet);
                taker.journal.push(op);
                taker.unsynced = 0;
            }
            OfPart::Apply => {
                let applied = self.part(copy, tablet).applied + 1;
                let is_closed =
                    self.tablet(tablet).entries_upto(applied).last() == Some((applied, Entry::Close));
                let begins_anew = is_closed && self.without != Without::NewWritersAfterClose;
                let part = self.part(copy, tablet);
                part.applied = applied;
                part.writer = part.writer.filter(|_| !begins_anew);
            }
            OfPart::Purge => {
                let part = self.part(copy, tablet).clone();
                self.part(copy, tablet).journal = self.purged(&part);
            }
            OfPart::Switch => self.switch(copy, tablet),
        }
    }

    fn write(&mut self, copy: usize, tablet: u8, kind: Kind, rows: u8) {
        let part = self.part(copy, tablet).clone();
        let writer = part.writer.unwrap_or_else(|| {
            self.writers += 1;
            self.writers - 1
        });
        let mut seen = self.known(&part);
        let seq = seen[usize::from(writer)] + 1;
        let mut knows = seen;
        self.folds(tablet, part.applied).into_iter().for_each(|op| self.op(op).raise(&mut knows));
        let gone = self.gone(tablet, part.applied);
        (0_u8..).zip(&mut seen).filter(|(writer, _)| gone & 1 << writer != 0).for_each(|(_, seen)| *seen = 0);
        let id = u8::try_from(self.ops.len()).expect("few operations");
        self.ops.push(Op { writer, seq, knows, seen, tablet, place: part.applied, kind, rows });
        self.left.ops -= 1;
        let part = self.part(copy, tablet);
        part.writer = Some(writer);
        part.journal.push(id);
        part.unsynced += 1;
    }

    /// A copy continues with the children, and every child gets the whole journals.
    fn switch(&mut self, copy: usize, tablet: u8) {
        let children = self.children(tablet);
        let parents: Vec<u8> = self.tablet(children[0]).parents.iter().map(|parent| parent.tablet).collect();
        let mut parts = std::mem::take(&mut self.copies[copy]);
        let old: Vec<Part> = parts.extract_if(.., |part| parents.contains(&part.tablet)).collect();
        let journal: Vec<u8> = old.into_iter().flat_map(|part| part.journal).collect();
        for child in children {
            let rows = self.tablet(child).rows;
            let is_its = |op: &u8| self.without != Without::WholeJournals || self.op(*op).rows & rows != 0;
            let journal = journal.iter().copied().filter(is_its).collect();
            parts.push(Part { journal, ..Part::new(child, self.tablet(child).base) });
        }
        self.copies[copy] = parts;
    }

    fn take_of_copy(&mut self, copy: usize, act: OfCopy) {
        match act {
            OfCopy::Restart => {
                self.left.restarts -= 1;
                let keeps_name = self.without == Without::NewWriters;
                for part in &mut self.copies[copy] {
                    part.journal.truncate(part.journal.len() - usize::from(part.unsynced));
                    part.unsynced = 0;
                    part.writer = part.writer.filter(|_| keeps_name);
                }
            }
            OfCopy::Replace => {
                let journals = self.copies[copy].iter();
                let late = journals.flat_map(|part| part.journal.iter().map(|op| (part.tablet, *op)));
                self.late.extend(late);
                self.replace(copy);
            }
            OfCopy::Wipe => self.replace(copy),
        }
    }

    fn replace(&mut self, copy: usize) {
        self.left.replacements -= 1;
        self.copies[copy] = self.present().map(|tablet| Part::new(tablet, self.tablet(tablet).q)).collect();
    }

    fn take_of_log(&mut self, id: u8, act: OfLog) {
        let (closed, entries) = (self.closed(id), &mut self.tablets[usize::from(id)].entries);
        match act {
            OfLog::Fold(op) => entries.push(Entry::Fold(op)),
            OfLog::Expire(op) => {
                entries.push(Entry::Expire(op));
                self.left.expiries -= 1;
            }
            OfLog::Drop(writer) => {
                entries.push(Entry::Drop(writer));
                self.left.drops -= 1;
            }
            OfLog::GiveUp(op) => entries.push(Entry::GiveUp(op)),
            OfLog::Close => entries.push(Entry::Close),
            OfLog::Reopen => entries.push(Entry::Reopen),
            OfLog::RaiseQ => self.tablets[usize::from(id)].q += 1,
            OfLog::FailOver(keep) => {
                self.left.failovers -= 1;
                self.cut(id, keep);
            }
            OfLog::Lose(keep) => self.lose(id, keep),
            OfLog::Split => {
                self.left.splits -= 1;
                let tablet = &mut self.tablets[usize::from(id)];
                tablet.is_retired = true;
                let (rows, end) = (tablet.rows, tablet.end());
                let lowest = rows.isolate_lowest_one();
                let child = |rows| Tablet::new(rows, vec![Parent { tablet: id, closed: 0 }], end);
                self.tablets.extend([child(lowest), child(rows & !lowest)]);
            }
            OfLog::Merge(other) => {
                self.left.merges -= 1;
                let parent =
                    |tablet, closed: Option<u8>| Parent { tablet, closed: closed.expect("it is closed") };
                let parents = vec![parent(id, closed), parent(other, self.closed(other))];
                let rows = self.tablet(id).rows | self.tablet(other).rows;
                let base = self.tablet(id).end().max(self.tablet(other).end());
                [id, other].into_iter().for_each(|id| self.tablets[usize::from(id)].is_retired = true);
                self.tablets.push(Tablet::new(rows, parents, base));
            }
        }
    }

    fn cut(&mut self, id: u8, keep: u8) {
        let tablet = &mut self.tablets[usize::from(id)];
        tablet.entries.truncate(usize::from(keep - tablet.base));
        tablet.term = keep;
    }

    /// An election with too few answers: the log ends below Q, and copies that had applied more are rebuilt.
    /// Their journals come later, with places that both histories have. What they say of that they had seen
    /// again names the writers whose drop is lost.
    fn lose(&mut self, id: u8, keep: u8) {
        self.left.losses -= 1;
        self.has_lost = true;
        let log = self.log(id, END);
        let is_drop = |(at, entry): &(u8, Entry)| Some((*at, entry.dropped().filter(|_| *at > keep)?));
        let drops: Vec<(u8, u8)> = log.iter().filter_map(is_drop).collect();
        self.cut(id, keep);
        self.tablets[usize::from(id)].q = keep;
        let parts = self.copies.iter_mut().flatten();
        for part in parts.filter(|part| part.tablet == id && part.applied > keep) {
            let synced = part.journal.len() - usize::from(part.unsynced);
            self.late.extend(part.journal[..synced].iter().map(|op| (id, *op)));
            *part = Part::new(id, keep);
        }
        for op in self.ops.iter_mut().filter(|op| op.tablet == id && op.place > keep) {
            for (at, writer) in &drops {
                if *at <= op.place && self.without != Without::LostDropsAreNamed {
                    op.seen[usize::from(*writer)] = op.knows[usize::from(*writer)];
                }
            }
            if self.without != Without::PlacesInCommonHistory {
                op.place = keep;
            }
        }
    }
}
