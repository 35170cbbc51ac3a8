//! `ON CONFLICT` with unique constraints. Their entries name the rows that proposed rows conflict with.

use super::assigned;
use super::insert::{Insert, OnConflict, is_unseen, updates_twice};
use super::statement::Write;
use super::target::Edit;
use crate::error::{Result, bad_query, changed, refuse_if};
use crate::rules::expressions::Printer;
use crate::run::Run;
use crate::syntax::folded;
use crate::syntax::writes::ConflictTarget;
use crate::table::Table;
use bytes::Bytes;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::constraint::Claim;
use ebla_kernel::key::is_entry;
use ebla_pgtypes::strings::quote_ident;
use futures::TryStreamExt as _;
use std::collections::{BTreeSet, HashMap, HashSet};

/// The keys whose conflicts a statement handles.
#[derive(Default)]
pub(super) struct Arbiters {
    has_primary_key: bool,
    pub(super) uniques: Vec<u64>,
}

impl Arbiters {
    pub(super) fn of(table: &Table, target: Option<ConflictTarget>) -> Result<Self> {
        let uniques = table.rules.uniques();
        let (has_primary_key, uniques, missing): (_, Vec<_>, _) = match target {
            None => {
                return Ok(Self { has_primary_key: true, uniques: uniques.map(|(it, _)| it.id).collect() });
            }
            Some(ConflictTarget::Index { keys, predicate }) => {
                let keys = keys.iter().map(ToString::to_string).collect();
                return Self::inferred(table, predicate.map(|it| it.to_string()), keys);
            }
            Some(ConflictTarget::Constraint(name)) => (
                name == table.key_name(),
                uniques.filter(|(it, index)| index.is_constraint && it.name == name).collect(),
                "42704",
            ),
            Some(ConflictTarget::Columns(names)) => {
                let names: BTreeSet<_> = names.iter().map(folded).collect();
                if let Some(unknown) = names.iter().find(|name| table.column(name).is_none()) {
                    return Err(crate::table::no_column(unknown));
                }
                (
                    names == table.key_columns().into_iter().map(str::to_owned).collect()
                        || names.iter().all(|name| table.is_key(name)),
                    uniques
                        .filter(|(it, index)| {
                            index.expressions.is_empty() && names == it.columns.iter().cloned().collect()
                        })
                        .collect(),
                    "42P10",
                )
            }
        };
        if !has_primary_key && uniques.is_empty() {
            return Err(bad_query(
                missing,
                "no key matches the target of ON CONFLICT: name the primary key or a unique constraint",
            ));
        }
        Ok(Self { has_primary_key, uniques: uniques.into_iter().map(|(it, _)| it.id).collect() })
    }

    /// An index matches if it has these keys, and this predicate or none.
    fn inferred(table: &Table, predicate: Option<String>, keys: Vec<String>) -> Result<Self> {
        let columns: Vec<_> = table.visible().cloned().collect();
        let normal = |text: &String| Printer::new(table.title(), &columns).comparable(text);
        let set = |keys: &[String]| keys.iter().map(normal).collect::<Result<BTreeSet<_>>>();
        let (predicate, keys) = (predicate.as_ref().map(normal).transpose()?, set(&keys)?);
        let are_keys =
            |names: Vec<&str>| keys == names.into_iter().map(|name| quote_ident(name).into_owned()).collect();
        let mut found = Self { has_primary_key: are_keys(table.key_columns()), uniques: Vec::new() };
        for (it, index) in table.rules.uniques() {
            let has_keys = if index.expressions.is_empty() {
                are_keys(it.columns.iter().map(String::as_str).collect())
            } else {
                set(&index.expressions)? == keys
            };
            if has_keys && index.predicate.as_ref().is_none_or(|own| normal(own).ok() == predicate) {
                found.uniques.push(it.id);
            }
        }
        refuse_if(
            !found.has_primary_key && found.uniques.is_empty(),
            "a target of ON CONFLICT that is worded unlike any unique index",
        )
        .map(|()| found)
    }

    /// The keys of the row and the entries that each edit needs.
    fn keys(&self, table: &Table, edits: &[Edit]) -> Result<Vec<Vec<Bytes>>> {
        let claims = table
            .enforcer()?
            .claims_of(&edits.iter().map(|edit| &edit.change.row).collect::<Vec<_>>(), true)?;
        let keys = edits.iter().zip(&claims).map(|(edit, claims)| {
            let entries =
                claims.iter().filter(|claim| self.uniques.contains(&claim.id())).filter_map(Claim::entry);
            self.has_primary_key.then(|| edit.key()).into_iter().chain(entries).cloned().collect()
        });
        Ok(keys.collect())
    }
}

impl Write {
    /// As [`Self::resolve`]. `seen` also has the entries of the rows that the statement has changed.
    pub(super) async fn arbitrate(
        &self,
        run: &mut Run,
        insert: &Insert,
        edits: Vec<Edit>,
        seen: &mut HashSet<Bytes>,
    ) -> Result<Vec<Edit>> {
        let (keys, updates) = (insert.arbiters.keys(&self.target.0, &edits)?, !self.assigned().is_empty());
        let owners = self.owners(run, keys.concat(), updates).await?;
        let (mut resolved, mut existing, mut excluded, mut places) =
            (Vec::new(), Vec::new(), Vec::new(), HashMap::new());
        for (place, (edit, keys)) in edits.into_iter().zip(keys).enumerate() {
            match (keys.iter().find_map(|key| owners.get(key)), keys.iter().any(|key| seen.contains(key))) {
                (_, true) if updates => return Err(updates_twice()),
                (Some(row), _) if is_unseen(run, row) => return Err(changed()),
                (Some(row), false) if updates => {
                    places.insert(row.key.clone(), place);
                    excluded.push(v1::Row { key: row.key.clone(), ..edit.change.row });
                    existing.push(row.clone());
                }
                (None, false) => {
                    places.insert(edit.key().clone(), place);
                    resolved.push(edit);
                }
                (Some(_), _) | (_, true) => continue,
            }
            seen.extend(keys);
        }
        let mut resolved =
            self.resolve_together(run, resolved, &OnConflict::Fail, &mut HashSet::new(), true).await?;
        if !existing.is_empty() {
            let query = self.conflicting(run, existing, excluded);
            for row in assigned(run, query, self.assigned()).await?.try_concat().await? {
                resolved.push(self.target.updated(self.assigned(), row)?);
            }
            resolved.sort_by_key(|edit| places.get(edit.key()));
        }
        Ok(resolved)
    }

    /// Locks keys of rows and entries, and gives the row that has each. It locks those rows too if it `updates` them.
    async fn owners(&self, run: &Run, keys: Vec<Bytes>, updates: bool) -> Result<HashMap<Bytes, v1::Row>> {
        let taken = self.lock_keys(run, keys.clone()).await?;
        let found = self.existing(run, keys, &taken).await?.into_iter().flatten();
        let (keys, owners): (Vec<_>, Vec<_>) =
            found.map(|row| (row.key.clone(), if is_entry(&row.key) { row.value } else { row.key })).unzip();
        if updates {
            self.lock(run, owners.clone(), LockMode::NoKeyUpdate).await?;
        }
        let rows = run.reading.newest(&self.target.0.name, owners).await?;
        Ok(keys.into_iter().zip(rows).filter_map(|(key, row)| Some((key, row?))).collect())
    }
}
