//! A compiled filter. It takes the cells of a row one by one, so memory does not grow with the row.
//!
//! A condition needs all cells of the row before it lets the first one pass. So each condition takes a pass of its
//! own, in the order in which cells reach them, and a last pass gives the result.

use crate::family::Families;
use crate::filter::Filter;
use crate::key::NameRef;
use crate::limits::{
    AT_ONCE_WORK_MAX, CELL_WORK_MAX, COPIES_OF_CELL_MAX, DEPTH_MAX, FAMILIES_WORK_MAX, FILTER_PARTS_MAX,
    LABEL_BYTES_MAX, PATTERN_BYTES_MAX, PATTERN_MEMORY_BYTES_MAX,
};
use crate::request::Progress;
use bytes::Bytes;
use ebla_kernel::edit::Stop;
use ebla_re2::{Options, Pattern};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const TOO_MUCH_WORK: &str =
    "the patterns of the filter need too much work on this data: use fewer patterns, or smaller repetitions";

/// One part of a filter.
#[derive(Debug)]
pub(super) enum Step {
    Chain(Vec<Step>),
    Interleave(Vec<Step>),
    /// Its number among the conditions, and predicate, then and otherwise.
    Condition(usize, Box<[Step; 3]>),
    Sink,
    /// Its number among the tests of rows.
    Row(usize),
    /// Sorted ids.
    Families(Vec<u32>),
    Qualifier(Pattern),
    Columns(u32, Bytes, Option<Bytes>),
    Times(i64, Option<i64>),
    Value(Pattern),
    Values(Bytes, Option<Bytes>),
    Bits(Bytes),
    Count(Count),
    StripValue,
    Label(String),
}

/// A limit or an offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Count {
    /// Its place in [`Progress::counts`].
    pub slot: usize,
    pub kind: Counted,
    pub cells: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Counted {
    Skipped,
    PerRow,
    PerColumn,
}

#[derive(Debug)]
enum RowTest {
    Key(Pattern),
    Sample(f64),
}

#[derive(Debug)]
pub(super) struct Sieve {
    pub root: Step,
    parts: Parts,
}

/// What the compiler has counted and collected.
#[derive(Default, Debug)]
struct Parts {
    steps: usize,
    conditions: usize,
    counts: Vec<Counted>,
    row_tests: Vec<RowTest>,
    has_sink: bool,
    pattern_bytes: usize,
    pattern_memory: usize,
    families_work: usize,
}

/// What a filter makes of a cell. It keeps the cell's name.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Output<'a> {
    pub is_stripped: bool,
    pub label: Option<&'a str>,
}

/// A sieve at work on one row.
pub(super) struct Sifting<'a> {
    sieve: &'a Sieve,
    /// The outcome of each test of the row.
    passed: Vec<bool>,
    /// The predicate that this pass is for has given a cell.
    pub has_matched: bool,
    /// The result for the last cell.
    pub outputs: Vec<Output<'a>>,
    sunk: Vec<Output<'a>>,
    /// Steps since the caller took this number.
    pub work: usize,
    may_wait: bool,
}

impl Sieve {
    pub(super) fn compile(filter: &Filter, families: &Families) -> Result<Self, Stop> {
        let mut parts = Parts::default();
        let root = parts.compile(filter, families, DEPTH_MAX).map_err(Stop::bad_request)?;
        Ok(Self { root, parts })
    }

    /// The versions that pass of each column, if the filter does nothing else. Most reads have such a filter.
    pub(super) fn only_versions(&self) -> Option<u32> {
        let steps =
            if let Step::Chain(steps) = &self.root { &steps[..] } else { std::slice::from_ref(&self.root) };
        match steps {
            [] => Some(u32::MAX),
            [Step::Count(Count { kind: Counted::PerColumn, cells, .. })] => Some(*cells),
            _ => None,
        }
    }

    /// The start of a row.
    pub(super) fn fresh(&self) -> Progress {
        Progress { counts: vec![0; self.parts.counts.len()], ..Progress::default() }
    }

    /// Whether a client's progress belongs to this filter.
    pub(super) fn fits(&self, progress: &Progress) -> bool {
        progress.counts.len() == self.parts.counts.len() && progress.decided.len() <= self.parts.conditions
    }

