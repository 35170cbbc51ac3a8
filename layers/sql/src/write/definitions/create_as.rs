//! `CREATE TABLE AS` fills a private table, so it is atomic for any number of rows.

use super::alter::Alteration;
use super::tables::schema_for;
use crate::bind::write::Target;
use crate::bind::write::defaults::Assigned;
use crate::bind::{Planned, Purpose};
use crate::error::{Result, bad_query};
use crate::parse::definitions::CreateAs;
use crate::parse::{folded, table_name};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::write::batches;
use crate::write::draft::loader::Loader;
use crate::write::path::build_rows;
use crate::write::target::NewRow;
use futures::TryStreamExt as _;

/// The query is planned before the table exists.
pub(super) async fn create(run: &mut Run, statement: CreateAs) -> Result<Answer> {
    let CreateAs { name, columns: names, query, if_not_exists, with_data, temporary } = statement;
    let name = table_name(&name)?;
    let Planned { plan, mut columns, .. } = run.plan(&query, Purpose::Result).await?;
    if names.len() > columns.len() {
        return Err(bad_query("42601", "the table has more columns than its query: remove some names"));
    }
    columns.iter_mut().zip(&names).for_each(|(column, name)| column.name = folded(name));
    let answer = Answer::done("CREATE TABLE AS");
    let Some(new) = Alteration::of_new(run, name, temporary, if_not_exists).await? else {
        return Ok(answer);
    };
    let rows = if with_data { Some(batches(run, plan).await?) } else { None };
    new.adopt_enums(run, &mut columns).await?;
    let table = new.create(run, schema_for(columns.clone())?, None).await?;
    if let Some(mut rows) = rows {
        let (mut loader, target) = (Loader::of_rows(run, &table, |_| true)?, Target(table));
        let assigned = Assigned::of(columns);
        while let Some(rows) = rows.try_next().await? {
            let edits = build_rows(run, &target, &assigned, NewRow::inserted(rows)).await?;
            loader.push(edits.into_iter().map(|edit| edit.change.row).collect()).await?;
        }
        loader.finish(run).await?;
        return Ok(answer.with_changed(loader.rows));
    }
    Ok(answer)
}
