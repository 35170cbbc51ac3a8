//! The keys that the target of `ON CONFLICT` names.

use crate::catalog::rules::expressions::Printer;
use crate::catalog::table::Table;
use crate::error::{Result, bad_query, refuse_if};
use crate::parse::folded;
use crate::parse::writes::ConflictTarget;
use ebla_pgtypes::strings::quote_ident;
use std::collections::BTreeSet;

/// The keys whose conflicts a statement handles.
#[derive(Clone)]
pub(crate) struct Arbiters {
    pub(crate) has_primary_key: bool,
    pub(crate) uniques: Vec<u64>,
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
                    return Err(crate::catalog::table::no_column(unknown));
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
}
