//! The values of defaults. One that only draws from a sequence fetches the values of a batch at once.

use super::batches;
use crate::bind::Purpose;
use crate::catalog::rules::expressions::{parse_default, sequence_of};
use crate::catalog::table::Table;
use crate::error::{Result, unsupported};
use crate::expr::arrays::Row;
use crate::expr::text::DEFAULTS;
use crate::parse::{own, select};
use crate::run::Run;
use datafusion::sql::sqlparser::ast::{Query, SelectItem, SetExpr};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_pgtypes::{Value, Volatility, cast};
use ebla_schema::{Column, Datum, Type};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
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

/// The values of a default. After the first, one with an effect is computed only when it is taken.
pub(super) struct Computed(BoxStream<'static, Result<Row>>);

impl Computed {
    pub(super) async fn start(run: &mut Run, default: &str, column: &Column, count: usize) -> Result<Self> {
        let (mut query, purpose) = (values(default)?, Purpose::Insert(std::slice::from_ref(column)));
        let described = run.describe(&query, purpose).await?;
        let varies = described.volatility == Volatility::Volatile && count > 1;
        if varies {
            let rows = own(&format!("generate_series(1, {count})"), Parser::parse_table_and_joins);
            query = *select(vec![SelectItem::UnnamedExpr(parse_default(default)?)], vec![rows], None);
        }
        let chunks = match described.constant_rows() {
            Some(rows) => stream::iter([Ok(rows)]).boxed(),
            None => {
                let planned = run.plan(&query, purpose).await?;
                match planned.folded_rows() {
                    Some(rows) => stream::iter([Ok(rows)]).boxed(),
                    None => batches(run, planned.plan).await?,
                }
            }
        };
        Ok(Self::repeating(chunks, if varies { 1 } else { count }))
    }

    fn repeating(chunks: BoxStream<'static, Result<Vec<Row>>>, times: usize) -> Self {
        let repeat = move |rows: Vec<Row>| stream::iter(std::iter::repeat_n(rows, times).flatten().map(Ok));
        Self(chunks.map_ok(repeat).try_flatten().boxed())
    }

    pub(super) async fn take(&mut self) -> Result<Value> {
        self.0
            .try_next()
            .await?
            .and_then(|mut row| row.pop())
            .ok_or_else(|| unsupported("a set in a default"))
    }
}

/// Gives each row all defaults, in their order, before the next row. Each has a place in the row, or after its last.
pub(super) async fn fill(
    run: &mut Run,
    table: &Table,
    defaults: &[(usize, &Column, &str)],
    rows: &mut [Row],
) -> Result<()> {
    let (actor, count) = (run.actor(), rows.len());
    let mut started: Vec<Option<Computed>> = defaults.iter().map(|_| None).collect();
    for (done, row) in rows.iter_mut().enumerate() {
        for (&(place, column, default), slot) in defaults.iter().zip(&mut started) {
            let is_integer = matches!(column.kind, Type::Smallint | Type::Integer | Type::Bigint);
            let value =
                if let (true, Some(sequence), Some(actor)) = (is_integer, sequence_of(default), &actor) {
                    let value = actor.draw(sequence, count - done, Some(table)).await?;
                    cast(&Datum::Integer(value), &Type::Bigint, &column.kind, &DEFAULTS)?
                } else if let Some(computed) = slot {
                    computed.take().await?
                } else {
                    slot.insert(Computed::start(run, default, column, count).await?).take().await?
                };
            row.resize(row.len().max(place + 1), Datum::Null);
            row[place] = value;
        }
    }
    Ok(())
}
