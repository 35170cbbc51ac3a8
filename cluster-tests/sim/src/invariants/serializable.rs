//! I22: committed transactions, writes and gets have one order that agrees with real time.
//!
//! The graph of their dependencies must have no cycle. A writer follows the writer and the readers of the version that
//! it replaces, a reader follows the writer of what it saw, and all follow what had ended before they began. A write at
//! level `leader` may overtake a pending one, so neither its end nor a get of it counts.

use super::{End, Invariant, key_of};
use crate::oracle::{Asked, Outcome, Submitted, writer};
use bytes::Bytes;
use ebla_kernel::entry::Payload;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{AckLevel, Token};
use std::collections::{BTreeMap, BTreeSet};

/// Nothing to remember.
#[derive(Debug)]
pub struct Serializable;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Node {
    /// A write or a transaction.
    Named(Token),
    /// A get, by its number in the history.
    Get(usize),
    /// A moment of real time, in microseconds. Moments keep the number of edges linear.
    Moment(u64),
}

/// The writers of one row.
type Writers = BTreeMap<Hlc, Token>;

#[derive(Default)]
struct Graph {
    successors: BTreeMap<Node, Vec<Node>>,
    moments: BTreeSet<u64>,
}

impl Invariant for Serializable {
    fn name(&self) -> &'static str {
        "I22 transactions are strictly serializable"
    }

    fn finish(&self, end: &End<'_>) -> Result<(), String> {
        if !end.owes_transactions() {
            return Ok(());
        }
        let mut rows: BTreeMap<&Bytes, Writers> = BTreeMap::new();
        let (mut times, mut weak) = (BTreeMap::new(), BTreeSet::new());
        let writes =
            end.standing().flat_map(|(range, entry)| entry.writes().map(move |own| (range, entry, own)));
        for (range, entry, own) in writes {
            let Some(token) = own.token.or(writer(entry)) else { continue };
            times.insert(token, own.ts);
            if matches!(&entry.payload, Payload::Write(write) if write.level == AckLevel::Leader) {
                weak.insert(token);
            }
            for key in own.changes.iter().filter_map(key_of).filter(|key| range.contains(key)) {
                rows.entry(key).or_default().insert(own.ts, token);
            }
        }
        let mut graph = Graph::default();
        rows.values().for_each(|writers| graph.chain(writers.values().copied().map(Node::Named)));
        for (token, submitted) in &end.history.transactions {
            if times.contains_key(token) || submitted.validated_us.is_some() {
                graph.add_transaction(&rows, *token, submitted, times.get(token).copied())?;
            }
        }
        for (number, operation) in end.history.operations.iter().enumerate() {
            let Some((ended_us, outcome)) = &operation.ended else { continue };
            if let (Asked::Write { token, .. }, Outcome::Committed(committed)) = (&operation.asked, outcome) {
                let ended_us = (committed.level != AckLevel::Leader).then_some(*ended_us);
                graph.add_interval(Node::Named(*token), operation.invoked_us, ended_us);
            }
            if let (Asked::Get { key }, Outcome::Row { version, .. }) = (&operation.asked, outcome)
                && let Some(writers) = rows.get(key)
                && version
                    .as_ref()
                    .is_none_or(|seen| writers.get(&seen.ts).is_some_and(|it| !weak.contains(it)))
            {
                graph.add_read(Node::Get(number), writers, version.as_ref().map_or(Hlc::MIN, |seen| seen.ts));
                graph.add_interval(Node::Get(number), operation.invoked_us, Some(*ended_us));
            }
        }
        graph.cycle().map_or(Ok(()), |cycle| Err(format!("each comes before the next: {cycle:?}")))
    }
}

impl Graph {
    /// Each node comes before the next.
    fn chain(&mut self, nodes: impl IntoIterator<Item = Node>) {
        let mut last = None;
        for node in nodes {
            if let Some(before) = last.replace(node).filter(|before| *before != node) {
                self.successors.entry(before).or_default().push(node);
            }
        }
    }

    /// A reader has seen a row as it was at `ts`.
    fn add_read(&mut self, reader: Node, writers: &Writers, ts: Hlc) {
        let node = |(_, token): (&Hlc, &Token)| Node::Named(*token);
        let (seen, next) = (writers.range(..=ts).next_back(), writers.range(ts.next()..).next());
        self.chain([seen.map(node), Some(reader), next.map(node)].into_iter().flatten());
    }

    fn add_interval(&mut self, node: Node, began_us: u64, ended_us: Option<u64>) {
        // An end does not come before a beginning at the same moment.
        let after_us = ended_us.map(|us| us + 1);
        self.moments.extend(after_us.into_iter().chain([began_us]));
        self.chain([Node::Moment(began_us), node].into_iter().chain(after_us.map(Node::Moment)));
    }

    /// One with writes has read the rows below its commit timestamp, as I21 checks.
    fn add_transaction(
        &mut self,
        rows: &BTreeMap<&Bytes, Writers>,
        token: Token,
        submitted: &Submitted,
        ts: Option<Hlc>,
    ) -> Result<(), String> {
        self.add_interval(Node::Named(token), submitted.began_us, submitted.committed_us());
        for read in &submitted.reads {
            for (key, writers) in rows.iter().filter(|(key, _)| read.span.contains(key)) {
                let seen = read.rows.get(*key).map(|version| version.ts);
                if seen.is_some_and(|seen| !writers.contains_key(&seen)) {
                    return Err(format!("a lost write was read by {token}: {read:?}"));
                }
                self.add_read(Node::Named(token), writers, ts.map(Hlc::prev).or(seen).unwrap_or_default());
            }
        }
        Ok(())
    }

    /// A cycle without its moments, by depth-first search.
    fn cycle(mut self) -> Option<Vec<Node>> {
        let moments = std::mem::take(&mut self.moments);
        self.chain(moments.into_iter().map(Node::Moment));
        let (mut path, mut depths) = (Vec::new(), BTreeMap::new());
        while let Some(&node) = path.last().or(self.successors.keys().next()) {
            if path.is_empty() {
                path.push(node);
            }
            depths.insert(node, path.len() - 1);
            let Some(next) = self.successors.get_mut(&node).and_then(Vec::pop) else {
                self.successors.remove(&node);
                depths.remove(&node);
                path.pop();
                continue;
            };
            if let Some(&depth) = depths.get(&next) {
                return Some(path.drain(depth..).filter(|node| !matches!(node, Node::Moment(_))).collect());
            }
            path.push(next);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_get_may_miss_a_write_only_while_they_overlap() {
        let token = Token { issued_ms: 0, client: 0, seq: 0 };
        let cycle = |get_began_us| {
            let mut graph = Graph::default();
            graph.add_interval(Node::Named(token), 10, Some(20));
            graph.add_interval(Node::Get(0), get_began_us, Some(30));
            graph.add_read(Node::Get(0), &[(Hlc(5), token)].into(), Hlc::MIN);
            graph.cycle()
        };
        assert_eq!(cycle(20), None);
        assert_eq!(cycle(21), Some(vec![Node::Named(token), Node::Get(0)]));
    }
}
