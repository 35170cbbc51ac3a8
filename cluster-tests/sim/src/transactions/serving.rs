//! A leader's shell for transactions: it reads evidence before a call, and rows after it.

use super::mail::{Caller, Event, Question, Request};
use crate::env::Env;
use crate::invariants::Observation;
use crate::oracle::Read;
use crate::requests::{READS_MAX, task_delay_us};
use crate::server::{Internal, Server, Timed};
use crate::store::rows_at;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_kernel::sequence::{Evidence, Reject};
use ebla_kernel::tablet::{Answer, CallRequest, Input, Refusal};
use ebla_kernel::transaction::{Check, Found, Method, Notice, Reply, Test, Topic};

/// A request at its leader.
#[derive(Debug)]
pub struct Served {
    request: Request,
    tablet: TabletId,
    epoch: Epoch,
    evidence: Evidence,
    found: Vec<Found>,
    /// How often it has read evidence.
    reads: u32,
}

impl Server {
    /// The tablet of a key and its epoch, if this process serves it, with a lease or without.
    pub(super) fn serving(&self, key: &[u8]) -> Option<(TabletId, Epoch)> {
        let (id, copy) =
            self.run.as_ref()?.copies.iter().find(|(_, copy)| copy.core.range().contains(key))?;
        Some((*id, copy.core.serving()?))
    }

    /// Whether a copy here has a prepare, a commit record or a row lock.
    pub(crate) fn has_open_transactions(&self) -> bool {
        self.run.iter().flat_map(|run| run.copies.values()).any(|copy| {
            let (records, locks) = (copy.core.records(), copy.core.locks());
            records.prepares().len() + records.commits().len() > 0
                || !copy.prepared.is_empty()
                || locks.is_some_and(|locks| !locks.is_empty())
        })
    }

    pub(super) fn take_notice(&mut self, env: &mut Env, notice: Box<Notice>) {
        if let Some((tablet, _)) = self.serving(&notice.to().key) {
            self.timed(env, Timed::Notice(tablet, notice));
        }
    }

    /// Sends a notice of the leader of a tablet.
    pub(crate) fn notify(&self, env: &mut Env, tablet: TabletId, notice: Box<Notice>) {
        let server = self.index;
        env.say(|| format!("server {server} {tablet} sends {notice:?}"));
        if let Topic::Resolve(decision) = notice.topic {
            env.history.decisions.entry(notice.prepare.clone()).or_insert(decision);
        }
        // The home takes this for the word of the present leader (x13).
        if let Topic::Resolved { is_safe: false, .. } = notice.topic
            && let Some((_, epoch)) = self.serving(&notice.prepare.address.key)
        {
            env.observe(&Observation::LeaseHeld { tablet, server, epoch });
        }
        Event::Notice(notice).send(env);
    }

    pub(super) fn take_call(&mut self, env: &mut Env, request: Request) {
        let Some((tablet, epoch)) = self.serving(request.key()) else { return };
        let (evidence, found) = (Evidence::default(), Vec::new());
        self.read_for_call(env, Box::new(Served { request, tablet, epoch, evidence, found, reads: 0 }));
    }

    fn read_for_call(&mut self, env: &mut Env, mut served: Box<Served>) {
        let now = self.now(env);
        if let Question::Call(call) = &served.request.question {
            if let Some(part) = call.method.part() {
                served.reads += 1;
                served.evidence = self.evidence(env, served.tablet, &part.ops);
                served.found = part.checks.iter().map(|check| self.found(env, check)).collect();
                let delay_us = task_delay_us(env);
                return self.after(env, delay_us, Internal::Call(served));
            }
            if let (Method::Reach(_, at), Some(run)) = (&call.method, &mut self.run)
                && run.clock.observe(*at, now).is_err()
            {
                return served.request.caller.respond(env, Answer::Refused(Refusal::ClockOffset), None);
            }
        }
        self.timed(env, Timed::Call(served));
    }

    fn found(&self, env: &Env, check: &Check) -> Found {
        let (store, now) = (&self.disk.store, self.clocks(env).now);
        if let Some(key) = check.span.only_key() {
            return Found::Row(store.newest(key, Hlc::MAX).cloned());
        }
        let rows = rows_at(store.rows(), &check.span, Hlc::MAX);
        let at = if let Test::Unchanged { at, .. } = check.test { at } else { now };
        Found::Range {
            newest: rows.values().map(|version| version.ts).max().unwrap_or_default(),
            is_empty: !rows.values().any(|version| version.is_live(now)),
            expires_ms: rows.values().filter(|row| row.is_live(at)).filter_map(|row| row.expires_ms).min(),
        }
    }

    /// Hands a request to its core, with a fresh timestamp.
    pub(crate) fn call_core(&mut self, env: &mut Env, mut served: Box<Served>, ts: Hlc) {
        let (tablet, wall_ms) = (served.tablet, self.tokens_ms(env));
        if self.serving(served.request.key()) != Some((tablet, served.epoch)) {
            return served.request.caller.respond(env, Answer::Refused(Refusal::NotLeader), None);
        }
        let deadline = self.now(env).plus_ms(served.request.timeout_ms);
        let Some(run) = &mut self.run else { return };
        let request = run.next_request;
        run.next_request = request.next();
        let input = match &mut served.request.question {
            Question::Outcome(_, token) => {
                Input::GetOutcome { request, token: *token, wall_ms, ts, deadline }
            }
            Question::Call(call) => {
                if let Method::Reach(span, at) = &mut call.method {
                    *span = span.intersect(run.copies[&tablet].core.range()).expect("it has the first key");
                    *at = if *at == Hlc::MIN { ts } else { *at };
                }
                if let Method::Lock(locks) = &mut call.method
                    && let Caller::Client(_) = served.request.caller
                {
                    let range = run.copies[&tablet].core.range();
                    locks[0].span = locks[0].span.intersect(range).expect("it has the first key");
                }
                let (call, evidence, found) = (*call.clone(), served.evidence.clone(), served.found.clone());
                let sealer = None;
                Input::Call(Box::new(CallRequest {
                    request,
                    call,
                    evidence,
                    found,
                    ts,
                    wall_ms,
                    deadline,
                    sealer,
                    issues_grants: true,
                }))
            }
        };
        run.calls.insert(request, served);
        self.step(env, tablet, input);
    }

    /// Passes a core's answer on. Rows come with it only under the lease.
    pub(crate) fn answer_call(&mut self, env: &mut Env, served: Box<Served>, answer: Answer) {
        if answer == Answer::Refused(Refusal::Rejected(Reject::ReadAgain)) && served.reads < READS_MAX {
            return self.read_for_call(env, served);
        }
        let wanted = rows_wanted(&served.request.question, &answer);
        let read = wanted.filter(|_| self.leads(env.now_us, served.tablet)).map(|(span, at)| Read {
            rows: rows_at(self.disk.store.rows(), span, at),
            span: span.clone(),
            at,
            epoch: served.epoch,
            is_locked: answer != Answer::Reached,
        });
        served.request.caller.respond(env, answer, read);
    }
}

/// The span that the caller reads after this answer, and at which timestamp.
fn rows_wanted<'a>(question: &'a Question, answer: &Answer) -> Option<(&'a KeyRange, Hlc)> {
    let Question::Call(call) = question else { return None };
    if let (Method::Reach(span, at), Answer::Reached) = (&call.method, answer) {
        return Some((span, *at));
    }
    let (Method::Lock(locks), Answer::Transaction(reply)) = (&call.method, answer) else { return None };
    let Reply::Locked { ts, .. } = **reply else { return None };
    Some((&locks.first()?.span, ts))
}
