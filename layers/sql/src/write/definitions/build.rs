//! Carries out an alteration in the draft. It changes only definitions if it can, else it checks the rows and adds their
//! entries, and else it copies them into a private table.

use super::alter::{Alteration, Source, misfit};
use super::columns::reference;
use super::constraints::link;
use crate::bind::Purpose;
use crate::bind::write::Target;
use crate::bind::write::defaults::Needed;
use crate::catalog::derived::index::Index;
use crate::catalog::layout::KEY_BYTES;
use crate::catalog::record::{has_rows_on_disk, has_stale_entries, set_definition};
use crate::catalog::rules::Constraint;
use crate::catalog::table::Table;
use crate::error::{CONFLICT, Failure, Result, failure, refuse_if};
use crate::limits::{BATCH_BYTES, BATCH_ROWS, GETS_AT_ONCE, KNOWN_PARENTS_MAX};
use crate::parse::definitions::OnCommit;
use crate::parse::{select, table_factor};
use crate::run::read::wire_row;
use crate::run::{Relation, Run};
use crate::write::batches;
use crate::write::draft::loader::Loader;
use crate::write::draft::receipts;
use crate::write::enforcer::{Enforcer, plan};
use crate::write::migration::{is_source, split_keys};
use crate::write::path::build_rows;
use crate::write::target::NewRow;
use datafusion::sql::sqlparser::ast::{Expr, Ident, SelectItem, Value};
use ebla_client::{Hlc, Reason, Scan, ScanStream, v1};
use ebla_feed::Feed;
use ebla_kernel::constraint::Claim;
use ebla_kernel::key::is_entry;
use ebla_kernel::range::KeyRange;
use ebla_proto::definition::definitions;
use ebla_proto::hooks::SCHEMA;
use ebla_schema::{Column, Schema, State, Type, is_seeded};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The child and the parent of some foreign keys.
pub(super) type Links = BTreeSet<(String, String)>;

/// Refuses a table that has no transactions across tablets. Entries would show the values of an encrypted one.
pub(super) fn check_kind(table: &Table, has_entries: bool) -> Result<()> {
    let shows_values = has_entries && table.is_encrypted();
    refuse_if(!has_rows_on_disk(table.record()), "this change of anything but a table of rows on disk")?;
    refuse_if(shows_values, "a unique constraint or a foreign key with an encrypted table")
}

pub(super) fn check_no_migration(table: &Arc<v1::Table>) -> Result<()> {
    refuse_if(is_source(table), "before `ebla schema migrate --finish`, this change of the table")
}

/// The next rows of a scan; none at its end.
async fn next_rows(scan: &mut ScanStream) -> Result<Option<Vec<v1::Row>>> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while rows.len() < BATCH_ROWS
        && bytes < BATCH_BYTES
        && let Some(row) = scan.try_next().await?
    {
        bytes += rows.push_mut(wire_row(row.key, row.value, row.ts, row.expires_ms)).value.len();
    }
    Ok(Some(rows).filter(|rows| !rows.is_empty()))
}

/// Whether the transaction has no row in a table.
pub(crate) async fn is_empty(run: &Run, table: &Table) -> Result<bool> {
    let (changes, first) = (&run.reading.uncommitted, Scan { limit: Some(1), ..Scan::all() });
    Ok(changes.rows_in(&table.name, &KeyRange::all()).is_empty()
        && (changes.is_truncated(&table.name)
            || run.reading.client.count(&table.name, first).await?.count == 0))
}

/// Refuses a frozen table as a parent if one of its rows can expire or be evicted. No action would run for the children.
pub(super) async fn check_no_expiry(run: &Run, parent: &Table) -> Result<()> {
    const REFUSED: &str = "unless _expires is set to NULL first, a foreign key to rows with a time to live";
    // Its first constraint has checked the rows, and no later write can set a time to live.
    if parent.rules.are_enforced() {
        return Ok(());
    }
    check_kind(parent, false)?;
    let (changes, name) = (&run.reading.uncommitted, &parent.name);
    refuse_if(changes.rows_in(name, &KeyRange::all()).iter().any(|row| row.expires_ms > 0), REFUSED)?;
    if !changes.is_truncated(name) {
        // A scan of keys alone leaves out the expiry.
        let mut scan = run.reading.client.scan(name, Scan::all())?;
        while let Some(row) = scan.try_next().await? {
            refuse_if(row.expires_ms.is_some() && changes.get(name, &row.key).is_none(), REFUSED)?;
        }
    }
    Ok(())
}

impl Alteration {
    pub(super) fn describe(&self, schema: &Schema, table: &mut v1::Table) {
        set_definition(table, (SCHEMA, SCHEMA), Some(schema.definition().content));
        self.rules.store(table);
        OnCommit::store(self.temporary, table);
    }

