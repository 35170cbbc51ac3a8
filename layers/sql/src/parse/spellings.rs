//! Clauses of PostgreSQL that sqlparser lacks. Some have a synonym that it knows, and the others are refused.
//!
//! A pattern lists tokens, with `|` between alternatives. `NAME` is a word that is not reserved, `STRING` is a
//! string, and `EDGE` is the start or the end of the statement. In a refusal, `NAMES` is a list with commas,
//! and `...` separates patterns that must all occur.

use super::exclusions::WINDOW_PARTS;
use super::keywords::{is_among, is_name, unquoted};
use super::lexer::{malformed, tokenize};
use super::operators::binary_operator;
use crate::error::{Failure, Result, unsupported};
use crate::governor::checkpoint;
use crate::limits::CHAIN_TOKENS_MAX;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// What precedes, the words to replace, what follows, and the synonym.
const SYNONYMS: &[(&str, &str, &str, &str)] = &[
    ("EDGE", "abort", "", "ROLLBACK"),
    ("EDGE drop index", "concurrently", "NAME", ""),
    ("EDGE reset", "time zone", "", "timezone"),
    ("EDGE reset", "transaction isolation level", "", "transaction_isolation"),
    ("EDGE show", "session authorization", "", "session_authorization"),
    ("set|session|local", "schema", "STRING", "search_path TO"),
    ("EDGE", "explain", "( (|select|with|values", "EXPLAIN VERBOSE"),
    ("explain|(|,", "analyse", "", "ANALYZE"),
    ("EDGE|(|)|as|for|explain|union|intersect|except|all|distinct", "table", "NAME|only", "SELECT * FROM"),
    ("insert into NAME", "table", "NAME|only", "SELECT * FROM"),
    ("from|join|update|using|lock|table|on|(|,", "only", "NAME|(", ""),
    (
        "EDGE|(|union|intersect|except|all",
        "select",
        "EDGE|)|where|union|intersect|except|group|having|order|limit|offset|fetch",
        "SELECT FROM (SELECT 1) AS one_row",
    ),
    ("group by", "all", "NAME|(", ""),
    ("row|preceding|following", "exclude no others", ")", ""),
    ("", "fetch first|next", "(", "LIMIT"),
    ("", "fetch first|next +", "", "FETCH FIRST"),
    (")", "row only", "", ""),
    (")", "rows only", "", ""),
    ("", "for read only", "EDGE|)", ""),
    (")", "without oids", "EDGE", ""),
    ("", "national", "character|char", ""),
    ("", "nchar", "varying", "CHAR"),
    ("with (", "security_barrier", ")", "security_barrier = TRUE"),
    ("with (", "security_invoker", ")", "security_invoker = TRUE"),
    ("with (", "reveal_equal", ")", "reveal_equal = TRUE"),
    ("with (", "sync", ")", "sync = TRUE"),
];

pub(super) const PARTITIONS: &str = "a table splits into tablets by itself, but a partition";
pub(crate) const ROLES: &str = "`ebla token create` grants rights, but a role or a policy";
pub(crate) const TEXT_SEARCH: &str = "`ebla search set` and search() find text, but PostgreSQL's text search";

/// Statements that are not offered, each with its alternative.
const ALTERNATIVES: &[(&str, &str)] = &[
    (
        "trigger|rule|constraint|event",
        "watches, feeds and materialized views react to changes, but a trigger",
    ),
    (
        "function|procedure|routine|aggregate|language|procedural|trusted",
        "views and transactions of the application hold logic, but PL/pgSQL or a stored procedure",
    ),
    ("role|user|group|policy|owned|default|GRANT", ROLES),
    ("text", TEXT_SEARCH),
    ("domain", "a CHECK restricts values, but a domain"),
];

/// Refuses those before they are parsed.
pub(super) fn check_offered(tokens: &[TokenWithSpan]) -> Result<()> {
    let object = match tokens {
        _ if starts_with(tokens, "grant|revoke|reassign") => "GRANT",
        _ if starts_with(tokens, "call|do") => "procedure",
        [_, _, _, object, ..] if starts_with(tokens, "create or replace") => unquoted(&object.token),
        [_, _, object, ..] if starts_with(tokens, "comment on") && !is_among(&object.token, "constraint") => {
            unquoted(&object.token)
        }
        [_, object, ..] if starts_with(tokens, "create|alter|drop") => unquoted(&object.token),
        _ => return Ok(()),
    };
    let found =
        ALTERNATIVES.iter().find(|(kinds, _)| kinds.split('|').any(|kind| kind.eq_ignore_ascii_case(object)));
    found.map_or(Ok(()), |(_, alternative)| Err(unsupported(alternative)))
}

