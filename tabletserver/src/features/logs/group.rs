//! One consumer group on the leader of a tablet: carries out what its core wants, and tells the core what
//! comes of it.
//!
//! The task ends when the last consumer has gone and all acknowledgements are answered, when its tablet is no
//! longer served here, when the group is moved, and when it cannot know how a write ended. Consumers then join again, and the next task
//! begins from the rows.

use super::groups::{GroupId, Groups};
use super::known::{KnownLane, known_lane, place_row, tries_max};
use super::limits;
use super::places::{Commit, Places};
use super::read::{Found, LanePage, deleted, deleted_in, lane_page, packed, readable};
use super::recent::Recent;
use crate::features::watch::feed::{Batch, Feed, FeedError};
use crate::limits::SCAN_PAGE_WORK;
use crate::request::read::{At, CLOSE_PATIENCE, TabletRead};
use crate::request::{CheckedWrite, LogTable, Node};
use crate::storage::store::pins::PinKind;
use crate::storage::store::scan::{Order, PageLimits};
use crate::tablet::pipeline::Control;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::op::{Action, Body, Cause, Change, Condition, Op};
use ebla_kernel::shape::group::{
    AckAnswer, AckId, ConsumerId, Effect, Given, Group, Input, Mark, Place, Retries, Turn,
};
use ebla_kernel::shape::log::{self, LogKey, Offset, Part};
use ebla_proto::convert::offset_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use tokio::sync::mpsc;
use tracing::debug;

type Out = mpsc::Sender<Result<v1::ConsumeResponse, ApiError>>;

/// What comes to a group from outside.
pub(super) enum Call {
    /// A consumer joins.
    Join { consumer: ConsumerId, patience_ms: u64, messages_max: usize, out: Out },
    /// A consumer says something.
    Said { consumer: ConsumerId, said: Said },
    /// A consumer is gone.
    Gone { consumer: ConsumerId, is_clean: bool },
    /// A consumer says what none does: its stream ends with this.
    Odd { consumer: ConsumerId, error: ApiError },
    /// The group was moved: its rows are no longer as the task left them.
    Moved,
}

/// What a consumer says.
pub(super) enum Said {
    /// It lives.
    Here,
    /// It has dealt with messages.
    Ack { id: u64, lane: u16, turn: Turn, offset: Offset, results: Vec<Op>, bytes: u64 },
    /// The same, but its results cannot be written.
    BadAck { id: u64, lane: u16, turn: Turn, offset: Offset, error: ApiError },
    /// It could not deal with one; without an offset, with the first one that it has not acknowledged.
    Reject { lane: u16, turn: Turn, offset: Option<Offset> },
    /// It leaves as if it had died.
    Failed,
}

/// An acknowledgement that waits for its answer.
struct PendingAck {
    consumer: ConsumerId,
    /// The way to the consumer, which may leave before the answer.
    out: Option<Out>,
    /// As the consumer calls it.
    id: u64,
    results: Vec<Op>,
}

/// Work that has ended.
enum Done {
    /// A page, and up to where messages were deleted when it was read.
    Read { lane: u16, number: u64, at: Hlc, page: Result<(LanePage, Offset), ApiError> },
    /// `dead` counts the dead letters of the batch.
    Written { lanes: Vec<u16>, dead: u64, result: Result<v1::WriteResponse, ApiError> },
}

/// The task of a group.
pub(super) struct Task {
    groups: Arc<Groups>,
    id: GroupId,
    table: LogTable,
    tablet: Arc<TabletHandle>,
    core: Group,
    calls: mpsc::Receiver<Call>,
    consumers: HashMap<ConsumerId, Out>,
    /// The same number, for those who ask.
    count: Arc<AtomicUsize>,
    acks: HashMap<AckId, PendingAck>,
    last_ack: u64,
    /// Answers on their way to each consumer.
    answers: BTreeMap<ConsumerId, (Out, Vec<v1::AckAnswer>)>,
    /// Versions of the group's rows, by lane.
    rows: HashMap<u16, Hlc>,
    work: FuturesUnordered<BoxFuture<'static, Done>>,
    places: Places,
    recent: Recent,
    /// Up to where messages were deleted because their lane was too large.
    deleted: HashMap<u16, Offset>,
    /// Up to here the log was followed.
    followed: Hlc,
    /// What the last read gave, while the core decides who gets it.
    page: Vec<Found>,
    /// Why the last write was refused, while the core says whom to tell.
    refusal: Option<ApiError>,
    /// Consumers that take nothing.
    deaf: Vec<ConsumerId>,
    is_moved: bool,
    effects: Vec<Effect>,
}

