//! Parses statements within bounds. Nothing here depends on the type of an expression.
//!
//! | File | What it holds |
//! |---|---|
//! | `statement.rs` | the kinds of statements, and their properties |
//! | `classify.rs` | the statements that sqlparser reads |
//! | `lexer.rs` | tokens |
//! | `escapes.rs` | escapes in strings |
//! | `keywords.rs` | reserved words |
//! | `spellings.rs` | clauses that sqlparser lacks |
//! | `commands.rs`, `copy.rs` | cursors, `PREPARE` and other statements around a query; `COPY` |
//! | `definitions/` | tables, sequences and comments |
//! | `clauses.rs` | clauses that are kept beside the tree |
//! | `exclusions.rs` | `EXCLUDE` in a window frame |
//! | `locking.rs` | `FOR UPDATE` and its weaker forms |
//! | `writes.rs` | `INSERT`, `UPDATE` and `DELETE`, also within `WITH` |
//! | `dialect.rs` | joins our expressions to sqlparser's statements |
//! | `operators.rs` | operators and their precedence |
//! | `operands.rs` | constants, names, calls and subqueries |
//! | `arguments.rs` | argument lists with keywords |
//! | `references.rs`, `names.rs` | the tables and names that a query uses; the schemas that a name can mean |
//! | `mentions.rs` | replaces the names of a statement |
//! | `fingerprint.rs` | a statement without its literals |
//! | `growth.rs` | bounds what planning expands |
//! | `types.rs` | the names of types |
//! | `nodes.rs` | builds and reads nodes of the tree |
//! | `walk.rs` | walks over expressions |

mod arguments;
mod classify;
mod clauses;
pub(crate) mod commands;
pub(crate) mod copy;
pub(crate) mod definitions;
mod dialect;
mod escapes;
mod exclusions;
pub(crate) mod fingerprint;
pub(crate) mod growth;
mod keywords;
mod lexer;
pub(crate) mod locking;
pub(crate) mod mentions;
pub(crate) mod names;
mod nodes;
mod operands;
mod operators;
pub(crate) mod references;
mod spellings;
mod statement;
mod types;
pub(crate) mod walk;
pub(crate) mod writes;

pub(crate) use clauses::{Clauses, NO_CLAUSES};
pub(crate) use exclusions::Exclusion;
pub(crate) use names::table_name;
pub(crate) use nodes::{
    bare, folded, index_of, is_default, is_subquery, own, parts, select, string_of, table_factor, unqualified,
};
pub(crate) use operators::{DISTINCT, SYMMETRIC, VARIADIC};
pub(crate) use spellings::{ROLES, TEXT_SEARCH};
pub(crate) use statement::{ChannelRequest, Control, Grouping, Maintenance, Setting};
pub use statement::{Command, Statement};
pub(crate) use types::{cast_type, is_lacking_type, no_type, rename_type, type_among, type_of, user_type};

use crate::error::{Result, at_most, bad_query};
use crate::governor::memory;
use crate::governor::memory::Charge;
use crate::governor::threads::blocking_if;
use crate::limits::{
    CHAIN_TOKENS_MAX, INLINE_TEXT_BYTES, LEVELS_MAX, QUERY_BYTES, RELATIONS_MAX, STATEMENT_BYTES_MAX,
    TOKEN_BYTES,
};
use datafusion::sql::sqlparser::ast::Query;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer, Word};
use definitions::Ddl;
use ebla_client::Error;
use ebla_pgtypes::limits::NAME_BYTES_MAX;
use ebla_pgtypes::objects::names::truncated;
use fingerprint::Fingerprint;
use std::collections::HashSet;
use std::sync::Arc;

/// The parser recurses several times for each level of parentheses.
const RECURSION_MAX: usize = 4 * LEVELS_MAX;

const START: Location = Location { line: 1, column: 1 };

/// Parses statements that are separated by semicolons.
///
/// # Errors
/// `BAD_QUERY` with the place of a syntax error; `BAD_REQUEST` if the text is too long or too deep.
pub fn parse(sql: &str) -> Result<Vec<Statement>, Error> {
    parse_truncating(sql, &HashSet::new())
}

/// As [`parse`], with these long identifiers truncated.
pub(crate) fn parse_truncating(sql: &str, names: &HashSet<String>) -> Result<Vec<Statement>, Error> {
    Ok(blocking_if(sql.len() > INLINE_TEXT_BYTES, || parse_all(sql, names))?)
}

