//! `CREATE TABLE` and `ALTER TABLE`. Their steps change a description of the table, which is then carried out at once.

use super::feeds::build_index;
use super::tables::{key_pattern, row_groups, schema};
use super::{check_name, exists, is_taken};
use crate::catalog::derived::index::Index;
use crate::catalog::rules::Rules;
use crate::catalog::table::Table;
use crate::error::{Failure, Result, SQLSTATE, bad_query, refuse_if, unsupported};
use crate::parse::definitions::{ColumnChange, NewConstraint, NewRule, OnCommit, Step};
use crate::run::Run;
use datafusion::sql::sqlparser::ast::{Expr, SqlOption};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Reason, v1};
use ebla_feed::Feed;
use ebla_kernel::definition::GROUPS;
use ebla_kernel::meta::local_name;
use ebla_proto::definition::definitions;
use ebla_schema::{Column, Misfit, Schema, SetOptions, set_schema};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A table while the steps of a statement are applied.
#[derive(Default)]
pub(super) struct Alteration {
    pub(super) name: String,
    /// None for a new table.
    pub(super) old: Option<Arc<Table>>,
    pub(super) columns: Vec<Column>,
    /// The columns of its primary key.
    pub(super) key: Vec<String>,
    pub(super) rules: Rules,
    pub(super) temporary: Option<OnCommit>,
    /// Whether a new table is `LIKE` an encrypted one.
    pub(super) encrypts: bool,
    /// Those that `LIKE` adds to a new table.
    pub(super) indexes: Vec<Index>,
    /// Where the values of a column come from, unless it keeps them.
    pub(super) sources: BTreeMap<String, Source>,
    /// Each with whether it has `CASCADE`.
    pub(super) dropped: Vec<(Column, bool)>,
    /// Whether its stored rows need other keys or values.
    pub(super) rewrites: bool,
    /// Whether they may not fit its schema.
    pub(super) rechecks: bool,
}

pub(super) enum Source {
    /// An expression over the old row.
    Computed(Box<Expr>),
    /// The same for the labels of an enum, as text. The expression cannot name the new type.
    Labels(Box<Expr>),
    /// A new column, with its default.
    Added(Option<String>),
}

/// As in PostgreSQL, a statement drops first, and adds foreign keys last.
fn pass(step: &Step) -> u8 {
    match step {
        Step::Drop { .. }
        | Step::Column(_, ColumnChange::Default(None) | ColumnChange::DropIdentity { .. }) => 0,
        Step::Column(_, ColumnChange::Type(..)) => 1,
        Step::AddColumn(_) | Step::Like(..) => 2,
        Step::Column(..) => 3,
        Step::AddConstraint(NewConstraint {
            rule: NewRule::PrimaryKey(_) | NewRule::OfIndex { .. }, ..
        }) => 4,
        Step::AddConstraint(NewConstraint { rule: NewRule::Index(_) | NewRule::Check(_), .. }) => 5,
        Step::AddConstraint(_) | Step::Validate(_) | Step::Defer(..) => 6,
        Step::RenameConstraint(..) | Step::Rename(_) | Step::DeferKeys(_) | Step::Sequence(_) => 7,
    }
}

/// Whether `ebla schema set` can do it too, while the table takes writes.
fn is_online(step: &Step) -> bool {
    let is_plain = |change: &ColumnChange| matches!(change, ColumnChange::NotNull(_));
    matches!(step, Step::Column(_, change) if is_plain(change))
        || matches!(step, Step::AddColumn(new) if new.constraints.is_empty() && new.changes.iter().all(is_plain))
}

pub(super) fn misfit(table: &str, key: &[u8], misfit: &Misfit) -> Failure {
    let failure =
        |state| Failure::from(misfit.refusal(Some(key)).with_fact(SQLSTATE, state).with_fact("table", table));
    if !misfit.is_missing() {
        return failure("23514");
    }
    failure("23502").with_primary(format!(
        "column \"{}\" of relation \"{}\" contains null values",
        misfit.field,
        local_name(table)
    ))
}

