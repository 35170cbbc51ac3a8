//! Calls of functions, and the constructs that look like them.

use super::containers::has_field;
use super::scope::Allows;
use super::{Binder, nodes};
use crate::error::{Cause, Result, bad_query, refuse_if, unsupported};
use crate::expr::aggregates;
use crate::expr::typed::routine::Action;
use crate::expr::typed::{Bound, Typed};
use crate::parse::{VARIADIC, folded, is_lacking_type, parts, unqualified};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArguments,
    ObjectName,
};
use ebla_pgtypes::strings::is_of_uuid_ossp;
use ebla_pgtypes::types::{array_of, named};
use ebla_pgtypes::{Body, Coercion, Pattern, coercion, constructs, overloads};
use ebla_schema::{Datum, Type};

/// The digits of a second that times have.
const SECOND_DIGITS: i64 = 6;

pub(super) enum Called {
    Value(Typed),
    Set(Bound),
}

pub(super) fn function_name(name: &ObjectName) -> Result<String> {
    match &parts(name)[..] {
        [function] => Ok(function.clone()),
        [schema, function] if schema == "pg_catalog" || schema == "information_schema" => {
            Ok(function.clone())
        }
        [schema, function] if schema == "public" && is_of_uuid_ossp(function) => Ok(function.clone()),
        [schema, _] if schema == "public" => {
            Err(bad_query("42883", format!("function {name} does not exist: leave out the schema")))
        }
        _ => Err(bad_query("3F000", format!("the schema of {name} does not exist: leave it out"))),
    }
}

pub(super) fn has_aggregate_clauses(call: &Function) -> bool {
    call.over.is_some()
        || call.filter.is_some()
        || call.null_treatment.is_some()
        || !call.within_group.is_empty()
        || matches!(&call.args, FunctionArguments::List(list) if list.duplicate_treatment.is_some() || !list.clauses.is_empty())
}

