//! Adds the entries and checks of [constraints](ebla_kernel::constraint) to a commit. So no caller can bypass them.

use super::Transactions;
use super::catalog::Catalog;
use super::request::{FIRST_CHECK, bad_request, check_size};
use crate::tablet::hooks::constraints_of;
use crate::tablet::routes::TableInfo;
use bytes::Bytes;
use ebla_kernel::constraint::{Claim, Derived, Source, Writes, derive};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{TableId, Tick};
use ebla_kernel::op::{Action, Condition};
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::limits::{CHECKS_MAX, size_of_writes};
use ebla_kernel::transaction::{Check, Part, Test};
use ebla_proto::definition::stale_entries;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::{BTreeMap, HashMap};

/// The kernel numbers the added checks from here on.
const FIRST_ADDED_CHECK: usize = FIRST_CHECK + CHECKS_MAX;

/// The parts of a commit with what its constraints need.
pub(super) struct Constrained {
    pub parts: BTreeMap<TableId, Part>,
    /// The table and the claim behind each added condition and check, by its number. None for one that validates an
    /// old row: after its failure the commit is derived again.
    pub sources: HashMap<usize, Option<(String, Claim)>>,
}

/// What the operations of a part do to one row.
struct Effect {
    /// The place of the first of them.
    first: usize,
    value: Option<Bytes>,
}

pub(super) fn violation(catalog: &Catalog<'_>, (name, claim): Source<'_>) -> ApiError {
    let violation = |table: &TableInfo| Ok(constraints_of(&catalog.node.extensions, table)?.violation(claim));
    catalog.named(name).and_then(|table| violation(&table)).unwrap_or_else(|error| error)
}

