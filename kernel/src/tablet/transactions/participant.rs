//! A participant of a transaction: its prepare, and how that is resolved.

use super::calls::Answered;
use crate::entry::WriteRecord;
use crate::hlc::Hlc;
use crate::ids::Tick;
use crate::limits::{BATCH_OPS_MAX, CLOCK_OFFSET_MS_MAX};
use crate::mutated;
use crate::op::{Body, Change};
use crate::range::RangeSet;
use crate::sequence::{Sequenced, sequence};
use crate::tablet::leader::Wait;
use crate::tablet::{CallRequest, Context, Effect, Refusal, Tablet};
use crate::transaction::limits::{PARTS_AT_ONCE, PREPARES_MAX, RECOVERY_EVERY_MS};
use crate::transaction::{AttemptId, Decision, Notice, Part, Prepare, PrepareId, Record, Reply, Topic, Vote};
use std::sync::Arc;

/// Which prepares have been open for long enough to ask their home.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    due: Tick,
    /// Those up to this timestamp have been asked about. They are *in doubt*.
    asked: Hlc,
    /// Those up to this one are asked about next.
    next: Hlc,
}

impl Inquiries {
    /// Of a leader whose log ends at `ts`. It asks at once about the prepares of earlier leaders.
    pub(super) fn after(ts: Hlc) -> Self {
        Self { next: ts, ..Self::default() }
    }
}

impl Tablet {
    pub(super) fn prepare(
        &mut self,
        context: Context<'_>,
        request: &CallRequest,
        attempt: &AttemptId,
        part: &Part,
        effects: &mut Vec<Effect>,
    ) -> Result<Answered, Refusal> {
        self.check_prepare(context, request, attempt, part)?;
        let (ts, epoch, level) =
            (self.next_ts(request.ts), self.led().epoch, self.led().level_for(part.level));
        let until = self.validate(request, part, ts)?;
        let Sequenced { changes, results } =
            sequence(&part.ops, ts, &self.range, &mut self.recent, &request.evidence, None)
                .map_err(|reject| Refusal::Rejected(part.renumber(reject)))?;
        // A counter keeps the expiry that it had.
        let has_ttl =
            |change: &Change| matches!(change, Change::Put { body: Body::Value(_), expires_ms: Some(_), .. });
        let with_ttl =
            (0..).zip(&changes).filter_map(|(index, change)| has_ttl(change).then_some(index)).collect();
        let mut write = WriteRecord { token: None, level, changes, results };
        if let Some(sealer) = &request.sealer {
            write = sealer.seal(&write);
        }
        let id = PrepareId { ts, epoch, address: request.call.to.clone() };
        let (attempt, owner) = (attempt.clone(), request.call.owner);
        let prepare = Prepare {
            id: id.clone(),
            attempt,
            owner,
            reads: reads_of(part),
            changes: write.changes,
            with_ttl,
        };
        self.led().transactions.keep_proven(ts, owner, part);
        self.append_record(ts, Record::Prepare(Box::new(prepare)), effects);
        // The home logs only the results of one batch.
        let results =
            part.indexes.iter().copied().zip(write.results).filter(|(index, _)| *index < BATCH_OPS_MAX);
        let (seq, results) = (self.log.end().pos.seq, results.collect());
        let vote = Reply::Prepared(Vote { prepare: id, seq, until, results });
        if mutated!(transaction VoteBeforeSafe) {
            return Ok(Answered::Now(vote));
        }
        Ok(Answered::After(seq, Wait::Stable(level, vote.into())))
    }

    fn check_prepare(
        &mut self,
        context: Context<'_>,
        request: &CallRequest,
        attempt: &AttemptId,
        part: &Part,
    ) -> Result<(), Refusal> {
        self.check_copies(context, part.level)?;
        if self.led().sealing.is_some() || self.seals.sealed().is_some() {
            return Err(Refusal::Sealed);
        }
        if self.records.prepares().len() >= PREPARES_MAX || self.would_starve_a_write(context.now, part) {
            return Err(Refusal::Busy);
        }
        if attempt.ts.ms() > request.ts.ms() + CLOCK_OFFSET_MS_MAX {
            return Err(Refusal::ClockOffset);
        }
        Ok(())
    }

