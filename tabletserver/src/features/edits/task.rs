//! The task that runs the calls of a tablet through its editor. It exists only while calls run or wait.

use super::commit::{Outcome, commit};
use super::dialects::stopped;
use super::limits::{BATCHES_PART, FILL_MS_MAX, WAITERS_CHECKED_EVERY};
use super::messages::{lose, publish};
use super::queue::{Call, Class, Queue, Queued, Ran, Reply};
use super::stored::{TabletRows, scope};
use super::usage;
use crate::request::{Node, from_file, stopping};
use crate::storage::store::short_scan::Files;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::edit::{self, Answers, CallEffects, Editor, Message, Stop, Tally, WaiterId, WouldWait};
use ebla_kernel::ids::Pos;
use ebla_kernel::tablet::Refusal;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio::sync::oneshot;

/// Runs the first edits of a call.
pub(super) async fn run(
    node: &Arc<Node>,
    (table, tablet): (&Arc<TableInfo>, &Arc<TabletHandle>),
    mut call: Call,
) -> Result<Ran, ApiError> {
    let (queue, mut is_warm) = (tablet.extensions.get::<Queue>(), false);
    let mut refused_bytes: Option<u64> = None;
    loop {
        if call.wait.is_some() {
            if node.stopping.load(Ordering::Relaxed) {
                return Err(stopping());
            }
            node.check_name(table)?;
            node.check_serving(table, tablet, tablet.range.start())?;
            call.deadline = node.deadline(0);
        }
        let (replier, reply) = oneshot::channel();
        if queue.push(Queued { call: call.clone(), table: Arc::clone(table), is_warm, replier })? {
            let task = Task { node: Arc::clone(node), tablet: Arc::clone(tablet), queue: Arc::clone(&queue) };
            node.spawn(task.run());
        }
        // A server that ends drops its editors. Their calls may have taken effect.
        let lost = |_| Reply::Ran(Ran::unknown(vec![Ok(bytes::Bytes::new()); call.count]));
        match reply.await.unwrap_or_else(lost) {
            Reply::Ran(ran) => return Ok(Ran { refused_bytes, ..ran }),
            // The first edit may fit alone, or else free some space.
            Reply::Refused(ApiError { reason: Reason::MemoryLimit | Reason::DiskFull, metadata, .. })
                if !call.class.frees_space
                    && call.edits.first().is_some_and(|edit| edit.runs_when_full()) =>
            {
                call.class.frees_space = std::mem::replace(&mut call.count, 1) == 1;
                refused_bytes = metadata
                    .get("bytes")
                    .filter(|_| call.class.frees_space && call.wait.is_none())
                    .and_then(|bytes| bytes.parse().ok());
            }
            Reply::Refused(error) => return Err(error),
            Reply::Again => {}
            // Here the rows of many calls load in parallel.
            Reply::Cold => {
                let (node, table, tablet) = (Arc::clone(node), Arc::clone(table), Arc::clone(tablet));
                let edits = Arc::clone(&call.edits);
                let warm = from_file(move || {
                    let now = node.clock.now();
                    let mut rows = TabletRows::new(&node, &tablet, now, Files::Read).for_warming();
                    edit::read(&edits, scope(&table, &tablet, now.ms()), &mut rows).ok();
                });
                warm.await?;
                is_warm = true;
            }
        }
    }
}

#[derive(Clone)]
struct Task {
    node: Arc<Node>,
    tablet: Arc<TabletHandle>,
    queue: Arc<Queue>,
}

/// A task that panics or is cancelled leaves the queue to the next one.
struct Running<'a>(&'a Queue);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// A call that has run, and what its edits publish after the commit.
struct Held {
    queued: Queued,
    messages: Vec<(usize, Message)>,
    tally: Tally,
    /// It ran because of another call, which a refusal of the batch may be about.
    was_woken: bool,
    was_probed: bool,
    /// What it has added to its batch.
    bytes: usize,
}

/// An editor and its calls.
struct Work {
    editor: Editor<Held>,
    /// That of the open batch, if it has a call.
    class: Option<Class>,
    parked: BTreeMap<WaiterId, Queued>,
    /// A call that has woken others, with its answers so far. It continues after them.
    paused: Option<(Held, Answers)>,
    /// A waiting call that would change rows. It runs next, after a probe of its client.
    probed: Option<Held>,
}

impl Work {
    /// The next call for the open batch, with its answers so far.
    fn next(&mut self, queue: &Queue) -> Option<(Held, Answers)> {
        let fresh = |queued, was_woken| {
            let (messages, tally) = (Vec::new(), Tally::default());
            (Held { queued, messages, tally, was_woken, was_probed: false, bytes: 0 }, Answers::new())
        };
        if let Some(held) = self.probed.take() {
            return Some((Held { was_probed: true, ..held }, Answers::new()));
        }
        if self.editor.is_full() {
            return None;
        }
        if self.class.is_none_or(|class| class == Class::default())
            && let Some(mut woken) = self.editor.next_woken().and_then(|id| self.parked.remove(&id))
        {
            (woken.is_warm, woken.call.class) = (true, Class::default());
            return Some(fresh(woken, true));
        }
        self.paused.take().or_else(|| queue.pop(self.class).map(|queued| fresh(queued, false)))
    }

