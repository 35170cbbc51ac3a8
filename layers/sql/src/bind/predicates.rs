//! `IN`, `ANY`, `ALL`, tests for NULL, and comparisons of rows.

use super::Binder;
use super::nodes::{self, boolean};
use crate::error::{Result, at_most, bad_query, refuse_if};
use crate::expr::parameters::Sender;
use crate::expr::trees::connect;
use crate::expr::typed::Typed;
use crate::governor::scratch;
use crate::limits::ORDERED_FIELDS_MAX;
use crate::parse::{bare, unqualified};
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use datafusion::sql::sqlparser::ast::{self, FunctionArguments};
use ebla_pgtypes::containers::with_dimensions;
use ebla_pgtypes::types::base;
use ebla_pgtypes::{Coercion, common_type, constructs, resolve};
use ebla_schema::{Datum, Type};

/// A side of a comparison. Two row constructors are compared field by field, and a NULL field is unknown.
pub(super) enum Operand {
    Value(Box<Typed>),
    Row(Vec<Typed>),
}

fn pairs(left: Vec<Typed>, right: Vec<Typed>) -> Result<Vec<(Typed, Typed)>> {
    if left.len() != right.len() {
        return Err(bad_query("42601", "the compared rows differ in length: give both the same columns"));
    }
    Ok(left.into_iter().zip(right).collect())
}

