//! Creates, changes and drops [enumerated types](crate::catalog::enums). A change reaches all copies in one commit.

use super::alter::{self, Alteration, Source};
use super::constraints::{link, needed_by};
use super::drop::{Dependents, readers};
use super::feeds::redefine;
use super::{check_name, is_taken, read_by};
use crate::catalog::enums::{all, is_type, uses};
use crate::catalog::rules::Rules;
use crate::catalog::rules::expressions::{names_type, parse, with_type_names};
use crate::error::{Result, bad_query, failure, refuse_if};
use crate::parse::definitions::{EnumChange, Step};
use crate::parse::{is_lacking_type, no_type};
use crate::run::Run;
use ebla_client::{Reason, v1};
use ebla_feed::{Feed, Kind};
use ebla_kernel::meta::{local_name, name_beside};
use ebla_pgtypes::enums::oids;
use ebla_pgtypes::strings::{quote_ident, quote_literal};
use ebla_pgtypes::types::{named, sql_name};
use ebla_schema::{Column, Enum, Schema, Type};
use std::collections::BTreeSet;

const USED_LABEL: &str = "a new name for a label that a foreign key or a stored expression uses";

fn checked(name: String, labels: Vec<String>) -> Result<Enum> {
    let repeats = labels.iter().collect::<BTreeSet<_>>().len() < labels.len();
    Enum::new(name, labels).map_err(|why| bad_query(if repeats { "23505" } else { "54000" }, why))
}

async fn check_free(run: &mut Run, new: &Enum) -> Result<()> {
    let name = new.name();
    check_name(name)?;
    let own = local_name(name);
    refuse_if(named(&own).is_some() || is_lacking_type(&own), "an enum with the name of a built-in type")?;
    if is_taken(run, name).await? || all(run.listed().await?).values().any(|other| oids(other) == oids(new)) {
        return Err(bad_query("42710", format!("type \"{own}\" already exists: choose another name")));
    }
    Ok(())
}

pub(super) async fn create(run: &mut Run, name: String, labels: Vec<String>) -> Result<()> {
    let kind = checked(name.clone(), labels)?;
    check_free(run, &kind).await?;
    let schema = Schema::json([Column::new("label", Type::Enum(kind))].into_iter().collect());
    let table =
        Alteration { rules: Rules { is_type: true, ..Rules::new(&name) }, name, ..Alteration::default() };
    table.create(run, schema, None).await.map(drop)
}

/// The current form of an enum. Other transactions wait to change it, or to give it to a column.
async fn locked(run: &mut Run, name: &str) -> Result<Option<Enum>> {
    if uses(run.listed().await?).iter().any(|(table, _)| table.name == name && is_type(table)) {
        run.lock_table(name).await?;
    }
    Ok(all(run.listed().await?).remove(name))
}

/// Whether each value of a copy is one of the type.
fn check_copy(copy: &Enum, current: &Enum) -> Result<()> {
    let has_others = copy.labels().iter().any(|label| current.position(label).is_none());
    refuse_if(
        has_others,
        &format!("before it is cast to text, a column with other labels than its type {:?}", copy.name()),
    )
}

fn has(column: &Column, name: &str) -> bool {
    column.kind.enumeration().is_some_and(|kind| kind.name() == name)
}

/// The tables whose columns or expressions use an enum, including its own. The worker looks for those that the caller may not know.
async fn users(run: &mut Run, name: &str) -> Result<BTreeSet<String>> {
    let among = |listed: &[v1::TableSummary]| -> BTreeSet<_> {
        let mut names = BTreeSet::new();
        for (table, kind) in uses(listed) {
            names.extend((kind.name() == name).then(|| table.name.clone()));
        }
        for (table, mut rules) in Rules::mentioning(listed, name) {
            names.extend(rules.texts().any(|text| names_type(text, name)).then_some(table.name));
        }
        names
    };
    let mut all = run.engine.feeds.client().await?.admin().list_tables(Default::default()).await?;
    run.reading.uncommitted.draft.show_in(&mut all);
    let known = among(run.listed().await?);
    if among(&all).is_subset(&known) {
        return Ok(known);
    }
    let hint = format!("a table without a right of this token has the type {name:?}: use another token");
    Err(failure(Reason::PermissionDenied, "42501", hint))
}

