//! The grammar of tables, sequences, enums and comments. sqlparser lacks many of the clauses that migrations and dumps use.
//!
//! | File | What it holds |
//! |---|---|
//! | `tree.rs`, `stored.rs` | the parsed statements; their clauses that tables store |
//! | `columns.rs`, `constraints.rs`, `enums.rs`, `extensions.rs`, `sequences.rs` | the clauses of each |
//! | `namespaces.rs` | databases and schemas |

mod columns;
mod constraints;
mod enums;
mod extensions;
mod namespaces;
mod sequences;
mod stored;
mod tree;

pub(crate) use columns::collation_named;
pub(crate) use namespaces::{Level, NamespaceChange, Namespaces};
pub(crate) use stored::{Action, Actions, Deferral, Index};
pub(crate) use tree::{
    ColumnChange, CreateAs, Ddl, EnumChange, ExtensionChange, Included, NewColumn, NewConstraint, NewRule,
    OnCommit, SequenceOption, Step, Subject,
};

use super::commands::{eat, enclosed, expect, expected, identifier, is_next, list};
use super::dialect::Grammar;
use super::keywords::is_among;
use super::mentions::SEPARATOR;
use super::names::table_name;
use super::spellings::{PARTITIONS, ROLES};
use super::{Command, folded, parts, unqualified};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use datafusion::sql::sqlparser::ast::ObjectName;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

#[derive(Clone, Debug)]
pub struct Definition {
    pub(crate) ddl: Ddl,
}

impl From<Ddl> for Command {
    fn from(ddl: Ddl) -> Self {
        Self::Define(Box::new(Definition { ddl }))
    }
}

impl Definition {
    /// The statement of a parser that has read nothing yet, if it has this grammar.
    pub(super) fn take(parser: &mut Parser<'_>, grammar: &Grammar) -> Result<Option<Self>> {
        Ok(Syntax { grammar }.statement(parser)?.map(|ddl| Self { ddl }))
    }
}

#[derive(Clone, Copy)]
struct Syntax<'a> {
    grammar: &'a Grammar,
}

/// All parts of a name in one string, until its session resolves it.
fn written(name: &ObjectName) -> Result<String> {
    table_name(name).map(|_| parts(name).join(SEPARATOR))
}

fn relation(parser: &mut Parser<'_>) -> Result<String> {
    written(&parser.parse_object_name(false)?)
}

/// `table.column`.
fn column_of_table(parser: &mut Parser<'_>) -> Result<(String, String)> {
    let mut table = parser.parse_object_name(false)?;
    match table.0.pop().as_ref().and_then(|part| part.as_ident()) {
        Some(column) if !table.0.is_empty() => Ok((written(&table)?, folded(column))),
        _ => expected(parser, "a table and its column"),
    }
}

/// Release 0.3.0 also took reserved words.
fn name(parser: &mut Parser<'_>) -> Result<String> {
    Ok(folded(&parser.parse_identifier()?))
}

/// Whether `CREATE` of a table or of a permanent sequence follows.
fn creates_relation(parser: &Parser<'_>) -> bool {
    let words = (1..).take_while(|place| is_next(parser, *place, "global|local|temp|temporary|unlogged"));
    is_next(parser, 0, "create")
        && (is_next(parser, 1, "unlogged|sequence") || is_next(parser, 1 + words.count(), "table"))
}

/// Whether `AS` follows, outside of parentheses and without options before it.
fn has_query(parser: &Parser<'_>) -> bool {
    let (mut tokens, mut depth) = ((parser.index()..).map(|place| &parser.token_at(place).token), 0);
    let ends = |token: &&Token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        **token == Token::EOF || depth == 0 && is_among(token, "as|using|with")
    };
    tokens.find(ends).is_some_and(|end| is_among(end, "as"))
}

