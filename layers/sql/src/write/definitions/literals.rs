//! A `regclass` literal in a view, a default or a constraint means one relation. It follows a rename, and depends on that.

use super::alter;
use super::constraints::needed_by;
use crate::catalog::rules::Rules;
use crate::catalog::rules::expressions::with_relation_names;
use crate::catalog::view::View;
use crate::error::Result;
use crate::parse::mentions::rename_in_literals;
use crate::run::Run;
use ebla_kernel::meta::QualifiedName;
use std::collections::BTreeSet;

const REGCLASS: &str = "regclass";

/// Calls `rename` for the relation of each literal of a view. It may give another stored name.
pub(super) fn rename_in_view(view: &mut View, mut rename: impl FnMut(&str) -> Option<String>) {
    let has_literals = view.sql.to_ascii_lowercase().contains(REGCLASS);
    let Some(mut query) = has_literals.then(|| view.query().ok()).flatten() else { return };
    let (database, mut is_changed) = (QualifiedName::of(&view.name).database, false);
    rename_in_literals(&mut query, &database, |name| rename(name).inspect(|_| is_changed = true));
    if is_changed {
        view.sql = query.to_string();
    }
}

/// Whether a literal of a view names one of these relations.
pub(super) fn are_in_view(view: &View, names: &BTreeSet<String>) -> bool {
    let mut is_named = false;
    rename_in_view(&mut view.clone(), |name| {
        is_named |= names.contains(name);
        None
    });
    is_named
}

/// Lets the defaults and constraints of all tables follow a new name.
pub(super) async fn follow(run: &mut Run, (old, new): (&str, &str)) -> Result<()> {
    for (table, mut rules) in Rules::mentioning(run.listed().await?, REGCLASS) {
        let before = rules.clone();
        for text in rules.texts() {
            *text = with_relation_names(text, &table.name, |name| (name == old).then(|| new.to_owned()));
        }
        if rules != before {
            run.edit(&table, |table| rules.store(table));
        }
    }
    Ok(())
}

/// Drops the defaults and constraints that name a `dropped` relation, or fails without `CASCADE`.
pub(super) async fn release(run: &mut Run, dropped: &BTreeSet<String>, cascades: bool) -> Result<()> {
    let mut tables = Rules::mentioning(run.listed().await?, REGCLASS);
    tables.retain(|(table, _)| !dropped.contains(&table.name));
    for (table, rules) in tables {
        let names_one = |text: &String| {
            let mut is_named = false;
            with_relation_names(text, &table.name, |name| {
                is_named |= dropped.contains(name);
                None
            });
            is_named
        };
        let steps = alter::without_expressions(&rules, names_one, cascades);
        if steps.is_empty() {
            continue;
        }
        if !cascades {
            return Err(needed_by("an expression", &table.name));
        }
        run.drafts = true;
        alter::table(run, &table.name, steps).await?;
    }
    Ok(())
}