impl Transactions {
    /// `tables` are those of the parts that have constraints.
    pub(super) async fn constrain(
        &self,
        parts: BTreeMap<TableId, Part>,
        (catalog, tables): (&Catalog<'_>, &[&TableInfo]),
        deadline: Tick,
    ) -> Result<Constrained, ApiError> {
        let (mut commit, mut writes) = (Constrained { parts, sources: HashMap::new() }, BTreeMap::new());
        for table in tables {
            writes.insert(table.table.name.clone(), self.writes(table, &mut commit, deadline).await?);
        }
        let derived = derive(&writes).map_err(|source| violation(catalog, source))?;
        let is_stale = |name: &&str| catalog.named(name).is_ok_and(|it| it.definitions.has_stale_entries());
        if let Some(name) = derived.relies_on().find(is_stale) {
            return Err(stale_entries(name));
        }
        let Derived { ops, checks } = derived;
        let (owned, given) =
            (|(name, claim): Source<'_>| Some((name.to_owned(), claim.clone())), commit.ops());
        for ((op, source), number) in ops.into_iter().zip(given..) {
            commit.sources.extend(op.condition.is_some().then(|| (number, owned(source))));
            commit.part(catalog.named(source.0)?.id).push(number, op);
        }
        for (name, span, test, source) in checks {
            match catalog.named(name) {
                Ok(table) => commit.check(table.id, span, test, owned(source)),
                // A dropped table has neither parents nor children.
                Err(error) if error.reason != Reason::TableNotFound => return Err(error),
                Err(_) if test == Test::Exists => return Err(violation(catalog, source)),
                Err(_) => {}
            }
        }
        commit.check_size().map(|()| commit)
    }

    /// Reads the old rows of a part, and makes the commit validate them.
    async fn writes(
        &self,
        table: &TableInfo,
        commit: &mut Constrained,
        deadline: Tick,
    ) -> Result<Writes, ApiError> {
        let constraints = constraints_of(&self.node.extensions, table)?;
        let (truncates, effects) = effects(table, commit.part(table.id))?;
        let ops = &commit.part(table.id).ops;
        let may_exist =
            |effect: &Effect| !truncates && ops[effect.first].condition != Some(Condition::Absent);
        let keys: Vec<_> =
            effects.iter().filter(|(_, effect)| may_exist(effect)).map(|(key, _)| key.clone()).collect();
        let mut writes = Writes {
            truncation: truncates.then(|| constraints.all_references()),
            rows: effects.keys().map(|key| (key.clone(), Default::default())).collect(),
        };
        let row = |key: &Bytes, value| v1::Row { key: key.clone(), value, ..Default::default() };
        let mut rest = &keys[..];
        while !rest.is_empty() {
            let (found, mut old) = (self.read(table.id, rest, deadline).await?, Vec::new());
            let read = rest.split_off(..found.len()).unwrap_or_default();
            for (key, found) in read.iter().zip(found) {
                commit.validate(table.id, effects[key].first, found.as_ref().map(|(ts, _)| *ts));
                old.extend(found.map(|(_, value)| row(key, value)));
            }
            for (claims, row) in constraints.claims(&old, false)?.into_iter().zip(old) {
                writes.rows.entry(row.key).or_default().before = claims;
            }
        }
        let new: Vec<_> =
            effects.into_iter().filter_map(|(key, effect)| Some(row(&key, effect.value?))).collect();
        for (claims, row) in constraints.claims(&new, true)?.into_iter().zip(new) {
            writes.rows.entry(row.key).or_default().after = Some(claims);
        }
        Ok(writes)
    }
}

/// Whether a part first deletes all rows, and what it then does to each.
fn effects(table: &TableInfo, part: &Part) -> Result<(bool, BTreeMap<Bytes, Effect>), ApiError> {
    let (mut truncates, mut effects) = (false, BTreeMap::new());
    for (first, op) in part.ops.iter().enumerate() {
        let (key, value) = match &op.action {
            action if action.key().is_some_and(|key| table.definitions.hides(key)) => continue,
            Action::Set { key, value, ttl_ms: None } => (key, Some(value.clone())),
            Action::Delete { key, .. } => (key, None),
            Action::DeleteRange { .. } if first == 0 && op.action.span() == KeyRange::all() => {
                truncates = true;
                continue;
            }
            Action::Set { .. }
            | Action::DeleteRange { .. }
            | Action::Add { .. }
            | Action::Append { .. }
            | Action::Room { .. } => {
                let hint = format!(
                    "table {:?} has constraints, so it takes no time to live, counter or range delete: use DELETE in SQL",
                    table.table.name
                );
                return Err(bad_request(hint).with("op", part.indexes[first]));
            }
        };
        effects.entry(key.clone()).or_insert(Effect { first, value: None }).value = value;
    }
    Ok((truncates, effects))
}

impl Constrained {
    fn part(&mut self, table: TableId) -> &mut Part {
        self.parts.entry(table).or_insert_with(|| Part::new(Part::SAFE))
    }

    fn ops(&self) -> usize {
        self.parts.values().map(|part| part.ops.len()).sum()
    }

    fn check(&mut self, table: TableId, span: KeyRange, test: Test, source: Option<(String, Claim)>) {
        let number = FIRST_ADDED_CHECK + self.sources.len();
        self.sources.insert(number, source);
        self.part(table).checks.push(Check { span, test, index: Some(number) });
    }

    /// Requires that the row of an operation has this version.
    fn validate(&mut self, table: TableId, place: usize, version: Option<Hlc>) {
        let (part, condition) = (self.part(table), version.map_or(Condition::Absent, Condition::TsIs));
        let (number, span) = (part.indexes[place], part.ops[place].action.span());
        match &mut part.ops[place].condition {
            Some(given) if *given == condition => {}
            Some(_) => self.check(table, span, Test::Holds(condition), None),
            free @ None => {
                *free = Some(condition);
                self.sources.insert(number, None);
            }
        }
    }

    /// The checks have their own limit, because a client cannot count them.
    fn check_size(&self) -> Result<(), ApiError> {
        let checks = |part: &Part| size_of_writes(part.checks.len(), part.check_bytes());
        check_size(self.parts.values().map(Part::size).sum())?;
        check_size(self.parts.values().map(checks).sum())
    }
}
