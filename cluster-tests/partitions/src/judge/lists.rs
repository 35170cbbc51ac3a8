//! Transactions on lists are strictly serializable, and a snapshot has exactly the commits up to its timestamp.
//!
//! Elements are unique and only appended, so a list names its writers in their order. That gives all dependencies
//! between transactions without trusting a timestamp. A serial order exists if they form no cycle.

use super::{Case, short};
use crate::graph::Graph;
use crate::record::{Call, End, List, What};
use std::collections::{HashMap, HashSet};

/// Why one transaction must come before another.
#[derive(Clone, Copy, Debug)]
enum Dependency {
    /// The other one has read its element. An append reads too, so this includes the order of writes.
    WriteRead,
    /// It has not seen the element of the other one.
    ReadWrite,
    /// It ended before the other one began.
    RealTime,
}

/// The committed transactions, and what they have made of the lists.
struct Commits<'a> {
    calls: Vec<&'a Call>,
    /// Which of them has appended each element.
    writers: HashMap<&'a str, usize>,
    /// The longest version of each list.
    lists: HashMap<&'a List, Vec<&'a str>>,
}

pub fn judge(case: &mut Case<'_>) {
    let commits = Commits::of(case);
    for call in &commits.calls {
        reads(case, &commits, call);
    }
    for snapshot in case.calls().filter(|call| call.what == What::Snapshot && call.end == End::Done) {
        reads(case, &commits, snapshot);
        cut(case, &commits, snapshot);
    }
    if let Some(cycle) = commits.dependencies().cycle() {
        let show = |&(at, why): &(usize, _)| format!("\n    {} -{why:?}->", short(commits.calls[at]));
        case.violates("dependency cycle", cycle.iter().map(show).collect());
    }
}

impl<'a> Commits<'a> {
    /// A transaction with an unknown outcome has committed if one of its elements was seen.
    fn of(case: &Case<'a>) -> Self {
        let is_done = |call: &Call| call.end == End::Done || call.stands();
        let steps = case.calls().filter(|call| is_done(call)).flat_map(|call| &call.steps);
        let seen: HashSet<&str> = steps.flat_map(|step| &step.read).map(String::as_str).collect();
        let is_seen = |call: &Call| call.is_open() && call.appended().any(|element| seen.contains(element));
        let transactions = case.calls().filter(|call| call.what == What::Transaction);
        let calls: Vec<_> = transactions.filter(|call| is_done(call) || is_seen(call)).collect();
        let (mut writers, mut lists) = (HashMap::new(), HashMap::<_, Vec<_>>::new());
        for (at, call) in calls.iter().enumerate() {
            writers.extend(call.appended().map(|element| (element, at)));
            for step in &call.steps {
                let (longest, version) = (lists.entry(&step.list).or_default(), step.after());
                if version.len() > longest.len() {
                    *longest = version;
                }
            }
        }
        Self { calls, writers, lists }
    }

    fn longest(&self, list: &List) -> &[&'a str] {
        self.lists.get(list).map_or(&[], Vec::as_slice)
    }

    fn dependencies(&self) -> Graph<Dependency> {
        let mut graph = Graph::new(self.calls.len());
        for (at, call) in self.calls.iter().enumerate() {
            let other_writer =
                |element: &str| self.writers.get(element).copied().filter(|writer| *writer != at);
            for step in &call.steps {
                if let Some(writer) = step.read.last().and_then(|last| other_writer(last)) {
                    graph.add(writer, at, Dependency::WriteRead);
                }
                if let Some(writer) =
                    self.longest(&step.list).get(step.read.len()).and_then(|next| other_writer(next))
                {
                    graph.add(at, writer, Dependency::ReadWrite);
                }
            }
            // Those that ended before another one of them began come before that one already.
            let earlier = self.calls.iter().enumerate().filter(|(_, other)| other.known_at() < call.begun);
            let last_begun = earlier.clone().map(|(_, other)| other.begun).max().unwrap_or_default();
            for (other, _) in earlier.filter(|(_, other)| other.known_at() >= last_begun) {
                graph.add(other, at, Dependency::RealTime);
            }
        }
        graph
    }
}

/// Each list has one history, of committed elements. Within a transaction, only its own appends change it.
fn reads(case: &mut Case<'_>, commits: &Commits<'_>, call: &Call) {
    let mut own = HashMap::new();
    for step in &call.steps {
        let longest = commits.longest(&step.list);
        let before = own.insert(&step.list, step.after());
        if step.read.iter().any(|element| !commits.writers.contains_key(element.as_str())) {
            case.violates("aborted read", format!("{step}: {}", short(call)));
        } else if step.after().iter().collect::<HashSet<_>>().len() < step.after().len() {
            case.violates("duplicate element", format!("{step}: {}", short(call)));
        } else if before.is_some_and(|before| before != step.read) {
            case.violates("unrepeatable read", format!("{step}: {}", short(call)));
        } else if !longest.starts_with(&step.after()) {
            case.violates("lost update", format!("{step} does not begin {longest:?}: {}", short(call)));
        }
    }
}

/// A snapshot has an element if its commit has no later timestamp.
fn cut(case: &mut Case<'_>, commits: &Commits<'_>, snapshot: &Call) {
    for step in &snapshot.steps {
        for (place, element) in commits.longest(&step.list).iter().enumerate() {
            if let Some(writer) = commits.writers.get(element).map(|at| commits.calls[*at])
                && writer.stands()
                && (writer.ts <= snapshot.ts) != (place < step.read.len())
            {
                case.violates("torn snapshot", format!("{} || {}", short(snapshot), short(writer)));
            }
        }
    }
}
