//! How a watch begins: which range it covers, from which position it continues, and which rows or old
//! versions come first.

use super::candidates::LaterPages;
use super::feed::{Frontier, log_error};
use super::limits::{CATCH_UP_ENTRIES, COMMIT_WATCHES_MAX};
use super::past::{Past, place_at};
use crate::limits;
use crate::request::read::TabletRead;
use crate::request::{Node, from_file};
use crate::storage::oplog::{Oplog, OplogError};
use crate::storage::store::pins::{PinKind, ReadPin};
use crate::tablet::pipeline::Control;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::key::successor;
use ebla_kernel::op;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{FirstEntry, History, LostWhy, Piece, Place, Start, Token};
use ebla_proto::convert;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::watch_request::Begin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use tokio::sync::Semaphore;

/// The watches of a server.
pub struct Watches {
    pub(super) node: Arc<Node>,
    pub(super) oplog: Arc<Oplog>,
    open: AtomicUsize,
    open_of_commits: AtomicUsize,
    /// How many tablets are watched.
    pub(super) tablets: AtomicUsize,
    /// Pages of the past that are read at once.
    pub(super) pages: Semaphore,
    pub(super) later_pages: LaterPages,
}

impl Watches {
    /// No watches.
    #[must_use]
    pub fn new(node: Arc<Node>, oplog: Arc<Oplog>) -> Self {
        Self {
            node,
            oplog,
            open: AtomicUsize::new(0),
            open_of_commits: AtomicUsize::new(0),
            tablets: AtomicUsize::new(0),
            pages: Semaphore::new(limits::WATCH_PAGES_AT_ONCE),
            later_pages: LaterPages::default(),
        }
    }
}

/// Which call a watch serves.
pub enum Kind {
    /// `Watch`.
    Rows,
    /// A watch with a `dialect`, and its range of stored keys.
    Edits(KeyRange),
    /// A watch with `commits`.
    Commits {
        /// Whether it beats rarely if one tablet covers its range.
        quiet: bool,
    },
}

/// Space for one watch; gives it back when dropped.
pub(super) struct Slot {
    pub(super) watches: Arc<Watches>,
    pub(super) is_of_commits: bool,
}

impl Slot {
    fn take(watches: &Arc<Watches>, is_of_commits: bool) -> Result<Self, ApiError> {
        let slot = Self { watches: Arc::clone(watches), is_of_commits };
        let max = if is_of_commits { COMMIT_WATCHES_MAX } else { limits::WATCHES_MAX };
        metrics::gauge!("ebla_watches").increment(1);
        if slot.open().fetch_add(1, Ordering::Relaxed) < max {
            return Ok(slot);
        }
        let hint =
            format!("this server already serves {max} watches: end some, or watch ranges instead of keys");
        Err(ApiError::new(Reason::LimitReached, hint))
    }

    fn open(&self) -> &AtomicUsize {
        if self.is_of_commits { &self.watches.open_of_commits } else { &self.watches.open }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.open().fetch_sub(1, Ordering::Relaxed);
        metrics::gauge!("ebla_watches").decrement(1);
    }
}

/// A watch that is about to begin.
pub(super) struct Plan {
    pub(super) slot: Slot,
    pub(super) table: Arc<TableInfo>,
    pub(super) tablet: Arc<TabletHandle>,
    /// What of the asked range lies in the tablet.
    pub(super) range: KeyRange,
    /// How far the watch is.
    pub(super) token: Token,
    /// Changes above this timestamp, or the rows at it, are shown.
    pub(super) begin: Hlc,
    /// What is shown before the log.
    pub(super) past: Vec<(Past, Arc<TabletRead>)>,
    /// The watch continues in the log after this.
    pub(super) log_after: Seq,
    /// A definite entry. For a commit watch, it follows all writes that were acknowledged before the call.
    pub(super) frontier: Frontier,
    pub(super) is_quiet: bool,
}

