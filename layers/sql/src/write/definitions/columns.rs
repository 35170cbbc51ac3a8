//! The steps that add, change and drop columns.

use super::alter::{Alteration, Source};
use super::drop::{Dependents, readers};
use super::feeds::redefine;
use super::readers::follow_column;
use super::tables::{column_type, stored_column};
use super::views::reads_column;
use super::{check_column_name, check_distinct, free_name, invalid, joined_name, read_by, sequences};
use crate::bind::Purpose;
use crate::catalog::record::has_rows_on_disk;
use crate::catalog::rules::expressions::{self, Printer, next_value, sequence_of};
use crate::catalog::rules::{Constraint, Referrer, Rule, Rules};
use crate::catalog::table::no_column;
use crate::catalog::view::View;
use crate::error::{Cause, Result, bad_query, refuse_if, unsupported};
use crate::parse::definitions::{ColumnChange, NewColumn, SequenceOption};
use crate::parse::{bare, own, string_of, user_type};
use crate::run::Run;
use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, SetExpr, Value};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_feed::{Feed, Kind};
use ebla_kernel::meta::name_beside;
use ebla_pgtypes::strings::quote_literal;
use ebla_pgtypes::types::{base, category, sql_name};
use ebla_schema::{Column, Datum, State, Type};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn reference(column: &str) -> Box<Expr> {
    Box::new(Expr::Identifier(Ident::with_quote('"', column)))
}

/// Whether each stored value of a column is also one of the new type.
fn widens(old: &Column, new: &Column) -> bool {
    let is_text = |column: &Column| matches!(column.kind, Type::Text | Type::Varchar);
    old == new
        || is_text(old)
            && is_text(new)
            && old.modifier.unwrap_or(i32::MAX) <= new.modifier.unwrap_or(i32::MAX)
}

pub(super) fn check_collatable(Column { kind, .. }: &Column) -> Result<()> {
    let hint = format!("type {} has no collation: remove COLLATE", sql_name(kind));
    if category(kind.element()) == 'S' { Ok(()) } else { Err(bad_query("42804", hint)) }
}

fn rename_key<T>(map: &mut BTreeMap<String, T>, old: &str, new: &str) {
    let value = map.remove(old);
    map.extend(value.map(|value| (new.to_owned(), value)));
}

/// The stored text of a default; none for NULL. As in PostgreSQL, a literal is read now.
async fn default_text(run: &mut Run, expr: &Expr, column: &Column) -> Result<Option<String>> {
    let text = Printer::new("", &[]).print(expr)?;
    let mut query = own("VALUES (1)", Parser::parse_query);
    if let SetExpr::Values(values) = &mut *query.body {
        values.rows[0].content[0] = expressions::parse_default(&text)?;
    }
    if string_of(bare(expr)).is_some() {
        let kind = base(&column.kind);
        let into = [Column::new(&column.name, kind.clone())];
        let mut rows = run.describe(&query, Purpose::Insert(&into)).await?.constant_rows();
        if rows.is_none() {
            let plan = run.plan(&query, Purpose::Insert(&into)).await?.plan;
            rows = Some(Box::pin(run.collect(plan)).await?);
        }
        let value = rows.unwrap_or_default().concat().pop().unwrap_or_default();
        return Ok(Some(match (&value, &kind) {
            (Datum::Integer(0..), Type::Integer) | (Datum::Boolean(_), _) => value.text(&kind).into_owned(),
            (_, Type::Char) => format!("{text}::bpchar"),
            // The output of a nested array is JSON, which a cast cannot read.
            _ if column.is_rectangular => text,
            _ => {
                format!("{}::{}", quote_literal(&crate::expr::text::output(&value, &kind)?), sql_name(&kind))
            }
        }));
    }
    match run.describe(&query, Purpose::Insert(std::slice::from_ref(column))).await {
        Err(failure) if failure.is(Cause::UndefinedColumn) => Err(unsupported("a column in a default")),
        described => described.map(|_| (*bare(expr) != Expr::value(Value::Null)).then_some(text)),
    }
}

impl Alteration {
    async fn declared(&self, run: &mut Run, name: String, data_type: &DataType) -> Result<Column> {
        let named = match user_type(data_type) {
            Some(name) => self.enumeration(run, &name).await?,
            None => None,
        };
        let (kind, modifier) = column_type(data_type, named)?;
        stored_column(name, kind, modifier)
    }

    pub(super) fn place(&self, name: &str) -> Result<usize> {
        self.columns.iter().position(|column| column.name == name).ok_or_else(|| no_column(name))
    }

