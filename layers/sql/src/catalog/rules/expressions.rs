//! The stored text of defaults, checks and keys of indexes. It is close to what PostgreSQL prints.

use crate::catalog::layout::HIDDEN;
use crate::catalog::table::no_column;
use crate::error::{Result, bad_query, refuse_if};
use crate::parse::mentions::rename_in_literals;
use crate::parse::walk::{Node, edit, has_expression};
use crate::parse::{
    bare, cast_type, folded, is_subquery, parts, rename_type, string_of, unqualified, user_type,
};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    SelectItem, UnaryOperator, Value, Visit,
};
use ebla_kernel::meta::{QualifiedName, local_name};
use ebla_pgtypes::strings::{is_of_uuid_ossp, quote_ident, quote_literal};
use ebla_schema::{Column, Type};

const NEXT_VALUE: &str = "nextval('";

pub(crate) fn parse(text: &str) -> Result<Expr> {
    if let [statement] = &crate::parse::parse(&format!("SELECT {text}"))?[..]
        && let Some(query) = statement.command.query()
        && let Some([SelectItem::UnnamedExpr(expr)]) =
            query.body.as_select().map(|select| &select.projection[..])
    {
        return Ok(expr.clone());
    }
    Err(bad_query("42P17", format!("{text} is no expression: drop its default or constraint")))
}

pub(crate) fn parse_default(text: &str) -> Result<Expr> {
    parse(&qualified(text))
}

/// A condition without the parentheses around itself and around the operands of `AND` and `OR`.
pub(crate) fn pretty(condition: &str) -> String {
    fn strip(expr: &Expr, parent: &BinaryOperator) -> String {
        match bare(expr) {
            Expr::BinaryOp { left, op: op @ (BinaryOperator::And | BinaryOperator::Or), right } => {
                let text = format!("{} {op} {}", strip(left, op), strip(right, op));
                if (op, parent) == (&BinaryOperator::Or, &BinaryOperator::And) {
                    format!("({text})")
                } else {
                    text
                }
            }
            other => other.to_string(),
        }
    }
    let Ok(mut expr) = parse(condition) else { return condition.to_owned() };
    visit(&mut expr, lower_type);
    strip(&expr, &BinaryOperator::Or)
}

/// The default that draws from a sequence.
pub(crate) fn next_value(sequence: &str) -> String {
    format!("nextval({}::regclass)", quote_literal(&quote_ident(sequence)))
}

/// The sequence, if a default only draws from one.
pub(crate) fn sequence_of(default: &str) -> Option<&str> {
    let name = default.strip_prefix(NEXT_VALUE)?.strip_suffix("'::regclass)")?;
    (!name.contains('\'')).then(|| name.trim_matches('"'))
}

/// A default that reads a column in place of each sequence.
pub(crate) fn numbered(default: &str, column: &str) -> String {
    with_sequences(default, |_| column.to_owned())
}

/// Whether a default may be volatile: it calls another function than `now`.
pub(crate) fn varies_by_row(default: &str) -> bool {
    let is_call = |pair: &[u8]| pair[1] == b'(' && !b" (".contains(&pair[0]);
    default.replace("now()", "").as_bytes().windows(2).any(is_call)
}

/// A default that means the same with any `search_path`.
pub(crate) fn qualified(default: &str) -> String {
    with_sequences(default, |name| format!("{NEXT_VALUE}public.{name}'::regclass)"))
}

/// Replaces each [`next_value`] by a text for its sequence. Within a string, a quote is doubled.
fn with_sequences(default: &str, replace: impl Fn(&str) -> String) -> String {
    let mut parts = default.split(NEXT_VALUE);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| match part.split_once("'::regclass)") {
        Some((name, rest)) if !name.is_empty() && !name.contains('\'') => {
            format!("{text}{}{rest}", replace(name))
        }
        _ => format!("{text}{NEXT_VALUE}{part}"),
    })
}

/// An expression in which `rename` gives the text for each enum.
pub(crate) fn with_type_names(text: &str, rename: impl Fn(&str) -> String) -> String {
    let (Ok(mut expr), mut has_enum) = (parse(text), false) else { return text.to_owned() };
    visit(&mut expr, |node| {
        has_enum |= rename_type(node, &rename);
        lower_type(node);
    });
    if has_enum { expr.to_string() } else { text.to_owned() }
}

