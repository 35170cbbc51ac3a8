//! `COPY` and its options, in both of PostgreSQL's syntaxes. It reaches no file and no program.

use super::commands::{eat, enclosed, expect, expected, identifier, in_parentheses, list, name};
use super::writes::query_or_write;
use super::{Command, folded, select, table_factor};
use crate::error::{Failure, Result, bad_query, refuse_if, unsupported};
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName, SelectItem};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// The format of the data of `COPY`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CopyFormat {
    /// Lines with backslash escapes.
    Text,
    /// Lines with quotes.
    Csv,
    /// Values behind their lengths.
    Binary,
}

/// Whether the first line names the columns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CopyHeader {
    /// It is a row.
    Absent,
    /// It is written, or skipped.
    Present,
    /// It must have exactly their names.
    Match,
}

/// The options of `COPY`, with their defaults filled in.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CopyOptions {
    /// `FORMAT`.
    pub format: CopyFormat,
    /// `HEADER`.
    pub header: CopyHeader,
    /// `DELIMITER`.
    pub delimiter: u8,
    /// `QUOTE`.
    pub quote: u8,
    /// `ESCAPE`.
    pub escape: u8,
    /// `NULL`.
    pub null: String,
    /// `FORCE_QUOTE`; none for all columns.
    pub force_quote: Option<Vec<String>>,
    /// `FORCE_NOT_NULL`.
    pub force_not_null: Vec<String>,
    /// `FORCE_NULL`.
    pub force_null: Vec<String>,
    /// The table, if it has no list of columns.
    pub(crate) whole_table: Option<ObjectName>,
}

/// The value of an option.
pub(super) enum Argument {
    None,
    Text(String),
    Columns(Vec<String>),
    All,
}

pub(super) fn parse(parser: &mut Parser<'_>) -> Result<Command> {
    let given = Vec::from_iter(eat(parser, "binary").then(|| format_option("binary")));
    let (whole_table, body) = if parser.peek_token_ref().token == Token::LParen {
        (None, in_parentheses(parser, query_or_write)?)
    } else {
        let (table, columns) = (parser.parse_object_name(false)?, enclosed(parser, identifier)?);
        if eat(parser, "from") {
            let options = clauses(parser, given)?.options(true)?;
            refuse_if(eat(parser, "where"), "WHERE in COPY")?;
            return Ok(Command::CopyFrom { table, columns: columns.iter().map(folded).collect(), options });
        }
        (columns.is_empty().then(|| table.clone()), scan(table, columns)?)
    };
    expect(parser, "to")?;
    let options = clauses(parser, given)?.options(false)?;
    Ok(Command::CopyTo(Arc::new(body), CopyOptions { whole_table, ..options }))
}

/// What follows `FROM` or `TO`.
fn clauses(parser: &mut Parser<'_>, mut given: Vec<(String, Argument)>) -> Result<Given> {
    refuse_if(!eat(parser, "stdin|stdout"), r"psql's \copy takes files, but COPY with a file or a program")?;
    eat(parser, "with");
    given.extend(enclosed(parser, option)?);
    while let Some(option) = old_option(parser)? {
        given.push(option);
    }
    Given::new(given)
}

pub(crate) fn scan(table: ObjectName, columns: Vec<Ident>) -> Result<Command> {
    if columns.iter().map(folded).collect::<HashSet<_>>().len() < columns.len() {
        return Err(bad_query("42701", "COPY names a column twice: remove one"));
    }
    let all = columns.is_empty().then(|| SelectItem::Wildcard(Default::default()));
    let items = columns.into_iter().map(Expr::Identifier).map(SelectItem::UnnamedExpr).chain(all).collect();
    Ok(Command::Query(select(items, vec![table_factor(table, None)], None)))
}

fn text(parser: &mut Parser<'_>) -> Result<String> {
    let text = match &parser.peek_token_ref().token {
        Token::Word(_) => return Ok(folded(&parser.parse_identifier()?)),
        Token::SingleQuotedString(text) | Token::Number(text, _) => text.clone(),
        _ => return expected(parser, "an option"),
    };
    parser.advance_token();
    Ok(text)
}

/// A name and its value.
pub(super) fn option(parser: &mut Parser<'_>) -> Result<(String, Argument)> {
    let key = text(parser)?;
    if parser.consume_token(&Token::Mul) {
        return Ok((key, Argument::All));
    }
    let value = match parser.peek_token_ref().token {
        Token::Comma | Token::RParen => Argument::None,
        Token::LParen => Argument::Columns(enclosed(parser, text)?),
        _ => Argument::Text(text(parser)?),
    };
    Ok((key, value))
}

fn format_option(format: &str) -> (String, Argument) {
    ("format".to_owned(), Argument::Text(format.to_owned()))
}

/// An option without parentheses and commas.
fn old_option(parser: &mut Parser<'_>) -> Result<Option<(String, Argument)>> {
    let phrases =
        "binary,csv,freeze,header,delimiter,null,quote,escape,encoding,force quote,force null,force not null";
    let Some(phrase) = phrases.split(',').find(|phrase| eat(parser, phrase)) else { return Ok(None) };
    let value = match phrase {
        "binary" | "csv" => return Ok(Some(format_option(phrase))),
        "freeze" | "header" => Argument::None,
        "force quote" if parser.consume_token(&Token::Mul) => Argument::All,
        _ if phrase.starts_with("force") => Argument::Columns(list(parser, name)?),
        _ => {
            eat(parser, "as");
            Argument::Text(text(parser)?)
        }
    };
    Ok(Some((phrase.replace(' ', "_"), value)))
}

