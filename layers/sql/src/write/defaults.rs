//! The values of defaults. One that only draws from a sequence fetches the values of a batch at once.

use super::target::NewRow;
use super::{batches, flatten};
use crate::bind::source;
use crate::bind::write::defaults::{Assigned, ColumnDefault};
use crate::catalog::table::{Content, Table};
use crate::error::{Result, unsupported};
use crate::expr::arrays::Row;
use crate::expr::text::DEFAULTS;
use crate::run::Run;
use ebla_pgtypes::cast;
use ebla_schema::{Datum, Type};
use futures::TryStreamExt as _;
use futures::stream::BoxStream;

/// Gives each row all defaults before the next row. A plan with an effect computes a value only when that is taken.
pub(super) async fn fill(run: &Run, table: &Table, assigned: &Assigned, rows: &mut [NewRow]) -> Result<()> {
    let (actor, count, Assigned { columns, defaults }) = (run.actor(), rows.len(), assigned);
    let mut started: Vec<Option<BoxStream<'static, Result<Row>>>> = defaults.iter().map(|_| None).collect();
    for (done, row) in rows.iter_mut().enumerate() {
        row.values.resize(columns.len(), Datum::Null);
        for (index, (place, default)) in defaults.iter().enumerate() {
            row.values[*place] = match default {
                ColumnDefault::Constant(value) => value.clone(),
                ColumnDefault::Drawn(sequence) => {
                    let actor =
                        actor.as_ref().ok_or_else(|| unsupported("a sequence outside of a session"))?;
                    let value = actor.draw(sequence, count - done, Some(table)).await?;
                    cast(&Datum::Integer(value), &Type::Bigint, &columns[*place].kind, &DEFAULTS)?
                }
                ColumnDefault::Computed(planned) => {
                    let values = if let Some(values) = started[index].take() {
                        values
                    } else {
                        let input = Content::Listed(vec![Row::new(); count]);
                        let plan = source::fill(planned.plan.clone(), |_, _| Some(input.clone()))?;
                        flatten(batches(run, plan).await?)
                    };
                    let next = started[index].insert(values).try_next().await?;
                    next.and_then(|mut row| row.pop()).expect("a default has a value for each row")
                }
            };
        }
    }
    Ok(())
}
