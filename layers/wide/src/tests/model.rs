//! Rows as maps of cells. Garbage goes at once, and a filter works on the list of all cells of a row.

use crate::key::Column;
use crate::page::PageWriter;
use crate::{Cell, Family, Filter, Mutation, Rule, Time};
use bytes::Bytes;
use ebla_re2::{Options, Pattern};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The family is its place in the order of creation.
type Name = (usize, Bytes, Reverse<i64>);

#[derive(Default)]
pub struct Model {
    pub rows: BTreeMap<Bytes, BTreeMap<Name, Bytes>>,
    /// All that ever were; none once dropped.
    pub families: Vec<Option<Family>>,
    pub now_us: i64,
}

impl Model {
    pub fn id(&self, name: &str) -> usize {
        self.families
            .iter()
            .position(|family| family.as_ref().is_some_and(|family| family.name == name))
            .unwrap()
    }

    pub fn mutate(&mut self, row: &Bytes, mutation: &Mutation) {
        let mut cells = self.rows.remove(row).unwrap_or_default();
        let name = |family: &str, qualifier: &Bytes, time: &Time| match time {
            Time::Server => (self.id(family), qualifier.clone(), Reverse(self.now_us)),
            Time::Exact(time_us) | Time::About(time_us) => {
                (self.id(family), qualifier.clone(), Reverse(*time_us))
            }
        };
        match mutation {
            Mutation::Set { family, qualifier, time, value } => {
                drop(cells.insert(name(family, qualifier, time), value.clone()))
            }
            Mutation::Aggregate { family, qualifier, time, input } => {
                let value = cells.entry(name(family, qualifier, time)).or_insert(vec![0; 8].into());
                *value =
                    (i64::from_be_bytes(value[..].try_into().unwrap()) + input).to_be_bytes().to_vec().into();
            }
            Mutation::DeleteColumn { family, qualifier, from_us, to_us } => {
                cells.retain(|(id, name, time_us), _| {
                    (*id, name) != (self.id(family), qualifier)
                        || !(*from_us..to_us.unwrap_or(i64::MAX)).contains(&time_us.0)
                })
            }
            Mutation::DeleteFamily(family) => cells.retain(|name, _| name.0 != self.id(family)),
            Mutation::DeleteRow => cells.clear(),
        }
        self.rows.insert(row.clone(), cells);
        self.collect_garbage();
    }

    pub fn collect_garbage(&mut self) {
        for cells in self.rows.values_mut() {
            let mut seen = BTreeMap::new();
            cells.retain(|(id, qualifier, time_us), _| {
                let version =
                    *seen.entry((*id, qualifier.clone())).and_modify(|count| *count += 1).or_insert(1);
                self.families[*id]
                    .as_ref()
                    .is_some_and(|family| !drops(&family.rule, version, self.now_us - time_us.0))
            });
        }
    }

    pub fn read(&self, row: &Bytes, filter: &Filter) -> Vec<Cell> {
        let cells = self.rows.get(row).into_iter().flatten().map(|((id, qualifier, time_us), value)| {
            let family = self.families[*id].as_ref().unwrap().name[..].into();
            Cell {
                family,
                qualifier: qualifier.clone(),
                time_us: time_us.0,
                value: value.clone(),
                label: None,
            }
        });
        let mut sunk = Vec::new();
        let passed = self.filter(row, filter, cells.collect(), &mut sunk);
        self.sorted([sunk, passed].concat())
    }

    fn sorted(&self, mut cells: Vec<Cell>) -> Vec<Cell> {
        cells.sort_by_key(|cell| (self.id(&cell.family), cell.qualifier.clone(), Reverse(cell.time_us)));
        cells
    }