/// Patterns that mark a feature, and its name.
const UNSUPPORTED: &[(&str, &str)] = &[
    ("EDGE create schema", "this form of CREATE SCHEMA"),
    ("EDGE checkpoint|cluster|import|load|merge|security", "this statement"),
    (
        "EDGE create|alter|drop access|cast|collation|conversion|database|foreign|large|operator|\
      publication|recursive|schema|server|statistics|subscription|system|tablespace|transform",
        "this statement",
    ),
    ("EDGE create or replace recursive", "this statement"),
    ("EDGE create global|local|temp|temporary ... view|sequence NAME", "a temporary view or sequence"),
    ("EDGE set ... xml|from option|current", "this form of SET"),
    ("EDGE prepare|commit|rollback transaction|prepared STRING", "two-phase commit"),
    ("with|no data EDGE", "WITH [NO] DATA"),
    ("check option EDGE", "WITH CHECK OPTION"),
    ("overriding user value", "OVERRIDING USER VALUE"),
    ("where current of", "WHERE CURRENT OF"),
    ("update ... set|,|( NAME [", "an assignment to an element"),
    ("into NAME ( NAMES [", "an assignment to an element"),
    ("on conflict ( NAMES NAME", "an operator class in a conflict target"),
    (
        "EDGE explain ... insert into ... overriding|conflict",
        "EXPLAIN of anything but SELECT, UPDATE and DELETE",
    ),
    ("EDGE create|declare|select ... (|) insert into ... overriding|conflict", "a write within a query"),
    (") search depth|breadth first", "SEARCH"),
    (") cycle NAME set|,", "CYCLE"),
    ("join NAME cross|natural", "this nested join without parentheses"),
    ("join|as|) NAME cross|natural ... on|using", "this nested join without parentheses"),
    ("join NAME NAME cross|natural", "this nested join without parentheses"),
    ("from|join|update|table NAME *", "* after the name of a table"),
    ("only (", "ONLY with parentheses"),
    ("from|join|lateral cast|extract|overlay|position|substring|trim (", "this function in FROM"),
    ("rows from (", "ROWS FROM"),
    (") as ( NAME NAME", "a column definition list without an alias"),
    ("using ( NAMES ) as", "an alias for USING"),
    (") row|rows with ties", "WITH TIES after an expression"),
    ("fetch first|next -|case|cast", "this count of FETCH without parentheses"),
    ("fetch first|next NAME (|.|STRING|row|rows", "this count of FETCH without parentheses"),
    ("treat (", "TREAT"),
    ("unique ( select", "the UNIQUE predicate"),
    ("collation for (", "COLLATION FOR"),
    ("is|not document", "XML"),
    ("xmlelement|xmlexists|xmlforest|xmlparse|xmlpi|xmlroot|xmlserialize|xmltable (", "XML"),
];

fn fits(token: Option<&TokenWithSpan>, alternatives: &str) -> bool {
    alternatives.split('|').any(|wanted| match (wanted, token.map(|token| &token.token)) {
        ("EDGE", token) => token.is_none(),
        ("NAME" | "NAMES", Some(token)) => is_name(token),
        ("STRING", token) => matches!(token, Some(Token::SingleQuotedString(_))),
        ("(", Some(Token::LParen))
        | (")", Some(Token::RParen))
        | ("[", Some(Token::LBracket))
        | ("+", Some(Token::Plus))
        | ("-", Some(Token::Minus))
        | ("*", Some(Token::Mul))
        | (".", Some(Token::Period))
        | (",", Some(Token::Comma)) => true,
        (_, token) => token.is_some_and(|token| unquoted(token).eq_ignore_ascii_case(wanted)),
    })
}

pub(super) fn starts_with(tokens: &[TokenWithSpan], pattern: &str) -> bool {
    let mut tokens = tokens.iter();
    pattern.split_terminator(' ').all(|wanted| {
        while wanted == "NAMES" && starts_with(tokens.as_slice(), "NAME ,") {
            tokens.nth(1);
        }
        fits(tokens.next(), wanted)
    })
}

pub(super) fn ends_with(tokens: &[TokenWithSpan], pattern: &str) -> bool {
    let mut tokens = tokens.iter();
    pattern.rsplit_terminator(' ').all(|wanted| fits(tokens.next_back(), wanted))
}

/// The place of the innermost parenthesis that is still open at the end.
pub(super) fn open_parenthesis(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut depth = 0;
    tokens.iter().rposition(|token| {
        depth += i32::from(token.token == Token::RParen) - i32::from(token.token == Token::LParen);
        depth < 0
    })
}

/// The name of the function whose call is at the end, if it makes records from JSON.
fn record_function(tokens: &[TokenWithSpan]) -> Option<&TokenWithSpan> {
    let (_, call) = tokens.split_last().filter(|(last, _)| last.token == Token::RParen)?;
    let name = call[..open_parenthesis(call)?].last()?;
    is_among(&name.token, "json_to_record|json_to_recordset|jsonb_to_record|jsonb_to_recordset")
        .then_some(name)
}

