//! The steps that add, change and drop constraints, and the two sides of a foreign key.

use super::alter::Alteration;
use super::{Object, check_distinct, exists, free_name, invalid, object};
use crate::catalog::rules::expressions::Printer;
use crate::catalog::rules::{Constraint, Deferral, ForeignKey, Index, Referrer, Rule, Rules, Target};
use crate::catalog::settings::StoredStyle;
use crate::catalog::table::{Table, key_name, no_column};
use crate::error::{Failure, Result, bad_query, refuse_if, unsupported};
use crate::limits::{CONSTRAINTS_MAX, INDEX_COLUMNS_MAX};
use crate::parse::definitions::{NewConstraint, NewRule, OnCommit};
use crate::run::{Relation, Run, no_relation};
use ebla_kernel::meta::name_beside;
use ebla_pgtypes::types::{category, sql_name};
use ebla_schema::{Column, Type};
use std::collections::BTreeSet;

pub(super) fn no_constraint(name: &str) -> Failure {
    bad_query("42704", format!("there is no constraint {name:?}: see pg_constraint"))
}

pub(super) fn needed_by(what: &str, table: &str) -> Failure {
    bad_query(
        "2BP01",
        format!("{what} of table {table:?} depends on what would be dropped: drop it first, or add CASCADE"),
    )
}

impl Alteration {
    fn is_key(&self, name: &str) -> bool {
        !self.key.is_empty() && key_name(&self.name, &self.rules) == name
    }

    /// Those of its constraints and its primary key.
    pub(super) fn constraint_names(&self) -> Vec<String> {
        let key = self.key.first().map(|_| key_name(&self.name, &self.rules));
        self.rules.constraints.iter().map(|it| it.name.clone()).chain(key).collect()
    }

    fn constraint(&mut self, name: &str) -> Result<&mut Constraint> {
        self.rules
            .constraints
            .iter_mut()
            .find(|constraint| constraint.name == name)
            .ok_or_else(|| no_constraint(name))
    }

    /// An index shares the namespace of tables. The statement may have dropped an earlier one of that name.
    async fn check_free(&self, run: &mut Run, name: &str, is_index: bool) -> Result<()> {
        let is_used = self.constraint_names().iter().any(|used| used == name);
        let is_own = self.old.as_ref().is_some_and(|old| old.has_index(name));
        let stored = name_beside(&self.name, name);
        if is_index && (is_used || stored == self.name || !is_own && super::is_taken(run, &stored).await?) {
            return Err(exists(name));
        }
        let hint = format!("the table has a constraint {name:?}: choose another name");
        if is_used { Err(bad_query("42710", hint)) } else { Ok(()) }
    }

    async fn name_for(
        &self,
        run: &mut Run,
        given: Option<String>,
        columns: &[String],
        label: &str,
    ) -> Result<String> {
        let is_index = matches!(label, "pkey" | "key" | "idx");
        let named = |n: &str| super::joined_name(&self.name, &columns.join("_"), &format!("{label}{n}"));
        match given {
            Some(name) => self.check_free(run, &name, is_index).await.map(|()| name),
            None if self.check_free(run, &named(""), is_index).await.is_ok() => Ok(named("")),
            None => free_name(run, (&self.name, &self.constraint_names()), named).await,
        }
    }

    fn name_key(&mut self, name: String) {
        self.rules.key_name = Some(name).filter(|name| *name != key_name(&self.name, &Rules::default()));
    }