impl Binder<'_> {
    pub(super) fn function(&mut self, call: &Function) -> Result<Typed> {
        refuse_if(call.uses_odbc_syntax || call.parameters != FunctionArguments::None, "this form of call")?;
        // Release 0.3.0 ignored the schema.
        let name = match function_name(&call.name) {
            Err(_) if self.falls_back => unqualified(&call.name),
            name => name?,
        };
        let arguments = match &call.args {
            FunctionArguments::Subquery(query) if name == "array" => return self.array_subquery(query),
            FunctionArguments::Subquery(_) => {
                return Err(unsupported("a subquery without parentheses as an argument"));
            }
            FunctionArguments::List(list) if name == "grouping" || aggregates::exists(&name) => {
                return self.aggregate_call(name, call, list);
            }
            FunctionArguments::List(list) => &list.args[..],
            FunctionArguments::None => &[],
        };
        let last = match arguments {
            [.., FunctionArg::Unnamed(FunctionArgExpr::Expr(last))] => Some(last),
            _ => None,
        };
        let (values, names) = match (name.as_str(), arguments, last) {
            ("coalesce", ..) => self.restricted(Allows::Windows, |binder| binder.arguments(arguments))?,
            (_, [others @ .., _], Some(ast::Expr::Prefixed { prefix, value }))
                if prefix.value == VARIADIC && !has_aggregate_clauses(call) =>
            {
                return self.variadic_call(&name, others, value);
            }
            // The form is a keyword, unless the name has quotes or a schema.
            ("normalize", [text, _], Some(ast::Expr::Identifier(form)))
                if call.name.to_string().eq_ignore_ascii_case("normalize") =>
            {
                (vec![self.argument(text)?.0, nodes::text(&form.value.to_uppercase())], Vec::new())
            }
            _ => self.arguments(arguments)?,
        };
        let value = self.scalar_call(&name, values, &names)?;
        if has_aggregate_clauses(call) {
            return Err(bad_query(
                "42809",
                format!("{name} is no aggregate or window function: give it only arguments"),
            ));
        }
        Ok(value)
    }

    /// A call whose last arguments are the elements of an array.
    fn variadic_call(&mut self, name: &str, others: &[FunctionArg], array: &ast::Expr) -> Result<Typed> {
        let ((mut values, names), array) = (self.arguments(others)?, self.expr(array)?);
        // `jsonb_delete` would take an array of one NULL for a NULL key.
        refuse_if(
            !names.is_empty()
                || name == "jsonb_delete"
                || !overloads(name).iter().any(|it| it.signature.is_variadic),
            "VARIADIC in this call",
        )?;
        let place = values.len();
        values.push(nodes::null());
        let Bound { function, mut arguments, result, .. } = self.typer.bind(name, values, &[])?;
        arguments[place] = match (function.signature.parameters.get(place..), &array.kind) {
            (Some([last]), _)
                if function.signature.is_variadic
                    && let Pattern::Exact(kind) = &last.pattern =>
            {
                self.typer.cast(array, &array_of(kind.clone()), Coercion::Implicit)?
            }
            (Some([last]), Type::Array(_)) if last.pattern == Pattern::Any => array,
            (Some([last]), _) if last.pattern == Pattern::Any => {
                return Err(bad_query("42804", "the VARIADIC argument is no array: add a cast"));
            }
            _ => {
                return Err(bad_query(
                    "42883",
                    format!("this parameter of {name} is not variadic: remove VARIADIC"),
                ));
            }
        };
        arguments.push(nodes::text(&function.signature.text));
        self.construct(&constructs::SPREAD, arguments, result)
    }

    /// The values, and the names of the last ones.
    pub(super) fn arguments(&mut self, arguments: &[FunctionArg]) -> Result<(Vec<Typed>, Vec<String>)> {
        let (mut values, mut names) = (Vec::new(), Vec::new());
        for argument in arguments {
            let (value, name) = self.argument(argument)?;
            if name.as_ref().map_or(!names.is_empty(), |name| names.contains(name)) {
                return Err(bad_query(
                    "42601",
                    "an argument after a named one needs a name of its own: give it one",
                ));
            }
            values.push(value);
            names.extend(name);
        }
        Ok((values, names))
    }

    fn argument(&mut self, argument: &FunctionArg) -> Result<(Typed, Option<String>)> {
        let (value, name) = match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::BinaryOp {
                left,
                op: BinaryOperator::Assignment,
                right,
            })) if let ast::Expr::Identifier(name) = &**left => {
                return Ok((self.expr(right)?, Some(folded(name))));
            }
            FunctionArg::Unnamed(value) => (value, None),
            FunctionArg::Named { name, arg, operator }
            | FunctionArg::ExprNamed { name: ast::Expr::Identifier(name), arg, operator }
                if matches!(operator, FunctionArgOperator::RightArrow | FunctionArgOperator::Assignment) =>
            {
                (arg, Some(folded(name)))
            }
            FunctionArg::Named { .. } | FunctionArg::ExprNamed { .. } => {
                return Err(unsupported("this form of argument"));
            }
        };
        match value {
            FunctionArgExpr::Expr(value) => Ok((self.expr(value)?, name)),
            FunctionArgExpr::QualifiedWildcard(table) => Ok((self.whole_row(&parts(table))?, name)),
            FunctionArgExpr::Wildcard | FunctionArgExpr::WildcardWithOptions(_) => {
                Err(unsupported("* as this argument"))
            }
        }
    }

    /// Calls one of the [`constructs`].
    pub(super) fn construct(
        &self,
        function: &'static ebla_pgtypes::Function,
        arguments: Vec<Typed>,
        result: Type,
    ) -> Result<Typed> {
        self.typer.apply(Action::Call(function), arguments, result)
    }

    /// A call within an expression.
    pub(super) fn scalar_call(&mut self, name: &str, values: Vec<Typed>, names: &[String]) -> Result<Typed> {
        match self.call(name, values, names)? {
            Called::Value(value) => Ok(value),
            Called::Set(call) => self.set_column(call),
        }
    }

    pub(super) fn call(&mut self, name: &str, mut values: Vec<Typed>, names: &[String]) -> Result<Called> {
        let value = match (name, values.len()) {
            _ if !names.is_empty() => return self.listed(name, values, names),
            _ if let Some(value) = self.tolerant_call(name, &values) => Ok(value),
            ("coalesce", 1..) => self.coalesce(values),
            ("greatest" | "least", 1..) => self.extreme(values, name == "greatest"),
            ("nullif", 2) => self.nullif(values),
            ("coalesce" | "greatest" | "least" | "nullif", _) => {
                Err(bad_query("42601", format!("{name} has the wrong number of arguments: give it two")))
            }
            ("pg_typeof", 1) => self.construct(&constructs::TYPE_OF, values, Type::Regtype),
            ("current_date", 0) => self.current(&Type::Date, None),
            ("now", 1) if self.falls_back => self.current(&Type::Timestamptz, None),
            ("current_timestamp", ..2) => self.current(&Type::Timestamptz, values.pop()),
            ("localtimestamp", ..2) => self.current(&Type::Timestamp, values.pop()),
            ("localtime", ..2) => self.current(&Type::Time, values.pop()),
            ("current_time", ..2) if self.is_stored => self.current(&Type::Time, values.pop()),
            ("current_time", _) => Err(unsupported("the type time with time zone")),
            ("user" | "current_role", 0) => return self.listed("current_user", values, names),
            ("unnest", 1) => return self.unnest_call(values.remove(0)).map(Called::Set),
            ("unnest_outer", 1) if matches!(values[0].kind, Type::Array(_)) => {
                return self.padded(&values[0]).and_then(|array| self.unnest_call(array)).map(Called::Set);
            }
            ("current_catalog", 0) => return self.listed("current_database", values, names),
            (_, 1) if matches!(values[0].kind, Type::Record(_)) => {
                match self.listed(name, values.clone(), names) {
                    // Unless such a function exists, `f(row)` means `row.f`. It is never a cast.
                    Err(failure)
                        if failure.is(Cause::UndefinedFunction) && has_field(&values[0].kind, name) =>
                    {
                        self.field(values.remove(0), name)
                    }
                    called => return called,
                }
            }
            (_, 1)
                if let Some(kind) = named(name).filter(|kind| coercion(&values[0].kind, kind).is_some()) =>
            {
                self.typer.hint_cast(&mut values[0], &kind, Coercion::Explicit);
                // For a parameter, PostgreSQL would choose among the functions of its casts.
                let is_open = values[0].kind == Type::Unknown && values[0].value().is_none();
                refuse_if(
                    is_open && kind != Type::Text,
                    "a cast of an untyped parameter in the form of a call",
                )?;
                self.convert(values.remove(0), &kind, None, Coercion::Explicit)
            }
            (_, 1) if is_lacking_type(name) => Err(unsupported(format!("the type {name}"))),
            _ => return self.listed(name, values, names),
        };
        value.map(Called::Value)
    }

    fn listed(&self, name: &str, values: Vec<Typed>, names: &[String]) -> Result<Called> {
        let values = if names.is_empty() { self.arguments_with_fallback(name, values) } else { values };
        if let Some(value) = self.extension(name, &values, names)? {
            return Ok(Called::Value(value));
        }
        let call = self.typer.bind(name, values, names)?;
        if let Body::Set(_) = call.function.body {
            Ok(Called::Set(call))
        } else {
            self.typer.scalar(call).map(Called::Value)
        }
    }

    /// The time of the transaction as a value of some type.
    fn current(&self, kind: &Type, precision: Option<Typed>) -> Result<Typed> {
        let modifier = match precision.map(|precision| precision.value()) {
            None => None,
            Some(Some(Datum::Integer(digits @ 0..))) => i32::try_from(digits.min(SECOND_DIGITS)).ok(),
            Some(_) => return Err(bad_query("42601", "the precision of a time is a constant: give 0 to 6")),
        };
        self.convert(self.typer.call("now", Vec::new())?, kind, modifier, Coercion::Explicit)
    }
}