/// A default in which `rename` may give another stored name for each sequence.
pub(crate) fn with_sequence_names(default: &str, rename: impl Fn(&str) -> Option<String>) -> String {
    with_sequences(default, |quoted| {
        let name = quoted.trim_matches('"');
        rename(name).map_or_else(|| format!("{NEXT_VALUE}{quoted}'::regclass)"), |new| next_value(&new))
    })
}

/// The stored names of the sequences from which a default draws.
pub(crate) fn sequences_in(default: &str) -> impl Iterator<Item = &str> {
    let calls = default.split(NEXT_VALUE).skip(1);
    calls.filter_map(|call| Some(call.split_once("'::regclass)")?.0.trim_matches('"')))
}

/// An expression of a table in which `rename` may give another stored name for the relation of each `regclass` literal.
pub(crate) fn with_relation_names(
    text: &str,
    table: &str,
    mut rename: impl FnMut(&str) -> Option<String>,
) -> String {
    // Such a literal has its schema.
    let (Some(mut expr), mut is_changed) = (text.contains('.').then(|| parse(text).ok()).flatten(), false)
    else {
        return text.to_owned();
    };
    let database = QualifiedName::of(table).database;
    rename_in_literals(&mut expr, &database, |name| rename(name).inspect(|_| is_changed = true));
    visit(&mut expr, lower_type);
    if is_changed { expr.to_string() } else { text.to_owned() }
}

/// Whether an expression names this enum.
pub(crate) fn names_type(text: &str, name: &str) -> bool {
    let is_named = |node: &Expr| cast_type(node).and_then(user_type).is_some_and(|own| own == name);
    parse(text).is_ok_and(|expr| has_expression(&expr, is_named))
}

/// An expression whose types and functions mean the same with any `search_path`.
pub(crate) fn with_qualified_types(text: &str) -> String {
    let mut expr = parse(text).ok().filter(calls_uuid_ossp);
    expr.iter_mut().for_each(|expr| {
        visit(expr, |node| {
            qualify_call(node);
            lower_type(node);
        })
    });
    let text = &expr.map_or_else(|| text.to_owned(), |expr| expr.to_string());
    with_type_names(text, |name| format!("public.{}", quote_ident(name)))
}

/// Whether it needs the extension `uuid-ossp`.
pub(crate) fn calls_uuid_ossp(tree: &impl Visit) -> bool {
    has_expression(
        tree,
        |node| matches!(node, Expr::Function(call) if is_of_uuid_ossp(&unqualified(&call.name))),
    )
}

/// Names the schema of a function of `uuid-ossp`.
pub(crate) fn qualify_call(node: &mut Expr) {
    if let Expr::Function(call) = node
        && let name = unqualified(&call.name)
        && is_of_uuid_ossp(&name)
    {
        call.name = vec![Ident::new("public"), Ident::new(name)].into();
    }
}

/// Prints expressions over the columns of one table.
pub(crate) struct Printer<'a> {
    pub(crate) table: &'a str,
    pub(crate) columns: &'a [Column],
    /// One of them, and the name to print for it.
    pub(crate) renamed: Option<(&'a str, &'a str)>,
    /// Those that it has printed.
    pub(crate) used: Vec<String>,
}

impl<'a> Printer<'a> {
    pub(crate) fn new(table: &'a str, columns: &'a [Column]) -> Self {
        Self { table, columns, renamed: None, used: Vec::new() }
    }

    pub(crate) fn print(&mut self, expr: &Expr) -> Result<String> {
        let (mut expr, mut result) = (bare(expr).clone(), Result::<()>::Ok(()));
        visit(&mut expr, |node| result = result.clone().and_then(|()| self.normalize(node)));
        result.map(|()| expr.to_string())
    }

    /// Without the casts of strings to `text` that a dump adds.
    pub(crate) fn comparable(&mut self, text: &str) -> Result<String> {
        let is_text = |name: String| {
            self.columns.iter().any(|it| it.name == name && matches!(it.kind, Type::Text | Type::Varchar))
        };
        let mut expr = parse(text)?;
        visit(&mut expr, |node| {
            if let Expr::Cast { expr, data_type: DataType::Text, .. } = node
                && (string_of(expr).is_some()
                    || matches!(bare(expr), Expr::Identifier(name) if is_text(folded(name))))
            {
                *node = bare(expr).clone();
            }
        });
        self.print(&expr)
    }

