//! The home of a transaction: its attempts, the decision, and how long the commit record stays.

use super::calls::{Answered, PENDING};
use crate::entry::{Payload, WriteRecord};
use crate::hlc::Hlc;
use crate::ids::{RequestId, Seq, Tick};
use crate::limits::{BATCH_OPS_MAX, CLOCK_OFFSET_MS_MAX};
use crate::mutated;
use crate::op::{Committed, OpResult, Token};
use crate::sequence::{Reject, Sequenced, sequence};
use crate::tablet::leader::Wait;
use crate::tablet::write::is_expired;
use crate::tablet::{Answer, ApplyWhen, CallRequest, Context, Effect, Refusal, Tablet};
use crate::transaction::limits::{FORGOTTEN_MAX, RECOVERY_EVERY_MS};
use crate::transaction::{
    AttemptId, CommitId, CommitRecord, Decision, Notice, Part, PrepareId, Record, Reply, Topic, Vote,
};
use std::collections::{BTreeMap, VecDeque};

/// A leader's transactions as their home.
#[derive(Debug, Default)]
pub(in crate::tablet) struct Home {
    /// The attempts that can still commit, and until when (x8).
    running: BTreeMap<AttemptId, Tick>,
    /// Commit records whose entry is not stable yet, in log order.
    undecided: VecDeque<(Seq, CommitId)>,
    /// All commit records.
    unfinished: BTreeMap<CommitId, Unfinished>,
    /// No attempt begins before this time.
    closed_until: Tick,
}

/// What the participants of one commit record have yet to confirm.
#[derive(Debug)]
struct Unfinished {
    /// Those whose resolve is not known to be safe, and whether they know the commit timestamp.
    participants: Vec<(PrepareId, bool)>,
    /// When they were first told, and when last. None until the decision is stable (x7).
    told: Option<(Tick, Tick)>,
    /// Answers that wait until a read in every tablet sees the commit (x13). None from then on.
    held: Option<Vec<(RequestId, Answer)>>,
}

impl Unfinished {
    fn tell(&mut self, now: Tick, record: &CommitRecord, effects: &mut Vec<Effect>) {
        self.told = Some((self.told.map_or(now, |(first, _)| first), now));
        for (prepare, _) in &self.participants {
            let (attempt, topic) = (record.attempt.clone(), Topic::Resolve(Decision::Committed(record.ts)));
            effects.push(Effect::Notify(Box::new(Notice { attempt, prepare: prepare.clone(), topic })));
        }
    }

    fn release(&mut self, effects: &mut Vec<Effect>) {
        let held = self.held.take().into_iter().flatten();
        effects.extend(held.map(|(request, answer)| Effect::Reply { request, answer }));
    }
}

impl Home {
    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.unfinished.is_empty()
    }

    /// Takes a commit record that holds once the entry `seq` is stable.
    pub(super) fn add(&mut self, seq: Seq, record: &CommitRecord) {
        let participants = record.prepares.iter().map(|prepare| (prepare.clone(), false)).collect();
        let held = (!mutated!(transaction AckBeforeResolve)).then(Vec::new);
        self.unfinished.insert(record.id(), Unfinished { participants, told: None, held });
        self.undecided.push_back((seq, record.id()));
    }

    /// Where the answer "committed at `ts`" waits, if it has to.
    pub(in crate::tablet) fn held_at(&mut self, ts: Hlc) -> Option<&mut Vec<(RequestId, Answer)>> {
        let later = self.unfinished.range_mut((ts, Token { issued_ms: 0, client: 0, seq: 0 })..);
        later.take_while(|((at, _), _)| *at == ts).find_map(|(_, unfinished)| unfinished.held.as_mut())
    }

    pub(super) fn into_held(self) -> impl Iterator<Item = RequestId> {
        self.unfinished
            .into_values()
            .filter_map(|unfinished| unfinished.held)
            .flatten()
            .map(|(request, _)| request)
    }

    /// A participant has logged the commit at `ts`.
    pub(super) fn note(&mut self, notice: &Notice, ts: Hlc, is_safe: bool, effects: &mut Vec<Effect>) {
        let Some(unfinished) = self.unfinished.get_mut(&(ts, notice.attempt.token)) else { return };
        let participants = &mut unfinished.participants;
        let Some(index) = participants.iter().position(|(prepare, _)| *prepare == notice.prepare) else {
            return;
        };
        if is_safe || mutated!(transaction ForgetBeforeSafe) {
            participants.swap_remove(index);
        } else {
            participants[index].1 = true;
        }
        if participants.iter().all(|(_, knows)| *knows) {
            unfinished.release(effects);
        }
    }
}

/// The arguments of a decision.
pub(super) struct Commit<'a> {
    pub token: Token,
    pub part: &'a Part,
    pub attempt: Option<&'a AttemptId>,
    pub votes: &'a [Vote],
    /// The first of the writes that are sequenced together with it.
    pub group: Option<Seq>,
}

