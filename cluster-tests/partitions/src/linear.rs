//! Whether the calls of one row have an order, each between its begin and its end, in which every
//! answer is right: the search of Wing and Gong.
//!
//! Reads that fit are taken at once, as they change nothing. The search branches over writes only, and
//! remembers what it has tried. Calls that may never have happened are optional.

use std::collections::HashSet;

/// A value by its number; 0 is a row that is not there.
pub type Value = u32;

/// What a call did to the row, by its answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Act {
    Write(Value),
    Read(Value),
    /// Put the second value in the place of the first.
    Swap(Value, Value),
    /// Was refused because the row did not have this value.
    Refused(Value),
}

impl Act {
    /// The row afterwards; none when the answer would be wrong.
    fn applied_to(self, row: Value) -> Option<Value> {
        match self {
            Self::Write(new) => Some(new),
            Self::Read(seen) => (seen == row).then_some(row),
            Self::Swap(old, new) => (old == row).then_some(new),
            Self::Refused(expected) => (expected != row).then_some(row),
        }
    }

    fn changes_nothing(self) -> bool {
        matches!(self, Self::Read(_) | Self::Refused(_))
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Operation {
    pub begun: u64,
    /// `u64::MAX` for an unknown end.
    pub ended: u64,
    pub act: Act,
    pub is_optional: bool,
}

#[derive(PartialEq, Eq, Debug)]
pub enum Verdict {
    Linearizable,
    /// The most calls that could be put in order, and which ones could not follow them.
    Wrong {
        placed: usize,
        stuck: Vec<usize>,
    },
    /// The search was given up.
    Undecided,
}

const STATES_MAX: usize = 2_000_000;

/// Where the search stands.
#[derive(Clone)]
struct State {
    /// A bit for each operation that has its place.
    done: Box<[u64]>,
    row: Value,
    /// Those among them that are not optional.
    placed: usize,
}

impl State {
    fn has(&self, index: usize) -> bool {
        self.done[index / 64] >> (index % 64) & 1 == 1
    }

    fn place(&mut self, index: usize, operation: &Operation) {
        self.done[index / 64] |= 1 << (index % 64);
        self.placed += usize::from(!operation.is_optional);
    }

    /// Operations that may come next: begun before the first end of another that has no place yet.
    fn candidates(&self, operations: &[Operation]) -> Vec<usize> {
        let (mut first_end, mut open) = (u64::MAX, Vec::new());
        for (index, operation) in operations.iter().enumerate() {
            if operation.begun > first_end {
                break;
            }
            if !self.has(index) {
                open.push(index);
                if !operation.is_optional {
                    first_end = first_end.min(operation.ended);
                }
            }
        }
        open.retain(|index| operations[*index].begun <= first_end);
        open
    }

    /// Takes every read that fits, and gives the candidates that are left.
    fn take_reads(&mut self, operations: &[Operation]) -> Vec<usize> {
        loop {
            let open = self.candidates(operations);
            let is_right = |act: Act| act.changes_nothing() && act.applied_to(self.row).is_some();
            let right: Vec<usize> =
                open.iter().copied().filter(|index| is_right(operations[*index].act)).collect();
            if right.is_empty() {
                return open;
            }
            right.into_iter().for_each(|index| self.place(index, &operations[index]));
        }
    }
}

/// Judges the operations of one row, which are sorted by their begin.
pub fn check(operations: &[Operation]) -> Verdict {
    assert!(operations.is_sorted_by_key(|operation| operation.begun), "they are sorted by their begin");
    let required = operations.iter().filter(|operation| !operation.is_optional).count();
    let words = operations.len().div_ceil(64).max(1);
    let mut seen: HashSet<(Box<[u64]>, Value)> = HashSet::new();
    let mut open = vec![State { done: vec![0; words].into(), row: 0, placed: 0 }];
    let mut best = (0, Vec::new());
    while let Some(mut state) = open.pop() {
        let next = state.take_reads(operations);
        if state.placed == required {
            return Verdict::Linearizable;
        }
        if state.placed > best.0 || best.1.is_empty() {
            best = (
                state.placed,
                next.iter().copied().filter(|index| !operations[*index].is_optional).collect(),
            );
        }
        if !seen.insert((state.done.clone(), state.row)) {
            continue;
        }
        if seen.len() > STATES_MAX {
            return Verdict::Undecided;
        }
        for index in next.into_iter().rev() {
            let act = operations[index].act;
            if let (false, Some(row)) = (act.changes_nothing(), act.applied_to(state.row)) {
                let mut after = State { row, ..state.clone() };
                after.place(index, &operations[index]);
                open.push(after);
            }
        }
    }
    Verdict::Wrong { placed: best.0, stuck: best.1 }
}

#[cfg(test)]
mod tests {
    use super::Act::{Read, Refused, Swap, Write};
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    fn call(begun: u64, ended: u64, act: Act) -> Operation {
        Operation { begun, ended, act, is_optional: false }
    }

    fn perhaps(begun: u64, act: Act) -> Operation {
        Operation { begun, ended: u64::MAX, act, is_optional: true }
    }

    fn is_right(mut operations: Vec<Operation>) -> bool {
        operations.sort_by_key(|operation| operation.begun);
        match check(&operations) {
            Verdict::Linearizable => true,
            Verdict::Wrong { .. } => false,
            Verdict::Undecided => panic!("the search was given up"),
        }
    }

    #[test]
    fn right_answers_have_an_order() {
        for operations in [
            vec![],
            vec![call(1, 2, Write(1)), call(3, 4, Read(1))],
            vec![call(1, 9, Write(1)), call(2, 3, Read(0)), call(4, 5, Read(1))],
            vec![perhaps(1, Write(1)), call(5, 6, Read(0)), call(7, 8, Read(1))],
            vec![perhaps(1, Write(1)), call(5, 6, Read(0)), call(7, 8, Read(0))],
            vec![call(1, 2, Write(1)), call(3, 6, Swap(1, 2)), call(4, 5, Refused(1)), call(7, 8, Read(2))],
        ] {
            assert!(is_right(operations.clone()), "{operations:?}");
        }
    }

    #[test]
    fn wrong_answers_have_none() {
        for operations in [
            // A write that was answered is not there; an older one is; one that never was.
            vec![call(1, 2, Write(1)), call(3, 4, Read(0))],
            vec![call(1, 2, Write(1)), call(3, 4, Write(2)), call(5, 6, Read(1))],
            vec![call(1, 2, Write(1)), call(3, 4, Read(7))],
            // Seen, and then not any more.
            vec![call(1, 9, Write(1)), call(2, 3, Read(1)), call(4, 5, Read(0))],
            vec![perhaps(1, Write(1)), call(2, 3, Read(1)), call(4, 5, Read(0))],
            // Seen before it was asked for.
            vec![call(1, 2, Read(1)), call(3, 4, Write(1))],
            // Two swaps of one value; a refusal although the value stood.
            vec![call(1, 2, Write(1)), call(3, 6, Swap(1, 2)), call(4, 5, Swap(1, 3))],
            vec![call(1, 2, Write(1)), call(3, 4, Refused(1))],
            // A write that comes back after another was seen in its place.
            vec![
                perhaps(1, Write(1)),
                call(2, 3, Read(1)),
                call(4, 5, Write(2)),
                call(6, 7, Read(2)),
                call(8, 9, Read(1)),
            ],
        ] {
            assert!(!is_right(operations.clone()), "{operations:?}");
        }
    }

    #[test]
    fn one_old_answer_in_a_long_history_is_found() {
        for seed in 0..100 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut row, mut operations, mut at) = (0, Vec::new(), 100_u64);
            for number in 1..150 {
                at += 10;
                let act = match rng.random_range(0..4) {
                    0 => Write(number),
                    1 => Swap(row, number),
                    2 => Refused(number + 1_000),
                    _ => Read(row),
                };
                row = act.applied_to(row).unwrap();
                operations.push(call(at - rng.random_range(0..40), at + rng.random_range(1..40), act));
            }
            assert!(is_right(operations.clone()), "seed {seed}");
            operations.extend([call(at + 100, at + 101, Write(5_000)), call(at + 102, at + 103, Read(row))]);
            assert!(!is_right(operations), "seed {seed}");
        }
    }
}