fn is_operator(token: &Token) -> bool {
    *token == Token::DoubleColon
        || binary_operator(token).is_some()
        || is_among(token, "is|isnull|notnull|in|not|between")
}

/// The number of tokens to replace at the start of `rest`, and their synonym.
fn synonym(passed: &[TokenWithSpan], rest: &[TokenWithSpan]) -> Option<(usize, &'static str)> {
    let initial = unquoted(&rest.first()?.token).bytes().next()?.to_ascii_lowercase();
    let mut candidates =
        SYNONYMS.iter().filter(|(_, words, ..)| words.as_bytes()[0] == initial && starts_with(rest, words));
    candidates.find_map(|(before, words, after, synonym)| {
        let count = words.split(' ').count();
        (ends_with(passed, before) && starts_with(&rest[count..], after)).then_some((count, *synonym))
    })
}

/// The tokens of a statement, as sqlparser needs them.
pub(super) fn respell(tokens: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>> {
    let (mut result, mut place) = (Vec::<TokenWithSpan>::with_capacity(tokens.len()), 0);
    let has_modes = starts_with(tokens, "begin|start|set");
    while let (passed, rest @ [first, ..]) = tokens.split_at(place) {
        let follows = |words| passed.last().is_some_and(|last| is_among(&last.token, words));
        let placed = |token| TokenWithSpan::new(token, first.span);
        checkpoint()?;
        place += 1;
        match &first.token {
            Token::SingleQuotedString(_) if follows("as") && !starts_with(tokens, "copy") => {
                return Err(malformed("a string is no name: use double quotes").near(Some(first.span)));
            }
            // At the start of a frame's offset, sqlparser takes a plain string for an interval.
            Token::SingleQuotedString(text) if follows("rows|range|groups|between|and") => {
                result.push(placed(Token::EscapedStringLiteral(text.clone())));
            }
            Token::NationalStringLiteral(text) => {
                result.extend(
                    [Token::make_keyword("CHAR"), Token::SingleQuotedString(text.clone())].map(placed),
                );
            }
            // sqlparser takes none of its keywords for the name of a window.
            Token::Word(word) if ends_with(passed, "over (") && !is_among(&first.token, WINDOW_PARTS) => {
                result.push(placed(Token::Word(Word { keyword: Keyword::NoKeyword, ..word.clone() })));
            }
            // sqlparser ends a select item or an argument at `t.*`.
            Token::Mul
                if ends_with(&result, "NAME .")
                    && rest.get(1).is_some_and(|next| is_operator(&next.token)) =>
            {
                let qualifiers = result.rchunks(2).take_while(|pair| starts_with(pair, "NAME .")).count();
                result.insert(result.len() - 2 * qualifiers, placed(Token::LParen));
                result.extend([Token::Mul, Token::RParen].map(placed));
            }
            // It needs an alias before column definitions.
            Token::Word(_)
                if starts_with(rest, "as ( NAME NAME")
                    && let Some(function) = record_function(passed) =>
            {
                result.extend([first.clone(), function.clone()]);
            }
            // A materialized view is always populated.
            word if is_among(word, "with")
                && starts_with(tokens, "create materialized")
                && (starts_with(rest, "with data EDGE") || starts_with(rest, "with no data EDGE")) =>
            {
                break;
            }
            // A transaction that only reads never has a conflict, so this mode changes nothing.
            word if has_modes && is_among(word, "deferrable") => {
                result.pop_if(|last| is_among(&last.token, "not"));
                if result.pop_if(|last| last.token == Token::Comma).is_none() && fits(rest.get(1), ",") {
                    place += 1;
                }
            }
            _ if let Some((count, synonym)) = synonym(passed, rest) => {
                result.extend(tokenize(synonym)?.into_iter().map(|new| placed(new.token)));
                place += count - 1;
            }
            _ => result.push(first.clone()),
        }
    }
    Ok(result)
}

/// The refusal for a statement that did not parse, if it has a feature that the parser lacks.
/// The search cannot be cancelled, so it covers only the start of a long statement.
pub(super) fn refusal(tokens: &[TokenWithSpan]) -> Option<Failure> {
    let searched = tokens.len().min(CHAIN_TOKENS_MAX);
    let occurs = |pattern: &str| match pattern.strip_prefix("EDGE ") {
        Some(pattern) => starts_with(tokens, pattern),
        None => (0..searched).any(|start| starts_with(&tokens[start..], pattern)),
    };
    UNSUPPORTED
        .iter()
        .find(|(pattern, _)| pattern.split(" ... ").all(occurs))
        .map(|(_, feature)| unsupported(feature))
}
