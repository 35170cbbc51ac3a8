//! Parsed writes. sqlparser lacks clauses of `INSERT`, so its grammar is here, with that of a `WITH` around it.

use super::classify::classify;
use super::commands::{eat, enclosed, expect, expected, in_parentheses, is_next, list};
use super::{Command, folded, parts, references, unqualified};
use crate::error::{Result, refuse_if};
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{
    Assignment, Cte, CteAsMaterialized, DoUpdate, Expr, Ident, ObjectName, Query, SelectItem, TableAlias,
    TableAliasColumnDef, TableFactor, TableWithJoins, Visit, Visitor, With,
};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{IsOptional, Parser};
use datafusion::sql::sqlparser::tokenizer::Token;
use std::collections::HashSet;
use std::ops::ControlFlow;

#[derive(Clone, PartialEq, Hash, Debug)]
pub struct Write {
    /// It has only queries.
    pub(crate) with: Option<With>,
    pub(crate) table: ObjectName,
    pub(crate) alias: Option<Ident>,
    pub(crate) action: Action,
    /// The table of an `UPDATE` or `DELETE`, and those that it joins.
    pub(crate) from: Vec<TableWithJoins>,
    /// Its `WHERE`.
    pub(crate) condition: Option<Expr>,
    pub(crate) returning: Option<Vec<SelectItem>>,
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) enum Action {
    Insert(Insert),
    Update(Vec<Assignment>),
    Delete,
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) struct Insert {
    pub(crate) columns: Vec<String>,
    /// `OVERRIDING SYSTEM VALUE`.
    pub(crate) overrides: bool,
    /// None for `DEFAULT VALUES`.
    pub(crate) source: Option<Box<Query>>,
    pub(crate) on_conflict: Option<OnConflict>,
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) struct OnConflict {
    pub(crate) target: Option<ConflictTarget>,
    /// None for `DO NOTHING`.
    pub(crate) update: Option<Box<DoUpdate>>,
}

#[derive(Clone, PartialEq, Hash, Debug)]
pub(crate) enum ConflictTarget {
    Constraint(String),
    Columns(Vec<Ident>),
    Index { keys: Vec<Expr>, predicate: Option<Box<Expr>> },
}

/// A statement whose `WITH` has writes.
#[derive(Clone, Debug)]
pub struct Compound {
    /// The clause without its tables.
    pub(crate) with: With,
    pub(crate) tables: Vec<(Heading, Command)>,
    pub(crate) main: Command,
}

/// What precedes the body of a common table.
#[derive(Clone, Debug)]
pub(crate) struct Heading {
    pub(crate) alias: TableAlias,
    materialized: Option<CteAsMaterialized>,
}

impl Write {
    /// An `UPDATE` or `DELETE` of the first table in `from`.
    pub(super) fn of_rows(
        action: Action,
        from: Vec<TableWithJoins>,
        condition: Option<Expr>,
        returning: Option<Vec<SelectItem>>,
    ) -> Command {
        let (TableFactor::Table { name, alias, args: None, .. }, []) =
            (&from[0].relation, &from[0].joins[..])
        else {
            return Command::UnsupportedForm("a write to anything but one table".into());
        };
        let (table, alias) = (name.clone(), alias.as_ref().map(|alias| alias.name.clone()));
        Command::Write(Box::new(Self { with: None, table, alias, action, from, condition, returning }))
    }

    pub(crate) fn as_insert(&self) -> Option<&Insert> {
        if let Action::Insert(insert) = &self.action { Some(insert) } else { None }
    }

    /// `SET` and `WHERE`. In an `INSERT`, they are those of `DO UPDATE`.
    pub(crate) fn changes(&self) -> (&[Assignment], Option<&Expr>) {
        match &self.action {
            Action::Insert(Insert { on_conflict: Some(OnConflict { update: Some(it), .. }), .. }) => {
                (&it.assignments[..], it.selection.as_ref())
            }
            Action::Update(assignments) => (&assignments[..], self.condition.as_ref()),
            Action::Insert(_) | Action::Delete => (&[][..], self.condition.as_ref()),
        }
    }

    /// Each name in a `FROM` that is no common table.
    pub(crate) fn table_names(&self) -> Vec<ObjectName> {
        references::table_names_after(self.with.as_ref(), self)
    }
}

impl Visit for Write {
    fn visit<V: Visitor>(&self, visitor: &mut V) -> ControlFlow<V::Break> {
        self.with.visit(visitor)?;
        match &self.action {
            Action::Insert(insert) => {
                insert.source.visit(visitor)?;
                insert.on_conflict.iter().try_for_each(|clause| clause.update.visit(visitor))?;
            }
            Action::Update(assignments) => assignments.visit(visitor)?,
            Action::Delete => {}
        }
        self.from.visit(visitor)?;
        self.condition.visit(visitor)?;
        self.returning.visit(visitor)
    }
}

impl Compound {
    pub(super) fn relations(&self) -> Vec<ObjectName> {
        let (mut names, mut common) = (Vec::new(), HashSet::<Vec<String>>::new());
        for (heading, body) in self.tables.iter().map(|it| (Some(&it.0), &it.1)).chain([(None, &self.main)]) {
            names.extend(body.relations().into_iter().filter(|name| !common.contains(&parts(name))));
            common.extend(heading.map(|it| vec![folded(&it.alias.name)]));
        }
        names
    }
}

impl Heading {
    pub(crate) fn with_body(self, query: Box<Query>) -> Cte {
        let Self { alias, materialized } = self;
        Cte { alias, query, materialized, from: None, closing_paren_token: AttachedToken::empty() }
    }
}

