//! A prepared read by key runs as a get, without a plan.

use crate::arrays::Row;
use crate::error::Result;
use crate::fragment::decoder::Decoder;
use crate::parameters;
use crate::run::{Relation, Run};
use crate::syntax::{folded, select, table_name};
use crate::table::Table;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, LimitClause, SelectItem, Statement, TableFactor, TableWithJoins, Value,
};
use ebla_client::v1;
use ebla_pgtypes::types::base;
use ebla_pgtypes::{Context, input};
use ebla_schema::{Datum, Type};
use std::num::NonZeroU32;
use std::sync::Arc;

/// `SELECT columns FROM table WHERE a = $1 AND b = $2`, where `a` and `b` are the whole key.
#[derive(Debug)]
pub(crate) struct Lookup {
    pub(crate) table: Arc<Table>,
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
        let mut plain = select(body.projection.clone(), body.from.clone(), body.selection.clone());
        plain.limit_clause = query.limit_clause.clone().filter(keeps_one_row);
        if *query != plain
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
        // A get of release 0.3.0 does not tell when a row expires.
        let decoder = Decoder::new(table.layout.clone(), table.schema.clone(), |name| {
            name != "_expires" && names.iter().any(|wanted| wanted == name)
        });
        let output = names.iter().map(|name| decoder.output.index_of(name).ok()).collect::<Option<_>>()?;
        (key.len() == equal.len()).then(|| Self { table: Arc::clone(table), key, decoder, output })
    }

    /// The result for the row of its key.
    pub(crate) fn result(&self, row: &v1::Row) -> Result<Row> {
        let mut columns = Vec::with_capacity(self.output.len());
        self.decoder.stored(&[row.into()], |_, value| columns.push(std::mem::take(value)))?;
        Ok(self.output.iter().map(|place| columns[*place].clone().into_owned()).collect())
    }

    /// None if the values make no key.
    pub(crate) fn key(
        &self,
        types: &[Type],
        values: &[Option<String>],
        context: &Context,
    ) -> Option<bytes::Bytes> {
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

fn keeps_one_row(clause: &LimitClause) -> bool {
    matches!(clause, LimitClause::LimitOffset { limit: Some(Expr::Value(count)), offset: None, .. }
        if matches!(&count.value, Value::Number(digits, _) if digits.parse::<NonZeroU32>().is_ok()))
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
