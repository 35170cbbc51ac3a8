//! A read of plain columns by key, or of the first rows of a key range, needs no plan.

use super::{gives_up, require};
use crate::catalog::system::load::{names_relations, oid_of};
use crate::catalog::table::Table;
use crate::error::Result;
use crate::expr::arrays::Row;
use crate::expr::parameters;
use crate::expr::typed::Typed;
use crate::limits::FAST_ROWS_MAX;
use crate::parse::{bare, folded, is_default, select, table_factor};
use crate::plan::access::conditions::Comparison;
use crate::plan::access::ranges::pattern_range;
use crate::plan::fragment::decoder::Decoder;
use datafusion::logical_expr::Operator;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, LimitClause, OrderBy, OrderByKind, OrderBySort, Query, SelectItem, TableFactor,
    Value,
};
use ebla_client::v1;
use ebla_kernel::meta::local_name;
use ebla_kernel::range::KeyRange;
use ebla_pgtypes::containers::dimension_count;
use ebla_pgtypes::types::base;
use ebla_pgtypes::{Context, input};
use ebla_schema::{Column, Datum, Origin, State, Type};
use std::sync::Arc;

/// `SELECT columns FROM table WHERE a = $1 AND b > $2 ORDER BY b LIMIT 10`, where the key begins with `a` and `b`.
#[derive(Debug)]
pub(crate) struct Lookup {
    pub(crate) table: Arc<Table>,
    pub(crate) columns: Arc<[Column]>,
    pub(crate) is_reverse: bool,
    /// In the order of the key. Exactly the rows of one range meet them.
    conditions: Vec<Condition>,
    limit: Option<Operand>,
    decoder: Decoder,
    /// The decoder's column for each column of the result.
    output: Vec<usize>,
}

#[derive(Debug)]
struct Condition {
    /// The place of its column in the key.
    part: usize,
    op: Operator,
    operand: Operand,
}

#[derive(Debug)]
enum Operand {
    Parameter(usize),
    Integer(i64),
    String(String),
}

/// The parameters of one execution.
pub(crate) struct Arguments<'a> {
    pub(crate) types: &'a [Type],
    pub(crate) values: &'a [Option<String>],
    pub(crate) context: &'a Context,
}

impl Lookup {
    /// The query reads only this table. None if it has another form, or any error.
    pub(crate) fn of(query: &Query, table: &Arc<Table>) -> Option<Self> {
        let body = query.body.as_select().filter(|_| table.has_rows())?;
        let TableFactor::Table { alias, .. } = &body.from.first()?.relation else { return None };
        let qualifier =
            alias.as_ref().map_or_else(|| local_name(&table.name).into_owned(), |alias| folded(&alias.name));
        let scope = Scope { table, key: table.key_columns(), qualifier };
        let (items, mut conditions) = (scope.items(&body.projection)?, Vec::new());
        scope.add_conditions(body.selection.as_ref()?, &mut conditions)?;
        conditions.sort_by_key(|condition| condition.part);
        let fixed = conditions
            .iter()
            .zip(0..)
            .take_while(|(it, part)| (it.op, it.part) == (Operator::Eq, *part))
            .count();
        let limit = match &query.limit_clause {
            Some(LimitClause::LimitOffset { limit: Some(count), offset: None, limit_by })
                if limit_by.is_empty() =>
            {
                Some(Operand::of(count)?)
            }
            None if fixed == scope.key.len() => None,
            _ => return None,
        };
        let is_reverse =
            query.order_by.as_ref().map_or(Some(false), |it| scope.direction(it, &items, fixed))?;
        let is_range = conditions[fixed..].iter().all(|it| it.part == fixed && it.op != Operator::Eq)
            && (fixed == scope.key.len() || scope.is_ordered(fixed));
        if !is_range || !has_no_other_clause(query) {
            return None;
        }
        let is_read = |name: &str| items.iter().any(|(source, _)| source.name == name);
        let decoder = Decoder::new(table.layout.clone(), table.schema.clone(), is_read);
        let output = items
            .iter()
            .map(|(source, _)| decoder.output.index_of(&source.name).ok())
            .collect::<Option<_>>()?;
        let columns = items.into_iter().map(|(source, name)| result_column(table, source, name)).collect();
        Some(Self { table: Arc::clone(table), columns, is_reverse, conditions, limit, decoder, output })
    }

