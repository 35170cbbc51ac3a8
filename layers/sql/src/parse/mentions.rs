//! Finds the names of relations and types in a statement, and replaces them.

use super::definitions::{ColumnChange, Ddl, NewConstraint, NewRule, SequenceOption, Step};
use super::references::SEARCH;
use super::walk::{Node, edit};
use super::writes::{Action, ConflictTarget, Write};
use super::{Command, cast_type, parts, type_of, unqualified, user_type};
use datafusion::sql::sqlparser::ast::ArrayElemTypeDef::{Qualified, SquareBracket};
use datafusion::sql::sqlparser::ast::{
    DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, TableFactor,
    TableFunctionArgs, TypedString, Value, VisitMut,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use ebla_kernel::meta::{QualifiedName, stored_name};
use ebla_pgtypes::objects::names;
use ebla_pgtypes::strings::quote_ident;
use ebla_schema::Type;
use std::collections::HashSet;

/// Stands between the parts of a name that is one string.
pub(crate) const SEPARATOR: &str = "\0";

/// A name as it is written.
#[derive(Debug)]
pub(crate) struct Mention {
    pub(crate) parts: Vec<String>,
    pub(crate) role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// An item of `FROM`, which may be a table of the catalog.
    Read,
    /// If its schema is missing, it is too.
    Used,
    /// A missing schema is an error of its own.
    Required,
    New,
    Temporary,
    /// The table of `search()`, as one part. Its dots may belong to its name.
    Searched,
    /// A `regclass` literal in stored text. It gets its schema instead of a stored name, so it survives a dump.
    Literal,
}

impl Role {
    fn of_new(is_temporary: bool) -> Self {
        if is_temporary { Self::Temporary } else { Self::New }
    }

    fn of_old(if_exists: bool) -> Self {
        if if_exists { Self::Used } else { Self::Required }
    }
}

/// Calls `replace` for each name, always in the same order. It may give a stored name in exchange.
pub(crate) fn replace(command: &mut Command, replace: &mut dyn FnMut(Mention) -> Option<String>) {
    let relations = command.relations().iter().map(start).collect();
    Replacer { replace, relations, stores_text: matches!(command, Command::Define(_)) }.command(command);
}

fn start(name: &ObjectName) -> Option<Span> {
    name.0.first()?.as_ident().map(|first| first.span)
}

fn literal_of(expr: &mut Expr) -> Option<&mut Value> {
    match expr {
        Expr::Nested(inner) => literal_of(inner),
        Expr::Value(literal) if !matches!(literal.value, Value::HexStringLiteral(_)) => {
            Some(&mut literal.value)
        }
        _ => None,
    }
}

fn first_literal(arguments: &mut [FunctionArg]) -> Option<&mut Value> {
    match arguments.first_mut()? {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Cast { expr, .. })) => literal_of(expr),
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => literal_of(expr),
        _ => None,
    }
}

fn regclass_literal(expr: &mut Expr) -> Option<&mut Value> {
    cast_type(expr).filter(|name| matches!(type_of(name), Ok((Type::Regclass, _))))?;
    match expr {
        Expr::Cast { expr, .. } => literal_of(expr),
        Expr::TypedString(typed) => Some(&mut typed.value.value),
        _ => None,
    }
}

/// Calls `rename` for the stored name of each relation in a `regclass` literal of a stored text of this database. It may
/// give another name.
pub(crate) fn rename_in_literals(
    tree: &mut impl VisitMut,
    database: &str,
    mut rename: impl FnMut(&str) -> Option<String>,
) {
    edit(tree, |node| {
        if let Node::Expr(expr) = node
            && let Some(literal) = regclass_literal(expr)
            && let Some([schema, name]) =
                literal.clone().into_string().and_then(|it| names::parts(&it).ok()).as_deref()
            && let Some(new) = rename(&stored_name(database, schema, name))
        {
            let QualifiedName { schema, name, .. } = QualifiedName::of(&new);
            *literal = Value::SingleQuotedString(format!("{}.{}", quote_ident(&schema), quote_ident(&name)));
        }
    });
}

struct Replacer<'a> {
    replace: &'a mut dyn FnMut(Mention) -> Option<String>,
    /// The places of the names in `FROM` that are no common tables.
    relations: HashSet<Option<Span>>,
    /// Other statements read the names in their strings when they run.
    stores_text: bool,
}