    pub(super) async fn add_column(&mut self, run: &mut Run, new: NewColumn) -> Result<()> {
        let NewColumn { name, data_type, changes, if_not_exists, .. } = new;
        if if_not_exists && self.place(&name).is_ok() {
            return Ok(());
        }
        check_column_name(&name)?;
        self.columns.push(self.declared(run, name.clone(), &data_type).await?);
        check_distinct(&self.columns)?;
        for change in changes {
            self.change_column(run, &name, change).await?;
        }
        let (default, old) = (self.rules.defaults.get(&name).cloned(), self.old_schema());
        // Rows still have the values of a removed field under its name.
        let is_reused =
            old.is_some_and(|old| old.fields().is_removed(&name) || old.fields().place(&name).is_some());
        self.rechecks |= old.is_some_and(|old| old.is_open);
        self.rewrites |= is_reused || default.is_some();
        self.sources.insert(name, Source::Added(default));
        Ok(())
    }

    pub(super) async fn change_column(
        &mut self,
        run: &mut Run,
        name: &str,
        change: ColumnChange,
    ) -> Result<()> {
        let (place, is_identity) = (self.place(name)?, self.rules.identities.contains_key(name));
        match change {
            ColumnChange::NotNull(false) | ColumnChange::Default(_) if is_identity => {
                return Err(bad_query(
                    "42601",
                    format!("column {name:?} is an identity column: use DROP IDENTITY first"),
                ));
            }
            ColumnChange::NotNull(false) if self.key.iter().any(|part| part == name) => {
                return Err(invalid(format!("column {name:?} is in the primary key: keep it NOT NULL")));
            }
            ColumnChange::NotNull(not_null) => {
                self.rechecks |= !std::mem::replace(&mut self.columns[place].not_null, not_null) && not_null
            }
            ColumnChange::Default(expr) => {
                self.rules.defaults.remove(name);
                if let Some(expr) = expr {
                    let text = default_text(run, &expr, &self.columns[place]).await?;
                    self.rules.defaults.extend(text.map(|text| (name.to_owned(), text)));
                }
            }
            ColumnChange::Type(data_type, using, collation) => {
                self.retype(run, place, data_type, using).await?;
                self.collate(place, collation)?;
            }
            ColumnChange::Collate(collation) => self.collate(place, Some(collation))?,
            ColumnChange::Generate(is_always, options) => {
                self.generate(run, place, is_always, options).await?
            }
            ColumnChange::AlterIdentity(is_always, options) => {
                sequences::alter(run, self.identity(name)?, &options).await?;
                self.rules.identities.extend(is_always.map(|is_always| (name.to_owned(), is_always)));
            }
            ColumnChange::DropIdentity { if_exists: true } if !is_identity => {}
            ColumnChange::DropIdentity { .. } => {
                let sequence = run.reading.stored(self.identity(name)?).await?;
                run.discard(&sequence, false);
                self.rules.identities.remove(name);
                self.rules.defaults.remove(name);
            }
            ColumnChange::Rename(new) => self.rename_column(run, place, &new).await?,
        }
        Ok(())
    }

    /// Without a collation, the column gets the default.
    fn collate(&mut self, place: usize, collation: Option<&str>) -> Result<()> {
        let column @ Column { name, .. } = &self.columns[place];
        collation.map_or(Ok(()), |_| check_collatable(column))?;
        let (old, new) = (self.rules.collations.remove(name), collation.filter(|it| *it != "default"));
        if let Some(new) = new {
            self.rules.collations.insert(name.clone(), new.to_owned());
        }
        // It changes what `lower` and `ILIKE` accept in a check or an index.
        self.rewrites |=
            old.is_some() != new.is_some() && self.old.as_ref().is_some_and(|it| it.column(name).is_some());
        Ok(())
    }

    /// The sequence of an identity column.
    pub(super) fn identity(&self, name: &str) -> Result<&str> {
        let default = self.rules.defaults.get(name).filter(|_| self.rules.identities.contains_key(name));
        let missing =
            || bad_query("55000", format!("column {name:?} is no identity column: use ADD GENERATED"));
        default.and_then(|default| sequence_of(default)).ok_or_else(missing)
    }

