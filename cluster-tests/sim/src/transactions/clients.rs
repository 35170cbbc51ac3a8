//! The clients of transactions. Each reads and locks span by span, commits, and asks until it knows the outcome.

use super::faults::Calm;
use super::mail::{Caller, Event, Question, Request, TABLE};
use super::plan::Plan;
use crate::clock::WallClock;
use crate::env::Env;
use crate::oracle::{Outcome, Read, Submitted};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::mutated;
use ebla_kernel::op::{Condition, Token};
use ebla_kernel::tablet::{Answer, Refusal};
use ebla_kernel::transaction::limits::LOCK_RENEW_MS;
use ebla_kernel::transaction::{
    Address, Call, Check, DeadlockDetector, Grant, Lock, Method, Owner, Reply, Test, Transaction,
};
use std::collections::BTreeMap;

/// Failed requests after which a client gives its transaction up.
const FAILURES_MAX: u32 = 20;
/// How long a leader may take for a client's request.
const TIMEOUT_MS: u64 = 1_000;

/// All running transactions.
#[derive(Debug, Default)]
pub(super) struct Clients {
    /// By the number of their wait. A response to an earlier wait finds none.
    waiting: BTreeMap<u64, Client>,
    waits: u64,
}

#[derive(Debug)]
struct Client {
    owner: Owner,
    began_us: u64,
    plan: Plan,
    reads: Vec<Read>,
    detector: DeadlockDetector,
    commit: Option<Commit>,
    failures: u32,
}

/// A commit that was sent.
#[derive(Debug)]
pub(super) struct Commit {
    pub token: Token,
    pub sent_us: u64,
    /// An answer was lost, so a refusal says nothing of the earlier try (x14).
    is_in_doubt: bool,
}

/// What a client does after a response.
enum Next {
    Continue,
    Retry,
    End,
}

impl Clients {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn committing(&self, wait: u64) -> Option<&Commit> {
        self.waiting.get(&wait)?.commit.as_ref()
    }

    pub(super) fn begin(&mut self, env: &mut Env) {
        let styles = env.profile.transactions.styles;
        let Some(style) = styles.get(env.rng.index(styles.len())) else { return };
        let client = Client {
            owner: Owner { began_ms: env.now_us / 1_000, id: self.waits },
            began_us: env.now_us,
            plan: Plan::draw(env, *style),
            reads: Vec::new(),
            detector: DeadlockDetector::default(),
            commit: None,
            failures: 0,
        };
        self.send(env, client);
    }

    pub(super) fn renew(&self, env: &mut Env) {
        for client in self.waiting.values() {
            // As after a cancel request, it does not wait for the outcome of its commit (n14).
            let gives_up = client.plan.proves && client.commit.is_some();
            client.tell_locks(env, &if gives_up { Method::Unlock(None) } else { Method::Renew(None) });
        }
        Event::Renew.after(env, LOCK_RENEW_MS * 1_000);
    }

    pub(super) fn resume(&mut self, env: &mut Env, wait: u64) {
        if let Some(client) = self.waiting.remove(&wait) {
            self.send(env, client);
        }
    }

    pub(super) fn receive(&mut self, env: &mut Env, wait: u64, answer: Answer, read: Option<Read>) {
        let Some(mut client) = self.waiting.remove(&wait) else { return };
        if env.rng.chance(env.profile.transactions.death_pm) {
            return think(env);
        }
        match client.take(env, answer, read) {
            Next::Continue => self.send(env, client),
            Next::Retry if client.failures < FAILURES_MAX => {
                client.failures += 1;
                let pause_us = env.rng.below(20_000 * u64::from(client.failures));
                Event::Resume(self.wait(client)).after(env, pause_us);
            }
            Next::Retry | Next::End => {
                client.tell_locks(env, &Method::Unlock(None));
                think(env);
            }
        }
    }

    fn send(&mut self, env: &mut Env, mut client: Client) {
        client.send(env, Caller::Client(self.waits));
        let caller = Caller::Client(self.wait(client));
        if env.profile.transactions.calm == Calm::Faulty {
            let patience_us = env.rng.between(env.profile.patience_us);
            Event::Response(caller, Answer::Unknown, None).after(env, patience_us);
        }
    }

    fn wait(&mut self, client: Client) -> u64 {
        self.waiting.insert(self.waits, client);
        self.waits += 1;
        self.waits - 1
    }
}

fn think(env: &mut Env) {
    let pause_us = env.rng.between(env.profile.transactions.think_us);
    Event::Begin.after(env, pause_us);
}

impl Client {
    fn send(&mut self, env: &mut Env, caller: Caller) {
        if let Some((span, mode)) = self.plan.reads.last() {
            let method = match *mode {
                Some(mode) => Method::Lock(vec![Lock { span: span.clone(), mode }]),
                None if self.plan.proves && mutated!(transaction SnapshotBelowLock) => {
                    Method::Reach(span.clone(), Hlc::MIN)
                }
                None => Method::Reach(span.clone(), self.reads.first().map_or(Hlc::MIN, |read| read.at)),
            };
            return self.call(env, caller, span.start(), method);
        }
        let part = self.plan.part.clone();
        let token = match &self.commit {
            Some(commit) if env.rng.chance(500) => {
                let question = Question::Outcome(part.key(), commit.token);
                return Request { caller, question, timeout_ms: TIMEOUT_MS }.send(env);
            }
            Some(commit) => commit.token,
            None => self.submit(env),
        };
        let owner = if self.has_locks() { self.owner } else { Owner::coordinator(self.owner.id) };
        Event::Commit(caller, Transaction { token, owner, tables: [(TABLE, part)].into() }).send(env);
    }