pub(super) async fn create(
    run: &mut Run,
    mut table: Alteration,
    steps: Vec<Step>,
    options: &[SqlOption],
    if_not_exists: bool,
) -> Result<()> {
    table.apply(run, steps).await?;
    let (groups, schema) = (row_groups(options, table.key.len())?, table.schema()?);
    run.drafts |= table.temporary.is_some() || table.encrypts || !table.indexes.is_empty();
    if run.drafts || !table.rules.is_empty() {
        let indexes = std::mem::take(&mut table.indexes);
        let created = table.create(run, schema, groups).await?;
        for index in indexes {
            build_index(run, &*run.table(created.title()).await?, index, None).await?;
        }
        return Ok(());
    }
    let request = v1::CreateTableRequest {
        name: table.name,
        definitions: [schema.definition()].into_iter().chain(groups).collect(),
        ..Default::default()
    };
    match run.reading.client.admin().create_table(request).await {
        Err(error) if !if_not_exists || error.reason() != Reason::TableExists => Err(error.into()),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The steps that drop the defaults, constraints and generated columns with an expression that `is_lost`.
pub(super) fn without_expressions(
    rules: &Rules,
    is_lost: impl Fn(&String) -> bool,
    cascades: bool,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for mut constraint in rules.constraints.clone() {
        if constraint.texts().iter().any(|it| is_lost(it)) {
            let column = constraint.generation().map(|(column, _)| column.clone());
            let (is_constraint, name) = (column.is_none(), column.unwrap_or(constraint.name));
            steps.push(Step::Drop { is_constraint, if_exists: true, name, cascades });
        }
    }
    let defaults = rules.defaults.iter().filter(|(_, text)| is_lost(text));
    steps.extend(defaults.map(|(column, _)| Step::Column(column.clone(), ColumnChange::Default(None))));
    steps
}

pub(super) async fn table(run: &mut Run, name: &str, steps: Vec<Step>) -> Result<()> {
    let old = run.table(name).await?;
    if run.drafts || !old.rules.is_empty() || !steps.iter().all(is_online) {
        run.lock_table(name).await?;
    }
    let mut table = Alteration::of(run.table(name).await?)?;
    table.apply(run, steps).await?;
    if !run.drafts && !table.rewrites {
        return table.change_online(run).await;
    }
    let dependents = table.dependents(run).await?;
    run.drafts = true;
    dependents.remove(run).await?;
    table.change(run).await
}

impl Alteration {
    /// Those of the stored table.
    pub(super) fn feed_indexes(&self) -> Vec<(Feed, Index)> {
        self.old.iter().flat_map(|table| Index::all(table)).collect()
    }

    /// A table without columns yet. None if it exists and may.
    pub(super) async fn of_new(
        run: &mut Run,
        name: String,
        temporary: Option<OnCommit>,
        if_not_exists: bool,
    ) -> Result<Option<Self>> {
        check_name(&name)?;
        let has_connection = run.caller.as_ref().is_some_and(|caller| caller.backend.has_connection());
        refuse_if(temporary.is_some() && !has_connection, "a temporary table outside of the Postgres port")?;
        if is_taken(run, &name).await? {
            refuse_if(
                temporary.is_some() != run.reading.uncommitted.draft.is_temporary(&name),
                "one name for a temporary table and a permanent one",
            )?;
            return if if_not_exists { Ok(None) } else { Err(exists(&name)) };
        }
        if let Some(child) = Rules::children(run.listed_about(&name).await?, &name).next() {
            return Err(bad_query(
                "2BP01",
                format!(
                    "table {child:?} still refers to a dropped table {name:?}: drop that foreign key first"
                ),
            ));
        }
        Ok(Some(Self { rules: Rules::new(&name), name, temporary, ..Self::default() }))
    }

    pub(super) fn of(table: Arc<Table>) -> Result<Self> {
        let schema = table.schema.as_ref().filter(|schema| schema.message().is_none());
        let schema = schema.ok_or_else(|| unsupported("ALTER TABLE without a JSON schema"))?;
        Ok(Self {
            name: table.title().to_owned(),
            columns: schema.fields().to_vec(),
            key: table.key_columns().into_iter().map(str::to_owned).collect(),
            rules: Rules::clone(&table.rules).for_name(table.title()),
            temporary: OnCommit::of(table.record()),
            old: Some(table),
            ..Self::default()
        })
    }

    pub(super) fn old_schema(&self) -> Option<&Schema> {
        self.old.as_ref()?.schema.as_deref()
    }

    async fn apply(&mut self, run: &mut Run, steps: Vec<Step>) -> Result<()> {
        let mut all = Vec::new();
        for mut step in steps {
            if let Step::AddColumn(new) = &mut step
                && !(new.if_not_exists && self.place(&new.name).is_ok())
            {
                all.extend(new.constraints.drain(..).map(Step::AddConstraint));
            }
            all.push(step);
        }
        all.sort_by_key(pass);
        for step in all {
            match step {
                Step::AddColumn(column) => self.add_column(run, column).await?,
                Step::Like(source, included) => self.copy_from(run, &source, &included).await?,
                Step::Column(name, change) => self.change_column(run, &name, change).await?,
                Step::AddConstraint(constraint) => self.add_constraint(run, constraint).await?,
                Step::Drop { is_constraint: false, if_exists: true, name, .. }
                    if self.place(&name).is_err() => {}
                Step::Drop { is_constraint: false, name, cascades, .. } => {
                    self.drop_column(run, &name, cascades).await?
                }
                Step::Drop { name, .. } if self.rules.inactive.iter().any(|(_, key)| key.name == name) => {
                    self.rules.inactive.retain(|(_, key)| key.name != name);
                }
                Step::Drop { if_exists: true, name, .. } if !self.constraint_names().contains(&name) => {}
                Step::Drop { name, cascades, .. } => self.drop_constraint(run, &name, cascades).await?,
                Step::Validate(name) => self.validate(&name)?,
                Step::Defer(name, deferral) => self.defer(&name, deferral)?,
                Step::RenameConstraint(old, new) => self.rename_constraint(run, &old, new).await?,
                Step::Rename(_) | Step::DeferKeys(_) | Step::Sequence(_) => {
                    return Err(unsupported("this form of ALTER TABLE"));
                }
            }
        }
        self.rules.check_generations(&self.key)?;
        self.rules.share_entries();
        if self.temporary.is_some() { Ok(()) } else { super::sequences::check_permanent(run, &self.rules) }
    }

    /// Its keys keep their pattern, unless their columns change.
    pub(super) fn schema(&self) -> Result<Schema> {
        let mut pattern = None;
        if let Some(old) = &self.old {
            let names: Vec<_> = old.key_columns().into_iter().map(str::to_owned).collect();
            pattern = old.key_pattern().map(|key| key.text.clone());
            if names != self.key || names.iter().any(|name| self.sources.contains_key(name)) {
                let has_groups = definitions(old.record()).iter().any(|it| it.name == GROUPS)
                    && names.len() != self.key.len();
                let is_custom = pattern.take() != key_pattern(&names, &old.columns)?;
                refuse_if(
                    has_groups || is_custom,
                    "`ebla schema migrate` makes any keys, but in SQL a change of this primary key",
                )?;
            }
        }
        if pattern.is_none() {
            pattern = key_pattern(&self.key, &self.columns)?;
        }
        schema(self.columns.clone(), pattern.as_deref())
    }

    /// Changes only the schema, without a draft.
    async fn change_online(&self, run: &Run) -> Result<()> {
        let (old, mut options) = (self.old_schema(), SetOptions::default());
        let mut new = schema(self.columns.clone(), old.and_then(Schema::key).map(|key| key.text.as_str()))?;
        new.keep_types(old).into_iter().for_each(|note| run.reading.note(note));
        (new.is_open, options.replaces) = (old.is_some_and(|old| old.is_open), old.map(Schema::revision));
        let report = set_schema(&run.reading.client, &self.name, new, options).await?;
        if let Some((key, first)) = report.examples.first().filter(|_| !report.is_set) {
            return Err(misfit(&self.name, key, first));
        }
        // Prepared reads by key use the cached schema. The change holds even if this refresh fails.
        run.reading.client.internal().current_table(&self.name).await.ok();
        Ok(())
    }
}
