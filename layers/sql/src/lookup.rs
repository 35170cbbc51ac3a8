//! A prepared read by key runs as a get, without a plan.

use crate::arrays::Row;
use crate::error::Result;
use crate::fragment::decoder::Decoder;
use crate::parameters;
use crate::read::wire_row;
use crate::run::{Relation, Run};
use crate::syntax::{folded, select, table_name};
use crate::table::Table;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, SelectItem, Statement, TableFactor, TableWithJoins,
};
use ebla_client::Client;
use ebla_pgtypes::types::base;
use ebla_pgtypes::{Context, input};
use ebla_schema::{Datum, Type};
use std::sync::Arc;

/// `SELECT columns FROM table WHERE a = $1 AND b = $2`, where `a` and `b` are the whole key.
#[derive(Debug)]
pub(crate) struct Lookup {
    table: Arc<Table>,
    /// The parameter of each column of the key.
    key: Vec<usize>,
    decoder: Decoder,
    /// The decoder's column for each column of the result.
    output: Vec<usize>,
}

impl Lookup {
    /// The statement has been planned in `run`, so its names are valid.
    pub(crate) fn of(statement: &Statement, run: &Run) -> Option<Self> {
        let Statement::Query(query) = statement else { return None };
        let body = query.body.as_select()?;
        let [TableWithJoins { relation: TableFactor::Table { name, alias, args: None, .. }, joins }] =
            &body.from[..]
        else {
            return None;
        };
        let Ok(Relation::Table(table)) = run.relations.get(&table_name(name).ok()?)? else { return None };
        let has_other_clauses =
            *query != select(body.projection.clone(), body.from.clone(), body.selection.clone());
        if has_other_clauses
            || !joins.is_empty()
            || !table.has_rows()
            || alias.iter().any(|alias| !alias.columns.is_empty())
        {
            return None;
        }
        let qualifier = alias.as_ref().map_or_else(|| table.name.clone(), |alias| folded(&alias.name));
        let mut names = Vec::new();
        for item in &body.projection {
            match item {
                SelectItem::Wildcard(options) if *options == Default::default() => {
                    names.extend(table.visible().map(|column| column.name.clone()))
                }
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    names.push(column(expr, &qualifier)?)
                }
                _ => return None,
            }
        }
        let (equal, parts) = (equalities(body.selection.as_ref()?, &qualifier)?, table.key_columns());
        let key: Vec<_> = parts
            .iter()
            .map(|part| equal.iter().find(|(name, _)| name == part).map(|(_, index)| *index))
            .collect::<Option<_>>()?;
        // A get does not tell when a row expires.
        let decoder = Decoder::new(table.layout.clone(), table.schema.clone(), |name| {
            name != "_expires" && names.iter().any(|wanted| wanted == name)
        });
        let output = names.iter().map(|name| decoder.output.index_of(name).ok()).collect::<Option<_>>()?;
        (key.len() == equal.len()).then(|| Self { table: Arc::clone(table), key, decoder, output })
    }

    /// None if the statement must be planned after all: its table has changed, or the values make no key.
    pub(crate) async fn get(
        &self,
        client: &Client,
        types: &[Type],
        values: &[Option<String>],
        context: &Context,
    ) -> Result<Option<Vec<Row>>> {
        let key = self.key(types, values, context).filter(|key| ebla_kernel::op::check_key(key).is_ok());
        let (Some(key), true) = (key, self.is_current(client).await?) else { return Ok(None) };
        let found = client.get(&self.table.name, key.clone()).await;
        // The get may have been routed to a new table of the same name.
        if !self.is_current(client).await? {
            return Ok(None);
        }
        let Some(cell) = found? else { return Ok(Some(Vec::new())) };
        let row = wire_row(key, cell.value, cell.ts, None);
        let mut columns = Vec::with_capacity(self.output.len());
        self.decoder.stored(&[(&row).into()], |_, value| columns.push(std::mem::take(value)))?;
        Ok(Some(vec![self.output.iter().map(|place| columns[*place].clone().into_owned()).collect()]))
    }

    /// Whether the cached routes still have the table and the schema that it was prepared for.
    async fn is_current(&self, client: &Client) -> Result<bool> {
        let identity = |table: &ebla_client::v1::Table| {
            let schema = table.definitions.iter().find(|it| it.kind == ebla_proto::hooks::SCHEMA);
            (table.id, schema.map(|it| it.version))
        };
        let current = client.cached_table(&self.table.name).await?;
        Ok(self.table.stored.as_deref().map(identity) == Some(identity(&current)))
    }

    fn key(&self, types: &[Type], values: &[Option<String>], context: &Context) -> Option<bytes::Bytes> {
        let value = |index: usize, column: &Type| {
            let kind = Some(&types[index]).filter(|kind| compares_as(kind, column))?;
            input(values[index].as_deref()?, kind, context).ok()
        };
        let Some(pattern) = self.table.key_pattern() else {
            return Some(value(self.key[0], &Type::Text)?.text(&Type::Text).into_owned().into());
        };
        let mut key = pattern.prefix.clone();
        for (part, index) in pattern.columns.iter().zip(&self.key) {
            let kind = &part.column.kind;
            let value = value(*index, kind)?;
            // A cast would round a number to the scale of the column.
            key += &match kind {
                Type::Decimal(..) => part.format(&Datum::parse(&value.text(&types[*index]), kind)?)?,
                _ => part.format(&value)?,
            };
        }
        Some(key.into())
    }
}

/// Whether a parameter is compared with a column as a value of the column's type.
fn compares_as(parameter: &Type, column: &Type) -> bool {
    match (parameter, column) {
        (Type::Smallint | Type::Integer | Type::Bigint, Type::Smallint | Type::Integer | Type::Bigint)
        | (Type::Text | Type::Varchar | Type::Uuid, Type::Text | Type::Varchar) => true,
        _ => *parameter == base(column),
    }
}

fn column(expr: &Expr, qualifier: &str) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(names) if names.len() == 2 && folded(&names[0]) == qualifier => {
            Some(folded(&names[1]))
        }
        _ => None,
    }
}

/// The columns and parameters of a condition that has nothing else.
fn equalities(condition: &Expr, qualifier: &str) -> Option<Vec<(String, usize)>> {
    match condition {
        Expr::Nested(inner) => equalities(inner, qualifier),
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            Some([equalities(left, qualifier)?, equalities(right, qualifier)?].concat())
        }
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
            Some(vec![(column(left, qualifier)?, parameters::index(right)?)])
        }
        _ => None,
    }
}