/// Checks a request and finds out where it begins.
///
/// # Errors
/// As the API says of `Watch`, for everything that can be known before the first event.
pub(super) async fn plan(
    watches: &Arc<Watches>,
    request: &v1::WatchRequest,
    kind: &Kind,
) -> Result<Plan, ApiError> {
    let node = &watches.node;
    let (is_of_edits, is_of_commits) = (matches!(kind, Kind::Edits(_)), matches!(kind, Kind::Commits { .. }));
    let asked = if let Kind::Edits(stored) = kind { stored.clone() } else { asked_range(request)? };
    let token = token(request)?;
    let table = node.table(&request.table)?;
    if table.definitions.dialect().is_some() != is_of_edits {
        return Err(crate::request::wrong_shape(&table));
    }
    check_not_replayed(&table, request, token.as_ref(), &asked)?;
    let slot = Slot::take(watches, is_of_commits)?;
    let tablet = node.locate(&table, asked.start())?;
    node.check_serving(&table, &tablet, asked.start())?;
    node.keys.check(&table)?;
    let range = asked.intersect(&tablet.range).ok_or_else(|| node.elsewhere(&table, asked.start()))?;
    let planning = Planning { watches, table: &table, tablet: &tablet, range: &range, began: Instant::now() };
    if is_of_commits {
        tablet.progress.stay_watched();
    }
    let present = if is_of_commits { Some(planning.present().await?) } else { None };
    // A token names its storage.
    if let Some(Begin::SinceTs(ts) | Begin::SnapshotTs(ts @ 1..)) = request.begin {
        node.check_named(&table, Hlc(ts))
            .map_err(|error| ApiError { reason: Reason::WatchTooOld, ..error })?;
    }
    let pieces = match &request.begin {
        None => {
            let place = match present {
                Some(frontier) => place_at(&tablet, frontier),
                None => Place::Time(node.present()?),
            };
            vec![Piece { range: range.clone(), place }]
        }
        Some(Begin::SinceTs(ts)) => {
            // As a read at that time would be refused, so is a watch, whatever the log has.
            planning.pin(Hlc(*ts))?;
            vec![Piece { range: range.clone(), place: Place::Time(Hlc(*ts)) }]
        }
        Some(Begin::SnapshotTs(0)) => {
            vec![Piece { range: range.clone(), place: Place::Rows(node.present()?) }]
        }
        Some(Begin::SnapshotTs(ts)) => vec![Piece { range: range.clone(), place: Place::Rows(Hlc(*ts)) }],
        Some(Begin::Token(_)) => pieces_of(token.as_ref(), &table, &range)?,
    };
    let log_entries_max = if is_of_commits && range != tablet.range { CATCH_UP_ENTRIES } else { u64::MAX };
    let Planned { pieces, past, log_after, frontier } = planning.all(pieces, log_entries_max).await?;
    let mut pieces = pieces.into_iter();
    let first = pieces.next().ok_or_else(|| no_token("it does not cover this range"))?;
    let begin = place_ts(&first.place);
    let mut token = Token::new(table.id, first.range, first.place);
    let begin = pieces.fold(begin, |begin, piece| {
        let ts = place_ts(&piece.place);
        token.put(piece);
        begin.min(ts)
    });
    let is_quiet = matches!(kind, Kind::Commits { quiet: true }) && range == asked;
    Ok(Plan {
        slot,
        range,
        token,
        begin,
        past,
        log_after,
        frontier,
        is_quiet,
        table: Arc::clone(&table),
        tablet,
    })
}

fn place_ts(place: &Place) -> Hlc {
    match place {
        Place::Entry { ts, .. } | Place::Time(ts) | Place::Rows(ts) => *ts,
    }
}