    fn is_new(&self, constraint: &Constraint) -> bool {
        self.old.as_ref().is_none_or(|old| old.rules.constraint(constraint.id).is_none())
    }

    /// Links its foreign keys, and checks that its constraints compile.
    async fn linked(&self, run: &mut Run) -> Result<Arc<Table>> {
        let mut links = self.rules.links();
        links.extend(
            self.old.iter().filter(|old| old.rules.table == self.name).flat_map(|old| old.rules.links()),
        );
        link(run, &links).await?;
        let table = run.table(&self.name).await?;
        for constraint in table.rules.constraints.iter().filter(|it| !it.is_enforced()) {
            plan(&table, constraint)?;
        }
        for (_, index) in Index::all(&table) {
            plan(&table, &index.rule)?;
        }
        table.enforcer()?;
        Ok(table)
    }

    pub(super) async fn create(
        self,
        run: &mut Run,
        schema: Schema,
        groups: Option<v1::Definition>,
    ) -> Result<Arc<Table>> {
        let mut model =
            v1::Table { name: self.name.clone(), definitions: Vec::from_iter(groups), ..Default::default() };
        model.spec = self.encrypts.then(|| v1::TableSpec { encrypted: true, ..Default::default() });
        self.describe(&schema, &mut model);
        let table = run.stage(model, Vec::new()).await?;
        check_kind(&table, self.rules.constraints.iter().any(Constraint::has_entries))?;
        self.linked(run).await
    }

    pub(super) async fn change(self, run: &mut Run) -> Result<()> {
        let links = self.change_table(run).await?;
        validate(run, links).await
    }

    /// Gives the foreign keys that remain to be validated.
    pub(super) async fn change_table(&self, run: &mut Run) -> Result<Links> {
        let (mut schema, added) =
            (self.schema()?, self.rules.constraints.iter().filter(|it| self.is_new(it)));
        let parents = added.clone().filter_map(Constraint::foreign_key);
        let mut links: Links = parents.map(|key| (self.name.clone(), key.parent.clone())).collect();
        let reads_rows = self.rewrites || self.rechecks || added.clone().any(Constraint::is_enforced);
        let old = self.current(run, reads_rows).await?;
        let has_writes = run.reading.uncommitted.has_rows_of(&old.name);
        let rewrites = self.rewrites || reads_rows && has_writes;
        old.schema.iter().for_each(|old| schema.succeed(old, rewrites));
        if rewrites {
            self.rewrite(run, &old, &schema).await?;
            if has_writes || self.sources.values().any(|source| matches!(source, Source::Computed(_))) {
                links = self.rules.links();
            }
            return Ok(links);
        }
        run.edit(old.record(), |table| self.describe(&schema, table));
        let table = self.linked(run).await?;
        if reads_rows && !is_empty(run, &table).await? {
            self.check_rows(run, &table, &schema).await?;
        } else if added.clone().any(Constraint::has_entries)
            && !run.reading.uncommitted.draft.is_private(&self.name)
        {
            // An earlier snapshot may have rows.
            let now = run.reading.client.now(&table.name).await?;
            self.note_built(run, now).await?;
        }
        Ok(links)
    }

    /// The table as the other steps have left it, frozen if its rows matter.
    pub(super) async fn current(&self, run: &mut Run, reads_rows: bool) -> Result<Arc<Table>> {
        if reads_rows {
            check_kind(
                &*run.table(&self.name).await?,
                self.rules.constraints.iter().any(Constraint::has_entries),
            )?;
            run.freeze(&self.name).await?;
        }
        let table = run.table(&self.name).await?;
        if self.old.as_ref().is_some_and(|old| old.schema_version() != table.schema_version()) {
            return Err(failure(
                Reason::ConditionFailed,
                CONFLICT,
                "the table was changed meanwhile: run the statement again",
            ));
        }
        check_no_migration(table.record())?;
        refuse_if(definitions(table.record()).read_only().is_some(), "a change of a read-only table")?;
        let is_dropped = |name: String| self.dropped.iter().any(|(it, _)| it.name == name);
        let is_searched = Feed::all(table.record()).flat_map(|feed| feed.spec.fields).any(is_dropped);
        refuse_if(is_searched, "before `ebla search drop`, a drop of a searched column")?;
        Ok(table)
    }