fn on_commit(parser: &mut Parser<'_>, is_temporary: bool) -> Result<Option<OnCommit>> {
    if !eat(parser, "on commit") {
        Ok(is_temporary.then_some(OnCommit::PreserveRows))
    } else if !is_temporary {
        Err(bad_query("42P16", "only a temporary table has ON COMMIT: add TEMPORARY"))
    } else if eat(parser, "drop") {
        Ok(Some(OnCommit::Drop))
    } else if eat(parser, "delete rows") {
        Ok(Some(OnCommit::DeleteRows))
    } else {
        expect(parser, "preserve rows").map(|()| Some(OnCommit::PreserveRows))
    }
}

impl Syntax<'_> {
    fn statement(self, parser: &mut Parser<'_>) -> Result<Option<Ddl>> {
        Ok(Some(if eat(parser, "create type") {
            self.create_type(parser)?
        } else if eat(parser, "alter type") {
            self.alter_type(parser)?
        } else if let Some(extension) = extensions::statement(parser)? {
            extension
        } else if creates_relation(parser) && eat(parser, "create") {
            self.create(parser)?
        } else if is_next(parser, 0, "create|alter|drop") && is_next(parser, 1, "database|schema") {
            Ddl::Namespaces(namespaces::statement(parser)?)
        } else if is_next(parser, 1, "table|index|sequence|view|materialized") && eat(parser, "alter") {
            self.alter(parser)?
        } else if eat(parser, "comment on") {
            self.comment(parser)?
        } else if eat(parser, "reindex") {
            self.reindex(parser)?
        } else if eat(parser, "set constraints") {
            let names = if eat(parser, "all") {
                Vec::new()
            } else {
                list(parser, |it| Ok(unqualified(&it.parse_object_name(false)?)))?
            };
            let is_deferred = eat(parser, "deferred") || expect(parser, "immediate").map(|()| false)?;
            Ddl::SetConstraints { names, is_deferred }
        } else {
            return Ok(None);
        }))
    }

    fn create(self, parser: &mut Parser<'_>) -> Result<Ddl> {
        // `UNLOGGED` only permits a loss.
        let is_temporary = !eat(parser, "unlogged")
            && (eat(parser, "global|local temp|temporary") || eat(parser, "temp|temporary"));
        let is_sequence = eat(parser, "sequence") || expect(parser, "table").map(|()| false)?;
        let (if_not_exists, name) = (eat(parser, "if not exists"), parser.parse_object_name(false)?);
        if !is_sequence && has_query(parser) {
            let (columns, temporary) = (enclosed(parser, identifier)?, on_commit(parser, is_temporary)?);
            expect(parser, "as")?;
            refuse_if(eat(parser, "execute"), "CREATE TABLE AS EXECUTE")?;
            let query = parser.parse_query()?;
            let with_data = eat(parser, "with data") || !eat(parser, "with no data");
            return Ok(Ddl::CreateAs(CreateAs { name, columns, query, if_not_exists, with_data, temporary }));
        }
        let name = written(&name)?;
        if is_sequence {
            return Ok(Ddl::CreateSequence { name, if_not_exists, options: self.sequence_options(parser)? });
        }
        refuse_if(parser.consume_tokens(&[Token::LParen, Token::RParen]), "a table without columns")?;
        let steps = enclosed(parser, |it| if eat(it, "like") { self.like(it) } else { self.element(it) })?;
        let options =
            if eat(parser, "with") { enclosed(parser, |it| Ok(it.parse_sql_option()?))? } else { Vec::new() };
        let temporary = on_commit(parser, is_temporary)?;
        refuse_if(is_next(parser, 0, "partition"), PARTITIONS)?;
        refuse_if(is_next(parser, 0, "as|inherits|like|of|tablespace|using"), "this form of CREATE TABLE")?;
        if steps.is_empty() {
            return expected(parser, "a list of columns");
        }
        Ok(Ddl::CreateTable { name, if_not_exists, steps, options, temporary })
    }

    /// Its options and `CONCURRENTLY` change nothing.
    fn reindex(self, parser: &mut Parser<'_>) -> Result<Ddl> {
        enclosed(parser, super::copy::option)?;
        refuse_if(is_next(parser, 0, "system"), "REINDEX SYSTEM")?;
        let is_database = eat(parser, "database");
        let is_all = is_database || eat(parser, "schema") || expect(parser, "table|index").map(|()| false)?;
        eat(parser, "concurrently");
        if !is_all {
            return relation(parser).map(|name| Ddl::Reindex(Some(name)));
        }
        if matches!(parser.peek_token_ref().token, Token::Word(_)) {
            let name = name(parser)?;
            if is_database {
                return Ok(Ddl::ReindexDatabase(name));
            }
        }
        Ok(Ddl::Reindex(None))
    }

    fn like(self, parser: &mut Parser<'_>) -> Result<Step> {
        let (source, mut included) = (relation(parser)?, Vec::new());
        while let includes = eat(parser, "including")
            && (includes || eat(parser, "excluding"))
        {
            let is_named = |(word, _): &(&str, Included)| is_next(parser, 0, &format!("all|{word}"));
            for (_, part) in Included::ALL.into_iter().filter(is_named) {
                included.retain(|other| *other != part);
                included.extend(includes.then_some(part));
            }
            expect(
                parser,
                "all|comments|compression|constraints|defaults|generated|identity|indexes|statistics|storage",
            )?;
        }
        Ok(Step::Like(source, included))
    }

    fn element(self, parser: &mut Parser<'_>) -> Result<Step> {
        match self.table_constraint(parser)? {
            Some(constraint) => Ok(Step::AddConstraint(constraint)),
            None => self.column(parser).map(Step::AddColumn),
        }
    }

    fn alter(self, parser: &mut Parser<'_>) -> Result<Ddl> {
        let tags = ["ALTER TABLE", "ALTER INDEX", "ALTER SEQUENCE", "ALTER VIEW", "ALTER MATERIALIZED VIEW"];
        let Some(tag) = tags.into_iter().find(|tag| eat(parser, &tag["ALTER ".len()..])) else {
            return expected(parser, "VIEW");
        };
        let (if_exists, _) = (eat(parser, "if exists"), eat(parser, "only"));
        let altered = relation(parser)?;
        let steps = if eat(parser, "rename to") {
            vec![Step::Rename(name(parser)?)]
        } else if eat(parser, "owner to") {
            // Rights come from tokens, so an owner changes no answer.
            name(parser).map(|_| Vec::new())?
        } else if tag == "ALTER SEQUENCE" {
            vec![Step::Sequence(self.sequence_options(parser)?)]
        } else if tag != "ALTER TABLE" && !(tag == "ALTER VIEW" && is_next(parser, 0, "rename")) {
            refuse_if(is_next(parser, 0, "attach"), PARTITIONS)?;
            return Err(unsupported(format!("this form of {tag}")));
        } else if eat(parser, "rename") {
            let is_constraint = !eat(parser, "column") && eat(parser, "constraint");
            let (from, (), to) = (name(parser)?, expect(parser, "to")?, name(parser)?);
            vec![if is_constraint {
                Step::RenameConstraint(from, to)
            } else {
                Step::Column(from, ColumnChange::Rename(to))
            }]
        } else if let defers = is_next(parser, 0, "disable")
            && eat(parser, "disable|enable trigger all")
        {
            vec![Step::DeferKeys(defers)]
        } else if eat(parser, "disable|enable trigger user") {
            Vec::new()
        } else {
            list(parser, |parser| self.step(parser))?
        };
        Ok(Ddl::Alter { tag, name: altered, if_exists, steps })
    }

    fn step(self, parser: &mut Parser<'_>) -> Result<Step> {
        Ok(if eat(parser, "add column") {
            Step::AddColumn(self.column(parser)?)
        } else if eat(parser, "add") {
            self.element(parser)?
        } else if eat(parser, "drop") {
            let is_constraint = !eat(parser, "column") && eat(parser, "constraint");
            let (if_exists, name) = (eat(parser, "if exists"), name(parser)?);
            let cascades = !eat(parser, "restrict") && eat(parser, "cascade");
            Step::Drop { is_constraint, if_exists, name, cascades }
        } else if eat(parser, "validate constraint") {
            Step::Validate(name(parser)?)
        } else if eat(parser, "alter constraint") {
            Step::Defer(name(parser)?, constraints::deferral(parser)?)
        } else if eat(parser, "alter column") || eat(parser, "alter") {
            Step::Column(name(parser)?, self.column_change(parser)?)
        } else if eat(parser, "disable|enable trigger") || eat(parser, "enable always|replica trigger") {
            refuse_if(is_next(parser, 0, "all|user"), "a change of triggers among other changes")?;
            let hint = format!("there is no trigger {:?}: ALL stands for the foreign keys", name(parser)?);
            return Err(bad_query("42704", hint));
        } else {
            refuse_if(is_next(parser, 0, "attach|detach"), PARTITIONS)?;
            refuse_if(eat(parser, "disable|enable|force row") || eat(parser, "no force row"), ROLES)?;
            let others = "cluster|disable|enable|force|inherit|no|not|of|owner|replica|reset|set";
            refuse_if(is_next(parser, 0, others), "this form of ALTER TABLE")?;
            return expected(parser, "ADD, ALTER, DROP, RENAME or VALIDATE");
        })
    }

    fn comment(self, parser: &mut Parser<'_>) -> Result<Ddl> {
        let (subject, table) = if eat(parser, "column") {
            column_of_table(parser).map(|(table, column)| (Subject::Column(column), table))?
        } else if eat(parser, "constraint") {
            (Subject::Constraint(name(parser)?), expect(parser, "on").and_then(|()| relation(parser))?)
        } else if eat(parser, "table|sequence") {
            (Subject::Table, relation(parser)?)
        } else {
            return Err(unsupported(
                "a comment on anything but a table, a sequence, a column, a constraint or an extension",
            ));
        };
        Ok(Ddl::Comment { table, subject, text: comment_text(parser)? })
    }
}