    async fn generate(
        &mut self,
        run: &mut Run,
        place: usize,
        is_always: Option<bool>,
        mut options: Vec<SequenceOption>,
    ) -> Result<()> {
        let Column { name, kind, not_null, .. } = &self.columns[place];
        if !not_null || self.rules.defaults.contains_key(name) {
            return Err(bad_query(
                "55000",
                format!("column {name:?} cannot become an identity: make it NOT NULL, without a default"),
            ));
        }
        let column = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let sequence = match options.iter().find(|option| matches!(option, SequenceOption::Name(_))) {
            Some(SequenceOption::Name(given)) => given.clone(),
            _ => {
                let named = |n: &str| joined_name(&self.name, &column, &format!("seq{n}"));
                name_beside(&self.name, &free_name(run, (&self.name, &[]), named).await?)
            }
        };
        options.push(SequenceOption::Owner(Some((self.name.clone(), name.clone()))));
        sequences::create(run, &sequence, kind.clone(), &options, self.temporary).await?;
        self.rules.defaults.insert(name.clone(), next_value(&sequence));
        self.rules.identities.extend(is_always.map(|is_always| (name.clone(), is_always)));
        Ok(())
    }

    async fn retype(
        &mut self,
        run: &mut Run,
        place: usize,
        data_type: DataType,
        using: Option<Box<Expr>>,
    ) -> Result<()> {
        let (name, old) = (self.columns[place].name.clone(), &self.columns[place]);
        let mut new = self.declared(run, name.clone(), &data_type).await?;
        new.not_null = old.not_null;
        self.rules.check_no_input(&name)?;
        self.check_unused(run, &name).await?;
        refuse_if(self.sources.contains_key(&name), "a second type for one column")?;
        let is_gin =
            |it: &Constraint| it.columns.contains(&name) && it.index().is_some_and(|index| index.is_gin);
        refuse_if(
            self.rules.constraints.iter().any(is_gin) && new.kind.basic() != old.kind.basic(),
            "another type for a column of a GIN index",
        )?;
        if using.is_some() || !widens(old, &new) {
            let expr = using.unwrap_or_else(|| reference(&name));
            Printer::new(&self.name, &self.columns).print(&expr)?;
            self.sources.insert(name.clone(), Source::Computed(expr));
            self.rewrites = true;
        }
        if let Ok(sequence) = self.identity(&name) {
            sequences::alter(run, sequence, &[SequenceOption::As(data_type)]).await?;
        } else if let Some(default) = self.rules.defaults.get(&name) {
            default_text(run, &expressions::parse(default)?, &new).await?;
        }
        self.columns[place] = new;
        Ok(())
    }

    /// Views and feeds store names and types. Only an index follows a change.
    pub(super) async fn check_unused(&self, run: &mut Run, name: &String) -> Result<()> {
        self.check_no_feed(name)?;
        let view = self.views_of(run, name).await?.pop();
        view.map_or(Ok(()), |view| Err(read_by(&view.name, "a change of a column")))
    }

    fn check_no_feed(&self, name: &String) -> Result<()> {
        let mut feeds = self.old.iter().flat_map(|table| &table.stored).flat_map(Feed::all);
        let feed = feeds.find(|feed| feed.spec.sink != Kind::Index && feed.spec.fields.contains(name));
        feed.map_or(Ok(()), |feed| Err(read_by(&feed.name(), "a change of a column")))
    }

    async fn views_of(&self, run: &mut Run, column: &str) -> Result<Vec<View>> {
        let (Some(table), mut views) = (&self.old, Vec::new()) else { return Ok(Vec::new()) };
        for view in readers(run, &self.name).await? {
            if reads_column(run, &view, table, column).await? {
                views.push(view);
            }
        }
        Ok(views)
    }