/// The keys that a request names.
fn asked_range(request: &v1::WatchRequest) -> Result<KeyRange, ApiError> {
    let is_range = !(request.prefix.is_empty() && request.from.is_empty() && request.to.is_empty());
    if !request.key.is_empty() {
        if is_range {
            let hint = "give a key, or a prefix or range, not both";
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        op::check_key(&request.key)?;
        let above = Some(successor(&request.key));
        return KeyRange::new(request.key.clone(), above).map_err(|_| op::BadRequest::InvertedRange.into());
    }
    let range = convert::scan_range(&request.from, &request.to, &request.prefix)?;
    range.ok_or_else(|| {
        let hint = "prefix and range have no key in common: give ones that overlap";
        ApiError::new(Reason::BadRequest, hint)
    })
}

fn token(request: &v1::WatchRequest) -> Result<Option<Token>, ApiError> {
    match &request.begin {
        Some(Begin::Token(bytes)) => Token::decode(bytes)
            .map(Some)
            .map_err(|error| ApiError::new(Reason::BadRequest, error.to_string())),
        Some(Begin::SinceTs(0)) => {
            let hint = "since_ts is 0: give the timestamp of a version, or leave it out to watch from now on";
            Err(ApiError::new(Reason::BadRequest, hint))
        }
        Some(Begin::SinceTs(_) | Begin::SnapshotTs(_)) | None => Ok(None),
    }
}

/// What a token says of `range`.
fn pieces_of(token: Option<&Token>, table: &TableInfo, range: &KeyRange) -> Result<Vec<Piece>, ApiError> {
    let token = token.ok_or_else(|| no_token("it is empty"))?;
    if token.table != table.id {
        let name = &table.table.name;
        let why = format!("it is from a different table than the current {name:?}");
        return Err(no_token(&why).with("other_table", true));
    }
    if !token.covers(range) {
        return Err(no_token("it is from a watch of other keys"));
    }
    Ok(token.within(range))
}

fn no_token(why: &str) -> ApiError {
    let hint = format!("the watch cannot continue with this token, as {why}: start again with a snapshot");
    ApiError::new(Reason::BadRequest, hint)
}

/// What a watch is told for which nothing reaches back far enough.
pub(super) fn too_old(table: &TableInfo, since: Hlc) -> ApiError {
    let hint = format!(
        "changes after {} are no longer kept: table {:?} keeps old versions for {} ms, and the log does not \
         reach that far back; start a new watch with --snapshot, and drop a named one before that",
        since.0, table.table.name, table.retention_ms
    );
    ApiError::new(Reason::WatchTooOld, hint).with("since", since.0)
}

/// The error of a read of the versions from `oldest` on, as a watch or a feed tells it.
pub(super) fn for_watch(error: ApiError, table: &TableInfo, oldest: Hlc) -> ApiError {
    if error.reason == Reason::TimestampOutOfRange { too_old(table, oldest) } else { error }
}

pub(super) struct Planning<'a> {
    pub(super) watches: &'a Arc<Watches>,
    pub(super) table: &'a Arc<TableInfo>,
    pub(super) tablet: &'a Arc<TabletHandle>,
    pub(super) range: &'a KeyRange,
    pub(super) began: Instant,
}

/// The log has no events of replayed versions, and a token of another cluster means nothing here.
fn check_not_replayed(
    table: &TableInfo,
    request: &v1::WatchRequest,
    token: Option<&Token>,
    asked: &KeyRange,
) -> Result<(), ApiError> {
    crate::request::check_no_mirror(table)?;
    let since = match request.begin {
        Some(Begin::SinceTs(ts) | Begin::SnapshotTs(ts @ 1..)) => Some(Hlc(ts)),
        _ => token
            .and_then(|token| token.within(asked).iter().filter_map(|piece| piece.place.seen_upto()).min()),
    };
    let until = table.replayed_until;
    if since.is_none_or(|since| since >= until) {
        return Ok(());
    }
    let hint = format!(
        "table {:?} was restored or promoted at {}: watch it again from a snapshot",
        table.table.name, until.0
    );
    Err(ApiError::new(Reason::WatchTooOld, hint).with("oldest", until.0))
}

#[derive(Default)]
struct Planned {
    pieces: Vec<Piece>,
    past: Vec<(Past, Arc<TabletRead>)>,
    log_after: Seq,
    frontier: Frontier,
}