    /// Checks the stored rows, and writes the entries of its new constraints.
    async fn check_rows(&self, run: &mut Run, table: &Arc<Table>, schema: &Schema) -> Result<()> {
        let mut loader =
            Loader::of_entries(run, table, |it| self.is_new(it) && (it.is_valid || it.has_entries())).await?;
        let mut scan = run.reading.client.scan(&table.name, Scan::all())?;
        while let Some(rows) = next_rows(&mut scan).await? {
            for row in rows.iter().filter(|_| self.rechecks) {
                schema
                    .check(Some(&row.key), &row.value)
                    .map_err(|first| misfit(table.title(), &row.key, &first))?;
            }
            loader.push(rows).await?;
        }
        let now = loader.finish(run).await?;
        self.note_built(run, now).await
    }

    async fn note_built(&self, run: &mut Run, now: Hlc) -> Result<()> {
        run.edit_rules(&self.name, |rules| {
            rules.constraints.iter_mut().filter(|it| self.is_new(it)).for_each(|it| it.built_at = now.0)
        })
        .await
    }

    /// The columns of a new row, and the expressions that compute them from an old one.
    fn conversion(&self, old: &Table) -> (Vec<Column>, Vec<SelectItem>) {
        let value = |column: &Column| match self.sources.get(&column.name) {
            Some(Source::Computed(expr)) => (column.clone(), expr.clone()),
            Some(Source::Labels(expr)) => (Column::new(&column.name, column.kind.basic()), expr.clone()),
            Some(Source::Added(_)) => (column.clone(), Box::new(Expr::value(Value::Null))),
            None => (column.clone(), reference(&column.name)),
        };
        let keeps_keys = self.key.is_empty() && old.key_pattern().is_none();
        let key = keeps_keys.then(|| (Column::new("_key", Type::Bytea), reference(KEY_BYTES)));
        let columns = self.columns.iter().chain(old.column("_expires")).map(value);
        columns.chain(key).map(|(column, expr)| (column, SelectItem::UnnamedExpr(*expr))).unzip()
    }

    /// Copies the rows that the transaction sees into a private table.
    async fn rewrite(&self, run: &mut Run, old: &Arc<Table>, schema: &Schema) -> Result<()> {
        let is_lossy = schema.is_open || schema.state != State::Valid;
        refuse_if(
            is_lossy,
            "`ebla schema migrate` converts any rows, but a rewrite with an open schema or misfits",
        )?;
        // The copy takes the buffered rows without their conditions (n7).
        if !is_seeded("RewriteDropsConditions") {
            run.reading.uncommitted.check_conditions(&run.reading.client, &old.name).await?;
        }
        if let Some(snapshot) = &run.former_snapshot {
            snapshot.check_unchanged(&run.reading.client, old.record()).await?;
        }
        let (columns, items) = self.conversion(old);
        let query = select(
            items,
            vec![table_factor(vec![Ident::new("public"), Ident::with_quote('"', &self.name)].into(), None)],
            None,
        );
        run.change(|_| ());
        run.relations.insert(self.name.clone(), Ok(Relation::Table(Arc::clone(old))));
        let plan = run.plan(&query, Purpose::Insert(&columns)).await?.plan;
        let mut rows =
            if is_empty(run, old).await? { stream::empty().boxed() } else { batches(run, plan).await? };
        let target = Target(self.replace(run, old, schema).await?);
        let mut loader = Loader::of_rows(run, &target.0, |it| it.is_valid || it.has_entries())?;
        let mut added = Vec::new();
        for column in &columns {
            if let Some(Source::Added(Some(default))) = self.sources.get(&column.name) {
                added.push(Needed { column, text: default, is_inline: false });
            }
        }
        let assigned = run.bind_defaults(&columns, &added).await?;
        while let Some(rows) = rows.try_next().await? {
            let edits = build_rows(run, &target, &assigned, NewRow::inserted(rows)).await?;
            loader.push(edits.into_iter().map(|edit| edit.change.row).collect()).await?;
        }
        loader.finish(run).await.map(drop)
    }

    /// Puts an empty private table in the place of a frozen one.
    pub(super) async fn replace(&self, run: &mut Run, old: &Table, schema: &Schema) -> Result<Arc<Table>> {
        let mut model = v1::Table::clone(old.record());
        self.describe(schema, &mut model);
        let keeps_keys = old.key_pattern().map(|key| &key.text) == schema.key().map(|key| &key.text);
        let splits = if keeps_keys { split_keys(&run.reading.client, &old.name).await? } else { Vec::new() };
        run.discard(old.record(), true);
        let new = run.stage(model, splits).await?;
        if keeps_keys
            && !is_seeded("ReceiptsLeftBehind")
            && definitions(old.record()).groups().is_some()
            && !self.key.iter().any(|name| self.sources.contains_key(name))
        {
            receipts::copy(&run.reading.client, old, &new).await?;
        }
        self.linked(run).await
    }
}

