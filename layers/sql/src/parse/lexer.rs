//! Splits text into tokens by PostgreSQL's lexical rules. It drops white space and comments.

use super::escapes;
use crate::error::{Failure, Result, bad_query, unsupported};
use crate::governor::checkpoint;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Word};
use ebla_pgtypes::strings::is_letter;

const SPACES: [char; 5] = [' ', '\t', '\n', '\r', '\x0c'];
const NEWLINES: [char; 2] = ['\n', '\r'];
const STANDARD_OPERATOR_PARTS: &str = "+-*/<>=";
/// Only an operator with one of these can end in a sign.
const OTHER_OPERATOR_PARTS: &str = "~!@#%^&|`?";

pub(super) fn tokenize(sql: &str) -> Result<Vec<TokenWithSpan>> {
    let (mut lexer, mut tokens, mut start) = (Lexer { rest: sql, signs: 0 }, Vec::new(), Location::new(1, 1));
    while let Some(first) = lexer.rest.chars().next() {
        checkpoint()?;
        let before = lexer.rest;
        let token = lexer.blank().and_then(|is_blank| (!is_blank).then(|| lexer.token(first)).transpose());
        let token = token.map_err(|failure| failure.at(start.line, start.column))?;
        let end = lexer.since(before).chars().fold(start, advanced);
        tokens.extend(token.map(|token| TokenWithSpan::new(token, Span::new(start, end))));
        start = end;
    }
    Ok(tokens)
}

/// The place after a character.
pub(super) fn advanced(place: Location, c: char) -> Location {
    if c == '\n' { Location::new(place.line + 1, 1) } else { Location::new(place.line, place.column + 1) }
}

pub(super) fn malformed(why: &str) -> Failure {
    bad_query("42601", format!("syntax error: {why}"))
}

fn is_digit(c: char) -> bool {
    c.is_ascii_digit()
}

fn is_operator_part(c: char) -> bool {
    STANDARD_OPERATOR_PARTS.contains(c) || OTHER_OPERATOR_PARTS.contains(c)
}

fn quoted_name(name: &str) -> Result<Token> {
    if name.is_empty() {
        return Err(malformed("a quoted name is empty: write a string in single quotes"));
    }
    Ok(Token::make_word(name, Some('"')))
}

#[derive(Clone, Copy)]
struct Lexer<'a> {
    rest: &'a str,
    /// The signs that were cut from the end of the last operator. Each is a token.
    signs: usize,
}