    /// Answers all calls after a batch that did not commit.
    fn end(mut self, node: &Node, outcome: &Outcome) {
        let ended = self.editor.end();
        let is_shared = ended.in_flight.len() > 1;
        for (held, answers) in ended.in_flight {
            if matches!(outcome, Outcome::Unknown) {
                lose(node, &held.queued.table.table.name, &held.messages);
            }
            held.queued.reply(match outcome {
                Outcome::Refused(_) if held.was_woken => Reply::Again,
                // Whether the table is full for a call must not depend on the others in its batch.
                Outcome::Refused(error) if is_shared && error.reason == Reason::MemoryLimit => {
                    let all = error.metadata.get("bytes").and_then(|bytes| bytes.parse::<usize>().ok());
                    Reply::Refused(error.clone().with("bytes", held.bytes.min(all.unwrap_or(usize::MAX))))
                }
                Outcome::Refused(error) => Reply::Refused(error.clone()),
                Outcome::Overtaken => Reply::Again,
                Outcome::Unknown | Outcome::Committed(..) => Reply::Ran(Ran::unknown(answers)),
            });
        }
        let open = ended.open.into_iter().map(|held| held.queued);
        self.parked.into_values().chain(open).for_each(|queued| queued.reply(Reply::Again));
    }
}

impl Task {
    /// Runs one editor after the other, until no call waits.
    async fn run(self) {
        let (running, mut follows) = (Running(&self.queue), self.queue.take_follows());
        loop {
            follows = match self.begin(follows).await {
                Ok(follows) => self.edit(Editor::new(follows)).await,
                Err(error) => {
                    while let Some(queued) = self.queue.pop(None) {
                        queued.reply(Reply::Refused(error.clone()));
                    }
                    None
                }
            };
            if self.queue.rest(follows) {
                return std::mem::forget(running);
            }
        }
    }

    /// The position up to which all writes are in the store.
    async fn begin(&self, known: Option<Pos>) -> Result<Pos, ApiError> {
        let epoch =
            self.tablet.serving().ok_or_else(|| self.node.refusal(&self.tablet, Refusal::NotLeader))?;
        if let Some(known) = known.filter(|known| known.epoch == epoch) {
            return Ok(known);
        }
        self.node.barrier(&self.tablet).await?;
        Ok(Pos::new(epoch, self.tablet.applied_seq()))
    }

    /// Runs an editor until it is idle, and gives its position. Gives none if a batch did not commit.
    async fn edit(&self, editor: Editor<Held>) -> Option<Pos> {
        let mut work =
            Box::new(Work { editor, class: None, parked: BTreeMap::new(), paused: None, probed: None });
        let mut in_flight = None;
        loop {
            work = self.fill(work).await?;
            if let Some(submission) = work.editor.submit() {
                let class = work.class.take().unwrap_or_default();
                in_flight = Some(commit(&self.node, &self.tablet, submission, class).boxed());
            }
            let outcome = match &mut in_flight {
                Some(committing) => tokio::select! {
                    biased;
                    outcome = committing => outcome,
                    () = self.queue.arrived.notified(), if !work.editor.is_full() => continue,
                },
                None if work.parked.is_empty() => return Some(work.editor.follows()),
                None if self.still_leads(work.editor.follows()) && self.keeps_name(&work) => {
                    tokio::time::timeout(WAITERS_CHECKED_EVERY, self.queue.arrived.notified()).await.ok();
                    continue;
                }
                None => Outcome::Overtaken,
            };
            in_flight = None;
            let Outcome::Committed(pos, ts) = outcome else {
                work.end(&self.node, &outcome);
                return None;
            };
            for (Held { queued, messages, tally, .. }, answers) in work.editor.committed(pos) {
                usage::record(&queued.table, tally);
                let deliveries = publish(&self.node, &queued.table.table.name, messages);
                queued.reply(Reply::Ran(Ran { answers, ts: Some(ts), deliveries, refused_bytes: None }));
            }
        }
    }

    fn still_leads(&self, follows: Pos) -> bool {
        self.tablet.serving() == Some(follows.epoch)
            && self.tablet.may_answer(&self.node.leases)
            && !self.node.stopping.load(Ordering::Relaxed)
    }

    /// Whether the name of the table is still that of the call that has waited longest.
    fn keeps_name(&self, work: &Work) -> bool {
        work.parked.values().next().is_none_or(|queued| self.node.routes.look().keeps_name(&queued.table))
    }

