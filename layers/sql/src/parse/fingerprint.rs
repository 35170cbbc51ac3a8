//! A statement without its literals and comments, under which `pg_stat_statements` counts it.
//!
//! `select * from t where id in (1, 2, 3) and n > -5` becomes `select * from t where id in ($1 /*, ... */) and n > $2`.
//! The length of a list of constants, the names of savepoints and cursors, spaces and case do not change the ID.

use super::keywords::is_name;
use crate::limits::FINGERPRINT_BYTES;
use datafusion::sql::sqlparser::keywords::Keyword as K;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use std::fmt::Write as _;

/// Stands for further constants of a list, as in PostgreSQL 18.
const MORE: &str = " /*, ... */";

#[derive(Debug)]
pub(crate) struct Fingerprint {
    pub(crate) id: i64,
    pub(crate) text: Box<str>,
}

/// What the commas within a pair of parentheses separate.
#[derive(Clone, Copy, PartialEq)]
enum List {
    /// The items of `IN` or `ARRAY`, or the rows of `VALUES`.
    Values,
    /// Those of `ORDER BY` or `GROUP BY`, where a number is a position.
    Keys,
    /// The length or the precision of a type.
    Modifiers,
    Other,
}

fn keyword(token: &Token) -> K {
    if let Token::Word(word) = token { word.keyword } else { K::NoKeyword }
}

fn is_literal(token: &Token) -> bool {
    matches!(
        token,
        Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::NationalStringLiteral(_)
            // Only the grammar of release 0.3.0 has these.
            | Token::DollarQuotedString(_)
            | Token::EscapedStringLiteral(_)
            | Token::UnicodeStringLiteral(_)
            | Token::HexStringLiteral(_)
            | Token::SingleQuotedByteStringLiteral(_)
            | Token::DoubleQuotedByteStringLiteral(_)
    )
}

fn is_named_constant(token: &Token) -> bool {
    matches!(keyword(token), K::TRUE | K::FALSE | K::NULL)
}

/// Whether a minus behind it is a sign.
fn precedes_operand(token: &Token) -> bool {
    match token {
        Token::Word(word) if word.keyword == K::BETWEEN => true,
        Token::Word(word) => !is_name(token) && word.keyword != K::END,
        Token::RParen | Token::RBracket | Token::Placeholder(_) => false,
        other => !is_literal(other),
    }
}

/// Whether `NULL`, `TRUE` or `FALSE` behind it is a value, and not a part of a test or a definition.
fn precedes_value(token: &Token) -> bool {
    matches!(token, Token::Eq | Token::Neq | Token::Comma | Token::LParen | Token::LBracket)
        || matches!(keyword(token), K::SELECT | K::THEN | K::ELSE)
}

/// How many tokens the first item of a list has, if it consists of constants, parameters and their casts.
fn constant_item(tokens: &[TokenWithSpan]) -> Option<usize> {
    let (mut depth, mut before) = (0, &Token::EOF);
    for (length, TokenWithSpan { token, .. }) in tokens.iter().enumerate() {
        match token {
            Token::Comma | Token::RParen | Token::RBracket if depth == 0 => return Some(length),
            Token::RParen if depth == 1 && tokens[0].token == Token::LParen => return Some(length + 1),
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth -= 1,
            Token::Comma | Token::Minus | Token::DoubleColon | Token::Placeholder(_) => {}
            Token::Word(word) if word.keyword == K::DEFAULT || *before == Token::DoubleColon => {}
            other if is_literal(other) || is_named_constant(other) => {}
            _ => return None,
        }
        before = token;
    }
    None
}

/// The list that a parenthesis opens behind this token.
fn opened_by(token: &Token) -> List {
    match keyword(token) {
        K::IN | K::ARRAY => List::Values,
        K::VARCHAR | K::CHAR | K::CHARACTER | K::VARYING | K::NUMERIC | K::DECIMAL => List::Modifiers,
        K::TIME | K::TIMESTAMP | K::TIMESTAMPTZ | K::INTERVAL => List::Modifiers,
        _ => List::Other,
    }
}