    /// Names the transaction, and enters it in the history.
    fn submit(&mut self, env: &mut Env) -> Token {
        let issued_ms = WallClock::default().ms(env.now_us);
        let token = Token { issued_ms, client: u128::MAX, seq: self.owner.id };
        let (part, reads) = (self.plan.part.clone(), self.reads.clone());
        let submitted = Submitted { began_us: self.began_us, reads, part, ended: None, validated_us: None };
        env.say(|| format!("transaction {token} commits {submitted:?}"));
        env.history.transactions.insert(token, submitted);
        self.commit = Some(Commit { token, sent_us: env.now_us, is_in_doubt: false });
        token
    }

    fn take(&mut self, env: &mut Env, answer: Answer, read: Option<Read>) -> Next {
        let keeps_locks = self.has_locks() && env.profile.transactions.calm > Calm::Faulty;
        if let Some(commit) = &mut self.commit {
            if keeps_locks && answer == Answer::Refused(Refusal::Conflict) {
                env.watch.fail("x17 locked rows do not conflict", &commit.token.to_string());
            }
            return commit.take(env, answer);
        }
        if let Some(read) = read {
            if let (Answer::Transaction(reply), true) = (&answer, self.plan.proves)
                && let Reply::Locked { grants, unlocked, .. } = &**reply
            {
                // A statement would run again (n6).
                if self.reads.iter().any(|earlier| !earlier.is_locked && earlier.at < *unlocked) {
                    return Next::End;
                }
                let proof = |grant: &Grant| Check {
                    span: read.span.clone(),
                    test: Test::Granted(*grant),
                    index: None,
                };
                self.plan.part.checks.extend(grants.iter().map(proof));
            }
            self.note(env, read);
            return Next::Continue;
        }
        let Answer::Transaction(reply) = answer else { return Next::Retry };
        let Reply::Waiting(owners) = *reply else { return Next::Retry };
        if self.detector.is_victim(owners.contains(&self.owner)) {
            return Next::End;
        }
        self.tell_locks(env, &Method::Renew(Some(owners)));
        Next::Continue
    }

    /// Adds a read to the read set. The rest of its span lies in later tablets.
    fn note(&mut self, env: &mut Env, read: Read) {
        let (span, mode) = self.plan.reads.pop().expect("it was asked for");
        let row = read.span.only_key().and_then(|key| read.rows.get(key));
        let test = match row.filter(|version| version.is_live(read.at)) {
            Some(version) if read.is_locked || env.rng.chance(500) => {
                Test::Holds(Condition::TsIs(version.ts))
            }
            None if read.is_locked && !(self.plan.proves && read.span.only_key().is_none()) => {
                Test::Holds(Condition::Absent)
            }
            Some(_) | None => Test::Unchanged { at: read.at, epoch: read.epoch },
        };
        self.plan.part.checks.push(Check { span: read.span.clone(), test, index: None });
        self.plan.reads.extend(span.without(&read.span).map(|rest| (rest, mode)));
        self.reads.push(read);
        self.detector = DeadlockDetector::default();
        self.tell_locks(env, &Method::Renew(Some(Vec::new())));
    }

    fn has_locks(&self) -> bool {
        self.reads.iter().any(|read| read.is_locked)
    }

    /// Calls the leaders of the locks that it holds or waits for.
    fn tell_locks(&self, env: &mut Env, method: &Method) {
        let wanted = self.plan.reads.last().filter(|(_, mode)| mode.is_some()).map(|(span, _)| span);
        for span in self.reads.iter().filter(|read| read.is_locked).map(|read| &read.span).chain(wanted) {
            self.call(env, Caller::Nobody, span.start(), method.clone());
        }
    }

    fn call(&self, env: &mut Env, caller: Caller, key: &Bytes, method: Method) {
        let call = Call { to: Address { table: TABLE, key: key.clone() }, owner: self.owner, method };
        Request { caller, question: Question::Call(Box::new(call)), timeout_ms: TIMEOUT_MS }.send(env);
    }
}

impl Commit {
    fn take(&mut self, env: &mut Env, answer: Answer) -> Next {
        let submitted = env.history.transactions.get_mut(&self.token).expect("it was submitted");
        if submitted.part.ops.is_empty() {
            submitted.validated_us = matches!(answer, Answer::Transaction(_)).then_some(env.now_us);
            return Next::End;
        }
        let outcome = match answer {
            Answer::Committed(committed) => Outcome::Committed(committed),
            Answer::Reverted | Answer::Refused(Refusal::TokenFenced) => Outcome::Reverted,
            Answer::Refused(Refusal::TokenTooOld) if self.is_in_doubt => Outcome::TokenTooOld,
            Answer::Refused(_) if !self.is_in_doubt => Outcome::Reverted,
            Answer::Refused(_) | Answer::Unknown | Answer::Reached | Answer::Transaction(_) => {
                self.is_in_doubt = !mutated!(transaction RefusalAfterLostAnswer);
                return Next::Retry;
            }
        };
        submitted.ended = Some((env.now_us, outcome));
        Next::End
    }
}
