//! Lets constraints and rows agree again: `REINDEX` after a loss, and the links of a table that has returned.
//!
//! Neither fails at an orphan, because its parent can only be inserted afterwards. They name it, and mark the table for
//! `ebla status`.

use super::alter::Alteration;
use super::build::{Links, orphans};
use super::constraints::link;
use super::indexes::has_each_column_once;
use super::returned::{Neighbours, Past};
use super::{Object, index_table, object};
use crate::bind::Purpose;
use crate::catalog::derived::index::Index;
use crate::catalog::record::{has_stale_entries, set_definition};
use crate::catalog::rules::{self, Constraint, Rule, Rules};
use crate::catalog::table::Table;
use crate::catalog::view::View;
use crate::error::{Cause, Failure, Result, bad_query, failure, unsupported};
use crate::limits::{CONSTRAINTS_MAX, DEFINITION_RETRIES, RELINK_EVERY, RELINK_GRACE, VIOLATIONS_NAMED};
use crate::run::{Run, no_relation};
use crate::write::enforcer::{CONSTRAINT, can_have_entries};
use bytes::Bytes;
use ebla_client::{Client, Error, Reason, v1};
use ebla_feed::Feeds;
use ebla_kernel::definition::{AS_OF, ORPHANS, READ_ONLY, STALE_ENTRIES, TABLE};
use ebla_kernel::meta::is_system_name;
use ebla_pgtypes::strings::quote_ident;
use ebla_proto::definition::definitions;
use ebla_schema::Type;
use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

/// `REINDEX TABLE` without a worker. Gives its warnings.
///
/// # Errors
/// `TABLE_NOT_FOUND`, or `CONSTRAINT_VIOLATED` for a duplicate.
pub async fn reindex_table(client: &Client, name: &str) -> Result<Vec<String>, Error> {
    let mut run = Run::without_worker(client);
    let done = Box::pin(reindex(&mut run, &[name.to_owned()])).await;
    run.end(done).await
}

/// Brings the names in a table that has returned up to date, links it with its parents and children, and checks those foreign keys. It needs no worker, and
/// takes a table of any shape. Gives warnings about orphans, and about foreign keys that cannot be linked.
///
/// # Errors
/// `TABLE_NOT_FOUND`; `PERMISSION_DENIED` without `operate`, `read` and `write` for all of these tables.
pub async fn relink_table(client: &Client, name: &str) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    for tries_left in (0..=DEFINITION_RETRIES).rev() {
        let mut run = Run::without_worker(client);
        let done = Box::pin(catch_up(&mut run, name)).await;
        match run.end(done).await {
            // A worker and a command may both try this.
            Err(error) if error.reason() == Reason::ConditionFailed && tries_left > 0 => continue,
            notes => warnings = notes?,
        }
        break;
    }
    let mut run = Run::without_worker(client);
    let done = Box::pin(relink(&mut run, name)).await;
    warnings.extend(run.end(done).await?);
    Ok(warnings)
}

/// Whether a restored table has yet to pass [`relink_table`].
#[must_use]
pub fn awaits_linking(table: &v1::Table) -> bool {
    let definitions = definitions(table);
    table.restoring_job_id == 0
        && !is_system_name(&table.name)
        && definitions.mirror().is_none()
        && (definitions.is_unlinked() || definitions.as_of_ms().is_some())
}

/// Brings the names in a restored table up to date.
async fn catch_up(run: &mut Run, name: &str) -> Result<()> {
    let table = run.reading.stored(name).await?;
    let Some(time_ms) = definitions(&table).as_of_ms() else { return Ok(()) };
    let (listed, mut changed) = (run.listed().await?, v1::Table::clone(&table));
    let warnings =
        Past::new(listed, time_ms).catch_up(&mut changed, &mut Neighbours::new(listed, name, table.id))?;
    set_definition(&mut changed, (TABLE, AS_OF), None);
    run.edit(&table, |table| *table = changed);
    warnings.into_iter().for_each(|warning| run.reading.note(warning));
    Ok(())
}

/// Links the restored tables that wait for it.
pub async fn relink_restored(feeds: &Feeds) -> Infallible {
    let mut first_seen = HashMap::new();
    loop {
        tokio::time::sleep(RELINK_EVERY).await;
        let (tables, earlier) = (feeds.known_tables(), std::mem::take(&mut first_seen));
        for table in tables.iter().flat_map(|summary| &summary.table).filter(|table| awaits_linking(table)) {
            let since = earlier.get(&table.id).copied().unwrap_or_else(Instant::now);
            first_seen.insert(table.id, since);
            if definitions(table).as_of_ms().is_some() && since.elapsed() < RELINK_GRACE {
                continue;
            }
            let relinked = async {
                let client = feeds.client().await?;
                let still_waits = awaits_linking(&client.admin().table(&table.name).await?);
                if still_waits { relink_table(client, &table.name).await } else { Ok(Vec::new()) }
            };
            match relinked.await {
                Ok(notes) => notes.iter().for_each(|note| tracing::info!(note, "a restored table is linked")),
                Err(error) => tracing::warn!(%error, "cannot link a restored table; the worker retries"),
            }
        }
    }
}