fn parse_all(sql: &str, names: &HashSet<String>) -> Result<Vec<Statement>> {
    at_most(sql.len(), STATEMENT_BYTES_MAX, "bytes")?;
    let mut tokens = lexer::tokenize(sql)?;
    for token in tokens.iter_mut().filter(|token| long_name(token).is_some_and(|name| names.contains(&name)))
    {
        if let Token::Word(word) = &mut token.token {
            word.value.truncate(truncated(&word.value).len());
        }
    }
    let memory = Arc::new(Charge::of(tokens.iter().map(tree_bytes).sum(), &memory().of_worker())?);
    statements(sql, &tokens, Some(&memory), |tokens, clauses| {
        check_depth(tokens)?;
        spellings::check_offered(tokens)?;
        let end = tokens[tokens.len() - 1].span.end;
        parse_command(tokens, clauses)
            .map_err(|failure| spellings::refusal(tokens).unwrap_or_else(|| failure.at(end.line, end.column)))
    })
}

/// Parses what lies between the semicolons.
fn statements(
    sql: &str,
    tokens: &[TokenWithSpan],
    memory: Option<&Arc<Charge>>,
    parse: fn(&[TokenWithSpan], &mut Clauses) -> Result<Command>,
) -> Result<Vec<Statement>> {
    let statement = |tokens: &[TokenWithSpan]| {
        let (mut clauses, parameters) = (Clauses::default(), highest_parameter(tokens));
        Ok(Statement {
            command: Arc::new(parse(tokens, &mut clauses)?),
            clauses,
            start: tokens[0].span.start,
            fingerprint: Arc::new(Fingerprint::of(tokens, *parameters.as_ref().unwrap_or(&0))),
            parameters,
            long_names: tokens.iter().filter_map(long_name).collect(),
            has_long_path: tokens.windows(4).any(is_long_path) || tokens.windows(3).any(is_ambiguous_path),
            text_bytes: sql.len(),
            _memory: memory.cloned(),
        })
    };
    tokens.split(|it| it.token == Token::SemiColon).filter(|it| !it.is_empty()).map(statement).collect()
}

fn long_name(token: &TokenWithSpan) -> Option<String> {
    let Token::Word(word) = &token.token else { return None };
    (word.value.len() > NAME_BYTES_MAX).then(|| folded(&word.to_ident(token.span)))
}

/// Whether four tokens are a part of `a.b.c`, or of a cast to `a.b`.
fn is_long_path(tokens: &[TokenWithSpan]) -> bool {
    let is_built_in = |token: &TokenWithSpan| keywords::is_among(&token.token, "pg_catalog");
    tokens[2].token == Token::Period
        && (tokens[0].token == Token::Period
            || tokens[0].token == Token::DoubleColon && !is_built_in(&tokens[1]))
}

/// Whether the meaning of a dot depends on the tables that exist.
fn is_ambiguous_path(tokens: &[TokenWithSpan]) -> bool {
    match (&tokens[1].token, &tokens[2].token) {
        (Token::Period, Token::Word(name)) => name.value.eq_ignore_ascii_case(names::STATISTICS_VIEW),
        (Token::LParen, Token::SingleQuotedString(table)) => {
            keywords::is_among(&tokens[0].token, references::SEARCH) && table.contains('.')
        }
        _ => false,
    }
}

fn highest_parameter(tokens: &[TokenWithSpan]) -> Result<usize> {
    tokens.iter().try_fold(0, |highest: usize, token| {
        let Token::Placeholder(name) = &token.token else { return Ok(highest) };
        let malformed =
            || bad_query("42P02", format!("there is no parameter {name}: write $1, $2 and so on"));
        index_of(name).map(|index| highest.max(index + 1)).ok_or_else(malformed)
    })
}

/// What a token adds to the memory of the trees.
fn tree_bytes(token: &TokenWithSpan) -> usize {
    match &token.token {
        Token::SemiColon | Token::Word(Word { keyword: Keyword::SELECT, .. }) => QUERY_BYTES,
        _ => TOKEN_BYTES,
    }
}

fn parse_command(tokens: &[TokenWithSpan], clauses: &mut Clauses) -> Result<Command> {
    let grammar = dialect::Grammar::default();
    let mut parser = Parser::new(&grammar)
        .with_recursion_limit(RECURSION_MAX)
        .with_tokens_with_locations(clauses.extract(&spellings::respell(tokens)?)?);
    let command = commands::parse(&mut parser, &grammar)?;
    parser.expect_token(&Token::EOF)?;
    // A view of either kind stores its printed tree, which lacks the clause.
    if clauses.has_exclusion()
        && matches!(&command, Command::Define(it) if matches!(it.ddl, Ddl::CreateView(_)))
    {
        return Ok(Command::Unsupported("a view whose text does not read back the same".into()));
    }
    Ok(command)
}

/// Parses the text of a view. A view of an earlier release may use syntax that only sqlparser accepts, such as `x'ff'`.
pub(crate) fn parse_stored(sql: &str) -> Result<Option<Box<Query>>> {
    let mut statements = match parse(sql) {
        Ok(statements) if !has_stored_operator(sql) => statements,
        _ => parse_stored_syntax(sql)?,
    };
    let command = statements.pop().and_then(|statement| Arc::into_inner(statement.command));
    Ok(if let Some(Command::Query(query)) = command { Some(query) } else { None })
}