impl Task {
    pub fn new(
        groups: Arc<Groups>,
        id: GroupId,
        (table, tablet): (&LogTable, &Arc<TabletHandle>),
        calls: mpsc::Receiver<Call>,
        count: Arc<AtomicUsize>,
    ) -> Self {
        Self {
            groups,
            id,
            core: Group::new(table.keep_ms),
            table: table.clone(),
            tablet: Arc::clone(tablet),
            calls,
            consumers: HashMap::new(),
            count,
            acks: HashMap::new(),
            last_ack: 0,
            answers: BTreeMap::new(),
            rows: HashMap::new(),
            work: FuturesUnordered::new(),
            places: Places::default(),
            recent: Recent::default(),
            deleted: HashMap::new(),
            followed: Hlc::MIN,
            page: Vec::new(),
            refusal: None,
            deaf: Vec::new(),
            is_moved: false,
            effects: Vec::new(),
        }
    }

    fn node(&self) -> &Arc<Node> {
        &self.groups.node
    }

    /// Runs until the group ends.
    pub async fn run(mut self) {
        let Err(error) = self.serve().await else { return };
        debug!(tablet = %self.tablet.id, %error, "a consumer group ends; its consumers join again");
        self.groups.forget(&self.id);
        self.calls.close();
        while let Some(call) = self.calls.recv().await {
            if let Call::Join { out, .. } = call {
                let _ = out.try_send(Err(error.clone()));
            }
        }
        for out in self.consumers.values() {
            let _ = out.try_send(Err(error.clone()));
        }
        self.count_consumers(0);
    }

    async fn serve(&mut self) -> Result<(), ApiError> {
        let seen = self.begin().await?;
        let mut feed = Feed::after(Arc::clone(&self.groups.oplog), Arc::clone(&self.tablet), seen);
        let mut looked = Instant::now();
        loop {
            if self.node().stopping.load(Ordering::Relaxed) {
                return self.stop().await;
            }
            self.catch_up(&mut feed).await?;
            self.write_places(Instant::now());
            tokio::select! {
                Some(done) = self.work.next(), if !self.work.is_empty() => self.done(done)?,
                Some(call) = self.calls.recv() => self.call(call),
                () = feed.wait(limits::GROUP_BEAT) => {}
                () = self.places.due() => {}
            }
            // A consumer that keeps up gets a message or two of each of many lanes, each by a read.
            while let Some(Some(done)) = self.work.next().now_or_never() {
                self.done(done)?;
            }
            while let Ok(call) = self.calls.try_recv() {
                self.call(call);
            }
            if self.is_moved {
                return Err(ApiError::new(
                    Reason::Unavailable,
                    "the consumer group was moved: join it again",
                ));
            }
            if looked.elapsed() >= limits::GROUP_BEAT {
                looked = Instant::now();
                self.look()?;
            }
            while let Some(consumer) = self.deaf.pop() {
                self.gone(consumer, false);
            }
            self.write_places(Instant::now());
            if self.is_idle() && self.groups.end(&self.id, &self.calls) {
                return Ok(());
            }
        }
    }

    /// Whether the group has no consumer and nothing to write. A refused place is written again a little later:
    /// without it, acknowledged messages would be redelivered.
    fn is_idle(&self) -> bool {
        !self.core.is_used() && self.acks.is_empty() && self.work.is_empty() && self.places.is_empty()
    }