    fn filter(&self, row: &Bytes, filter: &Filter, mut cells: Vec<Cell>, sunk: &mut Vec<Cell>) -> Vec<Cell> {
        let pattern = |text: &[u8]| {
            Pattern::bytes(&[b"(?:", text, b")|\xff\xff\xff"].concat(), Options::default()).unwrap()
        };
        let lies_in = |bytes: &Bytes, from: &Bytes, to: &Option<Bytes>| {
            from <= bytes && to.as_ref().is_none_or(|to| bytes < to)
        };
        let mut keep = |passes: &mut dyn FnMut(&Cell) -> bool| cells.retain(|cell| passes(cell));
        match filter {
            Filter::Pass => {}
            Filter::Block => cells.clear(),
            Filter::Chain(parts) => {
                return parts.iter().fold(cells, |cells, part| self.filter(row, part, cells, sunk));
            }
            Filter::Interleave(parts) => {
                return self.sorted(
                    parts.iter().flat_map(|part| self.filter(row, part, cells.clone(), sunk)).collect(),
                );
            }
            Filter::Condition(parts) => {
                let holds = !self.filter(row, &parts[0], cells.clone(), sunk).is_empty();
                return self.filter(row, &parts[if holds { 1 } else { 2 }], cells, sunk);
            }
            Filter::Sink => sunk.append(&mut cells),
            Filter::RowKey(text) | Filter::Qualifier(text) | Filter::Value(text) => {
                let pattern = pattern(text);
                keep(&mut |cell| match filter {
                    Filter::RowKey(_) => pattern.matches(row),
                    Filter::Qualifier(_) => pattern.matches(&cell.qualifier),
                    _ => pattern.matches(&cell.value),
                });
            }
            Filter::Family(name) => keep(&mut |cell| *cell.family == **name),
            Filter::Columns { family, from, to } => {
                keep(&mut |cell| *cell.family == **family && lies_in(&cell.qualifier, from, to))
            }
            Filter::Times { from_us, to_us } => {
                keep(&mut |cell| (*from_us..to_us.unwrap_or(i64::MAX)).contains(&cell.time_us))
            }
            Filter::Values { from, to } => keep(&mut |cell| lies_in(&cell.value, from, to)),
            Filter::Bits(mask) => {
                keep(&mut |cell| cell.value.len() == 1 && cell.value[0] & mask[0] == mask[0])
            }
            Filter::SkipCells(count) => drop(cells.drain(..cells.len().min(*count as usize))),
            Filter::CellsPerRow(count) => cells.truncate(*count as usize),
            Filter::CellsPerColumn(count) => {
                let columns = cells.chunk_by(|a, b| (&a.family, &a.qualifier) == (&b.family, &b.qualifier));
                return columns.flat_map(|column| column.iter().take(*count as usize)).cloned().collect();
            }
            Filter::StripValue => cells.iter_mut().for_each(|cell| cell.value.clear()),
            Filter::Label(label) => cells.iter_mut().for_each(|cell| cell.label = Some(label[..].into())),
            Filter::Sample(_) => unreachable!("the simulation takes no samples"),
        }
        cells
    }
}

fn drops(rule: &Rule, version: u32, age_us: i64) -> bool {
    match rule {
        Rule::Never => false,
        Rule::Versions(kept) => version > *kept,
        Rule::AgeUs(kept_us) => age_us > *kept_us,
        Rule::Union(rules) => rules.iter().any(|rule| drops(rule, version, age_us)),
        Rule::Intersection(rules) => rules.iter().all(|rule| drops(rule, version, age_us)),
    }
}

/// Cells as a client has them.
pub fn encoded(cells: &[Cell]) -> crate::Cells {
    let mut page = PageWriter::default();
    for (family, cell) in (0..).zip(cells) {
        let name = Column { family, qualifier: &cell.qualifier[..] }.at(cell.time_us);
        page.put((&cell.family, name), &cell.value, cell.label.as_deref());
    }
    let encoded = crate::Cells::decode(page.into_cells()).unwrap();
    assert_eq!(encoded.to_vec(), cells);
    encoded
}