/// PostgreSQL has none of these operators. Release 0.3.0 gave them another precedence, or split off their sign.
fn has_stored_operator(sql: &str) -> bool {
    const OPERATORS: [&str; 3] = ["==", "<=>", "!=-"];
    let is_stored = |token: &TokenWithSpan| matches!(&token.token, Token::CustomBinaryOperator(symbol) if OPERATORS.contains(&symbol.as_str()));
    OPERATORS.iter().any(|symbol| sql.contains(symbol))
        && lexer::tokenize(sql).is_ok_and(|tokens| tokens.iter().any(is_stored))
}

fn parse_stored_syntax(sql: &str) -> Result<Vec<Statement>> {
    let tokens =
        Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize_with_location().map_err(ParserError::from)?;
    let tokens: Vec<_> = tokens.into_iter().filter(|token| !is_blank(token)).flat_map(split_sign).collect();
    check_depth(&tokens)?;
    statements(sql, &tokens, None, |tokens, _| {
        let parser = Parser::new(&PostgreSqlDialect {}).with_recursion_limit(RECURSION_MAX);
        let mut parser = parser.with_tokens_with_locations(tokens.to_vec());
        let command = commands::parse_common(&mut parser)?;
        parser.expect_token(&Token::EOF)?;
        Ok(command)
    })
}

/// sqlparser takes `>-` in `a>-1` for one operator.
fn split_sign(whole: TokenWithSpan) -> Vec<TokenWithSpan> {
    match &whole.token {
        Token::CustomBinaryOperator(text) if let Ok(parts) = lexer::tokenize(text) => {
            parts.into_iter().map(|part| TokenWithSpan::new(part.token, whole.span)).collect()
        }
        _ => vec![whole],
    }
}

fn is_blank(token: &TokenWithSpan) -> bool {
    matches!(token.token, Token::Whitespace(_))
}

/// Splits a script into its statements that end with a semicolon, and the unfinished one behind them, if any.
#[must_use]
pub fn split(script: &str) -> (Vec<&str>, Option<&str>) {
    let mut tokens = Vec::new();
    let is_open =
        Tokenizer::new(&PostgreSqlDialect {}, script).tokenize_with_location_into_buf(&mut tokens).is_err();
    let mut places = script.char_indices().scan(START, |next, (offset, c)| {
        let after = lexer::advanced(*next, c);
        Some((offset, std::mem::replace(next, after)))
    });
    let (mut statements, mut start, mut has_words) = (Vec::new(), 0, false);
    for token in tokens {
        if token.token != Token::SemiColon {
            has_words |= !is_blank(&token);
        } else if let Some((end, _)) = places.find(|(_, place)| *place == token.span.start) {
            statements.extend(has_words.then(|| &script[start..end]));
            (start, has_words) = (end + 1, false);
        }
    }
    (statements, (has_words || is_open).then(|| &script[start..]))
}

