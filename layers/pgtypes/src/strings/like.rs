//! `LIKE` and `ILIKE`, and the translation of `SIMILAR TO` into a regular expression.

use super::unicode::lower;
use super::{characters, optional, result_of, text};
use crate::{Call, Context, Error, Function, Interrupt, Result, Value};
use ebla_schema::Datum;

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("like_escape(text, text) text", like_escape).costly(),
        Function::scalar("like_escape(bytea, bytea) bytea", like_escape).costly(),
        Function::scalar("similar_to_escape(text) text", similar_escape).costly(),
        Function::scalar("similar_to_escape(text, text) text", similar_escape).costly(),
        Function::scalar("similar_escape(text, text) text", similar_escape).called_on_null().costly(),
    ];
    for (string, pattern) in [("text", "text"), ("name", "text"), ("bpchar", "text"), ("bytea", "bytea")] {
        let of = |name| format!("{name}({string}, {pattern}) bool");
        all.push(Function::scalar(&of("~~"), |call| Ok(Datum::Boolean(like(call)?))));
        all.push(Function::scalar(&of("!~~"), |call| Ok(Datum::Boolean(!like(call)?))));
        if string != "bpchar" {
            all.push(Function::scalar(&of("like"), |call| Ok(Datum::Boolean(like(call)?))));
            all.push(Function::scalar(&of("notlike"), |call| Ok(Datum::Boolean(!like(call)?))));
        }
        if string != "bytea" {
            all.push(Function::scalar(&of("~~*"), |call| Ok(Datum::Boolean(ilike(call)?))));
            all.push(Function::scalar(&of("!~~*"), |call| Ok(Datum::Boolean(!ilike(call)?))));
        }
    }
    all
}

fn like(call: &Call<'_>) -> Result<bool> {
    matches(&characters(call, 0)?, &characters(call, 1)?, &call.context.interrupt)
}

fn ilike(call: &Call<'_>) -> Result<bool> {
    let context = call.context;
    matches(&lower(call.text(0)?, context)?, &lower(call.text(1)?, context)?, &context.interrupt)
}

/// After a mismatch only the last `%` takes more text, so the time is at most the product of both lengths.
fn matches(string: &str, pattern: &str, interrupt: &Interrupt) -> Result<bool> {
    let dangling = || Error::new("22025", "LIKE pattern must not end with escape character: double it");
    let (mut string, mut pattern) = (string.chars(), pattern.chars());
    // The text that the last `%` has not tried, the character that it looks for, and the pattern after that.
    let mut retry = None;
    loop {
        let rest = string.as_str();
        let Some(actual) = string.next() else { return Ok(pattern.all(|c| c == '%')) };
        match pattern.next() {
            Some('%') => {
                string = rest.chars();
                let wanted = loop {
                    match pattern.next() {
                        None => return Ok(true),
                        Some('_') if string.next().is_none() => return Ok(false),
                        Some('%' | '_') => {}
                        Some('\\') => break pattern.next().ok_or_else(dangling)?,
                        Some(c) => break c,
                    }
                };
                retry = Some((string.as_str(), wanted, pattern.as_str()));
            }
            Some('_') => continue,
            Some('\\') if pattern.next().ok_or_else(dangling)? == actual => continue,
            Some(c) if c == actual && c != '\\' => continue,
            _ => {}
        }
        interrupt.check()?;
        let Some((untried, wanted, tail)) = &mut retry else { return Ok(false) };
        let Some((_, after)) = untried.split_once(*wanted) else { return Ok(false) };
        (*untried, string, pattern) = (after, after.chars(), tail.chars());
    }
}

fn escape_character(escape: &str) -> Result<Option<char>> {
    match escape.chars().nth(1) {
        None => Ok(escape.chars().next()),
        Some(_) => Err(Error::new("22025", "invalid escape string: give one character or none")),
    }
}

/// Rewrites a pattern so that its escape character is the backslash.
fn like_escape(call: &Call<'_>) -> Result<Value> {
    let escape = escape_character(&characters(call, 1)?)?;
    let (mut result, mut is_escaped) = (String::new(), false);
    for c in characters(call, 0)?.chars() {
        let escapes = Some(c) == escape && !is_escaped;
        match c {
            _ if escapes => result.push('\\'),
            '\\' if !is_escaped => result.push_str(r"\\"),
            _ => result.push(c),
        }
        is_escaped = escapes;
        call.context.check_size(result.len())?;
    }
    Ok(result_of(call, &result))
}

fn similar_escape(call: &Call<'_>) -> Result<Value> {
    let Some(pattern) = optional(call, 0) else { return Ok(Datum::Null) };
    similar_to_regex(pattern, optional(call, 1).unwrap_or("\\"), call.context).map(text)
}

/// The part between two escaped double quotes becomes the only capturing group.
pub(super) fn similar_to_regex(pattern: &str, escape: &str, context: &Context) -> Result<String> {
    /// From this position in a bracket expression on, `]` closes it.
    const CLOSABLE: usize = 2;
    let excess = || Error::new("2200C", "the pattern has too many escaped double quotes: give at most two");
    let (escape, mut separators) = (escape_character(escape)?, ["){1,1}?(", "){1,1}(?:"].into_iter());
    let (mut regex, mut pattern) = ("^(?:".to_owned(), pattern.chars());
    let (mut depth, mut position) = (0_usize, 0);
    while let Some(c) = pattern.next() {
        match c {
            _ if Some(c) == escape => match pattern.next() {
                Some('"') if depth == 0 => regex.push_str(separators.next().ok_or_else(excess)?),
                Some(escaped) => {
                    regex.extend(['\\', escaped]);
                    position = CLOSABLE;
                }
                None => {}
            },
            _ if depth > 0 || c == '[' => {
                regex.extend((c == '\\').then_some(c));
                regex.push(c);
                (depth, position) = match c {
                    '[' if depth == 0 => (1, 0),
                    '[' => (depth + 1, CLOSABLE),
                    ']' if position >= CLOSABLE => (depth - 1, CLOSABLE),
                    '^' => (depth, position + 1),
                    _ => (depth, CLOSABLE),
                };
            }
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' => regex.push_str("(?:"),
            '\\' | '.' | '^' | '$' => regex.extend(['\\', c]),
            _ => regex.push(c),
        }
        context.check_size(regex.len())?;
    }
    Ok(regex + ")$")
}