impl Planning<'_> {
    /// A definite entry that closes everything that was answered before.
    pub(super) async fn present(&self) -> Result<Frontier, ApiError> {
        self.closed(self.watches.node.present()?).await
    }

    /// A piece that is more than `log_entries_max` behind reads old versions, if they are kept.
    async fn all(&self, pieces: Vec<Piece>, log_entries_max: u64) -> Result<Planned, ApiError> {
        let named = pieces.iter().map(|piece| match piece.place {
            Place::Time(ts) | Place::Rows(ts) => ts,
            // What was shown is below what is safe here; if not, it is lost.
            Place::Entry { .. } => Hlc::MIN,
        });
        let frontier = self.closed(named.max().unwrap_or_default()).await?;
        let mut planned = Planned { log_after: frontier.end.pos.seq, frontier, ..Planned::default() };
        for piece in pieces {
            self.add(&mut planned, piece, log_entries_max).await?;
        }
        if frontier.lags() && planned.past.iter().any(|(past, _)| matches!(past, Past::Versions { .. })) {
            // Old versions end at the closed timestamp, so the log must have all above it.
            let Start::LogSince(since) = self.start(&Place::Time(frontier.closed.ts())).await? else {
                return Err(self.in_doubt());
            };
            self.go_on_since(&mut planned, since).await?;
        }
        Ok(planned)
    }

    async fn add(&self, planned: &mut Planned, piece: Piece, log_entries_max: u64) -> Result<(), ApiError> {
        let (Piece { range, mut place }, frontier) = (piece, planned.frontier);
        let seen_upto = place.seen_upto().unwrap_or_default();
        match self.verified_start(&place, frontier).await? {
            Start::Log(seq) => {
                let is_near = frontier.end.pos.seq.0.saturating_sub(seq.0) <= log_entries_max;
                if is_near || self.versions(planned, &range, seen_upto).is_err() {
                    planned.log_after = planned.log_after.min(seq);
                }
            }
            Start::LogSince(ts) => self.go_on_since(planned, ts).await?,
            Start::Versions(since) => self.versions(planned, &range, since)?,
            Start::Rows(at) => place = self.rows(planned, &range, at).await?,
            Start::Lost(why) => {
                let at = frontier.closed.ts();
                planned.past.push((Past::Break { range: range.clone(), why }, self.read(at, at)?));
                place = self.rows(planned, &range, Hlc::MIN).await?;
            }
            Start::Wait => {
                let hint = format!(
                    "the leader of tablet {} does not know yet whether everything up to {} is on enough \
                     copies: try again",
                    self.tablet.id.0, seen_upto.0
                );
                return Err(ApiError::new(Reason::Unavailable, hint).with("tablet", self.tablet.id.0));
            }
        }
        planned.pieces.push(Piece { range, place });
        Ok(())
    }

    /// A data directory that was restored from a disk snapshot repeats positions, but not timestamps.
    async fn verified_start(&self, place: &Place, frontier: Frontier) -> Result<Start, ApiError> {
        let start = self.start(place).await?;
        let Place::Entry { pos, ts, .. } = *place else { return Ok(start) };
        let logged = match start {
            Start::Wait => self.logged(frontier.end.pos.seq).await?.or(Some(frontier)),
            Start::Log(seq) if seq == pos.seq => self.logged(seq).await?,
            Start::Log(_) | Start::LogSince(_) | Start::Versions(_) | Start::Rows(_) | Start::Lost(_) => None,
        };
        let is_lost = logged.is_some_and(|logged| logged.closed.ts() > ts);
        Ok(if is_lost { Start::Lost(LostWhy::CutOff) } else { start })
    }

    /// Where a place is in the history of this tablet; waits a little for a new leader to know.
    pub(super) async fn start(&self, place: &Place) -> Result<Start, ApiError> {
        loop {
            let first = self.first_entry().await?;
            let epochs = self.tablet.epochs.load();
            let history = History {
                ancestry: self.tablet.ancestry,
                base: self.tablet.base,
                epochs: &epochs,
                safe: self.tablet.safe_seq(),
                first,
            };
            match history.start(place) {
                Start::Wait if self.began.elapsed() < limits::WATCH_BEGIN_PATIENCE => {}
                start => return Ok(start),
            }
            tokio::time::sleep(limits::REPLICA_READ_LOOK_EVERY).await;
        }
    }

    /// The rows as of `at`, zero for now, then what changed after it.
    async fn rows(&self, planned: &mut Planned, range: &KeyRange, at: Hlc) -> Result<Place, ApiError> {
        let at = if at == Hlc::MIN { planned.frontier.closed.ts() } else { at };
        planned.past.push((Past::Rows { range: range.clone(), at }, self.read(at, at)?));
        if let Start::LogSince(since) = self.start(&Place::Time(at)).await? {
            self.go_on_since(planned, since).await?;
        } else {
            self.versions(planned, range, at)?;
        }
        Ok(Place::Rows(at))
    }

    fn versions(&self, planned: &mut Planned, range: &KeyRange, since: Hlc) -> Result<(), ApiError> {
        let past = Past::Versions { range: range.clone(), since, upto: planned.frontier };
        planned.past.push((past, self.read(since, planned.frontier.closed.ts())?));
        Ok(())
    }

    async fn go_on_since(&self, planned: &mut Planned, ts: Hlc) -> Result<(), ApiError> {
        let seq = self.last_upto(ts).await?;
        planned.log_after = planned.log_after.min(seq);
        Ok(())
    }

    fn pin(&self, at: Hlc) -> Result<ReadPin, ApiError> {
        self.watches
            .node
            .pin_storage(self.table, PinKind::Revocable, at)
            .map_err(|error| for_watch(error, self.table, at))
    }

    /// A read of the versions from `oldest` up to the closed timestamp `at`.
    fn read(&self, oldest: Hlc, at: Hlc) -> Result<Arc<TabletRead>, ApiError> {
        let (table, tablet) = (Arc::clone(self.table), Arc::clone(self.tablet));
        Ok(Arc::new(TabletRead::at_closed(&self.watches.node, table, tablet, at, self.pin(oldest)?)))
    }

    /// The last definite entry, once it closes `ts` for the range.
    pub(super) async fn closed(&self, ts: Hlc) -> Result<Frontier, ApiError> {
        let node = &self.watches.node;
        node.observe(ts)?;
        let mut asked: Option<Instant> = None;
        loop {
            if let Some(frontier) = self.frontier().await?.filter(|frontier| frontier.closed.covers(ts)) {
                return Ok(frontier);
            }
            node.check_serving(self.table, self.tablet, self.tablet.range.start())?;
            if self.began.elapsed() >= limits::WATCH_BEGIN_PATIENCE {
                if self.tablet.oldest_prepare(self.range).is_some_and(|prepared| prepared < ts) {
                    return Err(self.in_doubt());
                }
                let hint = format!(
                    "recent writes to tablet {} are not on enough copies yet: try again when more copies are \
                     in sync",
                    self.tablet.id.0
                );
                return Err(ApiError::new(Reason::Unavailable, hint).with("tablet", self.tablet.id.0));
            }
            if asked.is_none_or(|at| at.elapsed() >= limits::REPLICA_READ_PATIENCE / 4) {
                asked = Some(Instant::now());
                let wanted = ts.max(self.tablet.applied_ts().next());
                node.sequencers.send(self.tablet.id, Control::CloseWanted(self.tablet.id, wanted));
            }
            // Thousands of watches may begin at once.
            tokio::time::sleep(limits::REPLICA_READ_LOOK_EVERY.max(self.began.elapsed() / 4)).await;
        }
    }

    async fn frontier(&self) -> Result<Option<Frontier>, ApiError> {
        let Some(end) = self.tablet.definite_end() else { return Ok(None) };
        match self.tablet.closed_after(self.range, end) {
            Some(closed) => Ok(Some(Frontier { end, closed })),
            None => self.logged(end.pos.seq).await,
        }
    }

    fn in_doubt(&self) -> ApiError {
        let tablet = self.tablet.id.0;
        let hint = format!("rows of tablet {tablet} wait for a transaction: see `ebla transaction list`");
        ApiError::new(Reason::Unavailable, hint).with("tablet", tablet)
    }

    async fn first_entry(&self) -> Result<Option<FirstEntry>, ApiError> {
        let Some((first, _)) = self.watches.oplog.bounds(self.tablet.id) else { return Ok(None) };
        Ok(self.logged(first).await?.map(|logged| FirstEntry { seq: first, ts: logged.end.ts }))
    }

    /// Index of the last entry of the log at or below `ts`.
    async fn last_upto(&self, ts: Hlc) -> Result<Seq, ApiError> {
        let base = self.tablet.base.pos.seq;
        let Some((first, last)) = self.watches.oplog.bounds(self.tablet.id) else { return Ok(base) };
        // Everything below `low` is at or below `ts`, everything from `high` on is above it.
        let (mut low, mut high) = (first, last.next());
        while low < high {
            let middle = Seq(low.0 + (high.0 - low.0) / 2);
            match self.logged(middle).await? {
                Some(logged) if logged.end.ts <= ts => low = middle.next(),
                Some(_) | None => high = middle,
            }
        }
        Ok(Seq(low.0.saturating_sub(1)))
    }

    /// The timestamps of an entry; none when the log does not have it.
    async fn logged(&self, seq: Seq) -> Result<Option<Frontier>, ApiError> {
        let (oplog, tablet) = (Arc::clone(&self.watches.oplog), self.tablet.id);
        let read = from_file(move || oplog.read(tablet, seq, 1)).await;
        match read {
            Ok(Ok(entries)) => Ok(entries.first().map(Frontier::of)),
            Ok(Err(OplogError::Purged { .. })) => Ok(None),
            Ok(Err(error)) => Err(log_error(&error.to_string())),
            Err(error) => Err(log_error(&error.to_string())),
        }
    }
}

/// What is told of a break.
pub(super) fn reason_of(why: LostWhy) -> String {
    why.as_str().to_owned()
}

/// An empty key means "no bound".
pub(super) fn upper_bound(range: &KeyRange) -> Bytes {
    range.end().cloned().unwrap_or_default()
}