impl Commit<'_> {
    /// The results of the whole transaction, from those of the home's part.
    fn results(&self, own: Vec<OpResult>) -> Vec<OpResult> {
        let others = self.votes.iter().flat_map(|vote| vote.results.iter().cloned());
        let mut all = Vec::new();
        for (index, result) in self.part.indexes.iter().copied().zip(own).chain(others) {
            if index < BATCH_OPS_MAX {
                all.resize(all.len().max(index + 1), OpResult::Done);
                all[index] = result;
            }
        }
        all
    }

    fn record(&self, ts: Hlc) -> Option<CommitRecord> {
        let prepares = self.votes.iter().map(|vote| vote.prepare.clone()).collect();
        Some(CommitRecord { ts, attempt: self.attempt?.clone(), prepares })
    }
}

impl Tablet {
    /// Ends the running attempts and refuses new ones for a while, because the table is about to be dropped.
    pub fn close_home(&mut self, until: Tick) {
        if let Some(home) = self.leader.as_mut().map(|leader| &mut leader.transactions.home) {
            home.running.clear();
            home.closed_until = until;
        }
    }

    pub(super) fn begin_attempt(
        &mut self,
        context: Context<'_>,
        request: &CallRequest,
        token: Token,
    ) -> Result<Answered, Refusal> {
        if self.is_retry(token, request.wall_ms, request.request, request.deadline)? {
            return Ok(Answered::AsWrite);
        }
        self.check_copies(context, Part::SAFE)?;
        if self.holds_writes() || context.now < self.led().transactions.home.closed_until {
            return Err(Refusal::Sealed);
        }
        let leader = self.led();
        let attempt = AttemptId { ts: request.ts, epoch: leader.epoch, token, home: request.call.to.clone() };
        leader.transactions.home.running.insert(attempt.clone(), request.deadline);
        Ok(Answered::Now(Reply::Begun(attempt)))
    }

    pub(super) fn end_attempt(
        &mut self,
        request: &CallRequest,
        attempt: &AttemptId,
    ) -> Result<Answered, Refusal> {
        self.led().transactions.home.running.remove(attempt);
        let is_known = self.is_retry(attempt.token, request.wall_ms, request.request, request.deadline)?;
        Ok(if is_known { Answered::AsWrite } else { Answered::Now(Reply::Done) })
    }

    /// Sequences the home's part as an ordinary write. The transaction commits when that write does.
    pub(super) fn commit(
        &mut self,
        context: Context<'_>,
        request: &CallRequest,
        commit: &Commit<'_>,
        effects: &mut Vec<Effect>,
    ) -> Result<Answered, Refusal> {
        let looks_up = commit.attempt.is_none() || !mutated!(transaction TokenCheckedOnce);
        let answered = if looks_up
            && self.is_retry(commit.token, request.wall_ms, request.request, request.deadline)?
        {
            Answered::AsWrite
        } else {
            self.check_copies(context, commit.part.level)?;
            let ts = self.commit_ts(request, commit)?;
            // An attempt and a parked call end by their own timers.
            if commit.attempt.is_none() && commit.group.is_none() && is_expired(context.now, request.deadline)
            {
                return Err(Refusal::Busy);
            }
            self.append_commit(context, request, commit, ts, effects)?
        };
        let (ts, state) = (self.log.end().ts, &mut self.led().transactions);
        if let Some(attempt) = commit.attempt {
            state.home.running.remove(attempt);
        }
        state.release(request.call.owner, None, ts);
        Ok(answered)
    }

    /// The commit timestamp, if the transaction can commit now.
    fn commit_ts(&mut self, request: &CallRequest, commit: &Commit<'_>) -> Result<Hlc, Refusal> {
        let running = &self.led().transactions.home.running;
        let has_ended = commit.attempt.is_some_and(|attempt| !running.contains_key(attempt));
        if has_ended && !mutated!(transaction EndedAttemptCommits) {
            return Err(Refusal::AttemptEnded);
        }
        if !commit.part.lies_in(&self.range) {
            return Err(Refusal::OutOfRange);
        }
        if self.holds_writes() {
            return Err(if commit.attempt.is_some() { Refusal::Sealed } else { PENDING });
        }
        let prepared = commit.votes.iter().map(|vote| vote.prepare.ts).max().unwrap_or_default();
        if prepared.ms() > request.ts.ms() + CLOCK_OFFSET_MS_MAX {
            return Err(Refusal::ClockOffset);
        }
        let least = if mutated!(transaction CommitBelowPrepare) { Hlc::MIN } else { prepared.next() };
        let ts = self.next_ts(request.ts.max(least));
        self.validate(request, commit.part, ts)?;
        if commit.votes.iter().any(|vote| ts > vote.until) {
            return Err(Refusal::Rejected(Reject::TooLate));
        }
        Ok(ts)
    }