    /// How many rows to read.
    pub(crate) fn count(&self, arguments: &Arguments<'_>) -> Option<usize> {
        let Some(limit) = &self.limit else { return Some(1) };
        let Datum::Integer(count) = limit.value(&Type::Bigint, arguments)? else { return None };
        count.try_into().ok().filter(|count| (1..=FAST_ROWS_MAX).contains(count))
    }

    /// None if a value is no part of a key, or if the range is empty.
    pub(crate) fn range(&self, arguments: &Arguments<'_>) -> Option<KeyRange> {
        let Some(pattern) = self.table.key_pattern() else {
            let key = self.conditions[0].operand.value(&Type::Text, arguments)?;
            return Some(KeyRange::only(key.text(&Type::Text).as_bytes()));
        };
        let comparison = |Condition { part, op, operand }: &Condition| {
            let part = &pattern.columns[*part];
            let value = operand.value(&part.column.kind, arguments)?;
            let is_exact = *op == Operator::Eq || part.format(&value).is_some();
            is_exact.then_some(Comparison { column: &part.column.name, op: *op, value })
        };
        pattern_range(pattern, &self.conditions.iter().map(comparison).collect::<Option<Vec<_>>>()?)
    }

    /// It gives up at a misfit, which needs a warning.
    pub(crate) fn result(&self, rows: &[v1::Row]) -> Result<Vec<Row>> {
        let (rows, width): (Vec<_>, _) =
            (rows.iter().map(Into::into).collect(), self.decoder.output.fields().len());
        let mut values = Vec::with_capacity(rows.len() * width);
        let counts = self.decoder.stored(&rows, |_, value| values.push(std::mem::take(value)));
        require(counts.map_err(|_| gives_up())?.misfits == 0)?;
        let project =
            |row: &[Datum<'_>]| self.output.iter().map(|place| row[*place].clone().into_owned()).collect();
        Ok(values.chunks(width).map(project).collect())
    }
}

fn has_no_other_clause(query: &Query) -> bool {
    let Some(body) = query.body.as_select() else { return false };
    let TableFactor::Table { name, alias, .. } = &body.from[0].relation else { return false };
    let from = vec![table_factor(name.clone(), alias.clone())];
    let mut plain = select(body.projection.clone(), from, body.selection.clone());
    (plain.order_by, plain.limit_clause) = (query.order_by.clone(), query.limit_clause.clone());
    *query == *plain && name.0.len() <= 2 && alias.iter().all(|alias| alias.columns.is_empty())
}

fn result_column(table: &Table, source: &Column, name: String) -> Column {
    let value = Typed { expr: Default::default(), kind: source.kind.clone(), modifier: source.modifier };
    let mut column = Column::new(name, source.kind.clone());
    column.modifier = value.with_declared_digits().modifier;
    if let Some((stored, index)) =
        table.stored.as_deref().zip(table.visible().position(|it| it.name == source.name))
    {
        column.origin = Origin::new(oid_of(stored), index);
    }
    column
}

/// What the names of a query refer to.
struct Scope<'a> {
    table: &'a Table,
    key: Vec<&'a str>,
    qualifier: String,
}

/// A column of the table, and its name in the result.
type Item<'a> = (&'a Column, String);