impl<'a> Lexer<'a> {
    fn since(&self, before: &'a str) -> &'a str {
        &before[..before.len() - self.rest.len()]
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, is_part: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len()))
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let is_next = self.rest.get(..prefix.len()).is_some_and(|next| next.eq_ignore_ascii_case(prefix));
        if is_next {
            self.take(prefix.len());
        }
        is_next
    }

    /// The next character within quotes or a comment.
    fn enclosed(&mut self) -> Result<char> {
        let c =
            self.rest.chars().next().ok_or_else(|| malformed("unterminated quote or comment: close it"))?;
        self.take(c.len_utf8());
        Ok(c)
    }

    /// Skips white space or a line comment.
    fn space(&mut self) -> bool {
        let is_comment = self.rest.starts_with("--");
        !self.take_while(|c| if is_comment { !NEWLINES.contains(&c) } else { SPACES.contains(&c) }).is_empty()
    }

    /// Skips white space or any comment.
    fn blank(&mut self) -> Result<bool> {
        if !self.eat("/*") {
            return Ok(self.space());
        }
        let mut depth = 1;
        while depth > 0 {
            if self.eat("/*") {
                depth += 1;
            } else if self.eat("*/") {
                depth -= 1;
            } else {
                self.enclosed()?;
            }
        }
        Ok(true)
    }

    fn token(&mut self, first: char) -> Result<Token> {
        Ok(match first.to_ascii_lowercase() {
            '\'' if self.eat("'") => Token::SingleQuotedString(self.quoted('\'', false)?),
            '"' if self.eat("\"") => quoted_name(&self.quoted('"', false)?)?,
            'e' if self.eat("e'") => Token::SingleQuotedString(escapes::c_style(&self.quoted('\'', true)?)?),
            'n' if self.eat("n'") => Token::NationalStringLiteral(self.quoted('\'', false)?),
            'u' if self.eat("u&'") => Token::SingleQuotedString(self.unicode('\'')?),
            'u' if self.eat("u&\"") => quoted_name(&self.unicode('"')?)?,
            'b' | 'x' if self.rest[1..].starts_with('\'') => return Err(unsupported("a bit string")),
            '0'..='9' => self.number()?,
            '.' if self.rest[1..].starts_with(is_digit) => self.number()?,
            '$' => self.dollar()?,
            ':' if self.eat("::") => Token::DoubleColon,
            ':' if self.eat(":=") => Token::Assignment,
            c if is_letter(c) => self.word(),
            c if is_operator_part(c) => self.operator(),
            _ => match self.take(1) {
                "(" => Token::LParen,
                ")" => Token::RParen,
                "[" => Token::LBracket,
                "]" => Token::RBracket,
                "," => Token::Comma,
                "." => Token::Period,
                ":" => Token::Colon,
                ";" => Token::SemiColon,
                _ => Token::Char(first),
            },
        })
    }

    fn word(&mut self) -> Token {
        match Token::make_word(self.take_while(|c| is_letter(c) || is_digit(c) || c == '$'), None) {
            // The parser would take these names for clauses of other dialects.
            Token::Word(word) if matches!(word.keyword, Keyword::TOP | Keyword::MINUS) => {
                Token::Word(Word { keyword: Keyword::NoKeyword, ..word })
            }
            token => token,
        }
    }

    /// The text up to the closing quote. Backslash escapes stay as they are.
    fn quoted(&mut self, quote: char, has_escapes: bool) -> Result<String> {
        let mut text = String::new();
        loop {
            match self.enclosed()? {
                '\\' if has_escapes => text.extend(['\\', self.enclosed()?]),
                c if c != quote => text.push(c),
                _ if self.rest.starts_with(quote) => text.push(self.enclosed()?),
                '\'' if self.continues() => {}
                _ => return Ok(text),
            }
        }
    }

    /// A string continues in another one that begins on a later line.
    fn continues(&mut self) -> bool {
        let mut ahead = *self;
        while ahead.space() {}
        let continues = ahead.since(self.rest).contains(NEWLINES) && ahead.eat("'");
        if continues {
            *self = ahead;
        }
        continues
    }

    fn unicode(&mut self, quote: char) -> Result<String> {
        let text = self.quoted(quote, false)?;
        let mut ahead = *self;
        while ahead.blank()? {}
        if !ahead.take_while(is_letter).eq_ignore_ascii_case("uescape") {
            return escapes::unicode(&text, b'\\');
        }
        *self = ahead;
        while self.blank()? {}
        let escape = if self.eat("'") { self.quoted('\'', false)? } else { String::new() };
        match *escape.as_bytes() {
            [c] if !c.is_ascii_hexdigit() && !c.is_ascii_whitespace() && !b"+'\"".contains(&c) => {
                escapes::unicode(&text, c)
            }
            _ => Err(malformed("invalid Unicode escape character: choose one such as '!'")),
        }
    }

    fn number(&mut self) -> Result<Token> {
        let before = self.rest;
        self.take_while(is_digit);
        if self.eat(".") {
            self.take_while(is_digit);
        }
        let mut ahead = *self;
        if (ahead.eat("e+") || ahead.eat("e-") || ahead.eat("e")) && !ahead.take_while(is_digit).is_empty() {
            *self = ahead;
        }
        Ok(Token::Number(self.digits_since(before)?, false))
    }

    fn digits_since(&self, before: &'a str) -> Result<String> {
        if self.rest.starts_with(is_letter) {
            return Err(malformed("a name directly follows a number: separate them"));
        }
        Ok(self.since(before).to_owned())
    }

    /// A parameter, or a dollar-quoted string.
    fn dollar(&mut self) -> Result<Token> {
        let before = self.rest;
        self.take(1);
        if !self.take_while(is_digit).is_empty() {
            return self.digits_since(before).map(Token::Placeholder);
        }
        self.take_while(|c| is_letter(c) || is_digit(c));
        if !self.eat("$") {
            return Err(malformed("parameters have numbers: write $1"));
        }
        let (text, rest) = self
            .rest
            .split_once(self.since(before))
            .ok_or_else(|| malformed("unterminated dollar quote: close it"))?;
        self.rest = rest;
        Ok(Token::SingleQuotedString(text.to_owned()))
    }

    fn operator_length(&mut self) -> usize {
        if self.signs > 0 {
            self.signs -= 1;
            return 1;
        }
        let continues = |rest: &str| {
            rest.starts_with(is_operator_part) && !rest.starts_with("--") && !rest.starts_with("/*")
        };
        let end = (1..self.rest.len()).find(|end| !continues(&self.rest[*end..]));
        let run = &self.rest[..end.unwrap_or(self.rest.len())];
        if !run.contains(|c| OTHER_OPERATOR_PARTS.contains(c)) {
            self.signs = run.len() - run.trim_end_matches(['+', '-']).len().max(1);
        }
        run.len() - self.signs
    }

    fn operator(&mut self) -> Token {
        let length = self.operator_length();
        match self.take(length) {
            "+" => Token::Plus,
            "-" => Token::Minus,
            "*" => Token::Mul,
            "/" => Token::Div,
            "%" => Token::Mod,
            "^" => Token::Caret,
            "=" => Token::Eq,
            "<" => Token::Lt,
            ">" => Token::Gt,
            "<=" => Token::LtEq,
            ">=" => Token::GtEq,
            "<>" | "!=" => Token::Neq,
            "=>" => Token::RArrow,
            symbol => Token::CustomBinaryOperator(symbol.to_owned()),
        }
    }
}
