//! The commands of the tablet scripts for transactions.
//!
//! `tx 7 …` is about the transaction with token 7 and lock owner 7. Its other tablet is imagined.
//!
//! ```text
//! tx 7 begin q1
//! tx 7 commit q1 OPS [read=k]    with one vote, if it has begun; k was absent at the start of epoch 1
//! tx 7 prepare q1 OPS [read=k] [sealed=yes]
//! tx 8 prepare q1 OPS of=7       a further part of transaction 7
//! tx 7 lock q1 k | unlock q1 | reach q1 k        the key * stands for the whole tablet
//! tx 7 commit q1 OPS held=k      with the first grant of its lock on k; the same for a prepare
//! tx 7 inquire | resolved [safe]                 notices to the home
//! tx 7 committed | aborted | lost                notices to the participant
//! ```

use super::tablet::{Blackening, Copy, WALL_MS, parse_op};
use super::words::{Words, number};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, RequestId, Seq, TableId};
use ebla_kernel::op::Token;
use ebla_kernel::range::KeyRange;
use ebla_kernel::sealing::Sealer;
use ebla_kernel::tablet::{Answer, CallRequest, Effect, Input};
use ebla_kernel::transaction::{
    Address, AttemptId, Call, Check, Decision, Found, Grant, Lock, Method, Mode, Notice, Owner, Part,
    PrepareId, Reply, Test, Topic, Vote,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// When each transaction began or was prepared, and when it committed.
#[derive(Default)]
pub struct Transactions {
    began: BTreeMap<u64, Hlc>,
    committed: BTreeMap<u64, Hlc>,
    /// The transaction and the key of each call for a lock, and the first grant of those.
    asked: BTreeMap<RequestId, (u64, String)>,
    grants: BTreeMap<(u64, String), Grant>,
}

impl Transactions {
    pub(super) fn note(&mut self, effect: &Effect) {
        if let Effect::Reply { request, answer: Answer::Transaction(reply) } = effect
            && let Reply::Locked { grants, .. } = &**reply
        {
            self.grants.entry(self.asked[request].clone()).or_insert(grants[0]);
        }
    }

    pub(super) fn input(&mut self, copy: &Copy, rest: &str, ts: Hlc) -> Input {
        let words = Words::of(rest, &["read", "sealed", "of", "held"]);
        let (id, verb) = (number(words.plain.first()).expect("a transaction"), words.plain[1]);
        match verb {
            "begin" | "prepare" => drop(self.began.insert(id, ts)),
            "commit" | "committed" => drop(self.committed.entry(id).or_insert(ts)),
            "lock" => drop(self.asked.insert(request(&words), (id, words.plain[3].to_owned()))),
            _ => {}
        }
        let topic = match verb {
            "inquire" => Topic::Inquire,
            "resolved" => Topic::Resolved { ts: self.committed[&id], is_safe: words.plain.len() > 2 },
            "committed" => Topic::Resolve(Decision::Committed(self.committed[&id])),
            "aborted" => Topic::Resolve(Decision::PresumedAborted),
            "lost" => Topic::Resolve(Decision::Lost),
            _ => return self.call(copy, id, &words, ts),
        };
        let (attempt, prepare) = self.names(id).expect("it has begun");
        Input::Notice { notice: Box::new(Notice { attempt, prepare, topic }), ts }
    }

    fn names(&self, id: u64) -> Option<(AttemptId, PrepareId)> {
        let (ts, epoch) = (*self.began.get(&id)?, Epoch(1));
        Some((
            AttemptId { ts, epoch, token: token(id), home: address() },
            PrepareId { ts, epoch, address: address() },
        ))
    }

    fn call(&self, copy: &Copy, id: u64, words: &Words<'_>, ts: Hlc) -> Input {
        let (attempt, prepare) = self.names(number(words.named.get("of")).unwrap_or(id)).unzip();
        let span = || span_of(words.plain[3]);
        let proof = words.named.get("held").map(|key| {
            let test = Test::Granted(self.grants[&(id, (*key).to_owned())]);
            Check { span: span_of(key), test, index: None }
        });
        let part = || {
            let mut part = part(words);
            part.checks.extend(proof.clone());
            part
        };
        let vote = |prepare| Vote { prepare, seq: Seq(1), until: Hlc::MAX, results: Vec::new() };
        let votes = prepare.map(vote).into_iter().collect();
        let method = match words.plain[1] {
            "begin" => Method::Begin(token(id)),
            "prepare" => Method::Prepare(attempt.expect("it has begun"), part()),
            "commit" => Method::Commit { token: token(id), part: part(), attempt, votes },
            "lock" => Method::Lock(vec![Lock { span: span(), mode: Mode::Update }]),
            "unlock" => Method::Unlock(None),
            "reach" => Method::Reach(span(), ts),
            verb => panic!("unknown command {verb}"),
        };
        Input::Call(Box::new(CallRequest {
            request: request(words),
            evidence: copy.evidence(method.part().map_or(&[], |part| &part.ops), None),
            found: words
                .named
                .get("read")
                .iter()
                .map(|key| Found::Row(copy.rows().remove(key.as_bytes())))
                .chain(proof.iter().map(|_| Found::Row(None)))
                .collect(),
            call: Call { to: address(), owner: Owner { began_ms: id, id }, method },
            ts,
            wall_ms: ts.ms(),
            deadline: copy.now.plus_ms(2_000),
            sealer: words.named.contains_key("sealed").then(|| Sealer(Arc::new(Blackening))),
            issues_grants: true,
        }))
    }
}

fn request(words: &Words<'_>) -> RequestId {
    RequestId(number(words.plain.get(2)).expect("a request"))
}

fn span_of(key: &str) -> KeyRange {
    if key == "*" {
        return KeyRange::new("a".into(), Some("z".into())).expect("a range");
    }
    KeyRange::only(key.as_bytes())
}

fn part(words: &Words<'_>) -> Part {
    let mut part = Part::new(Part::SAFE);
    words.plain[3..]
        .join(" ")
        .split(',')
        .enumerate()
        .for_each(|(index, op)| part.push(index, parse_op(op.trim())));
    let test = Test::Unchanged { at: Hlc::new(WALL_MS, 0), epoch: Epoch(1) };
    let read = |key: &&str| Check { span: KeyRange::only(key.as_bytes()), test, index: None };
    part.checks.extend(words.named.get("read").map(read));
    part
}

fn token(seq: u64) -> Token {
    Token { issued_ms: WALL_MS, client: 1, seq }
}

fn address() -> Address {
    Address { table: TableId(1), key: "k".into() }
}
