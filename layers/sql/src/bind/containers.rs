//! Arrays, rows, fields and subscripts.

use super::scope::{ambiguous, no_column, refuse_call_as_field};
use super::{Binder, Item, nodes};
use crate::error::{Failure, Result, at_most, bad_query, refuse_if, unsupported};
use crate::expr::functions::FUNCTIONS;
use crate::expr::typed::Typed;
use crate::limits::COLUMNS_MAX;
use crate::parse::{bare, folded, parts};
use datafusion::logical_expr::lit;
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, FunctionArg, FunctionArgExpr, FunctionArguments, Subscript,
};
use ebla_pgtypes::containers::{dimension_count, with_dimensions};
use ebla_pgtypes::objects::vectors;
use ebla_pgtypes::types::{array_of, sql_name};
use ebla_pgtypes::{Coercion, constructs};
use ebla_schema::{Column, Datum, Type};
use std::borrow::Cow;

/// The parts of `(a, b)` or `ROW(a, b)`.
pub(super) fn row_syntax(expr: &ast::Expr) -> Option<Vec<Cow<'_, ast::Expr>>> {
    match bare(expr) {
        ast::Expr::Tuple(fields) => Some(fields.iter().map(Cow::Borrowed).collect()),
        ast::Expr::Function(call @ ast::Function { args: FunctionArguments::List(list), .. })
            if parts(&call.name) == ["row"] && !super::calls::has_aggregate_clauses(call) =>
        {
            let parts = list.args.iter().map(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(field)) => Some(Cow::Borrowed(field)),
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                    Some(Cow::Owned(ast::Expr::QualifiedWildcard(name.clone(), AttachedToken::empty())))
                }
                _ => None,
            });
            parts.collect()
        }
        _ => None,
    }
}

fn fields_of(kind: &Type) -> Result<&[Column]> {
    match kind {
        Type::Record(fields) | Type::Struct(fields) => Ok(fields),
        _ => {
            Err(bad_query("42809", format!("type {} has no fields: select the whole value", sql_name(kind))))
        }
    }
}

pub(super) fn has_field(kind: &Type, name: &str) -> bool {
    matches!(kind, Type::Record(fields) | Type::Struct(fields) if fields.iter().any(|field| field.name == name))
}

fn no_subscript(kind: &Type) -> Failure {
    bad_query("42804", format!("type {} takes no such subscript: add a cast", sql_name(kind)))
}