/// `REINDEX` of a table or an index, or else of the tables that `ebla status` names.
pub(super) async fn statement(run: &mut Run, name: Option<String>) -> Result<()> {
    let names: Vec<_> = match name {
        Some(name) => match object(run, &name).await? {
            Some(Object::Table) => vec![name],
            Some(Object::Key) => index_table(run, &name).await?.into_iter().collect(),
            Some(Object::Index | Object::Materialized) => {
                return Err(unsupported("`ebla feed rebuild` rebuilds it, but REINDEX of a feed"));
            }
            Some(Object::View | Object::Sequence) => {
                return Err(bad_query("42809", format!("{name:?} is no table or index: name one")));
            }
            None => return Err(no_relation(name)),
        },
        None => {
            run.tables_of_database().await?.into_iter().filter(is_marked).map(|table| table.name).collect()
        }
    };
    match reindex(run, &names).await {
        Err(first) if first.is(Cause::UniqueViolation) => Err(duplicates(run, first).await),
        done => done,
    }
}

fn is_marked(table: &v1::Table) -> bool {
    has_stale_entries(table) || definitions(table).get(TABLE, ORPHANS).is_some()
}

async fn reindex(run: &mut Run, names: &[String]) -> Result<()> {
    let (mut due, mut links) = (Vec::new(), Links::new());
    for name in names {
        let table = run.table(name).await?;
        if table.rules.are_enforced() || is_marked(table.record()) {
            due.push(name.as_str());
            links.extend(Rules::clone(&table.rules).for_name(name).links());
        }
    }
    freeze_all(run, &due, &links).await?;
    for name in &due {
        rebuild_entries(run, name).await?;
    }
    for name in due {
        let links = Rules::clone(&run.table(name).await?.rules).for_name(name).links();
        note_orphans(run, name, links).await?;
    }
    Ok(())
}

async fn relink(run: &mut Run, name: &str) -> Result<()> {
    let table = run.reading.stored(name).await?;
    let mut links = Rules::links_of(run.listed().await?, name);
    links.retain(|_| !ebla_schema::is_seeded("RestoreUnlinked"));
    if links.is_empty() && !definitions(&table).is_unlinked() {
        return Ok(());
    }
    freeze_all(run, &[name], &links).await?;
    let table = run.reading.stored(name).await?;
    if definitions(&table).is_unlinked() {
        run.edit(&table, |table| set_definition(table, (TABLE, READ_ONLY), None));
    }
    let mut linked = Links::new();
    for pair in links {
        let (child, parent) = &pair;
        let why = match link(run, &[pair.clone()].into()).await {
            Ok(()) if run.is_listed(parent).await? => {
                linked.insert(pair);
                continue;
            }
            Ok(()) => "that table is missing".to_owned(),
            Err(why) if matches!(why.error.reason(), Reason::BadQuery | Reason::SqlUnsupported) => {
                why.error.message().to_owned()
            }
            Err(why) => return Err(why),
        };
        run.reading.note(format!(
            "the foreign key from table {child:?} to {parent:?} is not linked ({why}): drop it, or restore its parent too"
        ));
    }
    note_orphans(run, name, linked).await
}

/// In the order of their names, because nothing detects a deadlock among leases.
async fn freeze_all(run: &mut Run, names: &[&str], links: &Links) -> Result<()> {
    let linked = links.iter().flat_map(|(child, parent)| [child.as_str(), parent.as_str()]);
    let all: BTreeSet<_> = linked.chain(names.iter().copied()).collect();
    for name in all {
        match run.reading.stored(name).await {
            Ok(_) => run.freeze(name).await?,
            Err(why) if why.is(Cause::UndefinedTable) => {}
            Err(why) => return Err(why),
        }
    }
    Ok(())
}