impl<'a> Scope<'a> {
    fn column(&self, expr: &Expr) -> Option<&'a Column> {
        let name = match expr {
            Expr::Identifier(name) if !is_default(expr) => folded(name),
            Expr::CompoundIdentifier(names) if names.len() == 2 && folded(&names[0]) == self.qualifier => {
                folded(&names[1])
            }
            _ => return None,
        };
        // A statement that names the expiry needs a full plan.
        self.table.column(&name).filter(|_| name != "_expires")
    }

    fn part(&self, column: &Column) -> Option<usize> {
        self.key.iter().position(|name| *name == column.name)
    }

    /// The columns of a key that does not fit are NULL, wherever it lies. A `char` ignores its padding.
    fn is_ordered(&self, part: usize) -> bool {
        let pattern =
            self.table.schema.as_ref().filter(|it| it.state == State::Valid).and_then(|it| it.key());
        pattern
            .map(|pattern| &pattern.columns[part])
            .is_some_and(|it| it.is_ordered() && it.column.kind != Type::Char)
    }

    /// The binder tells lists of lists from multidimensional arrays, loads the catalog, and bounds a long list.
    fn items(&self, list: &[SelectItem]) -> Option<Vec<Item<'a>>> {
        let (mut items, named) = (Vec::new(), |column: &'a Column| (column, column.name.clone()));
        for item in list {
            match item {
                SelectItem::Wildcard(options) if items.is_empty() && *options == Default::default() => {
                    items.extend(self.table.visible().map(named))
                }
                SelectItem::UnnamedExpr(expr) => items.push(named(self.column(expr)?)),
                SelectItem::ExprWithAlias { expr, alias } => items.push((self.column(expr)?, folded(alias))),
                _ => return None,
            }
        }
        let is_flat =
            |(column, _): &Item<'_>| dimension_count(&column.kind) <= 1 && !names_relations(&column.kind);
        ((1..=self.table.columns.len()).contains(&items.len()) && items.iter().all(is_flat)).then_some(items)
    }

    fn add_conditions(&self, condition: &Expr, all: &mut Vec<Condition>) -> Option<()> {
        let Expr::BinaryOp { left, op, right } = bare(condition) else { return None };
        let op = match op {
            BinaryOperator::And => {
                return self.add_conditions(left, all).and(self.add_conditions(right, all));
            }
            BinaryOperator::Eq => Operator::Eq,
            BinaryOperator::Lt => Operator::Lt,
            BinaryOperator::LtEq => Operator::LtEq,
            BinaryOperator::Gt => Operator::Gt,
            BinaryOperator::GtEq => Operator::GtEq,
            _ => return None,
        };
        all.push(Condition { part: self.part(self.column(left)?)?, op, operand: Operand::of(right)? });
        Some(())
    }

    /// If the keys with `fixed` equal columns have this order: whether they must be read in reverse.
    fn direction(&self, order: &OrderBy, items: &[Item<'_>], fixed: usize) -> Option<bool> {
        let OrderBy { kind: OrderByKind::Expressions(keys), interpolate: None } = order else { return None };
        let (mut next, mut is_reverse) = (fixed, None);
        for key in keys {
            let column = self.column(&key.expr)?;
            let descends = match key.options.sort {
                None | Some(OrderBySort::Asc) => false,
                Some(OrderBySort::Desc) => true,
                Some(OrderBySort::Using(_)) => return None,
            };
            // A name in `ORDER BY` refers to the result first.
            let is_hidden = items.iter().any(|(source, name)| *name == column.name && source.name != *name);
            let part = self.part(column).filter(|_| !is_hidden && key.with_fill.is_none())?;
            if part >= fixed {
                let continues =
                    part == next && self.is_ordered(part) && *is_reverse.get_or_insert(descends) == descends;
                next = continues.then_some(next + 1)?;
            }
        }
        Some(is_reverse.unwrap_or(false))
    }
}

impl Operand {
    fn of(expr: &Expr) -> Option<Self> {
        let expr @ Expr::Value(literal) = bare(expr) else { return None };
        match &literal.value {
            Value::Number(digits, false) => digits.parse().ok().map(Self::Integer),
            Value::SingleQuotedString(text) => Some(Self::String(text.clone())),
            _ => parameters::index(expr).map(Self::Parameter),
        }
    }

    /// Its value, if it is compared with a column as a value of the column's type.
    fn value(&self, column: &Type, arguments: &Arguments<'_>) -> Option<Datum<'static>> {
        let is_integer = |kind: &Type| matches!(kind, Type::Smallint | Type::Integer | Type::Bigint);
        let is_text = |kind: &Type| matches!(kind, Type::Text | Type::Varchar);
        let (text, kind) = match self {
            Self::Integer(number) => return is_integer(column).then_some(Datum::Integer(*number)),
            // The input of these types depends on no setting.
            Self::String(text) if is_text(column) || *column == Type::Uuid => (text, column),
            Self::String(_) => return None,
            Self::Parameter(index) => (arguments.values[*index].as_ref()?, &arguments.types[*index]),
        };
        let is_alike = is_integer(kind) && is_integer(column) || is_text(kind) && is_text(column);
        let value =
            (is_alike || *kind == base(column)).then(|| input(text, kind, arguments.context))?.ok()?;
        match column {
            // A cast would round a number to the scale of the column.
            Type::Decimal(..) => Datum::parse(&value.text(kind), column).map(Datum::into_owned),
            _ => Some(value),
        }
    }
}