    /// Whether this is the pass that gives the result.
    pub(super) fn is_decided(&self, progress: &Progress) -> bool {
        progress.decided.len() == self.parts.conditions
    }

    pub(super) fn begin_row(&self, row: &[u8], seed: u64, may_wait: bool) -> Result<Sifting<'_>, Stop> {
        let ((passed, outputs, sunk), work) = (Default::default(), 1 + self.parts.row_tests.len());
        let mut sifting = Sifting { sieve: self, passed, has_matched: false, outputs, sunk, work, may_wait };
        for (number, test) in (0..).zip(&self.parts.row_tests) {
            let passes = match test {
                RowTest::Key(pattern) => sifting.matches(pattern, row)?,
                RowTest::Sample(probability) => {
                    let hash = xxh3_64_with_seed(row, seed.wrapping_add(number));
                    f64::from(u32::try_from(hash >> 32).unwrap_or(u32::MAX))
                        < probability * f64::from(u32::MAX)
                }
            };
            sifting.passed.push(passes);
        }
        Ok(sifting)
    }
}

impl<'a> Sifting<'a> {
    fn matches(&mut self, pattern: &Pattern, text: &[u8]) -> Result<bool, Stop> {
        if self.may_wait {
            pattern
                .matches_within(text, &mut self.work, CELL_WORK_MAX)
                .ok_or_else(|| Stop::bad_request(TOO_MUCH_WORK))
        } else {
            pattern.matches_within(text, &mut self.work, AT_ONCE_WORK_MAX).ok_or(Stop::WouldWait)
        }
    }

    pub(super) fn begin_column(&mut self, progress: &mut Progress) {
        for (count, kind) in progress.counts.iter_mut().zip(&self.sieve.parts.counts) {
            *count = if *kind == Counted::PerColumn { 0 } else { *count };
        }
        self.work += progress.counts.len();
    }

    /// Whether no further cell of this pass can matter.
    pub(super) fn is_exhausted(&self, progress: &Progress) -> bool {
        self.has_matched || !self.sieve.parts.has_sink && self.blocks(&self.sieve.root, progress)
    }

    fn blocks(&self, step: &Step, progress: &Progress) -> bool {
        match step {
            Step::Chain(steps) => steps.iter().any(|step| self.blocks(step, progress)),
            Step::Row(test) => !self.passed[*test],
            Step::Count(Count { slot, kind: Counted::PerRow, cells }) => progress.counts[*slot] >= *cells,
            _ => false,
        }
    }

