//! The values of defaults. One that only draws from a sequence takes all values of a batch at once.

use super::batches;
use crate::arrays::Row;
use crate::binder::Purpose;
use crate::error::{Failure, Result, unsupported};
use crate::rules::expressions::{parse_default, sequence_of};
use crate::run::Run;
use crate::syntax::{own, select};
use crate::table::Table;
use crate::text::DEFAULTS;
use datafusion::sql::sqlparser::ast::{Query, SelectItem, SetExpr};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_pgtypes::{Value, Volatility, cast};
use ebla_schema::{Column, Datum, Type};
use futures::TryStreamExt as _;
use std::sync::LazyLock;

/// `VALUES (default)`.
pub(super) fn values(default: &str) -> Result<Query> {
    static TEMPLATE: LazyLock<Box<Query>> = LazyLock::new(|| own("VALUES (1)", Parser::parse_query));
    let mut query = Query::clone(&TEMPLATE);
    if let SetExpr::Values(values) = &mut *query.body {
        values.rows[0].content[0] = parse_default(default)?;
    }
    Ok(query)
}

/// The values of a default for so many rows.
pub(super) async fn computed(
    run: &mut Run,
    default: &str,
    column: &Column,
    count: usize,
) -> Result<Vec<Value>> {
    let (mut query, purpose) = (values(default)?, Purpose::Insert(std::slice::from_ref(column)));
    let described = run.describe(&query, purpose).await?;
    if described.volatility == Volatility::Volatile && count > 1 {
        let rows = own(&format!("generate_series(1, {count})"), Parser::parse_table_and_joins);
        query = *select(vec![SelectItem::UnnamedExpr(parse_default(default)?)], vec![rows], None);
    }
    let rows = match described.constant_rows() {
        Some(rows) => rows,
        None => {
            let plan = run.plan(&query, purpose).await?.plan;
            batches(run, plan).await?.try_concat().await?
        }
    };
    let values: Vec<_> = rows.iter().flatten().cycle().take(count).cloned().collect();
    if values.len() == count { Ok(values) } else { Err(unsupported("a set in a default")) }
}

/// Gives each row the default of a column, at a place that it has or that follows its last.
pub(super) async fn fill(
    run: &mut Run,
    table: &Table,
    (place, column, default): (usize, &Column, &str),
    rows: &mut [Row],
) -> Result<()> {
    let is_integer = matches!(column.kind, Type::Smallint | Type::Integer | Type::Bigint);
    let values = match sequence_of(default).filter(|_| is_integer).zip(run.actor()) {
        _ if rows.is_empty() => Vec::new(),
        Some((sequence, actor)) => {
            let narrowed = |value| {
                cast(&Datum::Integer(value), &Type::Bigint, &column.kind, &DEFAULTS).map_err(Failure::from)
            };
            actor
                .draw(sequence, rows.len(), Some(table))
                .await?
                .into_iter()
                .map(narrowed)
                .collect::<Result<_>>()?
        }
        None => computed(run, default, column, rows.len()).await?,
    };
    for (row, value) in rows.iter_mut().zip(values) {
        row.resize(row.len().max(place + 1), Datum::Null);
        row[place] = value;
    }
    Ok(())
}
