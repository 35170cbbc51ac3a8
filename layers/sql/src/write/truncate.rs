//! `TRUNCATE` is a range delete of each table, so its cost does not depend on their rows.

use super::definitions::sequences;
use crate::error::{Cause, Result, bad_query, refuse_if, retry, unsupported};
use crate::parse::definitions::SequenceOption;
use crate::parse::table_name;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::locks::Locker;
use crate::run::{Relation, Run};
use datafusion::sql::sqlparser::ast::{CascadeOption, Truncate, TruncateIdentityOption};

/// Waits for the transactions that write the tables, and keeps later ones out.
pub(crate) async fn changes(run: &mut Run, statement: &Truncate, locker: &Locker) -> Result<Changes> {
    run.check_writable()?;
    let is_foreign = statement.if_exists || statement.partitions.is_some() || statement.on_cluster.is_some();
    refuse_if(is_foreign, "this form of TRUNCATE")?;
    let mut names =
        statement.table_names.iter().map(|target| table_name(&target.name)).collect::<Result<Vec<_>>>()?;
    let (mut changes, mut done) = (Changes::default(), 0);
    while let Some(name) = names.get(done).cloned() {
        let table = match run.relation(&name).await? {
            Relation::Table(table) if table.rules.sequence.is_none() => table,
            Relation::Table(_) | Relation::View(_) | Relation::Materialized(_) => {
                return Err(bad_query("42809", format!("{name:?} is no table: truncate one")));
            }
        };
        refuse_if(!table.has_rows(), "TRUNCATE of a log, a series table or a wide table")?;
        run.check_unprotected(table.record()).await?;
        for (child, _) in table.rules.links() {
            if table.rules.table == name
                && !names.contains(&child)
                && run.table_if_any(&child).await?.is_some()
            {
                if statement.cascade != Some(CascadeOption::Cascade) {
                    return Err(unsupported(format!(
                        "without CASCADE or {child:?}, TRUNCATE of a table that it refers to"
                    )));
                }
                names.push(child);
            }
        }
        changes.table_ids.insert(table.name.clone(), table.record().id);
        changes.truncate(&table.name);
        done += 1;
    }
    // In the order of their names, which avoids deadlocks.
    for table in changes.tables.keys() {
        let found = locker.lock_table(&run.reading.client, table).await?;
        if found.is_some_and(|id| changes.table_ids.get(table) != Some(&id)) {
            return Err(retry(Cause::Altered));
        }
    }
    if statement.identity == Some(TruncateIdentityOption::Restart) {
        for name in names {
            for sequence in sequences::owned(run, &name, None).await? {
                sequences::alter(run, &sequence, &[SequenceOption::Restart(None)]).await?;
            }
        }
    }
    Ok(changes)
}