fn changed(old: &Enum, change: &EnumChange) -> Result<Enum> {
    let (mut name, mut labels) = (old.name().to_owned(), old.labels().to_vec());
    let position = |label: &String| {
        let missing = || bad_query("22023", format!("{label:?} is not an existing enum label: see pg_enum"));
        old.position(label).ok_or_else(missing)
    };
    let check_new = |label: &String| match old.position(label) {
        Some(_) => Err(bad_query("42710", format!("enum label {label:?} already exists: choose another"))),
        None => Ok(label.clone()),
    };
    match change {
        EnumChange::Add { label, if_not_exists: true, .. } if labels.contains(label) => {}
        EnumChange::Add { label, neighbor, is_after, .. } => {
            let (label, index) = (check_new(label)?, neighbor.as_ref().map_or(Ok(labels.len()), position)?);
            labels.insert(index + usize::from(*is_after), label);
        }
        EnumChange::RenameLabel(from, to) => {
            let index = position(from)?;
            labels[index] = check_new(to)?;
        }
        EnumChange::Rename(new) => name = name_beside(&name, new),
        EnumChange::Owner => {}
    }
    checked(name, labels)
}

pub(super) async fn alter(run: &mut Run, name: &str, change: &EnumChange) -> Result<()> {
    let old = locked(run, name).await?.ok_or_else(|| no_type(name))?;
    let new = changed(&old, change)?;
    if let EnumChange::Rename(_) = change {
        check_free(run, &new).await?;
    } else if new == old {
        return Ok(());
    }
    if !matches!(change, EnumChange::Add { .. })
        && let Some(view) = readers(run, name).await?.first()
    {
        return Err(read_by(&view.name, "this change of a type"));
    }
    let mut links = BTreeSet::new();
    for user in users(run, name).await? {
        let mut table = Alteration::of(run.table(&user).await?)?;
        let copies = table.columns.iter().filter_map(|column| column.kind.enumeration());
        copies.filter(|copy| copy.name() == name).try_for_each(|copy| check_copy(copy, &old))?;
        links.extend(table.rules.links());
        table.follow_enum(run, (name, &new), change).await?;
        table.store_enum(run, &new).await?;
    }
    // Both sides of a foreign key have the new type by now.
    link(run, &links).await
}

impl Alteration {
    /// The enum for a new column. A temporary table takes no lock, because it notices a change itself.
    pub(super) async fn enumeration(&self, run: &mut Run, name: &str) -> Result<Option<Enum>> {
        if self.temporary.is_some() {
            Ok(all(run.listed().await?).remove(name))
        } else {
            locked(run, name).await
        }
    }

    /// The same for columns that are copied from a table or a query.
    pub(super) async fn adopt_enums(&self, run: &mut Run, columns: &mut [Column]) -> Result<()> {
        for column in columns {
            if let Type::Enum(copy) = column.kind.element_mut() {
                let current =
                    self.enumeration(run, copy.name()).await?.ok_or_else(|| no_type(copy.name()))?;
                check_copy(copy, &current)?;
                *copy = current;
            }
        }
        Ok(())
    }

    async fn follow_enum(
        &mut self,
        run: &mut Run,
        (name, new): (&str, &Enum),
        change: &EnumChange,
    ) -> Result<()> {
        for place in 0..self.columns.len() {
            if !has(&self.columns[place], name) {
                continue;
            }
            let column = self.columns[place].name.clone();
            // Its groups store the positions of labels.
            let reads = |feed: &Feed| feed.spec.sink == Kind::View && feed.spec.fields.contains(&column);
            if let Some(feed) = self.old.iter().flat_map(|old| Feed::all(old.record())).find(reads) {
                return Err(read_by(&feed.name(), "this change of a type"));
            }
            if !matches!(change, EnumChange::Add { .. }) {
                self.check_unused(run, &column).await?;
            }
            if let (EnumChange::RenameLabel(from, to), false) = (change, self.rules.is_type) {
                self.rename_label(place, from, to)?;
            }
            *self.columns[place].kind.element_mut() = Type::Enum(new.clone());
        }
        let follow = |text: &mut String| -> Result<()> {
            if let EnumChange::RenameLabel(from, _) = change {
                refuse_if(text.contains(&*quote_literal(from)) && names_type(text, name), USED_LABEL)?;
            }
            *text = with_type_names(text, |used| {
                quote_ident(if used == name { new.name() } else { used }).into()
            });
            Ok(())
        };
        self.rules.texts().try_for_each(follow)?;
        for (mut feed, mut index) in self.feed_indexes() {
            let before = index.rule.clone();
            index.rule.texts().into_iter().try_for_each(follow)?;
            if index.rule != before {
                feed.spec.rebuild();
                redefine(run, feed, &index).await?;
            }
        }
        Ok(())
    }