    /// Tells the core of every lane that ends in the tablet. Gives the last entry that it then knows.
    async fn begin(&mut self) -> Result<Seq, ApiError> {
        let (node, tablet, id) = (Arc::clone(self.node()), Arc::clone(&self.tablet), self.id.clone());
        node.closed_ts(&tablet, At::Present).await?;
        let end = tablet.definite_end().unwrap_or_default();
        (self.recent, self.followed) = (Recent::above(Offset::end_of(end.ts)), end.ts);
        let (lanes, expired) = (self.table.lanes, log::expired(end.ts, self.table.keep_ms));
        let read = read_at(&node, Arc::clone(&self.table.table), tablet, end.ts).run_on_thread(move |rows| {
            let ends_here = |lane: &u16| rows.tablet.range.contains(&log::route(&id.topic, *lane));
            let known = |lane| known_lane(rows, &id, lane, expired);
            (0..lanes).filter(ends_here).map(known).collect::<Result<Vec<_>, _>>()
        });
        for KnownLane { lane, row, deleted, told } in read.await?.value {
            self.rows.extend(row.map(|ts| (lane, ts)));
            self.deleted.insert(lane, deleted);
            told.into_iter().for_each(|input| self.step(input));
        }
        self.closed(end.ts);
        Ok(end.pos.seq)
    }

    /// Tells the core of new messages, but not for long: consumers must be heard also while the log grows
    /// faster than it is read.
    async fn catch_up(&mut self, feed: &mut Feed) -> Result<(), ApiError> {
        let began = Instant::now();
        while began.elapsed() < limits::GROUP_BEAT {
            let Batch { entries, upto } = feed.next().await.map_err(|error| feed_error(&error))?;
            let Some(end) = upto.map(|upto| upto.end) else { return Ok(()) };
            if let Some(first) = entries.first() {
                self.closed(first.entry.first_ts().prev());
            }
            let mut newest: BTreeMap<u16, Offset> = BTreeMap::new();
            for change in entries.iter().flat_map(|logged| logged.entry.changes()) {
                newest.extend(self.follow(change)?);
            }
            self.followed = end.ts;
            for (lane, offset) in newest {
                self.step(Input::Appended { lane, offset });
            }
            self.closed(end.ts);
        }
        Ok(())
    }

    /// Takes a change that the log has brought. Gives the lane and the offset of a new message.
    fn follow(&mut self, change: &Change) -> Result<Option<(u16, Offset)>, ApiError> {
        let Change::Put { key: row, body, expires_ms } = change else { return Ok(None) };
        let topic = &self.id.topic;
        let is_of_topic = row.get(topic.len()) == Some(&0) && row.starts_with(topic);
        if !is_of_topic || matches!(body, Body::Tombstone(_)) {
            return Ok(None);
        }
        let Some(key) = LogKey::of(row) else { return Ok(None) };
        match key.part {
            Part::Messages => Ok(key.offset().map(|offset| {
                self.recent.add(key.lane, offset, body, *expires_ms);
                (key.lane, offset)
            })),
            Part::Trimmed => {
                if let Body::Value(row) = self.node().keys.open(self.tablet.table, row, body.clone())? {
                    self.deleted.insert(key.lane, deleted_in(&row));
                }
                Ok(None)
            }
            Part::Settings if key.name == self.id.group => {
                if let Body::Value(row) = self.node().keys.open(self.tablet.table, row, body.clone())?
                    && let Some(tries_max) = tries_max(&row)
                {
                    self.step(Input::TriesMax { lane: key.lane, tries_max });
                }
                Ok(None)
            }
            Part::Groups | Part::DeadLetters | Part::Results | Part::Settings => Ok(None),
        }
    }

    fn closed(&mut self, ts: Hlc) {
        let (upto, expired) = (Offset::end_of(ts), log::expired(ts, self.table.keep_ms));
        self.step(Input::Closed { upto, expired });
    }

    /// Tells consumers what became of their acknowledgements, then that the server stops.
    async fn stop(&mut self) -> Result<(), ApiError> {
        while !self.acks.is_empty() {
            self.places.hurry();
            self.write_places(Instant::now());
            let Some(done) = self.work.next().await else { break };
            self.done(done)?;
        }
        let hint = "this server is stopping: join the consumer group again";
        Err(ApiError::new(Reason::Draining, hint))
    }