pub(super) fn query_or_write(parser: &mut Parser<'_>) -> Result<Command> {
    if is_next(parser, 0, "with") {
        with(parser)
    } else if eat(parser, "insert") {
        insert(parser)
    } else if is_next(parser, 0, "update|delete|merge") {
        Ok(classify(parser.parse_statement()?))
    } else {
        Ok(Command::Query(parser.parse_query()?))
    }
}

fn with(parser: &mut Parser<'_>) -> Result<Command> {
    let with_token = AttachedToken(parser.next_token());
    let mut with = With { with_token, recursive: eat(parser, "recursive"), cte_tables: Vec::new() };
    let tables = list(parser, common_table)?;
    if is_next(parser, 0, "with") {
        return expected(parser, "a query or a write");
    }
    let mut main = query_or_write(parser)?;
    if tables.iter().any(|(_, body)| body.query().is_none()) {
        return Ok(Command::Compound(Box::new(Compound { with, tables, main })));
    }
    for (heading, body) in tables {
        if let Command::Query(query) = body {
            with.cte_tables.push(heading.with_body(query));
        }
    }
    match &mut main {
        Command::Query(query) => query.with = Some(with),
        Command::Write(write) => write.with = Some(with),
        _ => {}
    }
    Ok(main)
}

fn common_table(parser: &mut Parser<'_>) -> Result<(Heading, Command)> {
    let name = parser.parse_identifier()?;
    let columns = enclosed(parser, |parser| {
        let name = parser.parse_identifier()?;
        Ok(TableAliasColumnDef { name, data_type: parser.maybe_parse(|it| it.parse_data_type())? })
    })?;
    expect(parser, "as")?;
    let materialized = eat(parser, "materialized")
        .then_some(CteAsMaterialized::Materialized)
        .or_else(|| eat(parser, "not materialized").then_some(CteAsMaterialized::NotMaterialized));
    let body = in_parentheses(parser, query_or_write)?;
    Ok((Heading { alias: TableAlias { explicit: false, name, columns, at: None }, materialized }, body))
}

/// Release 0.3.0 needed neither `INTO` nor `AS`, and took `TABLE` and reserved words.
fn insert(parser: &mut Parser<'_>) -> Result<Command> {
    refuse_if(eat(parser, "overwrite"), "INSERT OVERWRITE")?;
    let mut refused = eat(parser, "or replace|rollback|abort|fail|ignore").then_some("this form of INSERT");
    eat(parser, "into");
    eat(parser, "table");
    let table = parser.parse_object_name(false)?;
    let has_alias = eat(parser, "as")
        || matches!(parser.peek_token_ref().token, Token::Word(_) | Token::SingleQuotedString(_))
            && !is_next(parser, 0, "default|overriding|select|values|with");
    let alias = has_alias.then(|| parser.parse_identifier()).transpose()?;
    // Release 0.4.0 also took this clause before the columns.
    let overrides = eat(parser, "overriding system value");
    let mut insert = Insert { columns: Vec::new(), overrides, source: None, on_conflict: None };
    if !eat(parser, "default values") {
        // The first name of a list can be any word. Otherwise a parenthesis begins the query.
        if matches!(parser.peek_nth_token_ref(2).token, Token::Comma | Token::RParen | Token::Period) {
            insert.columns = enclosed(parser, |parser| Ok(unqualified(&parser.parse_object_name(false)?)))?;
        }
        insert.overrides |= eat(parser, "overriding system value");
        insert.source = Some(parser.parse_query()?);
    }
    if eat(parser, "on conflict") {
        insert.on_conflict = Some(on_conflict(parser)?);
    } else if eat(parser, "on duplicate key update") {
        parser.parse_comma_separated(Parser::parse_assignment)?;
        refused = Some("ON DUPLICATE KEY");
    }
    let returning = eat(parser, "returning")
        .then(|| parser.parse_comma_separated(Parser::parse_select_item))
        .transpose()?;
    if let Some(form) = refused {
        return Ok(Command::UnsupportedForm(form.into()));
    }
    let (action, from) = (Action::Insert(insert), Vec::new());
    Ok(Command::Write(Box::new(Write { with: None, table, alias, action, from, condition: None, returning })))
}

fn on_conflict(parser: &mut Parser<'_>) -> Result<OnConflict> {
    let target = (!is_next(parser, 0, "do")).then(|| conflict_target(parser)).transpose()?;
    expect(parser, "do")?;
    if eat(parser, "nothing") {
        return Ok(OnConflict { target, update: None });
    }
    expect(parser, "update set")?;
    let assignments = parser.parse_comma_separated(Parser::parse_assignment)?;
    Ok(OnConflict { target, update: Some(Box::new(DoUpdate { assignments, selection: condition(parser)? })) })
}

fn conflict_target(parser: &mut Parser<'_>) -> Result<ConflictTarget> {
    if eat(parser, "on constraint") {
        return Ok(ConflictTarget::Constraint(unqualified(&parser.parse_object_name(false)?)));
    }
    let only_columns = parser.maybe_parse(|parser| {
        let columns = parser.parse_parenthesized_column_list(IsOptional::Mandatory, false)?;
        parser.expect_keyword_is(Keyword::DO)?;
        parser.prev_token();
        Ok(columns)
    })?;
    if let Some(columns) = only_columns {
        return Ok(ConflictTarget::Columns(columns));
    }
    let keys = enclosed(parser, |parser| Ok(parser.parse_expr()?))?;
    if keys.is_empty() {
        return expected(parser, "DO");
    }
    Ok(ConflictTarget::Index { keys, predicate: condition(parser)?.map(Box::new) })
}

fn condition(parser: &mut Parser<'_>) -> Result<Option<Expr>> {
    Ok(eat(parser, "where").then(|| parser.parse_expr()).transpose()?)
}