impl Binder<'_> {
    pub(super) fn operand(&mut self, expr: &ast::Expr) -> Result<Operand> {
        match self.row_fields(expr)? {
            Some(fields) => Ok(Operand::Row(fields)),
            None => Ok(Operand::Value(Box::new(self.expr(expr)?))),
        }
    }

    pub(super) fn single(&self, operand: Operand) -> Result<Typed> {
        match operand {
            Operand::Value(value) => Ok(*value),
            Operand::Row(fields) => self.row(fields),
        }
    }

    pub(super) fn binary(&mut self, left: &ast::Expr, symbol: &str, right: &ast::Expr) -> Result<Typed> {
        let is_parameter =
            matches!(bare(right), ast::Expr::Value(it) if matches!(it.value, ast::Value::Placeholder(_)));
        let left = self.operand(left)?;
        let right = match (&left, bare(right)) {
            (Operand::Row(_), ast::Expr::Subquery(query)) => Operand::Row(self.row_subquery(query)?),
            _ => self.operand(right)?,
        };
        match (left, right) {
            (Operand::Row(left), Operand::Row(right)) => self.compare_rows(left, symbol, right).map(boolean),
            (Operand::Value(left), Operand::Value(right))
                if is_parameter
                    && right.kind == Type::Integer
                    && self.env.parameters.sender != Sender::Driver =>
            {
                self.with_integer_parameter(*left, symbol, *right)
            }
            (left, right) => self.operator(self.single(left)?, symbol, self.single(right)?),
        }
    }

    /// For JSON, such a parameter is an index of an array or a key of an object. The plan suits all its values.
    fn with_integer_parameter(&mut self, left: Typed, symbol: &str, right: Typed) -> Result<Typed> {
        let by_path = match (symbol, &left.kind) {
            ("->", Type::Json | Type::Jsonb) => "#>",
            ("->>", Type::Json | Type::Jsonb) => "#>>",
            ("-", Type::Jsonb) => "#-",
            ("->" | "->>", Type::Text | Type::Map(..)) => {
                let object = self.copy(&left)?;
                let member = self.operator(object, symbol, self.as_stored(right.clone(), &Type::Text)?)?;
                return self.coalesce(vec![member, self.operator(left, symbol, right)?]);
            }
            _ => return self.operator(left, symbol, right),
        };
        // Unlike `ARRAY[key]`, this is NULL for NULL.
        let path = self
            .typer
            .call("string_to_array", vec![self.as_stored(right, &Type::Text)?, nodes::text(",")])?;
        self.typer.call(by_path, vec![left, path])
    }

    pub(super) fn compare_rows(&mut self, left: Vec<Typed>, symbol: &str, right: Vec<Typed>) -> Result<Expr> {
        let mut pairs = pairs(left, right)?;
        refuse_if(pairs.is_empty(), "a comparison of rows without columns")?;
        if let "=" | "<>" = symbol {
            let tests = pairs.into_iter().map(|(left, right)| Ok(self.operator(left, symbol, right)?.expr));
            return Ok(connect(tests.collect::<Result<_>>()?, symbol == "="));
        }
        refuse_if(!matches!(symbol, "<" | "<=" | ">" | ">="), "this operator on rows")?;
        at_most(pairs.len(), ORDERED_FIELDS_MAX, "fields in a comparison of rows")?;
        let (left, right) = pairs.remove(pairs.len() - 1);
        pairs.into_iter().try_rfold(self.operator(left, symbol, right)?.expr, |rest, (left, right)| {
            let decides = self.typer.call(&symbol[..1], vec![self.copy(&left)?, self.copy(&right)?])?;
            Ok(decides.expr.or(self.operator(left, "=", right)?.expr.and(rest)))
        })
    }

    pub(super) fn null_test(&mut self, expr: &ast::Expr, is_null: bool) -> Result<Expr> {
        let value = self.expr(expr)?;
        if let Type::Record(_) = value.kind {
            let arguments = vec![value, boolean(lit(is_null))];
            return Ok(self.construct(&constructs::FIELDS_ARE_NULL, arguments, Type::Boolean)?.expr);
        }
        Ok(if is_null { value.expr.is_null() } else { value.expr.is_not_null() })
    }

    pub(super) fn distinct_test(
        &mut self,
        left: &ast::Expr,
        right: &ast::Expr,
        is_same: bool,
    ) -> Result<Expr> {
        let pairs = match (self.operand(left)?, self.operand(right)?) {
            (Operand::Row(left), Operand::Row(right)) => pairs(left, right)?,
            (left, right) => vec![(self.single(left)?, self.single(right)?)],
        };
        let operator = if is_same { Operator::IsNotDistinctFrom } else { Operator::IsDistinctFrom };
        let tests = pairs.into_iter().map(|pair| match pair {
            // This needs no equality operator.
            (value, null) | (null, value) if null == nodes::null() => {
                Ok(nodes::not_if(!is_same, value.expr.is_null()))
            }
            (left, right) => {
                self.equality_keys(left, right).map(|(left, right)| binary_expr(left, operator, right))
            }
        });
        Ok(connect(tests.collect::<Result<_>>()?, is_same))
    }

    /// Several items that read no column get a common type. Each other item is compared separately.
    pub(super) fn in_list(&mut self, left: &ast::Expr, list: &[ast::Expr], is_negated: bool) -> Result<Expr> {
        let symbol = if is_negated { "<>" } else { "=" };
        let Operand::Value(value) = self.operand(left)? else {
            let tests = list.iter().map(|item| Ok(self.binary(left, symbol, item)?.expr));
            return Ok(connect(tests.collect::<Result<_>>()?, is_negated));
        };
        let mut items = self.exprs(list)?;
        items.insert(0, *value);
        self.typer.hint_alike(&mut items);
        let value = items.remove(0);
        let (mut others, constants): (Vec<_>, Vec<_>) =
            items.into_iter().partition(|item| item.expr.any_column_refs());
        let types: Vec<_> = [&value].into_iter().chain(&constants).map(|item| base(&item.kind)).collect();
        let constants = match common_type(&types, "IN") {
            Ok(common) if constants.len() > 1 => {
                self.typer.cast_all(constants, &common, Coercion::Implicit)?
            }
            Err(_) if self.is_stored => {
                others.extend(constants);
                Vec::new()
            }
            _ => constants,
        };
        let (literals, computed): (Vec<_>, Vec<_>) =
            constants.into_iter().partition(|item| nodes::is_closed(&item.expr));
        others.extend(computed);
        let mut tests = self.memberships(&value, literals, is_negated)?;
        for item in others {
            let value = if tests.is_empty() { value.clone() } else { self.copy(&value)? };
            tests.push(self.operator(value, symbol, item)?.expr);
        }
        Ok(connect(tests, is_negated))
    }

    /// Lists of keys, which can become ranges. There is one list for each type in which `value` is compared.
    fn memberships(&mut self, value: &Typed, items: Vec<Typed>, is_negated: bool) -> Result<Vec<Expr>> {
        let mut lists = Vec::<(Expr, Vec<Expr>)>::new();
        for item in items {
            self.typer.context.interrupt.check()?;
            let (key, item) = self.equality_keys(value.clone(), item)?;
            match lists.iter_mut().find(|(known, _)| *known == key) {
                Some((_, list)) => list.push(item),
                None => lists.push((key, vec![item])),
            }
        }
        for _ in 1..lists.len() {
            self.copy(value)?;
        }
        Ok(lists.into_iter().map(|(key, list)| key.in_list(list, is_negated)).collect())
    }

    /// `ANY` or `ALL`.
    pub(super) fn quantified(
        &mut self,
        left: &ast::Expr,
        symbol: &str,
        right: &ast::Expr,
        is_all: bool,
    ) -> Result<Expr> {
        if let ast::Expr::Subquery(query) = bare(right) {
            return self.quantified_subquery(left, symbol, query, is_all);
        }
        if let ast::Expr::Function(ast::Function { name, args: FunctionArguments::Subquery(query), .. }) =
            bare(right)
            && matches!(left, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_))
            && (symbol, is_all, self.is_stored) == ("=", false, false)
            && name.0.len() == 1
            && unqualified(name) == "array"
        {
            return self.any_of_array_subquery(left, query);
        }
        let mut operands = [self.expr(left)?, self.expr(right)?];
        self.typer.hint_operands(&mut operands, |types| {
            matches!(types[1], Type::Array(_))
                && resolve(symbol, &[types[0].clone(), types[1].element().clone()], &[]).is_ok()
        });
        let [value, array] = operands;
        self.quantified_array(value, symbol, array, is_all)
    }

    pub(super) fn quantified_array(
        &mut self,
        value: Typed,
        symbol: &str,
        array: Typed,
        is_all: bool,
    ) -> Result<Expr> {
        let kind = ebla_pgtypes::objects::vectors::as_array(&array.kind);
        let array = self.typer.cast(array, &kind, Coercion::Implicit)?;
        // Release 0.3.0 stored `uuid[]` as `text[]`.
        let value = match (&value.kind, array.kind.element()) {
            (Type::Uuid, Type::Text) if array.expr.as_literal().is_none() => {
                self.typer.cast(value, &Type::Text, Coercion::Explicit)?
            }
            _ => value,
        };
        let sample = match &array.kind {
            Type::Array(_) => Typed::constant(Datum::Null, array.kind.element().clone())?,
            Type::Unknown => nodes::null(),
            _ => return Err(bad_query("42809", "ANY and ALL need an array or a subquery: give one")),
        };
        let bind = |value, element| self.typer.bind(symbol, vec![value, element], &[]);
        let mut call = self.with_operands(value, symbol, sample, bind)?;
        if call.result != Type::Boolean {
            return Err(bad_query(
                "42809",
                format!("operator {symbol} gives no boolean: use a comparison with ANY and ALL"),
            ));
        }
        let dimensions = array.dimensions_as_array();
        let (element, value) = (call.arguments.remove(1).kind, call.arguments.remove(0));
        let array = self.cast_with_fallback(
            array,
            &with_dimensions(element.clone(), dimensions),
            Coercion::Explicit,
        )?;
        if let (("=", false) | ("<>", true), Some(Datum::List(items))) = ((symbol, is_all), array.value())
            && dimensions == 1
            && value.expr.any_column_refs()
            && !value.expr.is_volatile()
        {
            scratch::add_constant(items.len() * size_of::<Expr>())?;
            let items = items
                .into_iter()
                .map(|item| Typed::constant(item, element.clone()))
                .collect::<Result<_>>()?;
            return Ok(connect(self.memberships(&value, items, is_all)?, is_all));
        }
        let arguments = vec![value, array, nodes::text(&call.function.signature.text)];
        Ok(self
            .construct(if is_all { &constructs::ALL } else { &constructs::ANY }, arguments, Type::Boolean)?
            .expr)
    }
}