fn wrong(state: &str, option: &str, why: &str) -> Failure {
    bad_query(state, format!("the option {option} of COPY {why}"))
}

struct Given(BTreeMap<String, Argument>);

impl Given {
    fn new(list: Vec<(String, Argument)>) -> Result<Self> {
        let known =
            "format freeze delimiter null header quote escape force_quote force_not_null force_null encoding";
        let mut all = BTreeMap::new();
        for (key, value) in list {
            if !known.split(' ').any(|name| name == key) || all.insert(key.clone(), value).is_some() {
                return Err(wrong("42601", &key, "is unknown or repeated: remove it"));
            }
        }
        Ok(Self(all))
    }

    fn text<'a>(&'a self, key: &str, default: &'a str) -> Result<&'a str> {
        match self.0.get(key) {
            None => Ok(default),
            Some(Argument::Text(text)) => Ok(text),
            Some(_) => Err(wrong("42601", key, "has no value: give a string")),
        }
    }

    fn byte(&self, key: &str, default: &str) -> Result<u8> {
        let &[byte] = self.text(key, default)?.as_bytes() else {
            return Err(wrong("0A000", key, "is not one byte: give one ASCII character"));
        };
        Ok(byte)
    }

    fn flag(&self, key: &str) -> Result<bool> {
        if let Some(Argument::None) = self.0.get(key) {
            return Ok(true);
        }
        match self.text(key, "off")?.to_ascii_lowercase().as_str() {
            "true" | "on" | "1" => Ok(true),
            "false" | "off" | "0" => Ok(false),
            _ => Err(wrong("42601", key, "is a flag: give true or false")),
        }
    }

    fn columns(&self, key: &str) -> Result<Vec<String>> {
        match self.0.get(key) {
            None => Ok(Vec::new()),
            Some(Argument::Columns(names)) => Ok(names.clone()),
            Some(_) => Err(wrong("22023", key, "takes columns: give their names in parentheses")),
        }
    }

    fn options(&self, is_from: bool) -> Result<CopyOptions> {
        let (format, delimiter, null) = match self.text("format", "text")? {
            "text" => (CopyFormat::Text, "\t", r"\N"),
            "csv" => (CopyFormat::Csv, ",", ""),
            "binary" => (CopyFormat::Binary, "\t", ""),
            _ => return Err(wrong("22023", "format", "is unknown: give text, csv or binary")),
        };
        let header = match self.0.get("header") {
            Some(Argument::Text(text)) if text.eq_ignore_ascii_case("match") => CopyHeader::Match,
            _ if self.flag("header")? => CopyHeader::Present,
            _ => CopyHeader::Absent,
        };
        self.flag("freeze")?;
        if !self.text("encoding", "utf8")?.replace(['-', '_'], "").eq_ignore_ascii_case("utf8") {
            return Err(unsupported("iconv converts files, but COPY with another encoding than UTF8"));
        }
        let (force_not_null, force_null) = (self.columns("force_not_null")?, self.columns("force_null")?);
        self.check_uses(format, header, is_from)?;
        let quotes_all = matches!(self.0.get("force_quote"), Some(Argument::All));
        let options = CopyOptions {
            format,
            header,
            delimiter: self.byte("delimiter", delimiter)?,
            quote: self.byte("quote", "\"")?,
            escape: self.byte("escape", self.text("quote", "\"")?)?,
            null: self.text("null", null)?.to_owned(),
            force_quote: (!quotes_all).then(|| self.columns("force_quote")).transpose()?,
            force_not_null,
            force_null,
            whole_table: None,
        };
        options.check_characters().map(|()| options)
    }

    fn check_uses(&self, format: CopyFormat, header: CopyHeader, is_from: bool) -> Result<()> {
        let (has_lines, is_csv) = (format != CopyFormat::Binary, format == CopyFormat::Csv);
        let takes_header = has_lines && (is_from || header != CopyHeader::Match);
        let uses = [
            ("delimiter", has_lines, "42601"),
            ("null", has_lines, "42601"),
            ("header", header == CopyHeader::Absent || takes_header, "0A000"),
            ("quote", is_csv, "0A000"),
            ("escape", is_csv, "0A000"),
            ("force_quote", is_csv && !is_from, "0A000"),
            ("force_not_null", is_csv && is_from, "0A000"),
            ("force_null", is_csv && is_from, "0A000"),
        ];
        let misused = uses.into_iter().find(|(key, applies, _)| !applies && self.0.contains_key(*key));
        let Some((key, _, state)) = misused else { return Ok(()) };
        Err(wrong(state, key, "does not fit its format or direction: remove it"))
    }
}

impl CopyOptions {
    fn check_characters(&self) -> Result<()> {
        let (is_csv, null) = (self.format == CopyFormat::Csv, self.null.as_bytes());
        let is_taken = match self.delimiter {
            b'\r' | b'\n' => true,
            delimiter if is_csv => delimiter == self.quote,
            delimiter => matches!(delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9'),
        };
        if is_taken {
            Err(wrong("22023", "delimiter", "has another meaning in the data: choose another character"))
        } else if self.null.contains(['\r', '\n']) {
            Err(wrong("22023", "null", "contains a line break: remove that"))
        } else if null.contains(&self.delimiter) || is_csv && null.contains(&self.quote) {
            Err(wrong("0A000", "null", "contains the delimiter or the quote: remove that"))
        } else {
            Ok(())
        }
    }
}