    pub(super) async fn add_constraint(&mut self, run: &mut Run, new: NewConstraint) -> Result<()> {
        let NewConstraint { name, mut columns, rule, is_valid } = new;
        let places = columns.iter().map(|name| self.place(name)).collect::<Result<Vec<_>>>()?;
        if !matches!(rule, NewRule::Foreign { .. }) {
            check_distinct(&places.iter().map(|place| self.columns[*place].clone()).collect::<Vec<_>>())?;
        }
        // As in PostgreSQL, a new table gets one index for equal keys.
        let (is_merged, mut included) = (self.old.is_none() && name.is_none(), Vec::new());
        let (rule, label) = match rule {
            NewRule::PrimaryKey(included) => return self.add_key(run, name, (columns, included)).await,
            NewRule::OfIndex { index, is_primary } => {
                return self.adopt_index(run, name, (&index, is_primary)).await;
            }
            NewRule::Index(index)
                if index.is_constraint && is_merged && self.is_unique(&columns, &index.included) =>
            {
                return Ok(());
            }
            NewRule::Index(index) => {
                check_included(&index.included, &self.columns)?;
                included.clone_from(&index.included);
                (Rule::Index(index.clone()), if index.is_constraint { "key" } else { "idx" })
            }
            NewRule::Check(condition) => {
                let mut printer = Printer::new(&self.name, &self.columns);
                let condition = printer.print(&condition)?;
                columns = printer.used;
                (Rule::Check(condition), "check")
            }
            NewRule::Generated(expr) => {
                let mut printer = Printer::new(&self.name, &self.columns);
                let text = printer.print(&expr)?;
                columns.extend(printer.used);
                self.rewrites = true;
                (Rule::Generated(text), "generated")
            }
            NewRule::Foreign { parent, columns: given, is_full, actions } => {
                let parent_columns = self.parent_columns(run, &parent, given).await?;
                let key = ForeignKey {
                    parent,
                    parent_columns,
                    is_full,
                    actions,
                    target: None,
                    is_target_ordered: false,
                };
                (Rule::Foreign(key), "fkey")
            }
        };
        refuse_if(
            !matches!(label, "check" | "generated") && columns.len() > INDEX_COLUMNS_MAX,
            &format!("a key of more than {INDEX_COLUMNS_MAX} columns"),
        )?;
        refuse_if(
            self.rules.constraints.len() >= CONSTRAINTS_MAX,
            &format!("a table with more than {CONSTRAINTS_MAX} constraints"),
        )?;
        let named = if label == "check" && columns.len() > 1 {
            Vec::new()
        } else {
            [&columns[..], &included].concat()
        };
        let name = self.name_for(run, name, &named, label).await?;
        let (style, is_valid) = (StoredStyle::of(&run.reading.settings), is_valid || self.old.is_none());
        self.rules.inactive.retain(|(_, key)| key.name != name);
        let mut constraint = Constraint { name, is_valid, ..Constraint::new(columns, rule, style) };
        constraint.is_ordered = constraint.has_entries();
        self.rules.constraints.push(constraint);
        Ok(())
    }

    async fn add_key(
        &mut self,
        run: &mut Run,
        name: Option<String>,
        (columns, included): (Vec<String>, Vec<String>),
    ) -> Result<()> {
        if !self.key.is_empty() {
            return Err(invalid("a table has one primary key: write PRIMARY KEY (a, b)"));
        }
        check_included(&included, &self.columns)?;
        let name = self.name_for(run, name, &[], "pkey").await?;
        self.columns.iter_mut().for_each(|column| column.not_null |= columns.contains(&column.name));
        (self.key, self.rules.key_included, self.rewrites) = (columns, included, true);
        self.name_key(name);
        Ok(())
    }

    /// `USING INDEX`. A primary key takes the place of the index, so it rewrites the table.
    async fn adopt_index(
        &mut self,
        run: &mut Run,
        name: Option<String>,
        (old, is_primary): (&str, bool),
    ) -> Result<()> {
        refuse_if(self.old.is_none(), "USING INDEX in CREATE TABLE")?;
        let unfit =
            |state, why| bad_query(state, format!("{old:?} {why}: name a plain unique index of the table"));
        let found =
            self.rules.constraints.iter().find_map(|it| Some((it, it.index().filter(|_| it.name == old)?)));
        let Some((Constraint { id, columns, .. }, index)) = found else {
            return Err(match object(run, old).await? {
                None => unfit("42704", "does not exist"),
                Some(Object::Index) if self.feed_indexes().iter().any(|(feed, _)| feed.is_called(old)) => {
                    unfit("42809", "is not unique")
                }
                Some(Object::Key | Object::Index) => {
                    unfit("55000", "belongs to another table or to a constraint")
                }
                Some(Object::Table | Object::View | Object::Materialized | Object::Sequence) => {
                    unfit("42809", "is no index")
                }
            });
        };
        if index.is_constraint {
            return Err(unfit("55000", "belongs to a constraint"));
        }
        if !index.is_unique || !index.expressions.is_empty() || index.options.iter().any(|it| !it.is_empty())
        {
            return Err(unfit("42809", "is not unique, or has an expression, a predicate or an order"));
        }
        let (id, keys, name) =
            (*id, (columns.clone(), index.included.clone()), name.unwrap_or_else(|| old.to_owned()));
        if is_primary {
            // The foreign keys to it are linked with the primary key.
            self.rules.constraints.retain(|it| it.id != id);
            return self.add_key(run, Some(name), keys).await;
        }
        if let Rule::Index(index) = &mut self.constraint(old)?.rule {
            index.is_constraint = true;
        }
        if name == old { Ok(()) } else { self.rename_constraint(run, old, name).await }
    }

    fn is_unique(&self, columns: &[String], included: &[String]) -> bool {
        let is_same = |(unique, index): (&Constraint, &Index)| {
            index.is_constraint && unique.columns == columns && index.included == included
        };
        self.key == columns && self.rules.key_included == included || self.rules.uniques().any(is_same)
    }