    /// Passes a cell through the filter, into [`Self::outputs`].
    pub(super) fn sift(&mut self, cell: (NameRef<'_>, &[u8]), progress: &mut Progress) -> Result<(), Stop> {
        let mut outputs = std::mem::take(&mut self.outputs);
        outputs.clear();
        outputs.push(Output::default());
        self.apply(&self.sieve.root, cell, &mut outputs, progress)?;
        if !self.sunk.is_empty() {
            outputs.splice(..0, self.sunk.drain(..));
        }
        self.outputs = outputs;
        Ok(())
    }

    /// Replaces the `copies` of a cell by what a step makes of them.
    fn apply(
        &mut self,
        step: &'a Step,
        cell @ (name, value): (NameRef<'_>, &[u8]),
        copies: &mut Vec<Output<'a>>,
        progress: &mut Progress,
    ) -> Result<(), Stop> {
        if copies.is_empty() {
            return Ok(());
        }
        self.work += copies.len();
        let (family, qualifier, time_us) = (name.column.family, name.column.qualifier, name.time_us.0);
        let mut by_value = |passes: &dyn Fn(&[u8]) -> bool| {
            let (whole, stripped) =
                (passes(value), copies.iter().any(|copy| copy.is_stripped) && passes(&[]));
            copies.retain(|copy| if copy.is_stripped { stripped } else { whole });
            true
        };
        let passes = match step {
            Step::Chain(steps) => {
                return steps.iter().try_for_each(|step| self.apply(step, cell, copies, progress));
            }
            Step::Interleave(steps) => return self.interleave(steps, cell, copies, progress),
            Step::Condition(number, parts) => {
                if let Some(holds) = progress.decided.get(*number) {
                    return self.apply(&parts[if *holds { 1 } else { 2 }], cell, copies, progress);
                }
                self.apply(&parts[0], cell, copies, progress)?;
                self.has_matched |= *number == progress.decided.len() && !copies.is_empty();
                false
            }
            Step::Sink => {
                self.sunk.append(copies);
                return check_copies(self.sunk.len());
            }
            Step::Row(test) => self.passed[*test],
            Step::Families(ids) => ids.binary_search(&family).is_ok(),
            Step::Qualifier(pattern) => self.matches(pattern, qualifier)?,
            Step::Columns(id, from, to) => *id == family && lies_in(qualifier, from, to.as_ref()),
            Step::Times(from_us, to_us) => *from_us <= time_us && to_us.is_none_or(|to_us| time_us < to_us),
            Step::Value(pattern) => {
                let matches = self.matches(pattern, value)?;
                by_value(&|value| if value.is_empty() { pattern.matches(value) } else { matches })
            }
            Step::Values(from, to) => by_value(&|value| lies_in(value, from, to.as_ref())),
            Step::Bits(mask) => by_value(&|value| {
                value.len() == mask.len() && value.iter().zip(mask).all(|(byte, mask)| byte & mask == *mask)
            }),
            Step::Count(Count { slot, kind, cells }) => {
                let seen = &mut progress.counts[*slot];
                copies.retain(|_| {
                    let is_first = *seen < *cells;
                    *seen = seen.saturating_add(1);
                    is_first != (*kind == Counted::Skipped)
                });
                true
            }
            Step::StripValue => {
                copies.iter_mut().for_each(|copy| copy.is_stripped = true);
                true
            }
            Step::Label(label) => {
                copies.iter_mut().for_each(|copy| copy.label = Some(label));
                true
            }
        };
        if !passes {
            copies.clear();
        }
        Ok(())
    }

    fn interleave(
        &mut self,
        steps: &'a [Step],
        cell: (NameRef<'_>, &[u8]),
        copies: &mut Vec<Output<'a>>,
        progress: &mut Progress,
    ) -> Result<(), Stop> {
        let (inputs, mut branch) = (std::mem::take(copies), Vec::new());
        for step in steps {
            branch.clone_from(&inputs);
            self.apply(step, cell, &mut branch, progress)?;
            copies.append(&mut branch);
            check_copies(copies.len())?;
        }
        Ok(())
    }
}

fn lies_in(bytes: &[u8], from: &[u8], to: Option<&Bytes>) -> bool {
    from <= bytes && to.is_none_or(|to| bytes < &to[..])
}

fn check_copies(copies: usize) -> Result<(), Stop> {
    if copies <= COPIES_OF_CELL_MAX {
        return Ok(());
    }
    Err(Stop::bad_request(format!(
        "the filter makes more than {COPIES_OF_CELL_MAX} copies of a cell: simplify it"
    )))
}

impl Parts {
    fn compile(&mut self, filter: &Filter, families: &Families, depth_left: usize) -> Result<Step, String> {
        self.steps += 1;
        if self.steps > FILTER_PARTS_MAX {
            return Err(format!("a filter has at most {FILTER_PARTS_MAX} parts: simplify it"));
        }
        let part = |parts: &mut Self, filter| match depth_left.checked_sub(1) {
            Some(depth_left) => parts.compile(filter, families, depth_left),
            None => Err(format!("a filter has at most {DEPTH_MAX} levels: simplify it")),
        };
        Ok(match filter {
            Filter::Pass => Step::Chain(Vec::new()),
            Filter::Block => Step::Families(Vec::new()),
            Filter::Chain(filters) if filters.iter().filter(|filter| has_label(filter)).count() > 1 => {
                return Err(
                    "a cell gets at most one label: put labels into an interleave, not a chain".to_owned()
                );
            }
            Filter::Chain(filters) => {
                Step::Chain(filters.iter().map(|one| part(self, one)).collect::<Result<_, _>>()?)
            }
            Filter::Interleave(filters) => {
                Step::Interleave(filters.iter().map(|one| part(self, one)).collect::<Result<_, _>>()?)
            }
            Filter::Condition(filters) => {
                let had_sink = std::mem::take(&mut self.has_sink);
                let (predicate, number) = (part(self, &filters[0])?, self.conditions);
                self.conditions += 1;
                let parts = [predicate, part(self, &filters[1])?, part(self, &filters[2])?];
                if std::mem::replace(&mut self.has_sink, had_sink) {
                    return Err(
                        "a sink must not be part of a condition: move it behind the condition".to_owned()
                    );
                }
                Step::Condition(number, Box::new(parts))
            }
            Filter::Sink => {
                self.has_sink = true;
                Step::Sink
            }
            Filter::RowKey(pattern) => {
                self.pattern(pattern).map(|pattern| self.row_test(RowTest::Key(pattern)))?
            }
            Filter::Sample(probability) if 0.0 < *probability && *probability < 1.0 => {
                self.row_test(RowTest::Sample(*probability))
            }
            Filter::Sample(_) => {
                return Err("the probability of a sample must lie between 0 and 1".to_owned());
            }
            Filter::Family(pattern) => {
                let (pattern, mut ids) = (self.pattern(pattern.as_bytes())?, Vec::new());
                for (id, family) in families.with_ids() {
                    let matches = pattern.matches_within(
                        family.name.as_bytes(),
                        &mut self.families_work,
                        FAMILIES_WORK_MAX,
                    );
                    ids.extend(matches.ok_or(TOO_MUCH_WORK)?.then_some(id));
                }
                Step::Families(ids)
            }
            Filter::Qualifier(pattern) => Step::Qualifier(self.pattern(pattern)?),
            Filter::Columns { family, from, to } => match families.named(family) {
                Some((id, _)) => Step::Columns(id, from.clone(), to.clone()),
                None => Step::Families(Vec::new()),
            },
            Filter::Times { from_us, to_us } => Step::Times(*from_us, *to_us),
            Filter::Value(pattern) => Step::Value(self.pattern(pattern)?),
            Filter::Values { from, to } => Step::Values(from.clone(), to.clone()),
            Filter::Bits(mask) => Step::Bits(mask.clone()),
            Filter::SkipCells(cells) => self.count(Counted::Skipped, *cells),
            Filter::CellsPerRow(cells) => self.count(Counted::PerRow, *cells),
            Filter::CellsPerColumn(cells) => self.count(Counted::PerColumn, *cells),
            Filter::StripValue => Step::StripValue,
            Filter::Label(label) => Step::Label(checked_label(label)?),
        })
    }

    fn row_test(&mut self, test: RowTest) -> Step {
        self.row_tests.push(test);
        Step::Row(self.row_tests.len() - 1)
    }

    fn count(&mut self, kind: Counted, cells: u32) -> Step {
        self.counts.push(kind);
        Step::Count(Count { slot: self.counts.len() - 1, kind, cells })
    }

    fn pattern(&mut self, text: &[u8]) -> Result<Pattern, String> {
        self.pattern_bytes += text.len();
        if self.pattern_bytes > PATTERN_BYTES_MAX {
            return Err(format!(
                "the patterns of a filter have at most {PATTERN_BYTES_MAX} bytes: shorten them"
            ));
        }
        let mut options = Options::default();
        options.memory_bytes_max = PATTERN_MEMORY_BYTES_MAX.saturating_sub(self.pattern_memory);
        let pattern = Pattern::bytes(text, options).map_err(|error| {
            format!("the pattern \"{}\" is refused: {error}", text[..text.len().min(100)].escape_ascii())
        })?;
        self.pattern_memory += pattern.memory_bytes();
        Ok(pattern)
    }
}

fn has_label(filter: &Filter) -> bool {
    match filter {
        Filter::Chain(filters) | Filter::Interleave(filters) => filters.iter().any(has_label),
        Filter::Condition(filters) => filters[1..].iter().any(has_label),
        _ => matches!(filter, Filter::Label(_)),
    }
}

fn checked_label(label: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=LABEL_BYTES_MAX).contains(&label.len()) && label.bytes().all(is_allowed) {
        return Ok(label.to_owned());
    }
    Err(format!("a label has 1 to {LABEL_BYTES_MAX} lower-case letters, digits or '-': choose another one"))
}
