//! Decides where a subscription continues on its next socket.
//!
//! A client of `graphql-ws` reconnects by itself, and sends each subscription again with its id. It sends no position,
//! and does not tell its application. So the port keeps a *bookmark* under the user, the id and the request.
//!
//! A position is the watch token of the last resolved timestamp, and the changes above it that were sent. It advances
//! only when the socket writes a batch. A subscription that continues from it gets each change once. In any doubt it
//! gets `RESET`. A room stores nothing, so its position has no watches, and each return is a gap.

use crate::limits::{
    BOOKMARK_KEPT_MS, BOOKMARKS_BYTES_MAX, LATE_RETURN_MS, SENT_CHANGES_MAX, UNIQUE_ID_BYTES,
};
use crate::wire::{Change, Range, Renewal};
use ebla_client::WatchToken;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_proto::access::{claimed_expiry_ms, claimed_holder};
use ring::digest::{SHA256, digest};
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The timestamp of a change, and a hash of its row.
pub(crate) type ChangeId = (u64, u64);

pub(crate) fn change_id(Change { key, ts, new, .. }: &Change) -> ChangeId {
    (*ts, BuildHasherDefault::<DefaultHasher>::default().hash_one((key, new)))
}

/// How far one watch has been delivered.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Progress {
    pub range: Range,
    /// None while `sent` is incomplete.
    pub token: Option<WatchToken>,
    pub sent: BTreeSet<ChangeId>,
    /// The latest change that `sent` had no space for.
    dropped_ts: u64,
}

impl Progress {
    pub(crate) fn new(range: Range) -> Self {
        Self { range, token: None, sent: BTreeSet::new(), dropped_ts: 0 }
    }

    fn bytes(&self) -> usize {
        let token = self.token.as_ref().map_or(0, |token| token.to_string().len());
        size_of::<Self>() + 2 * (token + self.sent.len() * size_of::<ChangeId>())
    }
}

/// What the delivery of an event does to a position. Watches are numbered.
pub(crate) enum Step {
    Begun(Vec<Progress>),
    Sent(usize, ChangeId),
    Resolved(usize, u64, WatchToken),
    /// Messages of a room may be missing.
    Gap,
}

/// The results of some events. [`Bookmark::advance`] gives them.
pub struct Batch {
    pub(crate) results: Vec<String>,
    pub(crate) steps: Vec<Step>,
}

impl Batch {
    /// The bytes of its longest result.
    #[must_use]
    pub fn longest(&self) -> usize {
        self.results.iter().map(String::len).max().unwrap_or(0)
    }
}

impl From<String> for Batch {
    fn from(data: String) -> Self {
        Self { results: vec![data], steps: Vec::new() }
    }
}

#[derive(PartialEq, Debug)]
pub(crate) enum Start {
    /// At its argument `since`, or now.
    Fresh,
    Resume(Vec<Progress>),
    /// Now, with `RESET`.
    Reset,
}

#[derive(Clone, Debug)]
enum Position {
    /// No watch has begun.
    Unset,
    /// With the expiry of the JWT under which it was reached, or 0.
    Known(Vec<Progress>, u64),
    Lost,
}

/// The name and the position of an operation on a socket.
#[derive(Clone, Debug)]
pub struct Bookmark {
    name: Vec<u8>,
    /// Other clients may use a short id too, so that counts only after its token has ended.
    has_unique_id: bool,
    /// That of its JWT.
    pub(crate) expires_ms: Option<u64>,
    position: Position,
    /// No result has followed the last gap.
    has_gap: bool,
}

impl Bookmark {
    /// `request` must be the same text on each socket.
    pub(crate) fn new(token: &str, id: &str, request: &str) -> Self {
        let name = serde_json::json!([claimed_holder(token), id, request]).to_string();
        Self {
            name: digest(&SHA256, name.as_bytes()).as_ref().to_vec(),
            has_unique_id: id.len() >= UNIQUE_ID_BYTES,
            expires_ms: claimed_expiry_ms(token),
            position: Position::Unset,
            has_gap: false,
        }
    }