    fn append_commit(
        &mut self,
        context: Context<'_>,
        request: &CallRequest,
        commit: &Commit<'_>,
        ts: Hlc,
        effects: &mut Vec<Effect>,
    ) -> Result<Answered, Refusal> {
        let (part, token) = (commit.part, Some(commit.token));
        let (epoch, level) = (self.led().epoch, self.led().level_for(part.level));
        let when = self.visible_when(level);
        let chain_from = commit.group.filter(|_| when == ApplyWhen::Safe);
        let Sequenced { changes, results } =
            sequence(&part.ops, ts, &self.range, &mut self.recent, &request.evidence, chain_from)
                .map_err(|reject| Refusal::Rejected(part.renumber(reject)))?;
        let seq = self.log.end().pos.seq.next();
        self.recent.note(seq, ts, &changes, when == ApplyWhen::Safe);
        if part.unwritten_proofs().next().is_some() {
            self.led().transactions.exclusion.released = seq;
        }
        let mut write = WriteRecord { token, level, changes, results };
        if let Some(sealer) = &request.sealer {
            write = sealer.seal(&write);
        }
        write.results = commit.results(write.results);
        let (results, record) = (write.results.clone(), commit.record(ts));
        if let Some(record) = &record {
            self.led().transactions.home.add(seq, record);
        }
        let entry = self.next_entry_with(epoch, ts, Payload::Write(write), record);
        let committed = Committed { pos: entry.pos, ts, level, results };
        self.append_write(context, entry, when, commit.group, request.deadline, effects);
        Ok(Answered::After(seq, Wait::Level(committed)))
    }

    /// Tells the participants of the commits that have become stable. The home's rows are visible by then.
    pub(super) fn announce_decisions(&mut self, now: Tick, effects: &mut Vec<Effect>) {
        let stable =
            if mutated!(transaction DecisionBeforeSafe) { self.log.end().pos.seq } else { self.stable() };
        let Some(home) = self.leader.as_mut().map(|leader| &mut leader.transactions.home) else { return };
        while let Some((_, id)) = home.undecided.pop_front_if(|(seq, _)| *seq <= stable) {
            match (self.records.commit(id), home.unfinished.get_mut(&id)) {
                (Some(record), Some(unfinished)) => unfinished.tell(now, record, effects),
                // It was reverted.
                (None, _) | (_, None) => drop(home.unfinished.remove(&id)),
            }
        }
    }

    /// Tells a participant the decision, once that is final.
    pub(super) fn answer_inquiry(&self, notice: Notice, effects: &mut Vec<Effect>) {
        let Some(leader) = &self.leader else { return };
        let (state, attempt) = (&leader.transactions, &notice.attempt);
        let is_later = attempt.epoch > leader.epoch && !mutated!(transaction StaleHomeAnswers);
        let is_running =
            state.home.running.contains_key(attempt) && !mutated!(transaction RunningPresumedAborted);
        let lists = |record: &&CommitRecord| {
            record.attempt == *attempt
                && (record.prepares.contains(&notice.prepare) || mutated!(transaction AnyPrepareCommits))
        };
        let is_undecided = state.home.undecided.iter().any(|(_, (_, token))| *token == attempt.token);
        let decision = match self.records.commits().find(lists) {
            _ if is_later || is_running => return,
            Some(_) if is_undecided => return,
            Some(record) => Decision::Committed(record.ts),
            None if is_undecided && !mutated!(transaction AbortBeforeRevertSafe) => return,
            None if state.unclean > attempt.epoch && !mutated!(transaction HomeLossSilent) => Decision::Lost,
            None => Decision::PresumedAborted,
        };
        effects.push(Effect::Notify(Box::new(Notice { topic: Topic::Resolve(decision), ..notice })));
    }

    /// Ends attempts that took too long, repeats decisions, and deletes the records that nobody needs (x11).
    pub(super) fn tick_home(&mut self, now: Tick, effects: &mut Vec<Effect>) {
        let holds_writes = self.holds_writes();
        let Some(leader) = &mut self.leader else { return };
        let home = &mut leader.transactions.home;
        home.running.retain(|_, until| now < *until);
        for (id, unfinished) in &mut home.unfinished {
            let Some((first, last)) = unfinished.told else { continue };
            // By then every clock has passed the commit timestamp.
            if now.ms_since(first) > CLOCK_OFFSET_MS_MAX {
                unfinished.release(effects);
                unfinished.participants.retain(|_| !mutated!(transaction RecordExpires));
            }
            if now.ms_since(last) >= RECOVERY_EVERY_MS
                && let Some(record) = self.records.commit(*id)
            {
                unfinished.tell(now, record, effects);
            }
        }
        if holds_writes || leader.transfer.is_some() {
            return;
        }
        let finished =
            home.unfinished.extract_if(.., |_, it| it.participants.is_empty() && it.held.is_none());
        let ids: Vec<CommitId> = finished.take(FORGOTTEN_MAX).map(|(id, _)| id).collect();
        if !ids.is_empty() {
            self.append_record(self.next_ts(Hlc::MIN), Record::Forget(ids), effects);
        }
    }
}