    /// Rows store labels, so this is a rewrite.
    fn rename_label(&mut self, place: usize, from: &str, to: &str) -> Result<()> {
        let mut indexes: Vec<_> = self.feed_indexes().into_iter().map(|(_, it)| it.rule).collect();
        let (Column { name, kind, .. }, rules) = (&self.columns[place], &mut self.rules);
        let (column, [old, new]) = (quote_ident(name), [from, to].map(quote_literal));
        let mentions = |text: &mut String| text.contains(from) || from.contains(['\'', '"', '\\']);
        let mut constraints =
            rules.constraints.iter_mut().chain(&mut indexes).filter(|it| it.columns.contains(name));
        let mut is_needed =
            constraints.any(|it| it.foreign_key().is_some() || it.texts().into_iter().any(mentions));
        if let Some(default) = rules.defaults.get_mut(name) {
            match default.strip_suffix(&format!("::{}", sql_name(kind))) {
                Some(label) if label == old => default.replace_range(..old.len(), &new),
                _ => is_needed |= mentions(default),
            }
        }
        refuse_if(is_needed || rules.referrers.iter().any(|it| it.columns.contains(name)), USED_LABEL)?;
        let labels = match kind {
            Type::Array(_) => format!("array_replace({column}::text[], {old}, {new})"),
            _ => format!("CASE {column} WHEN {old} THEN {new} ELSE {column}::text END"),
        };
        self.sources.insert(name.clone(), Source::Labels(Box::new(parse(&labels)?)));
        self.rewrites = true;
        Ok(())
    }

    async fn store_enum(mut self, run: &mut Run, new: &Enum) -> Result<()> {
        if self.rewrites {
            return self.change(run).await;
        }
        let (mut schema, old) = (self.schema()?, self.current(run, false).await?);
        old.schema.iter().for_each(|old| schema.succeed(old, false));
        if self.rules.is_type {
            new.name().clone_into(&mut self.rules.table);
        }
        run.edit(old.record(), |table| {
            table.name.clone_from(&self.rules.table);
            self.describe(&schema, table);
        });
        Ok(())
    }
}

/// `CASCADE` drops the columns and the views that have the type.
pub(super) async fn remove(run: &mut Run, name: &str, if_exists: bool, cascades: bool) -> Result<()> {
    if locked(run, name).await?.is_none() {
        return if if_exists { Ok(()) } else { Err(no_type(name)) };
    }
    let (users, mut views) = (users(run, name).await?, Dependents::default());
    run.drafts = true;
    views.complete(run, &[name.to_owned()].into(), cascades).await?;
    views.remove(run).await?;
    for user in users {
        let table = run.table(&user).await?;
        if table.rules.is_type {
            run.discard(table.record(), false);
        } else if cascades {
            let step = |it: &Column| Step::Drop {
                is_constraint: false,
                if_exists: false,
                name: it.name.clone(),
                cascades,
            };
            let steps = table.visible().filter(|it| has(it, name)).map(step).collect();
            alter::table(run, &user, steps).await?;
            let stays =
                Rules::clone(&run.table(&user).await?.rules).texts().any(|text| names_type(text, name));
            refuse_if(stays, &format!("CASCADE to a default or a constraint of table {user:?}"))?;
        } else {
            return Err(needed_by("a column or an expression", &user));
        }
    }
    Ok(())
}