impl Binder<'_> {
    /// The fields of a row constructor. None for any other expression.
    pub(super) fn row_fields(&mut self, expr: &ast::Expr) -> Result<Option<Vec<Typed>>> {
        let (Some(row), mut fields) = (row_syntax(expr), Vec::new()) else { return Ok(None) };
        for part in row {
            match self.starred(&part)? {
                Some(items) => fields.extend(items.into_iter().map(|item| item.value)),
                None => fields.push(self.expr(&part)?),
            }
            at_most(fields.len(), COLUMNS_MAX, "fields in a row")?;
        }
        Ok(Some(fields))
    }

    /// What `t.*` or `(row).*` stands for in a list. None for any other expression.
    pub(super) fn starred(&mut self, expr: &ast::Expr) -> Result<Option<Vec<Item>>> {
        let items = match bare(expr) {
            ast::Expr::QualifiedWildcard(name, _) => self.items_of(&parts(name)),
            ast::Expr::CompoundFieldAccess { root, access_chain }
                if let [AccessExpr::Dot(ast::Expr::Wildcard(_))] = access_chain[..] =>
            {
                match bare(root) {
                    ast::Expr::Identifier(name) if self.is_whole_row(&folded(name)) => {
                        self.items_of(&[folded(name)])
                    }
                    _ => self.expr(root).and_then(|row| self.all_fields(&row)),
                }
            }
            _ => return Ok(None),
        };
        items.map(Some)
    }

    pub(super) fn row(&self, fields: Vec<Typed>) -> Result<Typed> {
        self.record(
            (1..).zip(fields).map(|(number, value)| Item { name: format!("f{number}"), value }).collect(),
        )
    }

    pub(super) fn record(&self, items: Vec<Item>) -> Result<Typed> {
        let (mut fields, mut values) = (Vec::new(), Vec::new());
        for Item { name, value } in items {
            let value = self.typer.known(value)?;
            fields.push(Column::new(name, value.kind.clone()));
            values.push(value);
        }
        self.construct(&constructs::LIST, values, Type::Record(Box::new(fields.into_iter().collect())))
    }

    /// `element` is the type that a cast around the constructor asks for.
    pub(super) fn array(&mut self, array: &ast::Array, element: Option<&Type>) -> Result<Typed> {
        self.subarray(&array.elem, element, array.named)
    }

    /// The keyword `ARRAY` also applies to the brackets within.
    fn subarray(&mut self, items: &[ast::Expr], element: Option<&Type>, has_keyword: bool) -> Result<Typed> {
        let values = items.iter().map(|item| match bare(item) {
            ast::Expr::Array(inner) => self.subarray(&inner.elem, element, has_keyword || inner.named),
            _ => self.expr(item),
        });
        let values: Vec<_> = values.collect::<Result<_>>()?;
        let dimensions = values.iter().map(|value| dimension_count(&value.kind)).max().unwrap_or(0);
        let list =
            self.array_of(values, element.map(|kind| with_dimensions(kind.clone(), dimensions)).as_ref())?;
        // Without the keyword it is DataFusion's list, whose lists may differ in length.
        if dimensions == 0 || !has_keyword || self.is_inherited {
            self.typer.lists.note(&list);
            return Ok(list);
        }
        // Release 0.3.0 took such a constant for a list of lists.
        if self.is_stored && list.expr.as_literal().is_some() {
            return Ok(list);
        }
        let kind = list.kind.clone();
        self.construct(&constructs::RECTANGULAR, vec![list], kind)
    }

    pub(super) fn array_of(&self, values: Vec<Typed>, element: Option<&Type>) -> Result<Typed> {
        let values = match element {
            Some(kind) => self.typer.cast_all(values, kind, Coercion::Explicit)?,
            None => self.unify(values, "ARRAY")?,
        };
        let kind = element
            .or(values.first().map(|value| &value.kind))
            .or(self.is_stored.then_some(&Type::Text))
            .cloned();
        let kind =
            kind.ok_or_else(|| bad_query("42P18", "an empty array has no type: write ARRAY[]::integer[]"))?;
        let modifier = values.first().filter(|_| element.is_none()).and_then(|value| value.modifier);
        Ok(Typed { modifier, ..self.construct(&constructs::LIST, values, array_of(kind))? })
    }

    pub(super) fn field(&self, value: Typed, name: &str) -> Result<Typed> {
        if let Type::Map(..) = value.kind {
            return self.entry(value, nodes::text(name));
        }
        if !has_field(&value.kind, name) {
            refuse_call_as_field(&value.kind, name)?;
        }
        let places: Vec<_> =
            (0..).zip(fields_of(&value.kind)?).filter(|(_, field)| field.name == name).collect();
        match places[..] {
            [] => Err(no_column(name)),
            [(place, field)] => self.field_at(value.clone(), place, field),
            _ => Err(ambiguous(name)),
        }
    }

    fn field_at(&self, value: Typed, place: i32, field: &Column) -> Result<Typed> {
        if let Type::Struct(_) = value.kind {
            return Ok(Item::of(field, FUNCTIONS["get_field"].call(vec![value.expr, lit(&field.name)])).value);
        }
        self.construct(&constructs::SUBSCRIPT, vec![value, nodes::integer(place + 1)], field.kind.clone())
    }

    pub(super) fn all_fields(&mut self, row: &Typed) -> Result<Vec<Item>> {
        let items = (0..).zip(fields_of(&row.kind)?).map(|(place, field)| {
            let row = self.copy(row)?;
            Ok(Item { name: field.name.clone(), value: self.field_at(row, place, field)? })
        });
        items.collect()
    }

    /// A chain of fields and subscripts. Its first names may qualify a column.
    pub(super) fn access(&mut self, root: &ast::Expr, mut chain: &[AccessExpr]) -> Result<Typed> {
        let mut value = match bare(root) {
            // `(t).a` means `t.a`, so it sees the names of an alias.
            ast::Expr::Identifier(first) if bare(root) == root || self.is_whole_row(&folded(first)) => {
                let mut names = vec![folded(first)];
                while let [AccessExpr::Dot(ast::Expr::Identifier(name)), rest @ ..] = chain {
                    names.push(folded(name));
                    chain = rest;
                }
                self.reference(&names)?
            }
            _ => self.expr(root)?,
        };
        let name = self.level().subquery_name.clone();
        for steps in
            chain.chunk_by(|a, b| matches!((a, b), (AccessExpr::Subscript(_), AccessExpr::Subscript(_))))
        {
            value = match steps {
                [AccessExpr::Dot(ast::Expr::Identifier(name))] => self.field(value, &folded(name))?,
                _ if steps
                    .iter()
                    .any(|step| matches!(step, AccessExpr::Subscript(Subscript::Slice { .. }))) =>
                {
                    self.slice(value, steps)?
                }
                _ => self.subscripts(value, steps)?,
            };
        }
        self.level().subquery_name = name;
        Ok(value)
    }

    fn slice(&mut self, array: Typed, steps: &[AccessExpr]) -> Result<Typed> {
        refuse_if(vectors::element(&array.kind).is_some(), "a slice of an int2vector or oidvector")?;
        let kind @ Type::Array(_) = array.kind.clone() else { return Err(no_subscript(&array.kind)) };
        if let [
            AccessExpr::Subscript(Subscript::Slice {
                lower_bound: Some(from),
                upper_bound: Some(to),
                stride: Some(by),
            }),
        ] = steps
        {
            let arguments = [vec![array], self.exprs([from, to, by])?].concat();
            return self.scalar_call("array_slice", arguments, &[]);
        }
        let mut bound = |given: Option<&ast::Expr>, default| match given {
            Some(given) => self.expr(given).and_then(|given| self.index(&array, given)),
            None => Ok(nodes::integer(default)),
        };
        let mut arguments = vec![array.clone()];
        for step in steps {
            let (lower, upper) = match step {
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) => {
                    (lower_bound.as_ref(), upper_bound.as_ref())
                }
                AccessExpr::Subscript(Subscript::Index { index }) => (None, Some(index)),
                AccessExpr::Subscript(_) | AccessExpr::Dot(_) => {
                    return Err(unsupported("this form of subscript"));
                }
            };
            arguments.extend([bound(lower, 1)?, bound(upper, i32::MAX)?]);
        }
        self.construct(&constructs::SLICE, arguments, kind)
    }

    fn subscripts(&mut self, mut value: Typed, steps: &[AccessExpr]) -> Result<Typed> {
        // A stored list of lists has lists as its elements. An array of several dimensions has none.
        let is_list = self.is_inherited || self.typer.lists.are_source_of(&value);
        let is_array = matches!(value.kind, Type::Array(_));
        for step in steps {
            let AccessExpr::Subscript(Subscript::Index { index }) = step else {
                return Err(unsupported("this form of subscript"));
            };
            let index = self.expr(index)?;
            value = match value.kind.clone() {
                Type::Array(element) => self.element(value, index, *element)?,
                ref kind if let Some(element) = vectors::element(kind) => {
                    let array = self.typer.cast(value, &vectors::as_array(kind), Coercion::Implicit)?;
                    let index = self.typer.cast(index, &Type::Integer, Coercion::Assignment)?;
                    self.element(array, self.typer.call("+", vec![index, nodes::integer(1)])?, element)?
                }
                Type::Struct(_) if let Some(Datum::Text(name)) = index.value() => self.field(value, &name)?,
                // The array has fewer dimensions.
                kind if is_array => Typed::constant(Datum::Null, kind)?,
                Type::Name => {
                    let index = self.typer.cast(index, &Type::Integer, Coercion::Assignment)?;
                    self.construct(&constructs::NAME_BYTE, vec![value, index], Type::Byte)?
                }
                Type::Map(..) => self.entry(value, index)?,
                // A `json` column may be a `jsonb` column of release 0.3.0.
                Type::Json if value.expr.try_as_col().is_some() => self.json_element(value, index)?,
                Type::Jsonb => self.json_element(value, index)?,
                kind => return Err(no_subscript(&kind)),
            };
        }
        match &value.kind {
            _ if is_list || !is_array => Ok(value),
            Type::Array(kind) if self.typer.lists.is_empty() => {
                Typed::constant(Datum::Null, kind.element().clone())
            }
            Type::Array(_) if !self.is_stored => {
                Err(unsupported("an array with too few subscripts in a query that also has lists of lists"))
            }
            _ => Ok(value),
        }
    }

    /// A subscript or a bound. One that can fail is not evaluated for a NULL array.
    fn index(&mut self, array: &Typed, index: Typed) -> Result<Typed> {
        let index = self.typer.cast(index, &Type::Integer, Coercion::Assignment)?;
        if nodes::is_closed(&index.expr)
            || index.expr.try_as_col().is_some()
            || nodes::is_volatile(&array.expr)
        {
            return Ok(index);
        }
        let has_array = self.copy(array)?.expr.is_not_null();
        Ok(Typed { expr: nodes::case(None, [(has_array, index.expr)], None), ..index })
    }

    fn element(&mut self, array: Typed, index: Typed, kind: Type) -> Result<Typed> {
        let (index, modifier) = (self.index(&array, index)?, array.modifier);
        let element = match index.value() {
            // Leaders can compute this form. It would count a negative index from the end.
            Some(Datum::Integer(number @ 1..)) if array.expr.try_as_col().is_some() => {
                Typed::new(FUNCTIONS["array_element"].call(vec![array.expr, lit(number)]), kind)
            }
            _ => self.construct(&constructs::SUBSCRIPT, vec![array, index], kind)?,
        };
        Ok(Typed { modifier, ..element })
    }

    fn json_element(&self, json: Typed, key: Typed) -> Result<Typed> {
        let is_integer = matches!(key.kind, Type::Smallint | Type::Integer);
        let permitted = if is_integer { Coercion::Explicit } else { Coercion::Implicit };
        let key = self.typer.cast(key, &Type::Text, permitted)?;
        let json = self.typer.cast(json, &Type::Jsonb, Coercion::Explicit)?;
        self.typer.call("#>", vec![json, self.array_of(vec![key], None)?])
    }

    fn entry(&self, map: Typed, key: Typed) -> Result<Typed> {
        let Type::Map(keys, values) = map.kind.clone() else { return Err(no_subscript(&map.kind)) };
        let key = self.typer.cast(key, &keys, Coercion::Assignment)?;
        if key.value().is_some_and(|key| !key.is_null()) {
            return Ok(Typed::new(FUNCTIONS["get_field"].call(vec![map.expr, key.expr]), *values));
        }
        let key = self.typer.cast(key, &Type::Text, Coercion::Explicit)?;
        self.typer.cast(self.member(map, key, true)?, &values, Coercion::Explicit)
    }
}