/// `VACUUM FULL`: rewrites those of these tables, or of all, whose rows may have dropped columns.
pub(super) async fn remove_dropped_columns(run: &mut Run, mut names: Vec<String>) -> Result<()> {
    let has_dropped = |schema: &Schema| schema.fields().removed().next().is_some();
    if names.is_empty() {
        let tables = run.tables_of_database().await?.into_iter();
        let due =
            tables.filter(|table| Schema::of(table).is_ok_and(|it| it.as_ref().is_some_and(has_dropped)));
        names = due.map(|table| table.name).collect();
    }
    for name in names {
        if let Relation::Table(table) = run.relation(&name).await?
            && table.schema.as_deref().is_some_and(has_dropped)
        {
            run.lock_table(&name).await?;
            Alteration { rewrites: true, ..Alteration::of(run.table(&name).await?)? }.change(run).await?;
        }
    }
    Ok(())
}

/// Replaces a table without rows by a private one, which takes any number. None if that is not possible.
pub(crate) async fn replace_empty(run: &mut Run, table: &Arc<Table>) -> Result<Option<Arc<Table>>> {
    let (Ok(alteration), Some(schema)) = (Alteration::of(Arc::clone(table)), &table.schema) else {
        return Ok(None);
    };
    if check_kind(table, false).is_err() || !is_empty(run, table).await? {
        return Ok(None);
    }
    let frozen = alteration.current(run, true).await?;
    if is_empty(run, &frozen).await? {
        alteration.replace(run, &frozen, schema).await.map(Some)
    } else {
        Ok(None)
    }
}

/// Fails at the first of the [`orphans`].
pub(crate) async fn validate(run: &mut Run, links: Links) -> Result<()> {
    orphans(run, links, 1).await?.pop().map_or(Ok(()), Err)
}

/// Checks foreign keys on the stored rows, and gives an error for at most so many missing parents. A table with buffered
/// writes is rewritten first, so those count.
pub(super) async fn orphans(run: &mut Run, mut open: Links, most: usize) -> Result<Vec<Failure>> {
    let mut all = Links::new();
    while let Some(pair @ (child, parent)) = &open.pop_first() {
        let (Some(table), Some(_)) = (run.table_if_any(child).await?, run.table_if_any(parent).await?) else {
            continue;
        };
        if table.rules.foreign_keys().all(|(_, key)| key.parent != *parent) {
            continue;
        }
        run.freeze(child).await?;
        if !run.reading.uncommitted.has_rows_of(&table.name) && is_empty(run, &table).await?
            || !all.insert(pair.clone())
        {
            continue;
        }
        for name in [child, parent] {
            run.freeze(name).await?;
            let table = run.table(name).await?;
            if run.reading.uncommitted.has_rows_of(&table.name) {
                open.extend(Alteration { rewrites: true, ..Alteration::of(table)? }.change_table(run).await?);
            }
        }
    }
    let mut found = Vec::new();
    for (child, parent) in all {
        let (child, parent) = (run.table(&child).await?, run.table(&parent).await?);
        found.extend(missing_parents(run, (&child, &parent), most - found.len()).await?);
    }
    Ok(found)
}

/// The stale entries of a parent tell nothing. Its `REINDEX` checks the references to them.
async fn missing_parents(run: &Run, (child, parent): (&Table, &Table), most: usize) -> Result<Vec<Failure>> {
    let enforcer = &Enforcer::new(child, |it| {
        it.is_valid && it.foreign_key().is_some_and(|key| key.parent == parent.title())
    })?;
    let (client, mut known, mut missing) = (&run.reading.client, HashSet::new(), Vec::new());
    let (mut scan, is_stale) = (client.scan(&child.name, Scan::all())?, has_stale_entries(parent.record()));
    while missing.len() < most
        && let Some(rows) = next_rows(&mut scan).await?
    {
        if known.len() > KNOWN_PARENTS_MAX {
            known.clear();
        }
        let (claims, mut checks) = (enforcer.claims_of(&rows.iter().collect::<Vec<_>>(), true)?, Vec::new());
        for (row, claim) in
            rows.iter().zip(&claims).flat_map(|(row, claims)| std::iter::repeat(row).zip(claims))
        {
            if let Claim::Refers { parent: Some((_, key)), .. } = claim
                && !(is_stale && is_entry(key))
                && known.insert(key.clone())
            {
                checks.push(async move {
                    let found = client.get(&parent.name, key.clone()).await?;
                    Ok::<_, Failure>(found.is_none().then(|| enforcer.failure(claim, Some(row))))
                });
            }
        }
        let checked: Vec<_> = stream::iter(checks).buffered(GETS_AT_ONCE).try_collect().await?;
        missing.extend(checked.into_iter().flatten());
    }
    missing.truncate(most);
    Ok(missing)
}