    /// Freezes the parent of a new foreign key, and gives the columns that it refers to.
    async fn parent_columns(&self, run: &mut Run, parent: &str, given: Vec<String>) -> Result<Vec<String>> {
        let mut key = self.key.clone();
        if parent != self.name {
            if object(run, parent).await?.ok_or_else(|| no_relation(parent))? != Object::Table {
                return Err(bad_query("42809", format!("{parent:?} is no table: refer to one")));
            }
            super::build::check_kind(&*run.table(parent).await?, true)?;
            run.freeze(parent).await?;
            key = Self::of(run.table(parent).await?)?.key;
        }
        let columns = [given, key].into_iter().find(|columns| !columns.is_empty());
        columns.ok_or_else(|| {
            bad_query("42704", format!("table {parent:?} has no primary key: name its unique columns"))
        })
    }

    pub(super) fn drop_key(&mut self) {
        (self.key, self.rules.key_name, self.rewrites) = (Vec::new(), None, true);
        self.rules.key_comment.clear();
        self.rules.key_included.clear();
    }

    pub(super) async fn drop_constraint(&mut self, run: &mut Run, name: &str, cascades: bool) -> Result<()> {
        let id = if self.is_key(name) { None } else { Some(self.constraint(name)?.id) };
        self.rules.constraints.retain(|constraint| Some(constraint.id) != id);
        if id.is_none() {
            self.drop_key();
        }
        self.drop_references(run, |referrer| referrer.unique == id, cascades).await
    }

    /// Drops some of the foreign keys that refer to it.
    pub(super) async fn drop_references(
        &mut self,
        run: &mut Run,
        is_lost: impl Fn(&Referrer) -> bool,
        cascades: bool,
    ) -> Result<()> {
        let lost: Vec<_> = self.rules.referrers.extract_if(.., |referrer| is_lost(referrer)).collect();
        for Referrer { child, id, name, .. } in lost {
            let mut count = 0;
            let mut remove =
                |rules: &mut Rules| count = rules.constraints.extract_if(.., |it| it.id == id).count();
            if child == self.name {
                remove(&mut self.rules)
            } else {
                run.edit_rules(&child, remove).await?
            }
            if count > 0 && !cascades {
                return Err(needed_by(&format!("constraint {name:?}"), &child));
            }
        }
        Ok(())
    }

    /// With a new id, the constraint is built and checked again.
    pub(super) fn validate(&mut self, name: &str) -> Result<()> {
        let constraint = self.constraint(name)?;
        (constraint.id, constraint.is_valid) = (rand::random(), true);
        Ok(())
    }

    pub(super) fn defer(&mut self, name: &str, deferral: Deferral) -> Result<()> {
        let Rule::Foreign(key) = &mut self.constraint(name)?.rule else {
            return Err(bad_query("42809", format!("{name:?} is no foreign key: name one")));
        };
        key.actions.deferral = deferral;
        Ok(())
    }

    pub(super) async fn rename_constraint(&mut self, run: &mut Run, old: &str, new: String) -> Result<()> {
        let is_index = self.is_key(old) || self.constraint(old)?.index().is_some();
        self.check_free(run, &new, is_index).await?;
        if self.is_key(old) {
            self.name_key(new)
        } else {
            self.constraint(old)?.name = new
        }
        Ok(())
    }
}

/// Checks the columns of `INCLUDE`.
pub(super) fn check_included(included: &[String], columns: &[Column]) -> Result<()> {
    if let Some(name) = included.iter().find(|name| columns.iter().all(|column| column.name != **name)) {
        return Err(no_column(name));
    }
    refuse_if(
        included.len() > INDEX_COLUMNS_MAX,
        &format!("INCLUDE of more than {INDEX_COLUMNS_MAX} columns"),
    )
}

/// `DISABLE TRIGGER ALL`, or `ENABLE`. A table without foreign keys from or to it has no triggers.
pub(super) async fn defer_keys(run: &mut Run, name: &str, defers: bool) -> Result<()> {
    let Relation::Table(table) = run.relation(name).await? else { return Ok(()) };
    if table.rules.defers_keys == defers || defers && table.rules.links().is_empty() {
        return Ok(());
    }
    refuse_if(table.is_temporary(), "a deferred foreign key between temporary tables")?;
    run.lock_table(name).await?;
    run.edit_rules(name, |rules| rules.defers_keys = defers).await
}

pub(super) async fn link(run: &mut Run, links: &BTreeSet<(String, String)>) -> Result<()> {
    for pair in links {
        link_pair(run, pair).await?;
    }
    Ok(())
}