    /// Adds calls to the open batch. Gives the work back, unless a thread that had it has failed.
    async fn fill(&self, mut work: Box<Work>) -> Option<Box<Work>> {
        for id in self.queue.take_ended_waits() {
            if let Some(queued) = work.parked.remove(&id) {
                work.editor.forget(id);
                queued.reply(Reply::Again);
            }
        }
        let mut until = self.node.clock.tick().plus_ms(FILL_MS_MAX);
        while let Some((held, answers)) = work.next(&self.queue) {
            let Queued { call, replier, .. } = &held.queued;
            if call.wait.is_some() && replier.is_closed() {
                continue;
            }
            if call.wait.is_some()
                && answers.is_empty()
                && !self.node.routes.look().keeps_name(&held.queued.table)
            {
                held.queued.reply(Reply::Again);
                continue;
            }
            if call.wait.is_none() && answers.is_empty() && self.node.clock.tick() > call.deadline {
                let hint = "the write waited too long for earlier ones; nothing was written: try again";
                held.queued.reply(Reply::Refused(ApiError::new(Reason::TimedOut, hint)));
                continue;
            }
            if let Some((held, answers)) = self.take(&mut work, held, answers, Files::NotRead) {
                let task = self.clone();
                let run = move || {
                    task.take(&mut work, held, answers, Files::Read);
                    work
                };
                work = from_file(run).await.ok()?;
            }
            if let Some(Held { queued: Queued { call, replier, .. }, .. }) = &mut work.probed
                && let Some(probe) = call.probe()
            {
                let took = Box::pin(probe.ask(&self.queue.probe_budget, replier.closed())).await;
                until = until.plus_ms(whole_ms(took));
                continue;
            }
            tokio::task::coop::consume_budget().await;
            if self.node.clock.tick() > until {
                self.queue.arrived.notify_one();
                break;
            }
        }
        if let Some((held, answers)) = work.paused.take() {
            work.editor.hold(held, answers);
        }
        Some(work)
    }

    /// The share of a Redis table's memory limit for one batch. A batch that frees space needs none.
    fn batch_bytes(&self, table: &TableInfo, class: Class) -> Option<usize> {
        let limit = table.memory_bytes_max.filter(|_| !class.frees_space && table.definitions.is_hashed())?;
        let tablets = self.node.directory.load().table(table.id)?.iter().count().max(1);
        usize::try_from(limit / BATCHES_PART / tablets as u64).ok()
    }

    /// Runs the next edits of a call. Gives it back if it needs a thread that may wait.
    fn take(
        &self,
        work: &mut Work,
        mut held: Held,
        mut answers: Answers,
        files: Files,
    ) -> Option<(Held, Answers)> {
        let (Queued { call, table, is_warm, .. }, now, done) =
            (&held.queued, self.node.clock.now(), answers.len());
        let edits = &call.edits[done..call.count];
        let keys = edits.iter().map(|edit| &edit.key()[..]);
        let mut rows = TabletRows::new(&self.node, &self.tablet, now, files).with(
            &self.queue.preloader,
            keys,
            call.class,
        );
        rows.caller = call.caller;
        let mut scope = scope(table, &self.tablet, now.ms());
        scope.is_outdated = !self.node.routes.confirms(table);
        let wait = call.wait.as_ref().filter(|wait| !wait.has_ended.load(Ordering::Relaxed));
        if work.class.is_none() {
            work.editor.limit_batches(self.batch_bytes(table, call.class));
        }
        let attempt = work.editor.attempt(edits, scope, &mut rows);
        if call.probe().is_some()
            && !held.was_probed
            && attempt.as_ref().is_ok_and(|step| step.changed > 0)
            && self.queue.probe_budget.left(Instant::now()).is_some()
        {
            work.probed = Some(held);
            return None;
        }
        held.bytes += attempt.as_ref().map_or(0, edit::Step::bytes);
        let accepted = attempt.map(|step| work.editor.accept(step, wait.map(|wait| wait.id)));
        match (accepted, wait) {
            (Ok(step), Some(wait)) if step.answers.is_empty() => {
                wait.parked.notify_one();
                work.parked.insert(wait.id, held.queued);
            }
            (Ok(step), _) => {
                work.class = Some(call.class);
                held.tally.append(rows.tally);
                held.messages.extend(step.messages.into_iter().map(|(edit, message)| (done + edit, message)));
                if done == 0 {
                    answers = step.answers
                } else {
                    answers.extend(step.answers)
                }
                if step.changed > 0 {
                    let (answers, is_full) = (&answers[..done + step.changed], call.class.frees_space);
                    let effects = CallEffects { answers, messages: &held.messages, is_full };
                    work.editor.add_receipt(&*call.edits[0], effects);
                }
                if step.has_woken && answers.len() < call.count && edit::has_room(&answers) {
                    work.paused = Some((held, answers));
                } else {
                    work.editor.hold(held, answers);
                }
            }
            (Err(WouldWait), _) if files == Files::NotRead && *is_warm => return Some((held, answers)),
            (Err(WouldWait), _) if done > 0 => work.editor.hold(held, answers),
            (Err(WouldWait), _) if *is_warm => held.queued.reply(Reply::Refused(stopped(Stop::WouldWait))),
            (Err(WouldWait), _) => held.queued.reply(Reply::Cold),
        }
        None
    }
}