impl Replacer<'_> {
    fn name(&mut self, name: &mut ObjectName, role: Role) {
        if let Some(stored) = (self.replace)(Mention { parts: parts(name), role }) {
            let span = start(name).unwrap_or(Span::empty());
            let part = |part: &str| Ident::with_quote_and_span('"', span, part);
            *name = stored.split(SEPARATOR).map(part).collect::<Vec<_>>().into();
        }
    }

    fn names<'n>(&mut self, names: impl IntoIterator<Item = &'n mut ObjectName>, role: Role) {
        names.into_iter().for_each(|name| self.name(name, role));
    }

    /// Afterwards it is a stored name, unless it is only being collected.
    fn string(&mut self, name: &mut String, role: Role) {
        let parts = name.split(SEPARATOR).map(str::to_owned).collect();
        let stored = (self.replace)(Mention { parts, role });
        *name = stored.unwrap_or_else(|| name.rsplit(SEPARATOR).next().unwrap_or_default().to_owned());
    }

    fn data_type(&mut self, data_type: &mut DataType) {
        if user_type(data_type).is_none() {
            return;
        }
        match data_type {
            DataType::Array(SquareBracket(element, _) | Qualified(element, _)) => self.data_type(element),
            DataType::Custom(name, _) => self.name(name, Role::Required),
            _ => {}
        }
    }

    fn literal(&mut self, literal: &mut Value, role: Role) {
        let Some(text) = literal.clone().into_string() else { return };
        let parts = match role {
            Role::Searched => Ok(vec![text]),
            // It is an OID.
            Role::Literal if text == "-" || text.bytes().all(|byte| byte.is_ascii_digit()) => return,
            _ => names::parts(&text),
        };
        if let Some(name) = parts.ok().and_then(|parts| (self.replace)(Mention { parts, role })) {
            let is_plain = matches!(role, Role::Searched | Role::Literal);
            *literal = Value::SingleQuotedString(if is_plain { name } else { quote_ident(&name).into() });
        }
    }

    fn tree(&mut self, tree: &mut impl VisitMut) {
        if self.stores_text {
            self.literals(tree);
        }
        edit(tree, |node| match node {
            Node::Expr(expr) => self.expr(expr),
            Node::Factor(factor) => self.factor(factor),
        });
    }

    /// The strings that name sequences, and then the other ones that are cast to `regclass`.
    fn literals(&mut self, tree: &mut impl VisitMut) {
        let mut sequences = HashSet::new();
        edit(tree, |node| {
            if let Node::Expr(Expr::Function(call)) = node
                && matches!(&*unqualified(&call.name), "nextval" | "currval" | "setval")
                && let FunctionArguments::List(list) = &mut call.args
                && let Some(sequence) = first_literal(&mut list.args)
            {
                sequences.insert(std::ptr::from_mut(sequence));
                self.literal(sequence, Role::Used);
            }
        });
        edit(tree, |node| {
            if let Node::Expr(expr) = node
                && let Some(relation) = regclass_literal(expr)
                && !sequences.contains(&std::ptr::from_mut(relation))
            {
                self.literal(relation, Role::Literal);
            }
        });
    }

    fn expr(&mut self, expr: &mut Expr) {
        if let Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) = expr {
            self.data_type(data_type);
        }
    }

    fn factor(&mut self, factor: &mut TableFactor) {
        match factor {
            TableFactor::Table { name, args: None, .. } if self.relations.contains(&start(name)) => {
                self.name(name, Role::Read);
            }
            TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), .. }
            | TableFactor::Function { name, args, .. }
                if unqualified(name) == SEARCH =>
            {
                if let Some(table) = first_literal(args) {
                    self.literal(table, Role::Searched);
                }
            }
            _ => {}
        }
    }

    /// The body of `PREPARE` or `COPY TO` is prepared as a statement of its own.
    fn command(&mut self, command: &mut Command) {
        match command {
            Command::Query(query) | Command::Explain { query, .. } | Command::Declare(_, query) => {
                self.tree(query)
            }
            Command::Write(write) | Command::ExplainWrite(write) => self.write(write),
            Command::Compound(compound) => {
                let parts = compound.tables.iter_mut().map(|(_, body)| body);
                parts.chain([&mut compound.main]).for_each(|part| self.command(part));
            }
            Command::CopyFrom { table, .. } | Command::Refresh(table) => self.name(table, Role::Required),
            Command::Define(definition) => self.definition(&mut definition.ddl),
            Command::Truncate(truncate) => {
                self.names(truncate.table_names.iter_mut().map(|target| &mut target.name), Role::Required);
            }
            Command::Lock { tables, .. } | Command::Maintain(_, tables) => self.names(tables, Role::Required),
            Command::Execute(_, arguments) => self.tree(arguments),
            Command::CopyTo(..)
            | Command::Transaction(_)
            | Command::Setting(_)
            | Command::Channel(_)
            | Command::Fetch { .. }
            | Command::Close(_)
            | Command::Prepare { .. }
            | Command::Deallocate(_)
            | Command::Unsupported(_)
            | Command::UnsupportedForm(_) => {}
        }
    }

    fn write(&mut self, write: &mut Write) {
        self.name(&mut write.table, Role::Used);
        self.tree(&mut write.with);
        match &mut write.action {
            Action::Insert(insert) => {
                self.tree(&mut insert.source);
                if let Some(clause) = &mut insert.on_conflict {
                    self.tree(&mut clause.update);
                    if let Some(ConflictTarget::Index { keys, predicate }) = &mut clause.target {
                        self.tree(keys);
                        self.tree(predicate);
                    }
                }
            }
            Action::Update(assignments) => self.tree(assignments),
            Action::Delete => {}
        }
        self.tree(&mut write.from);
        self.tree(&mut write.condition);
        self.tree(&mut write.returning);
    }

    fn definition(&mut self, ddl: &mut Ddl) {
        match ddl {
            Ddl::CreateTable { name, steps, temporary, .. } => {
                self.string(name, Role::of_new(temporary.is_some()));
                steps.iter_mut().for_each(|step| self.step(step));
            }
            // The new name comes last, or the query would mean it.
            Ddl::CreateAs(table) => {
                self.tree(&mut table.query);
                self.name(&mut table.name, Role::of_new(table.temporary.is_some()));
            }
            Ddl::CreateView(view) => {
                self.tree(&mut view.query);
                self.name(&mut view.name, Role::New);
            }
            Ddl::CreateIndex(index) => {
                self.name(&mut index.table_name, Role::Required);
                self.tree(&mut index.columns);
                self.tree(&mut index.predicate);
            }
            Ddl::Drop { names, if_exists, .. } => self.names(names, Role::of_old(*if_exists)),
            Ddl::VacuumFull(names) => self.names(names, Role::Required),
            Ddl::CreateSequence { name, options, .. } => {
                self.string(name, Role::New);
                self.sequence(options);
            }
            Ddl::Alter { name, if_exists, steps, .. } => {
                self.string(name, Role::of_old(*if_exists));
                steps.iter_mut().for_each(|step| self.step(step));
            }
            Ddl::CreateEnum { name, .. } => self.string(name, Role::New),
            Ddl::AlterEnum { name, .. } | Ddl::Comment { table: name, .. } | Ddl::Reindex(Some(name)) => {
                self.string(name, Role::Required);
            }
            Ddl::Reindex(None)
            | Ddl::ReindexDatabase(_)
            | Ddl::Extension { .. }
            | Ddl::Namespaces(_)
            | Ddl::SetConstraints { .. } => {}
        }
    }

    fn step(&mut self, step: &mut Step) {
        match step {
            Step::AddColumn(column) => {
                self.data_type(&mut column.data_type);
                column.changes.iter_mut().for_each(|change| self.column(change));
                column.constraints.iter_mut().for_each(|constraint| self.constraint(constraint));
            }
            // It is looked up before the new table exists.
            Step::Like(source, _) => self.string(source, Role::Used),
            Step::Column(_, change) => self.column(change),
            Step::AddConstraint(constraint) => self.constraint(constraint),
            Step::Sequence(options) => self.sequence(options),
            Step::Drop { .. }
            | Step::Validate(_)
            | Step::Defer(..)
            | Step::DeferKeys(_)
            | Step::RenameConstraint(..)
            | Step::Rename(_) => {}
        }
    }

    fn column(&mut self, change: &mut ColumnChange) {
        match change {
            ColumnChange::Default(default) => self.tree(default),
            ColumnChange::Type(data_type, using, _) => {
                self.data_type(data_type);
                self.tree(using);
            }
            ColumnChange::Generate(_, options) | ColumnChange::AlterIdentity(_, options) => {
                self.sequence(options)
            }
            ColumnChange::Collate(_)
            | ColumnChange::NotNull(_)
            | ColumnChange::DropIdentity { .. }
            | ColumnChange::Rename(_) => {}
        }
    }

    fn constraint(&mut self, constraint: &mut NewConstraint) {
        match &mut constraint.rule {
            NewRule::Check(expr) | NewRule::Generated(expr) => self.tree(expr),
            NewRule::Foreign { parent, .. } => self.string(parent, Role::Required),
            NewRule::PrimaryKey(_) | NewRule::Index(_) | NewRule::OfIndex { .. } => {}
        }
    }

    fn sequence(&mut self, options: &mut [SequenceOption]) {
        for option in options {
            if let SequenceOption::Owner(Some((table, _))) = option {
                self.string(table, Role::Required);
            } else if let SequenceOption::Name(name) = option {
                self.string(name, Role::New);
            }
        }
    }
}