/// Lets a child know the present keys of its parent, and the parent the child's foreign keys.
async fn link_pair(run: &mut Run, (child, parent): &(String, String)) -> Result<()> {
    let (Some(referred), mut referrers) = (run.table_if_any(parent).await?, Vec::new()) else {
        return Ok(());
    };
    if let Some(table) = run.table_if_any(child).await?.filter(|table| table.rules.table == *child) {
        let mut rules = Rules::clone(&table.rules);
        for Constraint { id, name, columns, rule, is_ordered, .. } in &mut rules.constraints {
            if let Rule::Foreign(key) = rule
                && key.parent == *parent
            {
                check_persistence(&table, &referred, key)?;
                let target = key.target.insert(target((&table, columns), (&referred, &key.parent_columns))?);
                let unique = if let Target::Unique(id, _) = target { Some(*id) } else { None };
                key.is_target_ordered =
                    unique.and_then(|id| referred.rules.constraint(id)).is_some_and(|it| it.is_ordered);
                let (name, columns) = (name.clone(), key.parent_columns.clone());
                referrers.push(Referrer {
                    child: child.clone(),
                    id: *id,
                    name,
                    columns,
                    unique,
                    actions: key.actions,
                    is_ordered: *is_ordered,
                });
            }
        }
        if rules != *table.rules {
            run.freeze(child).await?;
            run.edit_rules(child, |old| old.constraints = rules.constraints).await?;
        }
    }
    if referrers
        .iter()
        .any(|new| referred.rules.referrers.iter().all(|old| (old.id, &old.child) != (new.id, child)))
    {
        run.freeze(parent).await?;
        super::build::check_no_expiry(run, &*run.table(parent).await?).await?;
    }
    let update = |rules: &mut Rules| {
        *rules = std::mem::take(rules).for_name(parent);
        let old = rules.referrers.clone();
        rules.referrers.retain(|referrer| referrer.child != *child);
        rules.referrers.extend(referrers);
        // They stay in the order of their creation. `ALTER` can change the id or the name.
        let is_same = |a: &Referrer, b: &Referrer| a.child == b.child && (a.id == b.id || a.name == b.name);
        rules.referrers.sort_by_cached_key(|new| old.iter().take_while(|it| !is_same(it, new)).count());
    };
    run.edit_rules(parent, update).await
}

/// The commit of temporary tables checks no reference.
fn check_persistence(child: &Table, parent: &Table, key: &ForeignKey) -> Result<()> {
    if child.is_temporary() != parent.is_temporary() {
        return Err(invalid("a foreign key links a temporary table with a permanent one: remove it"));
    }
    let differ = OnCommit::of(child.record()) != OnCommit::of(parent.record());
    refuse_if(
        child.is_temporary() && (differ || key.actions.deferral != Deferral::Never),
        "a foreign key between temporary tables that is deferrable, or joins two kinds of ON COMMIT,",
    )
}

/// Types of one class have the same encoding for equal values.
fn class(kind: &Type) -> &Type {
    match kind {
        Type::Smallint | Type::Integer => &Type::Bigint,
        Type::Varchar => &Type::Text,
        other => other,
    }
}

fn target(child: (&Table, &[String]), (parent, names): (&Table, &[String])) -> Result<Target> {
    let columns = |(table, names): (&Table, &[String])| -> Result<Vec<Column>> {
        refuse_if(
            names.iter().any(|name| table.rules.is_generated(name)),
            "a generated column in a foreign key",
        )?;
        names
            .iter()
            .map(|name| table.visible().find(|it| it.name == *name).cloned().ok_or_else(|| no_column(name)))
            .collect()
    };
    let (own, referred) = (columns(child)?, columns((parent, names))?);
    let order = |key: Vec<&str>| {
        let places = key.iter().map(|part| names.iter().position(|name| name == part));
        places
            .collect::<Option<Vec<_>>>()
            .filter(|places| places.len() == names.len() && places.len() == own.len())
    };
    let mut uniques = parent.rules.uniques().filter(|(_, index)| index.expressions.is_empty());
    let target = match parent.key_pattern().zip(order(parent.key_columns())) {
        Some((pattern, _)) => Some(Target::PrimaryKey(pattern.text.clone(), referred.clone())),
        None => uniques.find_map(|(it, _)| {
            Some(Target::Unique(it.id, order(it.columns.iter().map(String::as_str).collect())?))
        }),
    };
    let target = target.ok_or_else(|| {
        bad_query(
            "42830",
            format!("no key of table {:?} matches the foreign key: add UNIQUE", parent.title()),
        )
    })?;
    let Some((from, to)) = own.iter().zip(&referred).find(|(from, to)| class(&from.kind) != class(&to.kind))
    else {
        return Ok(target);
    };
    let what = format!("a foreign key from {} to {}", sql_name(&from.kind), sql_name(&to.kind));
    Err(if category(&from.kind) == category(&to.kind) {
        unsupported(what)
    } else {
        bad_query("42804", format!("{what} is impossible: use one type"))
    })
}
