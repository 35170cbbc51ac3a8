//! The statements that sqlparser reads differently from PostgreSQL.

use super::classify::classify;
use super::copy::{self, Argument};
use super::definitions::{CreateAs, Ddl, Definition, OnCommit};
use super::dialect::Grammar;
use super::keywords::{is_among, is_name, unquoted};
use super::writes::query_or_write;
use super::{Command, Maintenance, folded, type_of};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName, SetExpr};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use ebla_pgtypes::objects::names::truncated;
use std::sync::Arc;

/// The name and the options of a cursor.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Declaration {
    /// Portals have the same namespace.
    pub name: String,
    /// Whether it outlasts the commit of its transaction.
    pub is_holdable: bool,
    /// Whether a simple query fetches its rows in binary format.
    pub is_binary: bool,
}

/// How a cursor advances. Each number is at least 1.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Motion {
    /// So many rows.
    Forward(u64),
    /// Only the last of them.
    Relative(u64),
    /// The row with this number.
    Absolute(u64),
}

pub(crate) const BACKWARD: &str = "a cursor that does not move forward";

pub(super) fn parse(parser: &mut Parser<'_>, grammar: &Grammar) -> Result<Command> {
    if let Some(definition) = Definition::take(parser, grammar)? {
        return Ok(Command::Define(Box::new(definition)));
    }
    let word = unquoted(&parser.next_token().token).to_ascii_lowercase();
    match &*word {
        "analyse" | "analyze" => maintenance(parser, Maintenance::Analyze, &["verbose"]),
        "vacuum" => {
            maintenance(parser, Maintenance::Vacuum, &["full", "freeze", "verbose", "analyse|analyze"])
        }
        "close" if !is_next(parser, 0, "all") => Ok(Command::Close(Some(name(parser)?))),
        "copy" => copy::parse(parser),
        "declare" => declare(parser),
        "execute" => Ok(Command::Execute(name(parser)?, enclosed(parser, |it| Ok(it.parse_expr()?))?)),
        "fetch" | "move" => fetch(parser, word == "fetch"),
        "lock" => lock(parser),
        "refresh" => refresh(parser),
        "prepare" => prepare(parser),
        _ => {
            parser.prev_token();
            select_into(parse_common(parser)?)
        }
    }
}

/// The statements that sqlparser's own dialect can read too, as it does for the views of earlier releases.
pub(super) fn parse_common(parser: &mut Parser<'_>) -> Result<Command> {
    if is_next(parser, 0, "with|insert") {
        query_or_write(parser)
    } else {
        Ok(classify(parser.parse_statement()?))
    }
}

pub(super) fn is_next(parser: &Parser<'_>, ahead: usize, words: &str) -> bool {
    is_among(&parser.token_at(parser.index() + ahead).token, words)
}

/// Consumes all words of a phrase, or none. `|` separates alternatives.
pub(super) fn eat(parser: &mut Parser<'_>, phrase: &str) -> bool {
    let follows = phrase.split(' ').enumerate().all(|(ahead, words)| is_next(parser, ahead, words));
    if follows {
        phrase.split(' ').for_each(|_| parser.advance_token());
    }
    follows
}

pub(super) fn expected<T>(parser: &Parser<'_>, what: &str) -> Result<T> {
    Ok(parser.expected_ref(what, parser.peek_token_ref())?)
}

pub(super) fn expect(parser: &mut Parser<'_>, phrase: &str) -> Result<()> {
    if eat(parser, phrase) { Ok(()) } else { expected(parser, &phrase.to_ascii_uppercase()) }
}

pub(super) fn identifier(parser: &mut Parser<'_>) -> Result<Ident> {
    if is_name(&parser.peek_token_ref().token) {
        Ok(parser.parse_identifier()?)
    } else {
        expected(parser, "a name")
    }
}

pub(super) fn name(parser: &mut Parser<'_>) -> Result<String> {
    identifier(parser).map(|name| truncated(&folded(&name)).to_owned())
}

