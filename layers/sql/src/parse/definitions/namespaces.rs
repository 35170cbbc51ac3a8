//! `CREATE`, `ALTER` and `DROP` of databases and schemas.

use crate::error::{Result, refuse_if, unsupported};
use crate::parse::commands::{eat, enclosed, expect, expected, is_next, list, name};
use crate::parse::keywords::unquoted;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

#[derive(Clone, Debug)]
pub(crate) struct Namespaces {
    pub(crate) level: Level,
    /// Only `DROP SCHEMA` has several.
    pub(crate) names: Vec<String>,
    pub(crate) change: NamespaceChange,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Level {
    Database,
    Schema,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum NamespaceChange {
    Create {
        if_not_exists: bool,
    },
    Drop {
        if_exists: bool,
        /// `CASCADE`, or `FORCE` for a database.
        cascades: bool,
    },
    /// It has no effect: rights come from tokens.
    Owner,
}

/// The options of `CREATE DATABASE`, with the values that describe every database. No values stand for any.
const OPTIONS: [(&str, &[&str]); 11] = [
    ("owner", &[]),
    ("strategy", &[]),
    ("template", &["template0", "template1"]),
    ("encoding", &["utf8", "utf-8", "unicode"]),
    ("locale", &["c", "posix", "c.utf8", "c.utf-8"]),
    ("lc_collate", &["c", "posix", "c.utf8", "c.utf-8"]),
    ("lc_ctype", &["c", "posix", "c.utf8", "c.utf-8"]),
    ("locale_provider", &["libc"]),
    ("tablespace", &["pg_default"]),
    ("allow_connections", &["true"]),
    ("is_template", &["false"]),
];

/// A statement whose second word is `DATABASE` or `SCHEMA`.
pub(super) fn statement(parser: &mut Parser<'_>) -> Result<Namespaces> {
    let verb = unquoted(&parser.next_token().token).to_ascii_lowercase();
    let level = if eat(parser, "database") {
        Level::Database
    } else {
        expect(parser, "schema").map(|()| Level::Schema)?
    };
    let (names, change) = match (&*verb, level) {
        ("create", Level::Database) => {
            let name = name(parser)?;
            options(parser).map(|()| (vec![name], NamespaceChange::Create { if_not_exists: false }))?
        }
        ("create", Level::Schema) => {
            let (if_not_exists, _) = (eat(parser, "if not exists"), eat(parser, "authorization"));
            let created = name(parser)?;
            if eat(parser, "authorization") {
                super::name(parser)?;
            }
            refuse_if(
                is_next(parser, 0, "create|grant"),
                "separate statements do the same, but CREATE SCHEMA with elements",
            )?;
            (vec![created], NamespaceChange::Create { if_not_exists })
        }
        ("drop", Level::Database) => {
            let (if_exists, dropped, _) = (eat(parser, "if exists"), name(parser)?, eat(parser, "with"));
            let cascades = !enclosed(parser, |parser| expect(parser, "force"))?.is_empty();
            (vec![dropped], NamespaceChange::Drop { if_exists, cascades })
        }
        ("drop", Level::Schema) => {
            let (if_exists, names) = (eat(parser, "if exists"), list(parser, name)?);
            let cascades = !eat(parser, "restrict") && eat(parser, "cascade");
            (names, NamespaceChange::Drop { if_exists, cascades })
        }
        _ => {
            let altered = name(parser)?;
            refuse_if(!eat(parser, "owner to"), "this change of a database or a schema")?;
            super::name(parser).map(|_| (vec![altered], NamespaceChange::Owner))?
        }
    };
    Ok(Namespaces { level, names, change })
}

fn options(parser: &mut Parser<'_>) -> Result<()> {
    eat(parser, "with");
    while parser.peek_token_ref().token != Token::EOF {
        if eat(parser, "connection limit") {
            let _ = parser.consume_token(&Token::Eq);
            refuse_if(parser.parse_expr()?.to_string() != "-1", "a connection limit for a database")?;
            continue;
        }
        let Some((option, known)) = OPTIONS.into_iter().find(|(option, _)| eat(parser, option)) else {
            return expected(parser, "an option of CREATE DATABASE");
        };
        let _ = parser.consume_token(&Token::Eq);
        let value = parser.parse_identifier()?.value.to_ascii_lowercase();
        if !known.is_empty() && value != "default" && !known.contains(&&*value) {
            return Err(unsupported(format!("{} works, but {option} {value:?}", known[0])));
        }
    }
    Ok(())
}