/// The place of the name of a savepoint or a cursor. Drivers make a new one each time.
fn generated_name(tokens: &[TokenWithSpan]) -> Option<usize> {
    match keyword(&tokens.first()?.token) {
        K::DECLARE => Some(1),
        K::SAVEPOINT | K::RELEASE => Some(tokens.len() - 1),
        K::ROLLBACK if tokens.iter().any(|it| keyword(&it.token) == K::TO) => Some(tokens.len() - 1),
        _ => None,
    }
}

/// Writes the text, and beside it the bytes from which the ID is hashed.
struct Writer {
    text: String,
    key: Vec<u8>,
    /// The highest number so far.
    parameters: usize,
}

impl Writer {
    fn literal(&mut self) {
        self.parameters = self.parameters.saturating_add(1);
        _ = write!(self.text, "${}", self.parameters);
        self.key.extend(b"$\0");
    }

    fn token(&mut self, token: &Token) {
        let start = self.text.len();
        _ = write!(self.text, "{token}");
        let written = &self.text.as_bytes()[start..];
        match token {
            Token::Placeholder(_) => self.key.push(b'$'),
            Token::Word(word) if word.quote_style.is_some() => self.key.extend(word.value.as_bytes()),
            _ => self.key.extend(written.iter().map(u8::to_ascii_lowercase)),
        }
        self.key.push(0);
    }

    fn more(&mut self) {
        if !self.text.ends_with(MORE) {
            self.text.push_str(MORE);
            self.key.extend(MORE.as_bytes());
        }
    }
}

impl Fingerprint {
    /// Its literals get the numbers above those of its `parameters`.
    pub(super) fn of(tokens: &[TokenWithSpan], parameters: usize) -> Self {
        let bytes = FINGERPRINT_BYTES.min(8 * tokens.len());
        let mut out =
            Writer { text: String::with_capacity(bytes), key: Vec::with_capacity(bytes), parameters };
        let (mut place, mut list, mut outer, name) = (0, List::Other, Vec::new(), generated_name(tokens));
        let at = |place: usize| tokens.get(place).map_or(&Token::EOF, |it| &it.token);
        while let Some(TokenWithSpan { token, span }) = tokens.get(place) {
            let (before, after) = (at(place.wrapping_sub(1)), at(place + 1));
            if list == List::Values
                && *token == Token::Comma
                && let Some(length) = constant_item(&tokens[place + 1..])
            {
                out.more();
                place += 1 + length;
                continue;
            }
            if place > 0 && tokens[place - 1].span.end != span.start {
                out.text.push(' ');
            }
            let is_item = (matches!(before, Token::Comma | Token::LParen) || keyword(before) == K::BY)
                && matches!(after, Token::Comma | Token::RParen | Token::Word(_) | Token::EOF);
            match token {
                Token::Number(..) if is_item && matches!(list, List::Keys | List::Modifiers) => {
                    out.token(token)
                }
                Token::Minus if matches!(after, Token::Number(..)) && precedes_operand(before) => {
                    out.literal();
                    place += 1;
                }
                _ if is_literal(token) || name == Some(place) => out.literal(),
                _ if is_named_constant(token) && precedes_value(before) => out.literal(),
                _ => out.token(token),
            }
            list = match (token, keyword(token)) {
                (Token::LParen | Token::LBracket, _) => {
                    outer.push(list);
                    opened_by(before)
                }
                (Token::RParen | Token::RBracket, _) => outer.pop().unwrap_or(List::Other),
                (_, K::VALUES) if *after == Token::LParen => List::Values,
                (_, K::BY) if matches!(keyword(before), K::ORDER | K::GROUP) => List::Keys,
                (_, K::SELECT | K::ON | K::RETURNING | K::LIMIT) => List::Other,
                _ => list,
            };
            place += 1;
        }
        let text = out.text[..out.text.floor_char_boundary(FINGERPRINT_BYTES)].into();
        Self { id: xxhash_rust::xxh3::xxh3_64(&out.key).cast_signed(), text }
    }
}