/// At least one item, with commas between them.
pub(super) fn list<T>(
    parser: &mut Parser<'_>,
    item: impl Fn(&mut Parser<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let mut items = vec![item(parser)?];
    while parser.consume_token(&Token::Comma) {
        items.push(item(parser)?);
    }
    Ok(items)
}

/// A list in parentheses, if one follows.
pub(super) fn enclosed<T>(
    parser: &mut Parser<'_>,
    item: impl Fn(&mut Parser<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let follows = parser.peek_token_ref().token == Token::LParen;
    if follows { in_parentheses(parser, |parser| list(parser, item)) } else { Ok(Vec::new()) }
}

pub(super) fn in_parentheses<T>(
    parser: &mut Parser<'_>,
    read: impl FnOnce(&mut Parser<'_>) -> Result<T>,
) -> Result<T> {
    parser.expect_token(&Token::LParen)?;
    let content = read(parser)?;
    parser.expect_token(&Token::RParen)?;
    Ok(content)
}

fn declare(parser: &mut Parser<'_>) -> Result<Command> {
    let mut cursor = Declaration { name: name(parser)?, ..Declaration::default() };
    while !eat(parser, "cursor") {
        refuse_if(eat(parser, "scroll"), BACKWARD)?;
        if eat(parser, "binary") {
            cursor.is_binary = true;
        } else if !eat(parser, "no scroll") && !eat(parser, "asensitive|insensitive") {
            return expected(parser, "CURSOR");
        }
    }
    cursor.is_holdable = !eat(parser, "without hold") && eat(parser, "with hold");
    expect(parser, "for")?;
    let Command::Query(query) = query_or_write(parser)? else {
        return Err(bad_query("42601", "a cursor cannot write: give a query"));
    };
    refuse_if(cursor.is_holdable && !query.locks.is_empty(), "a FOR clause in a cursor WITH HOLD")?;
    Ok(Command::Declare(cursor, query))
}

/// A number of rows, if one follows.
fn count(parser: &mut Parser<'_>) -> Result<Option<u64>> {
    refuse_if(parser.consume_token(&Token::Minus), BACKWARD)?;
    if !parser.consume_token(&Token::Plus) && !matches!(parser.peek_token_ref().token, Token::Number(..)) {
        return Ok(None);
    }
    let count = parser.parse_literal_uint()?;
    refuse_if(count == 0, BACKWARD).map(|()| Some(count))
}

fn fetch(parser: &mut Parser<'_>, returns_rows: bool) -> Result<Command> {
    let required = |parser: &mut Parser<'_>| count(parser)?.map_or_else(|| expected(parser, "a number"), Ok);
    let motion = if parser.peek_nth_token_ref(1).token == Token::EOF || eat(parser, "next") {
        Motion::Forward(1)
    } else if eat(parser, "prior|last|backward") {
        return Err(unsupported(BACKWARD));
    } else if eat(parser, "first") {
        Motion::Absolute(1)
    } else if eat(parser, "absolute") {
        Motion::Absolute(required(parser)?)
    } else if eat(parser, "relative") {
        Motion::Relative(required(parser)?)
    } else {
        eat(parser, "forward");
        Motion::Forward(if eat(parser, "all") { u64::MAX } else { count(parser)?.unwrap_or(1) })
    };
    eat(parser, "from|in");
    Ok(Command::Fetch { name: name(parser)?, motion, returns_rows })
}

fn prepare(parser: &mut Parser<'_>) -> Result<Command> {
    let name = name(parser)?;
    let types = enclosed(parser, |parser| {
        let data_type = parser.parse_data_type()?;
        refuse_if(
            super::user_type(&data_type).is_some(),
            "a cast in the statement gives any type, but this one in the list of PREPARE",
        )?;
        Ok(Some(type_of(&data_type)?.0))
    })?;
    expect(parser, "as")?;
    Ok(Command::Prepare { name, types, body: Arc::new(query_or_write(parser)?) })
}

/// Turns `SELECT INTO` into `CREATE TABLE AS`.
fn select_into(command: Command) -> Result<Command> {
    let Command::Query(mut query) = command else { return Ok(command) };
    let mut first = &mut *query.body;
    while let SetExpr::SetOperation { left, .. } = first {
        first = left;
    }
    let into = if let SetExpr::Select(select) = first { select.into.take() } else { None };
    let Some(into) = into else { return Ok(Command::Query(query)) };
    let name = match &into.targets[..] {
        [Expr::Identifier(name)] => vec![name.clone()],
        [Expr::CompoundIdentifier(parts)] => parts.clone(),
        _ => return Err(bad_query("42601", "INTO creates one table: give its name")),
    };
    let temporary = into.temporary.then_some(OnCommit::PreserveRows);
    let (name, columns) = (ObjectName::from(name), Vec::new());
    Ok(Ddl::CreateAs(CreateAs { name, columns, query, if_not_exists: false, with_data: true, temporary })
        .into())
}

fn maintenance(parser: &mut Parser<'_>, kind: Maintenance, flags: &[&str]) -> Result<Command> {
    let is_on = |value: &Argument| !matches!(value, Argument::Text(text) if ["false", "off", "0"].contains(&&*text.to_lowercase()));
    let mut is_full =
        enclosed(parser, copy::option)?.iter().any(|(name, value)| name == "full" && is_on(value));
    flags.iter().for_each(|flag| is_full |= eat(parser, flag) && *flag == "full");
    let table = |parser: &mut Parser<'_>| {
        let name = parser.parse_object_name(false)?;
        enclosed(parser, identifier).map(|_| name)
    };
    let tables = if parser.peek_token_ref().token == Token::EOF { Vec::new() } else { list(parser, table)? };
    let rewrites = is_full && matches!(kind, Maintenance::Vacuum);
    Ok(if rewrites { Ddl::VacuumFull(tables).into() } else { Command::Maintain(kind, tables) })
}

fn lock(parser: &mut Parser<'_>) -> Result<Command> {
    eat(parser, "table");
    let tables = list(parser, |parser| Ok(parser.parse_object_name(false)?))?;
    let is_exclusive = !eat(parser, "in access share mode");
    let mut exclusive =
        ["in exclusive mode", "in access exclusive mode", "in share row exclusive mode"].into_iter();
    refuse_if(is_next(parser, 0, "in") && !exclusive.any(|mode| eat(parser, mode)), "this mode of LOCK")?;
    Ok(Command::Lock { tables, is_exclusive, waits: !eat(parser, "nowait") })
}

fn refresh(parser: &mut Parser<'_>) -> Result<Command> {
    expect(parser, "materialized view")?;
    eat(parser, "concurrently");
    let view = parser.parse_object_name(false)?;
    eat(parser, "with data");
    Ok(Command::Refresh(view))
}