    /// Its operands are normal already.
    fn normalize(&mut self, node: &mut Expr) -> Result<()> {
        refuse_if(is_subquery(node), "a subquery in a default, a constraint or an index")?;
        if let Expr::CompoundIdentifier(parts) = node
            && let [table, column] = &parts[..]
            && folded(table) == local_name(self.table)
        {
            *node = Expr::Identifier(column.clone());
        }
        rename_type(node, |name| quote_ident(name).into());
        match node {
            Expr::Identifier(name) => self.column(name)?,
            Expr::CompoundIdentifier(parts) => self.column(&mut parts[0])?,
            Expr::Nested(inner) if matches!(**inner, Expr::Nested(_)) => *node = (**inner).clone(),
            Expr::Function(call) if let Some(sequence) = drawn(call) => {
                *node = Expr::Identifier(Ident::new(next_value(&sequence)))
            }
            Expr::Function(call) if call.args == FunctionArguments::None => {
                call.name = vec![Ident::new(unqualified(&call.name).to_ascii_uppercase())].into();
            }
            Expr::Function(call)
                if let [schema, name] = &parts(&call.name)[..]
                    && schema == "public"
                    && is_of_uuid_ossp(name) =>
            {
                call.name = vec![Ident::new(name)].into();
            }
            Expr::Function(call) if !call.name.to_string().contains('"') => {
                call.name = vec![Ident::new(call.name.to_string().to_ascii_lowercase())].into();
            }
            Expr::Cast { .. } => lower_type(node),
            // A chain has one pair of parentheses.
            Expr::BinaryOp { left, op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } if matches!(bare(left), Expr::BinaryOp { op: inner, .. } if inner == op) => {
                **left = bare(left).clone()
            }
            _ => {}
        }
        if is_operator(node) {
            *node = Expr::Nested(Box::new(std::mem::replace(node, Expr::value(Value::Null))));
        }
        Ok(())
    }

    fn column(&mut self, ident: &mut Ident) -> Result<()> {
        let name = folded(ident);
        if self.columns.iter().any(|column| column.name == name) {
            let name = self.renamed.filter(|(old, _)| *old == name).map_or(name, |(_, new)| new.to_owned());
            *ident = Ident::new(quote_ident(&name));
            self.used.extend(Some(name).filter(|name| !self.used.contains(name)));
        } else if HIDDEN.contains(&&*name) {
            return Err(no_column(&name));
        }
        Ok(())
    }
}

/// Visits the operands of each node, and then the node.
fn visit(expr: &mut Expr, mut each: impl FnMut(&mut Expr)) {
    edit(expr, |node| match node {
        Node::Expr(node) => each(node),
        Node::Factor(_) => {}
    });
}

fn lower_type(node: &mut Expr) {
    if let Expr::Cast { data_type, .. } = node
        && !data_type.to_string().contains('"')
    {
        *data_type =
            DataType::Custom(vec![Ident::new(data_type.to_string().to_ascii_lowercase())].into(), Vec::new());
    }
}

fn is_operator(node: &Expr) -> bool {
    match node {
        // Other operators stand for words of special syntax.
        Expr::BinaryOp { op, .. } => {
            !matches!(op, BinaryOperator::Custom(_) | BinaryOperator::PGCustomBinaryOperator(_))
        }
        Expr::UnaryOp { op, .. } => *op == UnaryOperator::Not,
        Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::InList { .. } | Expr::Between { .. } => true,
        Expr::Like { .. }
        | Expr::ILike { .. }
        | Expr::AnyOp { .. }
        | Expr::AllOp { .. }
        | Expr::AtTimeZone { .. } => true,
        _ => false,
    }
}

/// The sequence of a call of `nextval` with a constant.
fn drawn(call: &Function) -> Option<String> {
    let is_unary = matches!(&call.args, FunctionArguments::List(list) if list.args.len() == 1);
    if is_unary && unqualified(&call.name) == "nextval" { named_relation(call) } else { None }
}

pub(crate) fn first_argument(call: &Function) -> Option<&Expr> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(first)) = list.args.first()? else { return None };
    Some(first)
}

/// The relation that the first argument names, if that is a constant.
pub(crate) fn named_relation(call: &Function) -> Option<String> {
    let argument = first_argument(call)?;
    let literal = if let Expr::Cast { expr, .. } = argument { expr } else { argument };
    match parse(&string_of(literal)?).ok()? {
        Expr::Identifier(name) => Some(folded(&name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(folded),
        _ => None,
    }
}