    /// Takes the decision on a prepare, and confirms a commit to the home.
    pub(super) fn resolve(
        &mut self,
        context: Context<'_>,
        notice: Notice,
        decision: Decision,
        fresh: Hlc,
        effects: &mut Vec<Effect>,
    ) {
        let id = &notice.prepare;
        if id.epoch > self.led().epoch && !mutated!(transaction StaleParticipantAnswers) {
            return;
        }
        if let Some(prepare) = self.records.prepare(id.ts).filter(|prepare| prepare.id == *id).cloned() {
            if self.defers(&prepare, decision) {
                if let (Decision::Committed(ts), true) = (decision, mutated!(transaction DeferredConfirmed)) {
                    let topic = Topic::Resolved { ts, is_safe: true };
                    effects.push(Effect::Notify(Box::new(Notice { topic, ..notice })));
                }
                return;
            }
            // An unclean election here may have lost a resolve, after which the home deleted its record.
            let is_suspect =
                self.led().transactions.unclean > id.epoch && !mutated!(transaction OwnLossSilent);
            let is_lost = decision == Decision::Lost || (decision == Decision::PresumedAborted && is_suspect);
            if is_lost && !prepare.changes.is_empty() {
                let then = Box::new(Notice { topic: Topic::Resolve(Decision::Aborted), ..notice });
                effects.push(Effect::RecordLoss { prepare, then });
                return;
            }
            let committed = if let Decision::Committed(ts) = decision { Some(ts) } else { None };
            self.append_resolve(&prepare, committed, fresh, effects);
        }
        let Decision::Committed(ts) = decision else { return };
        let is_safe = self.records.resolving().all(|(prepare, _)| prepare.id != *id);
        // A successor may lack the resolve. Its clock must have passed the commit timestamp when it begins (x13).
        let later = Context { now: context.now.plus_ms(CLOCK_OFFSET_MS_MAX), ..context };
        if is_safe || self.led().holds_lease(later) || mutated!(transaction ResolveWithoutLease) {
            effects
                .push(Effect::Notify(Box::new(Notice { topic: Topic::Resolved { ts, is_safe }, ..notice })));
        }
    }

    /// Whether a committed prepare waits for its turn. To the protocol, that is a notice that arrives late.
    fn defers(&mut self, prepare: &Prepare, decision: Decision) -> bool {
        if let Decision::Committed(ts) = decision
            && !self.may_resolve(&prepare.attempt)
        {
            self.led().transactions.deferred.insert(prepare.id.ts, ts);
        }
        self.led().transactions.deferred.contains_key(&prepare.id.ts)
    }

    /// Below D, a degraded table has no stable entries to wait for.
    fn may_resolve(&mut self, attempt: &AttemptId) -> bool {
        let in_flight = self.records.resolving().filter(|(prepare, _)| prepare.attempt == *attempt).count();
        in_flight < PARTS_AT_ONCE || self.led().is_below_min()
    }

    /// Resolves the committed prepares whose turn has come.
    pub(super) fn resolve_deferred(&mut self, effects: &mut Vec<Effect>) {
        for (id, ts) in std::mem::take(&mut self.led().transactions.deferred) {
            if let Some(prepare) = self.records.prepare(id).cloned()
                && !self.defers(&prepare, Decision::Committed(ts))
            {
                self.append_resolve(&prepare, Some(ts), Hlc::MIN, effects);
            }
        }
    }

    fn append_resolve(
        &mut self,
        prepare: &Prepare,
        committed: Option<Hlc>,
        fresh: Hlc,
        effects: &mut Vec<Effect>,
    ) {
        let above = committed.filter(|_| !mutated!(transaction ResolveBelowCommit)).unwrap_or_default();
        let ts = self.next_ts(fresh.max(above.next()));
        let changes = committed.map(|at| prepare.changes_at(at)).unwrap_or_default();
        if let Some(at) = committed {
            self.recent.note(self.log.end().pos.seq.next(), at, &changes, false);
        }
        let record =
            Record::Resolve { prepare: prepare.id.ts, token: prepare.attempt.token, committed, changes };
        self.append_record(ts, record, effects);
        let state = &mut self.led().transactions;
        state.should_wake = true;
        state.exclusion.resolve(prepare.id.ts, committed);
        if committed.is_some_and(|at| state.release(prepare.owner, None, at)) && self.led().transfer.is_some()
        {
            self.append_handover(effects);
        }
    }

    /// Asks the homes about the prepares that have been open since the last time (x11).
    pub(super) fn inquire(&mut self, now: Tick, effects: &mut Vec<Effect>) {
        let (next, inquiries) = (self.log.end().ts, &mut self.led().transactions.inquiries);
        if now < inquiries.due || mutated!(transaction NoInquiry) {
            return;
        }
        *inquiries = Inquiries { due: now.plus_ms(RECOVERY_EVERY_MS), asked: inquiries.next, next };
        for prepare in self.in_doubt() {
            let (attempt, prepare) = (prepare.attempt.clone(), prepare.id.clone());
            effects.push(Effect::Notify(Box::new(Notice { attempt, prepare, topic: Topic::Inquire })));
        }
    }

    pub(in crate::tablet) fn in_doubt(&self) -> impl Iterator<Item = &Arc<Prepare>> {
        self.records.prepares().take_while(|prepare| self.is_in_doubt(prepare.id.ts))
    }

    pub(super) fn is_in_doubt(&self, prepare: Hlc) -> bool {
        self.leader.as_ref().is_some_and(|leader| prepare <= leader.transactions.inquiries.asked)
    }
}

/// The spans that must not change, beside those that the part changes itself (x5), and those of its locks (n14).
fn reads_of(part: &Part) -> RangeSet {
    let checked =
        part.reads().filter(|_| !mutated!(transaction ReadsUnlocked)).map(|check| check.span.clone());
    let emptied = part.ops.iter().filter(|op| op.action.key().is_none()).map(|op| op.action.span());
    let locked = part.unwritten_proofs().map(|(span, _)| span.clone());
    RangeSet::new(checked.chain(emptied).chain(locked).collect())
}