    async fn rename_column(&mut self, run: &mut Run, place: usize, new: &str) -> Result<()> {
        let (old, table) = (&self.columns[place].name.clone(), self.name.clone());
        self.check_no_feed(old)?;
        check_column_name(new)?;
        check_distinct(&[&self.columns[..], &[Column::new(new, Type::Text)]].concat())?;
        for view in self.views_of(run, old).await? {
            follow_column(run, view, (&table, &self.columns), (old, new)).await?;
        }
        let rename = |names: &mut [String]| {
            names.iter_mut().filter(|name| *name == old).for_each(|name| new.clone_into(name))
        };
        let mut printer = Printer { renamed: Some((old, new)), ..Printer::new(&table, &self.columns) };
        let mut indexes = self.feed_indexes();
        for constraint in
            self.rules.constraints.iter_mut().chain(indexes.iter_mut().map(|(_, it)| &mut it.rule))
        {
            rename(&mut constraint.columns);
            if let Rule::Index(index) = &mut constraint.rule {
                rename(&mut index.included);
            }
            for text in constraint.texts() {
                *text = printer.print(&expressions::parse(text)?)?;
            }
        }
        for (original, key) in &mut self.rules.inactive {
            rename(&mut key.columns);
            if let Rule::Foreign(key) = &mut key.rule
                && key.parent == *original
            {
                rename(&mut key.parent_columns);
            }
        }
        rename(&mut self.key);
        rename(&mut self.rules.key_included);
        rename_key(&mut self.rules.collations, old, new);
        self.rules.referrers.iter_mut().for_each(|referrer| rename(&mut referrer.columns));
        rename_key(&mut self.rules.defaults, old, new);
        rename_key(&mut self.rules.identities, old, new);
        rename_key(&mut self.rules.comments, old, new);
        let follow =
            |rules: &mut Rules| rules.references(&table).for_each(|key| rename(&mut key.parent_columns));
        follow(&mut self.rules);
        for (child, _) in self.rules.links() {
            if child != table {
                run.edit_rules(&child, follow).await?;
            }
        }
        for sequence in sequences::owned(run, &table, Some(old)).await? {
            let owner = Some((table.clone(), new.to_owned()));
            run.edit_rules(&sequence, |rules| {
                rules.sequence.iter_mut().for_each(|it| it.owner.clone_from(&owner))
            })
            .await?;
        }
        for (mut feed, index) in indexes {
            rename(&mut feed.spec.fields);
            redefine(run, feed, &index).await?;
        }
        self.sources.insert(new.to_owned(), Source::Computed(reference(old)));
        (self.columns[place].name, self.rewrites) = (new.to_owned(), true);
        Ok(())
    }

    pub(super) async fn drop_column(&mut self, run: &mut Run, name: &String, cascades: bool) -> Result<()> {
        self.rules.check_no_input(name)?;
        let column = self.columns.remove(self.place(name)?);
        let is_on_disk = self.old.as_ref().is_none_or(|old| has_rows_on_disk(old.record()));
        refuse_if(
            !is_on_disk || self.old_schema().is_some_and(|old| old.is_open || old.state != State::Valid),
            "`ebla schema set` removes a field and keeps its values, but DROP COLUMN of a log, in memory, or with an open schema or misfits",
        )?;
        if let Some(old) = &self.old {
            run.check_unprotected(old.record()).await?;
        }
        // Gets, scans and watches return the stored bytes.
        self.rewrites = true;
        self.dropped.push((column, cascades));
        let lost: Vec<_> =
            self.rules.constraints.extract_if(.., |it| it.has_column(name)).map(|it| it.id).collect();
        self.rules.inactive.retain(|(_, key)| !key.columns.contains(name));
        let loses_key = self.key.contains(name) || self.rules.key_included.contains(name);
        let is_lost = |referrer: &Referrer| {
            referrer.columns.contains(name) || referrer.unique.map_or(loses_key, |id| lost.contains(&id))
        };
        self.drop_references(run, is_lost, cascades).await?;
        if loses_key {
            self.drop_key();
        }
        self.rules.collations.remove(name);
        self.rules.defaults.remove(name);
        self.rules.identities.remove(name);
        self.rules.comments.remove(name);
        for sequence in sequences::owned(run, &self.name, Some(name)).await? {
            sequences::release(&mut self.rules, &sequence, cascades)?;
            sequences::remove(run, &sequence, Some(&self.name), cascades).await?;
        }
        Ok(())
    }

    /// What goes with the dropped columns.
    pub(super) async fn dependents(&self, run: &mut Run) -> Result<Dependents> {
        let mut all = Dependents::default();
        let mut feeds: Vec<_> = self.old.iter().flat_map(|table| &table.stored).flat_map(Feed::all).collect();
        for (Column { name, .. }, cascade) in &self.dropped {
            let known: BTreeSet<_> = all.names().collect();
            all.views.extend(
                self.views_of(run, name).await?.into_iter().filter(|view| !known.contains(&view.name)),
            );
            let includes = |feed: &Feed| {
                self.feed_indexes()
                    .iter()
                    .any(|(own, index)| own.spec.id == feed.spec.id && index.rule.has_column(name))
            };
            all.feeds.extend(feeds.extract_if(.., |feed| feed.spec.fields.contains(name) || includes(feed)));
            all.complete(run, &known, *cascade).await?;
        }
        // A search index or a migration makes the change of the schema fail.
        let are_of_sql = all.feeds.iter().all(|feed| matches!(feed.spec.sink, Kind::Index | Kind::View));
        Ok(if are_of_sql { all } else { Dependents::default() })
    }
}