    /// Whether this server still leads the tablet, and what time says.
    fn look(&mut self) -> Result<(), ApiError> {
        let (node, tablet) = (self.node(), &self.tablet);
        node.check_name(&self.table.table)?;
        let LogTable { keep_ms, new_keep_ms, .. } =
            node.log_of(node.table_despite_mark(&self.table.table.table.name)?)?;
        if (keep_ms, new_keep_ms) != (self.table.keep_ms, self.table.new_keep_ms) {
            let hint = "the retention of the log has changed: join the consumer group again";
            return Err(ApiError::new(Reason::Unavailable, hint));
        }
        node.check_serving(&self.table.table, tablet, tablet.range.start())?;
        node.check_replica(tablet)?;
        // Places of idle lanes follow the time, also while the tablet rests. Otherwise a later consumer would
        // be told that the group may have missed messages.
        let due = self.table.keep_ms.map(|keep_ms| self.followed.ms().saturating_add(keep_ms / 4));
        if let Some(due_ms) = due.filter(|due_ms| *due_ms <= node.clock.now_ms()) {
            node.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, Hlc::new(due_ms, 0)));
        }
        let now = node.clock.tick();
        if self.core.next_deadline().is_some_and(|deadline| deadline <= now) {
            self.step(Input::Tick);
        }
        Ok(())
    }

    fn call(&mut self, call: Call) {
        match call {
            Call::Join { consumer, patience_ms, messages_max, out } => {
                self.consumers.insert(consumer, out);
                self.count_consumers(self.consumers.len());
                self.step(Input::Join { consumer, patience_ms, messages_max });
            }
            Call::Said { consumer, said: Said::Here } => self.step(Input::Heard(consumer)),
            Call::Said { consumer, said: Said::Ack { id, lane, turn, offset, results, bytes } } => {
                self.last_ack += 1;
                let ack = AckId(self.last_ack);
                let out = self.consumers.get(&consumer).cloned();
                self.acks.insert(ack, PendingAck { consumer, out, id, results });
                self.step(Input::Ack { consumer, ack, lane, turn, offset, bytes });
            }
            Call::Said { consumer, said: Said::BadAck { id, lane, turn, offset, error } } => {
                self.step(Input::Reject { consumer, lane, turn, offset: Some(offset) });
                let out = self.consumers.get(&consumer).cloned();
                self.tell_answer((consumer, out), id, Some(error));
            }
            Call::Said { consumer, said: Said::Reject { lane, turn, offset } } => {
                self.step(Input::Reject { consumer, lane, turn, offset });
            }
            Call::Said { consumer, said: Said::Failed } => self.gone(consumer, false),
            Call::Moved => self.is_moved = true,
            Call::Gone { consumer, is_clean } => self.gone(consumer, is_clean),
            Call::Odd { consumer, error } => {
                if let Some(out) = self.consumers.get(&consumer) {
                    let _ = out.try_send(Err(error));
                }
                self.gone(consumer, false);
            }
        }
        self.tell_answers();
    }

    fn gone(&mut self, consumer: ConsumerId, is_clean: bool) {
        if self.consumers.remove(&consumer).is_some() {
            self.count_consumers(self.consumers.len());
            self.step(Input::Leave { consumer, is_clean });
            self.places.hurry();
        }
    }

    fn count_consumers(&self, count: usize) {
        let before = self.count.swap(count, Ordering::Relaxed);
        metrics::gauge!("ebla_log_consumers").increment(count as f64 - before as f64);
    }

    fn done(&mut self, done: Done) -> Result<(), ApiError> {
        self.node().check_name(&self.table.table)?;
        match done {
            Done::Read { lane, number, at, page } => {
                let (LanePage { mut messages, next }, deleted) = page?;
                // Recent ones may be deleted, too.
                messages.retain(|found| found.offset > deleted);
                let bytes = |found: &Found| found.message.routing_key.len() + found.message.value.len();
                let given = |found: &Found| Given { offset: found.offset, bytes: bytes(found) as u64 };
                let given = messages.iter().map(given).collect();
                let expired = log::expired(at, self.table.keep_ms).max(deleted);
                let upto = next.map_or(Offset::end_of(at), Offset::prev);
                self.page = messages;
                self.step(Input::Read { lane, number, messages: given, upto, expired });
                self.page.clear();
                Ok(())
            }
            Done::Written { lanes, dead, result } => {
                let is_there =
                    |response: &v1::WriteResponse| response.outcome() == v1::WriteOutcome::Committed;
                if dead > 0 && result.as_ref().is_ok_and(is_there) {
                    metrics::counter!("ebla_log_dead_letters_total").increment(dead);
                }
                let written = lanes.into_iter().try_for_each(|lane| self.written(lane, result.clone()));
                self.tell_answers();
                written
            }
        }
    }

    fn written(&mut self, lane: u16, result: Result<v1::WriteResponse, ApiError>) -> Result<(), ApiError> {
        let error = match result {
            Ok(response) => match response.outcome() {
                v1::WriteOutcome::Committed => {
                    self.rows.insert(lane, Hlc(response.ts));
                    self.step(Input::Committed { lane });
                    return Ok(());
                }
                v1::WriteOutcome::Reverted => {
                    self.step(Input::Refused { lane, is_final: false });
                    return Ok(());
                }
                v1::WriteOutcome::Unknown | v1::WriteOutcome::Unspecified => {
                    let hint = "the consumer group's position is not known yet: join it again";
                    return Err(ApiError::new(Reason::Unavailable, hint));
                }
            },
            Err(error) => error,
        };
        let is_final = matches!(
            error.reason,
            Reason::NotACounter | Reason::CounterOverflow | Reason::BadRequest | Reason::LimitReached
        );
        let may_pass = matches!(
            error.reason,
            Reason::Overloaded
                | Reason::NotEnoughReplicas
                | Reason::TimedOut
                | Reason::DiskFull
                | Reason::MemoryLimit
        );
        if !is_final && !may_pass {
            // Another task has moved the group, or the tablet is elsewhere.
            return Err(join_again(error));
        }
        self.refusal = Some(error);
        self.step(Input::Refused { lane, is_final });
        self.refusal = None;
        Ok(())
    }

    fn step(&mut self, input: Input) {
        let mut effects = std::mem::take(&mut self.effects);
        let now = self.node().clock.tick();
        self.core.step(now, input, &mut effects);
        for effect in effects.drain(..) {
            self.carry_out(effect);
        }
        self.effects = effects;
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Read { lane, number, after, messages_max, bytes_max } => {
                let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
                let limits = PageLimits { rows_max: messages_max, bytes_max, work_max: SCAN_PAGE_WORK };
                self.read(lane, number, after, limits);
            }
            Effect::Give { consumer, lane, turn, number: _, marks, tries_max } => {
                self.give(consumer, (lane, turn), &marks, tries_max);
            }
            Effect::Gap { consumer, lane, from, to } => {
                let (from, to) = (Some(offset_to_wire(from)), Some(offset_to_wire(to)));
                let gaps = vec![v1::LogGap { lane: u32::from(lane), from, to }];
                self.tell(consumer, v1::ConsumeResponse { gaps, ..Default::default() });
            }
            Effect::Take { consumer, lane, turn } => {
                let taken = vec![v1::TakenLane { lane: u32::from(lane), turn: turn.0 }];
                self.tell(consumer, v1::ConsumeResponse { taken, ..Default::default() });
            }
            Effect::Commit { lane, place, acks, dead, retries } => {
                self.commit((lane, place), &acks, &dead, retries);
            }
            Effect::Answer { ack, answer } => self.answer(ack, answer),
            Effect::End(consumer) => {
                if let Some(out) = self.consumers.remove(&consumer) {
                    self.count_consumers(self.consumers.len());
                    let hint =
                        "the consumer sent nothing for 30 s: join again, and send a request more often";
                    let _ = out.try_send(Err(ApiError::new(Reason::TimedOut, hint)));
                }
            }
        }
    }

    /// Says something to a consumer. One that takes nothing is cut off.
    fn tell(&mut self, consumer: ConsumerId, response: v1::ConsumeResponse) {
        let Some(out) = self.consumers.get(&consumer) else { return };
        if out.try_send(Ok(response)).is_err() {
            self.deaf.push(consumer);
        }
    }

    fn read(&self, lane: u16, number: u64, after: Offset, limits: PageLimits) {
        if let Some(page) = self.recent.page(lane, after, self.followed, &limits) {
            let deleted = self.deleted.get(&lane).copied().unwrap_or_default();
            let done = Done::Read { lane, number, at: self.followed, page: Ok((page, deleted)) };
            self.work.push(Box::pin(std::future::ready(done)));
            return;
        }
        let (node, table) = (Arc::clone(self.node()), Arc::clone(&self.table.table));
        let (tablet, topic) = (Arc::clone(&self.tablet), self.id.topic.clone());
        self.work.push(Box::pin(async move {
            // It does not wait for the last applied entry, because the group hears of that from the log.
            let waited = node.wait_closed(&tablet, node.oldest_present(&tablet), CLOSE_PATIENCE).await;
            let upto = readable(&tablet);
            let read = read_at(&node, table, tablet, upto.ts).run_on_thread(move |rows| {
                waited?;
                // Many deleted messages may come first.
                let deleted = deleted(rows, &topic, lane)?;
                let Some(range) = log::messages(&topic, lane, after.max(deleted), upto) else {
                    return Ok((LanePage { messages: Vec::new(), next: None }, deleted));
                };
                Ok((lane_page(rows, range, Order::Forward, &limits)?, deleted))
            });
            let page = read.await.map(|checked| checked.value);
            Done::Read { lane, number, at: upto.ts, page }
        }));
    }

    /// Gives a consumer the page that was just read. A response tells the tries of its first message only, so
    /// each message that has failed begins one.
    fn give(
        &mut self,
        consumer: ConsumerId,
        (lane, turn): (u16, Turn),
        marks: &[(Offset, Mark)],
        tries_max: u8,
    ) {
        let mut runs: Vec<(u8, Vec<v1::LogMessage>)> = vec![(0, Vec::new())];
        for found in std::mem::take(&mut self.page) {
            match marks.binary_search_by_key(&found.offset, |(offset, _)| *offset).map(|at| marks[at].1) {
                Ok(Mark::Dead) => continue,
                Ok(Mark::Tried(tries)) => runs.push((tries, Vec::new())),
                Err(_) => {}
            }
            runs.last_mut().expect("it begins with a run").1.push(found.into_wire(lane));
        }
        let (turn, tries_max) = (turn.0, u32::from(tries_max));
        for (tries, messages) in runs {
            metrics::counter!("ebla_log_given_total").increment(messages.len() as u64);
            for (at, messages) in packed(messages).into_iter().enumerate() {
                let tries = if at == 0 { u32::from(tries) } else { 0 };
                let response = v1::ConsumeResponse { messages, turn, tries, tries_max, ..Default::default() };
                self.tell(consumer, response);
            }
        }
    }

    /// Lets a place be written in one batch with results, dead letters and the tries of failed messages.
    fn commit(
        &mut self,
        (lane, place): (u16, Place),
        acks: &[AckId],
        dead: &[Offset],
        retries: Option<Retries>,
    ) {
        let GroupId { topic, group, .. } = &self.id;
        let set = |key, value, ttl_ms| Action::Set { key, value, ttl_ms };
        // The row is as this task left it.
        let condition = self.rows.get(&lane).map_or(Condition::Absent, |ts| Condition::TsIs(*ts));
        let row = set(log::key(topic, lane, Part::Groups, group), place_row(place), None);
        let mut ops = vec![Op { condition: Some(condition), action: row }];
        for ack in acks {
            ops.extend(self.acks.get(ack).into_iter().flat_map(|pending| pending.results.iter().cloned()));
        }
        if let Some(retries) = retries {
            let key = log::retries_key(topic, lane, group);
            let action = if retries.is_empty() {
                Action::Delete { key, cause: Cause::Deleted }
            } else {
                set(key, retries.encode(), None)
            };
            ops.push(Op { condition: None, action });
        }
        for &offset in dead {
            let reason = Bytes::from_static(b"no tries left");
            // It ends soon after its message.
            let letter =
                set(log::dead_letter_key(topic, lane, group, offset), reason, self.table.new_keep_ms);
            ops.push(Op { condition: None, action: letter });
        }
        self.places.add(Commit { lane, ops, dead: dead.len() as u64 });
        let holder = acks.first().and_then(|ack| self.acks.get(ack)).map(|pending| pending.consumer);
        if holder.is_none_or(|holder| !self.consumers.contains_key(&holder)) {
            // Others get messages of the lane when its place is written.
            self.places.hurry();
        }
    }

    /// Writes the places that are due. They may wait a little for others, but not if somebody waits for them:
    /// a consumer that deals with one message at a time, or one that soon gets no more messages.
    fn write_places(&mut self, now: Instant) {
        if self.places.is_empty() {
            return;
        }
        let can_wait = self.acks.len() > self.consumers.len() && !self.core.needs_places();
        for batch in self.places.take(now, can_wait) {
            self.write(batch);
        }
    }

    fn write(&self, batch: Vec<Commit>) {
        let node = Arc::clone(self.node());
        let lanes = batch.iter().map(|commit| commit.lane).collect();
        let dead = batch.iter().map(|commit| commit.dead).sum();
        let ops = batch.into_iter().flat_map(|commit| commit.ops).collect();
        let write = CheckedWrite::own(&node, Arc::clone(&self.table.table), ops);
        self.work.push(Box::pin(async move {
            Done::Written { lanes, dead, result: node.write_checked(write).await }
        }));
    }

    fn answer(&mut self, ack: AckId, answer: AckAnswer) {
        let Some(PendingAck { consumer, out, id, .. }) = self.acks.remove(&ack) else { return };
        let error = match answer {
            AckAnswer::Done => None,
            AckAnswer::Taken => {
                let hint = "the consumer no longer holds the lane; nothing was written: the messages are \
                            redelivered, perhaps to another consumer";
                Some(ApiError::new(Reason::LaneTaken, hint))
            }
            AckAnswer::Unknown => {
                let hint = "the consumer has no message with this offset in the lane; nothing was written: \
                            repeat lane, turn and offset of a message";
                Some(ApiError::new(Reason::BadRequest, hint))
            }
            AckAnswer::Refused => {
                let unknown = || ApiError::new(Reason::Unavailable, "the results could not be written");
                Some(self.refusal.clone().unwrap_or_else(unknown))
            }
        };
        self.tell_answer((consumer, out), id, error);
    }

    /// Tells a consumer how the acknowledgement that it calls `id` has ended, with the next `tell_answers`.
    fn tell_answer(&mut self, (consumer, out): (ConsumerId, Option<Out>), id: u64, error: Option<ApiError>) {
        let Some(out) = out else { return };
        let (_, answers) = self.answers.entry(consumer).or_insert_with(|| (out, Vec::new()));
        answers.push(v1::AckAnswer { id, error: error.map(Into::into) });
        if answers.len() >= limits::ANSWERS_TOGETHER {
            self.tell_answers();
        }
    }

    /// Sends each consumer its answers together: one write may have the places of many lanes.
    fn tell_answers(&mut self) {
        while let Some((consumer, (out, acks))) = self.answers.pop_first() {
            if out.try_send(Ok(v1::ConsumeResponse { acks, ..Default::default() })).is_err() {
                self.deaf.push(consumer);
            }
        }
    }
}

fn feed_error(error: &FeedError) -> ApiError {
    match error {
        FeedError::Purged => {
            let hint = "the log lacks the newest messages: join the consumer group again";
            ApiError::new(Reason::Unavailable, hint)
        }
        FeedError::Failed(error) => ApiError::new(Reason::Internal, format!("cannot read the log: {error}")),
    }
}

/// Consumers join again in any case: the next task knows more.
fn join_again(error: ApiError) -> ApiError {
    if error.reason != Reason::ConditionFailed {
        return error;
    }
    ApiError::new(Reason::Unavailable, "the consumer group continues at another server: join it again")
}

/// A read at a closed timestamp that the group has chosen. That is recent, so the retention is not asked.
fn read_at(node: &Arc<Node>, table: Arc<TableInfo>, tablet: Arc<TabletHandle>, at: Hlc) -> TabletRead {
    let pin = node.pins.pin(table.id, PinKind::Firm, at);
    TabletRead::at_closed(node, table, tablet, at, pin)
}

#[cfg(test)]
mod tests;