/// With new ids, the constraints of a frozen table get new entries, and the commit deletes the old ones. A loss in the
/// meantime changes the version of the mark, so that commit fails.
async fn rebuild_entries(run: &mut Run, name: &str) -> Result<()> {
    let stored = run.reading.stored(name).await?;
    run.edit(&stored, |table| set_definition(table, (TABLE, STALE_ENTRIES), None));
    let table = run.table(name).await?;
    let converted = if table.rules.are_enforced() { convert_feeds(run, &table).await? } else { Vec::new() };
    if converted.is_empty()
        && table.rules.constraints.iter().all(|it| it.index().is_none() && !it.has_entries())
    {
        return Ok(());
    }
    let (now, mut rebuilt) =
        (run.reading.client.now(&table.name).await?, Alteration::of(Arc::clone(&table))?);
    rebuilt.rules.constraints.extend(converted);
    for constraint in &mut rebuilt.rules.constraints {
        if constraint.has_entries() {
            (constraint.id, constraint.built_at) = (rand::random(), now.0);
            constraint.is_ordered = true;
        } else if can_have_entries(&table, constraint)?
            && let Rule::Index(index) = &mut constraint.rule
        {
            index.is_sync = true;
        }
    }
    rebuilt.rules.share_entries();
    rebuilt.change_table(run).await.map(drop)
}

/// Drops those feeds of a table's indexes that entries can replace, and gives them as rules.
async fn convert_feeds(run: &mut Run, table: &Table) -> Result<Vec<Constraint>> {
    let mut converted = Vec::new();
    for (feed, index) in Index::all(table) {
        let index = Constraint { name: feed.name(), ..index.rule };
        if table.rules.constraints.len() + converted.len() < CONSTRAINTS_MAX
            && table.rules.constraints.iter().all(|it| it.name != index.name)
            && has_each_column_once(table, &index)
            && can_have_entries(table, &index)?
        {
            run.define(feed.request(true)).await?;
            converted.push(index);
        }
    }
    Ok(converted)
}

/// Names the missing parents of some foreign keys, and marks a table if there are any.
async fn note_orphans(run: &mut Run, name: &str, links: Links) -> Result<()> {
    let found = orphans(run, links, VIOLATIONS_NAMED).await?;
    for Failure { error, .. } in &found {
        let [table, constraint, detail] =
            ["table", CONSTRAINT, "detail"].map(|it| error.fact(it).unwrap_or(""));
        run.reading.note(format!(
            "table {table:?} has orphans of constraint {constraint:?}. {detail} Insert the parent or delete its children, and run REINDEX TABLE {name:?}"
        ));
    }
    let table = run.reading.stored(name).await?;
    run.edit(&table, |table| set_definition(table, (TABLE, ORPHANS), (!found.is_empty()).then(Bytes::new)));
    Ok(())
}

/// The error for all duplicates of the constraint that has failed `first`.
async fn duplicates(run: &mut Run, first: Failure) -> Failure {
    let [table, name] = ["table", CONSTRAINT].map(|fact| first.error.fact(fact).unwrap_or("").to_owned());
    let keys = match Box::pin(duplicate_keys(run, &table, &name)).await {
        Ok(keys) if !keys.is_empty() => keys.join(", "),
        // The query may lack memory.
        Ok(_) | Err(_) => return first,
    };
    let hint = "delete the extra rows, or change them in the transaction of the next REINDEX";
    failure(Reason::ConstraintViolated, "23505", hint)
        .with_primary(format!("unique constraint {name:?} of table {table:?} has the duplicates {keys}"))
        .with_fact(CONSTRAINT, name)
        .with_fact("table", table)
}

/// Each as in `(a, b)=(1, 2)`.
async fn duplicate_keys(run: &mut Run, table: &str, name: &str) -> Result<Vec<String>> {
    let table = run.table(table).await?;
    let Some((unique, index)) = table.rules.uniques().find(|(it, _)| it.name == name) else {
        return Ok(Vec::new());
    };
    let (names, sql) = duplicates_query(&table, unique, index);
    let query = View { sql, ..View::default() }.query()?;
    let plan = run.plan(&query, Purpose::Result).await?.plan;
    let rows = run.collect(plan).await?;
    Ok(rows.iter().flatten().map(|values| format!("({names})=({:.200})", values.text(&Type::Text))).collect())
}

/// The names of a key, and the query for the text of its duplicate values.
fn duplicates_query(table: &Table, unique: &Constraint, index: &rules::Index) -> (String, String) {
    let keys = match &index.expressions[..] {
        [] => unique.columns.iter().map(|name| quote_ident(name).into_owned()).collect(),
        expressions => expressions.to_vec(),
    };
    let present =
        keys.iter().filter(|_| !index.nulls_are_equal).map(|key| format!(" AND ({key}) IS NOT NULL"));
    let (present, names) = (present.collect::<Vec<_>>().concat(), keys.join(", "));
    let sql = format!(
        "SELECT concat_ws(', ', {names}) FROM public.{} WHERE ({}){present} GROUP BY {names} HAVING count(*) > 1 \
         ORDER BY 1 LIMIT {VIOLATIONS_NAMED}",
        quote_ident(table.title()),
        index.predicate.as_deref().unwrap_or("true"),
    );
    (names, sql)
}