/// Empty for NULL.
fn comment_text(parser: &mut Parser<'_>) -> Result<String> {
    expect(parser, "is")?;
    let text =
        if eat(parser, "null") { Some(String::new()) } else { super::string_of(&parser.parse_expr()?) };
    text.map_or_else(|| expected(parser, "a string"), Ok)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::{Config, RngSeed};

    const STARTS: [&str; 9] = [
        "CREATE DATABASE d",
        "DROP SCHEMA",
        "CREATE TYPE e AS ENUM",
        "ALTER TYPE e ADD VALUE",
        "CREATE TABLE t (a int",
        "ALTER TABLE t",
        "ALTER SEQUENCE s",
        "COMMENT ON COLUMN",
        "SET CONSTRAINTS",
    ];
    const WORDS: &str = "ADD;ALTER a;DROP;RENAME;CONSTRAINT c;UNIQUE;CHECK;FOREIGN KEY;REFERENCES t;ON DELETE;SET;DEFAULT;NOT;NULL;\
        GENERATED ALWAYS AS;IDENTITY;TYPE;RESTART;OWNED BY;INITIALLY;(;);(a);,;.;a;-;99999999999999999999;1.5;'x'";

    proptest! {
        #![proptest_config(Config { cases: 3_000, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn any_words_parse_or_have_an_sqlstate(
            start in select(&STARTS[..]),
            words in prop::collection::vec(select(WORDS.split(';').collect::<Vec<_>>()), 0..7),
        ) {
            if let Err(error) = crate::parse::parse(&format!("{start} {}", words.join(" "))) {
                prop_assert!(error.fact(crate::error::SQLSTATE).is_some());
            }
        }
    }
}
