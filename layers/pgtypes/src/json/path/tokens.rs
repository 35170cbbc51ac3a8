//! The tokens of a path.

use crate::json::scan;
use crate::limits::JSON_PATH_TOKENS_MAX;
use crate::{Error, Result};
use ebla_schema::Type;

const SPECIAL: &str = r#"?%$.[]{}()|&!=<>@#,*:-+/\""#;
const PAIRS: [&str; 8] = ["&&", "||", "**", "<=", "==", "<>", "!=", ">="];

#[derive(Clone, PartialEq)]
pub(super) enum Token<'a> {
    Symbol(&'a str),
    Word(&'a str),
    Number(&'a str),
    String(String),
    Variable(String),
}

pub(super) fn malformed() -> Error {
    Error::new("42601", "syntax error in a jsonpath: give one such as $.items[*] ? (@.price > 10)")
}

fn is_in_word(c: char) -> bool {
    !c.is_ascii_whitespace() && !SPECIAL.contains(c)
}

fn take<'a>(rest: &mut &'a str, bytes: usize) -> &'a str {
    &std::mem::replace(rest, &rest[bytes..])[..bytes]
}

fn word<'a>(rest: &mut &'a str) -> &'a str {
    take(rest, rest.find(|c| !is_in_word(c)).unwrap_or(rest.len()))
}

pub(super) fn tokenize(mut source: &str) -> Result<Vec<Token<'_>>> {
    let (mut all, rest) = (Vec::new(), &mut source);
    while all.len() <= JSON_PATH_TOKENS_MAX {
        *rest = rest.trim_ascii_start();
        all.push(match rest.as_bytes() {
            [] => return Ok(all),
            [b'\\', ..] | [b'/', b'*', ..] => {
                return Err(Error::unsupported("a comment or an unquoted backslash in a jsonpath"));
            }
            [b'"', ..] => Token::String(string(rest)?),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => Token::Number(number(rest)?),
            _ if rest.starts_with(is_in_word) => Token::Word(word(rest)),
            _ if PAIRS.iter().any(|pair| rest.starts_with(pair)) => Token::Symbol(take(rest, 2)),
            _ => match take(rest, 1) {
                "$" if rest.starts_with('"') => Token::Variable(string(rest)?),
                "$" if rest.starts_with(is_in_word) => Token::Variable(word(rest).to_owned()),
                symbol => Token::Symbol(symbol),
            },
        });
    }
    Err(Error::new(
        "54000",
        format!("a jsonpath has at most {JSON_PATH_TOKENS_MAX} tokens: pass lists as variables"),
    ))
}

fn number<'a>(rest: &mut &'a str) -> Result<&'a str> {
    let digits = |text: &'a str| text.trim_start_matches(|c: char| c.is_ascii_digit());
    let mut after = rest.strip_prefix('0').unwrap_or_else(|| digits(rest));
    after = after.strip_prefix('.').map_or(after, digits);
    if let Some(exponent) = after.strip_prefix(['e', 'E']).map(|it| it.strip_prefix(['+', '-']).unwrap_or(it))
        && digits(exponent).len() < exponent.len()
    {
        after = digits(exponent);
    }
    if after.starts_with(is_in_word) { Err(malformed()) } else { Ok(take(rest, rest.len() - after.len())) }
}

/// As in JSON, but control characters need no escape, and any other character may have one.
fn string(rest: &mut &str) -> Result<String> {
    let (mut json, mut chars) = (String::from('"'), rest[1..].chars());
    loop {
        let literal = match chars.next().ok_or_else(malformed)? {
            '"' => break,
            '\\' => match chars.next().ok_or_else(malformed)? {
                letter @ ('x' | 'u') if letter == 'x' || chars.as_str().starts_with('{') => {
                    return Err(Error::unsupported(
                        r"\uXXXX gives any character, but this escape in a jsonpath",
                    ));
                }
                letter @ ('b' | 'f' | 'n' | 'r' | 't' | 'u' | '"' | '\\') => {
                    json.push('\\');
                    letter
                }
                'v' => '\x0b',
                other => other,
            },
            other => other,
        };
        if literal < ' ' { json += &format!("\\u{:04x}", u32::from(literal)) } else { json.push(literal) }
    }
    json.push('"');
    *rest = chars.as_str();
    scan::validate(&json, &Type::Json).map_err(|_| malformed())?;
    scan::unquote(&json).map(String::from)
}
