//! The shell of the coordinator. Each try of a commit gets its own, so two with one token may run at once.

use super::faults::{Calm, Style};
use super::mail::{Caller, Event, Question, Request};
use super::plan::LARGE_OPS;
use crate::env::Env;
use ebla_kernel::ids::TableId;
use ebla_kernel::tablet::{Answer, Refusal};
use ebla_kernel::transaction::{Coordinator, Round, Step, Transaction};
use std::collections::BTreeMap;
use std::convert::Infallible;

/// All running coordinators.
#[derive(Debug, Default)]
pub(super) struct Coordinators {
    /// By the number of their round.
    running: BTreeMap<u64, Running>,
    rounds: u64,
}

#[derive(Debug)]
struct Running {
    core: Coordinator<Infallible>,
    client: Caller,
    /// One for each call of the round.
    answers: Vec<Option<Answer>>,
    /// Attempts that met a lock.
    blocked: usize,
}

impl Coordinators {
    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn begin(&mut self, env: &mut Env, client: Caller, transaction: Transaction) {
        let deadline = env.tick().plus_ms(env.rng.between(env.profile.transactions.deadline_ms));
        let is_large = transaction.tables.values().any(|part| part.ops.len() == LARGE_OPS);
        // Some others also have several parts in one tablet.
        let part_ops = if is_large || transaction.token.seq % 4 == 3 { 1 } else { usize::MAX };
        let core = Coordinator::new(transaction, deadline).with_parts_of(part_ops);
        self.step(env, Running { core, client, answers: Vec::new(), blocked: 0 });
    }

    pub(super) fn receive(&mut self, env: &mut Env, round: u64, call: usize, answer: Answer) {
        let Some(running) = self.running.get_mut(&round) else { return };
        running.answers[call].get_or_insert(answer);
        if running.answers.iter().all(Option::is_some) {
            self.end_round(env, round);
        }
    }

    pub(super) fn end_round(&mut self, env: &mut Env, round: u64) {
        let Some(mut running) = self.running.remove(&round) else { return };
        running.check_progress(env);
        if !env.rng.chance(env.profile.transactions.death_pm) {
            self.step(env, running);
        }
    }

    fn step(&mut self, env: &mut Env, mut running: Running) {
        let map = |_: TableId, key: &[u8]| {
            env.directory.routes.iter().find(|route| route.range.contains(key))?.range.end().cloned()
        };
        let answers = running.answers.drain(..).map(|answer| Ok(answer.unwrap_or(Answer::Unknown))).collect();
        let Round { calls, deadline, notices } = match running.core.step(env.tick(), &map, answers) {
            Step::Send(round) => round,
            Step::Pause(deadline) => Round { calls: Vec::new(), deadline, notices: Vec::new() },
            Step::Done(Ok(answer)) => return running.client.respond(env, answer, None),
        };
        self.rounds += 1;
        let (round, timeout_ms) = (self.rounds, deadline.ms_since(env.tick()));
        env.say(|| format!("round {round} for {:?}: {calls:?} {notices:?}", running.client));
        running.answers.resize(calls.len(), None);
        self.running.insert(round, running);
        notices.into_iter().for_each(|notice| Event::Notice(Box::new(notice)).send(env));
        for (call, question) in calls.into_iter().map(Box::new).map(Question::Call).enumerate() {
            Request { caller: Caller::Coordinator { round, call }, question, timeout_ms }.send(env);
        }
        Event::EndOfRound(round).after(env, timeout_ms * 1_000);
    }
}

impl Running {
    /// x16: without faults no call times out, and a batch that has queued behind other batches commits.
    fn check_progress(&mut self, env: &mut Env) {
        let faults = &env.profile.transactions;
        let has = |refusal| self.answers.contains(&Some(Answer::Refused(refusal)));
        // The cluster may still be starting.
        self.blocked =
            if has(Refusal::NotLeader) { 0 } else { self.blocked + usize::from(has(Refusal::Locked)) };
        let starves = faults.styles == [Style::Batch] && self.blocked > 1;
        if faults.calm == Calm::Still && (starves || self.answers.contains(&None)) {
            let detail =
                format!("after {} blocked attempts: {:?} {:?}", self.blocked, self.answers, self.core);
            env.watch.fail("x16 commits make progress", &detail);
        }
    }
}