    /// Counts a batch as delivered, and returns the payloads of its results.
    pub fn advance(&mut self, batch: Batch) -> Vec<String> {
        for step in batch.steps {
            match (step, &mut self.position) {
                (Step::Begun(watches), position) => {
                    *position = Position::Known(watches, self.expires_ms.unwrap_or(0));
                }
                (Step::Sent(at, id), Position::Known(watches, _)) => {
                    let watch = &mut watches[at];
                    watch.sent.insert(id);
                    if watch.sent.len() > SENT_CHANGES_MAX
                        && let Some((ts, _)) = watch.sent.pop_first()
                    {
                        (watch.token, watch.dropped_ts) = (None, watch.dropped_ts.max(ts));
                    }
                }
                (Step::Resolved(at, ts, token), Position::Known(watches, _)) => {
                    let watch = &mut watches[at];
                    watch.sent.retain(|id| id.0 > ts);
                    watch.token = (ts >= watch.dropped_ts).then_some(token);
                }
                (Step::Gap, _) => self.has_gap = true,
                (Step::Sent(..) | Step::Resolved(..), Position::Unset | Position::Lost) => {}
            }
        }
        let payload = |data: String| match std::mem::take(&mut self.has_gap) {
            true => format!(r#"{{"data":{data},"extensions":{{"type":"RESET"}}}}"#),
            false => format!(r#"{{"data":{data}}}"#),
        };
        batch.results.into_iter().map(payload).collect()
    }

    /// Whether it has run on an earlier socket of this port.
    pub(crate) fn has_begun(&self) -> bool {
        !matches!(self.position, Position::Unset)
    }

    /// Asks a worker whether it ran under an earlier JWT.
    pub(crate) fn renewal(&self, now_ms: u64) -> Option<Renewal> {
        let until_ms = if self.has_unique_id { u64::MAX } else { now_ms + CLOCK_OFFSET_MS_MAX };
        self.expires_ms.map(|_| Renewal { name: self.name.clone().into(), until_ms, is_due: false })
    }

    /// `expired_ms` is the worker's answer. If that is later than the position, another port has served it since.
    pub(crate) fn start(&self, ranges: &[Range], expired_ms: u64) -> Start {
        match &self.position {
            Position::Unset if expired_ms == 0 => Start::Fresh,
            Position::Known(watches, expires_ms)
                if expired_ms <= *expires_ms
                    && watches.iter().map(|it| &it.range).eq(ranges)
                    && watches.iter().all(|it| it.token.is_some()) =>
            {
                Start::Resume(watches.clone())
            }
            Position::Unset | Position::Known(..) | Position::Lost => Start::Reset,
        }
    }
}

/// The positions of a port's subscriptions whose sockets have closed.
#[derive(Default)]
pub struct Bookmarks(Mutex<Positions>);

#[derive(Default)]
struct Positions {
    by_name: HashMap<Vec<u8>, Saved>,
    /// It includes those that were removed since the last sweep.
    bytes: usize,
}

struct Saved {
    position: Position,
    /// The subscriptions that have this name.
    count: usize,
    /// From then on, the position counts as lost.
    until_ms: u64,
    bytes: usize,
}

impl Positions {
    /// Evicts the oldest until half of the memory is free.
    fn sweep(&mut self, now_ms: u64) {
        for limit_ms in [now_ms.saturating_sub(LATE_RETURN_MS), now_ms, u64::MAX] {
            self.by_name.retain(|_, it| it.until_ms > limit_ms);
            self.bytes = self.by_name.values().map(|it| it.bytes).sum();
            if self.bytes <= BOOKMARKS_BYTES_MAX / 2 {
                break;
            }
        }
    }
}

impl Bookmarks {
    fn lock(&self) -> MutexGuard<'_, Positions> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives a new bookmark the position that was saved under its name.
    #[must_use]
    pub fn restore(&self, mut bookmark: Bookmark, now_ms: u64) -> Bookmark {
        let mut all = self.lock();
        if let Some(saved) = all.by_name.remove(&bookmark.name) {
            bookmark.position = if saved.until_ms > now_ms { saved.position.clone() } else { Position::Lost };
            if saved.count > 1 {
                all.by_name.insert(bookmark.name.clone(), Saved { count: saved.count - 1, ..saved });
            }
        }
        bookmark
    }

    /// For a socket that the port closes because its token has ended.
    pub fn save(&self, bookmark: &Bookmark, now_ms: u64) {
        let watches: usize = match &bookmark.position {
            Position::Unset => return,
            Position::Known(watches, _) => watches.iter().map(Progress::bytes).sum(),
            Position::Lost => 0,
        };
        let (mut all, bytes) = (self.lock(), watches + 2 * (size_of::<Saved>() + bookmark.name.len()));
        if all.bytes + bytes > BOOKMARKS_BYTES_MAX {
            all.sweep(now_ms);
        }
        let others = all.by_name.get(&bookmark.name).map_or(0, |it| it.count);
        let position = if others == 0 { bookmark.position.clone() } else { Position::Lost };
        let saved = Saved { position, count: others + 1, until_ms: now_ms + BOOKMARK_KEPT_MS, bytes };
        all.by_name.insert(bookmark.name.clone(), saved);
        all.bytes += bytes;
    }

    /// For a socket that ends in any other way. Its client may not have read the last results.
    pub fn save_as_lost(&self, bookmark: Bookmark, now_ms: u64) {
        if bookmark.has_unique_id && bookmark.has_begun() {
            self.save(&Bookmark { position: Position::Lost, ..bookmark }, now_ms);
        }
    }

    /// For a saved bookmark whose client has not confirmed the close.
    pub fn invalidate(&self, bookmark: &Bookmark) {
        if let Some(saved) = self.lock().by_name.get_mut(&bookmark.name) {
            saved.position = Position::Lost;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_client::Hlc;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::range::KeyRange;
    use ebla_kernel::watch::{Place, Token};

    fn resolved(ts: u64) -> Step {
        let token = Token::new(TableId(1), KeyRange::all(), Place::Time(Hlc(ts)));
        Step::Resolved(0, ts, token.to_string().parse().unwrap())
    }

    fn after(id: &str, more: impl IntoIterator<Item = Step>) -> Bookmark {
        let mut bookmark = Bookmark::new("ann", id, "");
        let mut steps = vec![Step::Begun(vec![Progress::new(Range::default())]), resolved(1)];
        steps.extend(more);
        bookmark.advance(Batch { results: Vec::new(), steps });
        bookmark
    }

    fn start(all: &Bookmarks, user: &str, id: &str) -> Start {
        all.restore(Bookmark::new(user, id, ""), 0).start(&[Range::default()], 0)
    }

    #[test]
    fn a_position_has_the_changes_above_its_token_and_serves_once() {
        let all = Bookmarks::default();
        all.save(&after("1", [Step::Sent(0, (6, 0)), Step::Sent(0, (5, 0)), resolved(5)]), 0);
        assert_eq!([start(&all, "bob", "1"), start(&all, "ann", "2")], [Start::Fresh, Start::Fresh]);
        let Start::Resume(watches) = start(&all, "ann", "1") else { panic!("it was saved") };
        assert_eq!(watches[0].sent, BTreeSet::from([(6, 0)]));
        assert_eq!(start(&all, "ann", "1"), Start::Fresh);
    }

    #[test]
    fn a_late_return_gives_a_reset() {
        let all = Bookmarks::default();
        all.save(&after("1", []), 0);
        all.lock().sweep(LATE_RETURN_MS);
        for expected in [Start::Reset, Start::Fresh] {
            let bookmark = all.restore(Bookmark::new("ann", "1", ""), LATE_RETURN_MS);
            assert_eq!(bookmark.start(&[Range::default()], 0), expected);
        }
    }

    #[test]
    fn the_first_result_after_a_gap_reports_it() {
        let mut bookmark = after("1", [Step::Gap]);
        for expected in [r#"{"data":1,"extensions":{"type":"RESET"}}"#, r#"{"data":1}"#] {
            assert_eq!(bookmark.advance(Batch::from("1".to_owned())), [expected]);
        }
    }

    #[test]
    fn other_rights_or_another_port_give_a_reset() {
        assert_eq!(after("1", []).start(&[], 0), Start::Reset);
        for bookmark in [after("1", []), Bookmark::new("ann", "1", "")] {
            assert_eq!(bookmark.start(&[Range::default()], 7), Start::Reset);
        }
    }

    #[test]
    fn a_burst_gives_a_reset_until_it_is_resolved() {
        for (ts, resets) in [(4, true), (5, false)] {
            let burst = (0..=SENT_CHANGES_MAX as u64).map(|row| Step::Sent(0, (5, row)));
            let start = after("1", burst.chain([resolved(ts)])).start(&[Range::default()], 0);
            assert_eq!(start == Start::Reset, resets);
        }
    }

    #[test]
    fn a_shared_name_or_an_unconfirmed_close_gives_a_reset() {
        let (all, unique) = (Bookmarks::default(), "u".repeat(UNIQUE_ID_BYTES));
        for id in ["shared", "shared", "unconfirmed"] {
            all.save(&after(id, []), 0);
        }
        all.invalidate(&after("unconfirmed", []));
        all.save_as_lost(after(&unique, []), 0);
        all.save_as_lost(after("1", []), 0);
        for id in ["shared", "shared", "unconfirmed", unique.as_str()] {
            assert_eq!(start(&all, "ann", id), Start::Reset, "{id}");
        }
        assert_eq!(start(&all, "ann", "1"), Start::Fresh);
    }
}