/// The parser bounds its own recursion. But it reads chains in a loop, and their trees are walked recursively.
fn check_depth(tokens: &[TokenWithSpan]) -> Result<()> {
    // For each open parenthesis: the tokens since the last comma, and the deepest chain that has ended within.
    let (mut outer, mut chain, mut deepest, mut inner, mut relations) = (Vec::new(), 0, 0, 0, 0);
    let (mut cases, mut is_label) = (Vec::<(usize, usize, usize)>::new(), false);
    for token in tokens {
        let follows_period = std::mem::replace(&mut is_label, token.token == Token::Period);
        match &token.token {
            Token::Word(_) if follows_period => chain += 1,
            Token::LParen | Token::LBracket => {
                outer.push((chain + 1, deepest, inner));
                (chain, deepest, inner) = (0, 0, 0);
            }
            Token::RParen | Token::RBracket => {
                let closed = deepest;
                (chain, deepest, inner) = outer.pop().unwrap_or_default();
                inner = closed.max(inner);
            }
            Token::Comma => (chain, inner) = (0, 0),
            // The branches of a `CASE` are a list too.
            token if keywords::is_among(token, "case") => cases.push((chain + 1, inner, 0)),
            token
                if keywords::is_among(token, "when|end")
                    && let Some((before, sibling, longest)) = cases.last_mut() =>
            {
                *longest = (chain + inner).saturating_sub(*before).max(*longest);
                (chain, inner) = (*before, *sibling);
                if keywords::is_among(token, "end") {
                    inner = inner.max(*longest);
                    cases.pop();
                }
            }
            Token::Word(Word {
                keyword:
                    Keyword::JOIN | Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT | Keyword::MINUS,
                ..
            }) => relations += 1,
            _ => chain += 1,
        }
        deepest = deepest.max(chain + inner);
        at_most(outer.len(), LEVELS_MAX, "levels")?;
        at_most(deepest, CHAIN_TOKENS_MAX, "tokens in one expression")?;
        at_most(relations, RELATIONS_MAX, "joins and set operations")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::sqlstate;
    use proptest::prelude::*;
    use proptest::sample::select;

    /// Each `_` is an operand.
    const FORMS: &str = "- _;@ _;NOT _;(_);_ + _;_ ^ _;_ || _;_ < _;_ AND _;_ ISNULL;_ IS DISTINCT FROM _;_::int;\
        _ NOT LIKE ALL (_);_ LIKE _ ESCAPE _;_ BETWEEN SYMMETRIC _ AND _;_ IN (_, _);_ = ANY (SELECT _);\
        _ AT TIME ZONE _;(_).f[_:_];(_).*;trim(LEADING FROM _, _);substring(_ FOR _ FROM _);f(a := _);\
        ((SELECT _) UNION TABLE t);sum(_) OVER (RANGE _ PRECEDING);GROUPING SETS ((), ROLLUP (_, (_, _)))";

    fn expressions() -> impl Strategy<Value = String> {
        let atoms = select(vec!["1.e2", "t.top", "$1", "int4 '1'", "interval '1' day", "interval(2) '1'"]);
        prop_oneof![atoms.prop_map(str::to_owned), r"\$\$['\\a\n]{0,4}\$\$"].prop_recursive(
            4,
            24,
            3,
            |operand| {
                (select(FORMS.split(';').collect::<Vec<_>>()), prop::collection::vec(operand, 3)).prop_map(
                    |(form, operands)| {
                        operands.iter().fold(form.to_owned(), |text, operand| text.replacen('_', operand, 1))
                    },
                )
            },
        )
    }

    proptest! {
        #[test]
        fn a_printed_tree_parses_to_itself(expr in expressions()) {
            let parsed = parse(&format!("SELECT {expr}"));
            prop_assume!(parsed.is_ok());
            let first = parsed.unwrap();
            let again = parse(&first[0].command.query().unwrap().to_string()).unwrap();
            prop_assert_eq!(again[0].command.query(), first[0].command.query());
        }

        #[test]
        fn any_text_parses_or_has_an_sqlstate(text in r#"(E'|U&'|[-+*/<@$'"\\.,:()\[\] \n01euxé]){0,16}"#) {
            if let Err(error) = parse(&format!("SELECT {text}")) {
                prop_assert!(error.fact(crate::error::SQLSTATE).is_some());
            }
        }
    }

    #[test]
    fn a_stored_view_keeps_the_grammar_of_its_release() {
        let sql = "SELECT a < b = true, f(a)[1], X'00', INTERVAL 1 DAY FROM t";
        assert!(parse(sql).is_err());
        assert_eq!(parse_stored(sql).ok().flatten().unwrap().to_string(), sql);
    }

    #[test]
    fn an_error_in_nested_constructs_takes_no_exponential_time() {
        for opening in ["position(", "cast(", "1 IN ((SELECT ", "f(a => ", "* FROM ((SELECT "] {
            let depth = (LEVELS_MAX - 1) / opening.matches('(').count();
            let worker = std::thread::Builder::new().stack_size(crate::limits::STACK_BYTES);
            let parsed = worker.spawn(move || parse(&format!("SELECT {},", opening.repeat(depth)))).unwrap();
            assert_eq!(sqlstate(&parsed.join().unwrap().unwrap_err()), "42601");
        }
    }

    #[test]
    fn a_script_is_split_only_at_semicolons_between_tokens() {
        assert_eq!(
            split("SELECT 'é;';;\r\n-- ;\nSELECT $$;$$; -- end"),
            (vec!["SELECT 'é;'", "\r\n-- ;\nSELECT $$;$$"], None)
        );
        assert_eq!(split("SELECT 1; 'a;"), (vec!["SELECT 1"], Some(" 'a;")));
    }

    #[test]
    fn a_deep_statement_is_refused_and_a_wide_one_is_not() {
        let chains = format!("{}1{}", "(".repeat(20), format!("{})", "+1".repeat(100)).repeat(20));
        for deep in [
            "(".repeat(51),
            "1+".repeat(100_000),
            "1, 2 UNION SELECT ".repeat(300),
            chains,
            " ".repeat(1 << 20),
        ] {
            assert_eq!(
                parse(&format!("SELECT {deep}")).unwrap_err().reason(),
                ebla_client::Reason::BadRequest
            );
        }
        assert_eq!(parse(&format!("VALUES {}(1)", "(1 + 1), ".repeat(3_000))).unwrap().len(), 1);
    }
}
