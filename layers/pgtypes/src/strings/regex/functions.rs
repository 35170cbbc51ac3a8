//! The operators and functions that take a regular expression. The text and the pattern are their first arguments.

use super::{Match, Options, Regex, Span, next_offset};
use crate::strings::like::similar_to_regex;
use crate::strings::{Elements, append, count, integer, optional, text, unnest};
use crate::{Body, Call, Error, Function, Result, Rows, Value};
use ebla_schema::Datum;
use std::rc::Rc;

pub(in crate::strings) fn functions() -> Vec<Function> {
    // The name, the optional parameters, the result and the body.
    let families: [(_, &[&str], _, _); 8] = [
        ("like", &["text"], "bool", Body::Scalar(like)),
        ("match", &["text"], "text[]", Body::Scalar(first_match)),
        ("matches", &["text"], "text[]", Body::Set(all_matches)),
        ("split_to_array", &["text"], "text[]", Body::Scalar(split)),
        ("split_to_table", &["text"], "text", Body::Set(|call| unnest(split(call)?))),
        ("count", &["int4", "text"], "int4", Body::Scalar(count_matches)),
        ("instr", &["int4", "int4", "int4", "text", "int4"], "int4", Body::Scalar(instr)),
        ("substr", &["int4", "int4", "text", "int4"], "text", Body::Scalar(substr)),
    ];
    let mut all = vec![
        Function::scalar("substring(text, text) text", |call| substring(call, call.text(1)?)),
        Function::scalar("substring(text, text, text) text", |call| {
            substring(call, &similar_to_regex(call.text(1)?, call.text(2)?, call.context)?)
        }),
    ];
    for (name, optional, result, body) in families {
        all.extend((0..=optional.len()).map(|given| {
            let parameters = [&["text", "text"], &optional[..given]].concat().join(", ");
            Function::new(&format!("regexp_{name}({parameters}) {result}"), body)
        }));
    }
    for more in ["", ", text", ", int4", ", int4, int4", ", int4, int4, text"] {
        all.push(Function::scalar(&format!("regexp_replace(text, text, text{more}) text"), replace));
    }
    for kind in ["text", "name", "bpchar"] {
        let of = |operator| format!("{operator}({kind}, text) bool");
        all.extend([
            Function::scalar(&of("~"), |call| Ok(Datum::Boolean(is_match(call, "")?))),
            Function::scalar(&of("!~"), |call| Ok(Datum::Boolean(!is_match(call, "")?))),
            Function::scalar(&of("~*"), |call| Ok(Datum::Boolean(is_match(call, "i")?))),
            Function::scalar(&of("!~*"), |call| Ok(Datum::Boolean(!is_match(call, "i")?))),
        ]);
    }
    all.into_iter().map(Function::costly).collect()
}

fn compile(call: &Call<'_>, flags: &str) -> Result<Rc<Regex>> {
    Regex::cached(call.text(1)?, Options::from_flags(flags)?, call.context)
}

/// The flags of a function that does not take `g`.
fn flags<'a>(call: &Call<'a>, index: usize) -> Result<&'a str> {
    match optional(call, index) {
        Some(flags) if flags.contains('g') => {
            Err(Error::new("22023", "the function does not support the \"global\" option: remove the flag g"))
        }
        flags => Ok(flags.unwrap_or_default()),
    }
}

/// An optional integer. Its default is its least value.
fn parameter(call: &Call<'_>, index: usize, name: &str, least: i64) -> Result<usize> {
    match call.arguments.get(index) {
        Some(Datum::Integer(value)) if *value < least => {
            Err(Error::new("22023", format!("invalid value for parameter {name:?}: give {least} or more")))
        }
        Some(Datum::Integer(value)) => Ok(count(*value)),
        _ => Ok(count(least)),
    }
}

/// The successive matches in the text of a call.
struct Matches<'a> {
    call: Call<'a>,
    regex: Rc<Regex>,
    text: &'a str,
    from: Option<usize>,
}

impl<'a> Matches<'a> {
    /// `start` counts characters from 1.
    fn new(call: &Call<'a>, regex: Rc<Regex>, start: usize) -> Result<Self> {
        let text = call.text(0)?;
        let from = (1..start).try_fold(0, |offset, _| next_offset(text, offset));
        Ok(Self { call: *call, regex, text, from })
    }

    fn advance(&mut self, wants_groups: bool) -> Result<Option<Match>> {
        let Some(from) = self.from.take() else { return Ok(None) };
        let found = self.regex.find(self.text, from, wants_groups, self.call.context)?;
        if let Some(Match { span, .. }) = &found {
            self.from = if span.is_empty() { next_offset(self.text, span.end) } else { Some(span.end) };
        }
        Ok(found)
    }

    fn next_span(&mut self) -> Result<Option<Span>> {
        Ok(self.advance(false)?.map(|found| found.span))
    }

    /// An expression without groups counts as its own first group.
    fn next_groups(&mut self) -> Result<Option<Vec<Option<Span>>>> {
        Ok(self
            .advance(true)?
            .map(|Match { span, groups }| if groups.is_empty() { vec![Some(span)] } else { groups }))
    }

    /// Group 0 is the whole match.
    fn next_group(&mut self, number: usize) -> Result<Option<Span>> {
        let Some(index) = number.checked_sub(1) else { return self.next_span() };
        Ok(self.next_groups()?.and_then(|groups| groups.into_iter().nth(index)?))
    }

    fn next_text(&mut self, group: usize) -> Result<Value> {
        Ok(self.next_group(group)?.map_or(Datum::Null, |span| text(&self.text[span])))
    }

    fn next_array(&mut self, elements: &mut Elements) -> Result<Option<Value>> {
        let Some(groups) = self.next_groups()? else { return Ok(None) };
        elements.values.reserve_exact(groups.len());
        for group in groups {
            elements.push(group.map(|span| &self.text[span]), self.call.context)?;
        }
        Ok(Some(elements.take()))
    }

    /// Skips the matches before the one with this number.
    fn seek(mut self, mut number: usize) -> Result<Self> {
        while number > 1 && self.next_span()?.is_some() {
            number -= 1;
        }
        Ok(self)
    }
}

fn is_match(call: &Call<'_>, flags: &str) -> Result<bool> {
    compile(call, flags)?.is_match(call.text(0)?, call.context)
}

fn like(call: &Call<'_>) -> Result<Value> {
    is_match(call, flags(call, 2)?).map(Datum::Boolean)
}

fn substring(call: &Call<'_>, pattern: &str) -> Result<Value> {
    Matches::new(call, Regex::cached(pattern, Options::default(), call.context)?, 1)?.next_text(1)
}

fn first_match(call: &Call<'_>) -> Result<Value> {
    let mut matches = Matches::new(call, compile(call, flags(call, 2)?)?, 1)?;
    Ok(matches.next_array(&mut Elements::default())?.unwrap_or_default())
}

fn all_matches(call: &Call<'_>) -> Result<Rows> {
    let flags = optional(call, 2).unwrap_or_default();
    let (mut matches, mut elements) = (Matches::new(call, compile(call, flags)?, 1)?, Elements::default());
    let rows = std::iter::from_fn(|| matches.next_array(&mut elements).transpose());
    unnest(Datum::List(rows.take(if flags.contains('g') { usize::MAX } else { 1 }).collect::<Result<_>>()?))
}

/// An empty match does not split at either end of the text, or right after another match.
fn split(call: &Call<'_>) -> Result<Value> {
    let mut matches = Matches::new(call, compile(call, flags(call, 2)?)?, 1)?;
    let (string, mut fields, mut start) = (matches.text, Elements::default(), 0);
    while let Some(span) = matches.next_span()? {
        if span.start < string.len() && span.end > start {
            fields.push(Some(&string[start..span.start]), call.context)?;
            start = span.end;
        }
    }
    fields.push(Some(&string[start..]), call.context)?;
    Ok(fields.take())
}

fn count_matches(call: &Call<'_>) -> Result<Value> {
    let start = parameter(call, 2, "start", 1)?;
    let (mut matches, mut total) = (Matches::new(call, compile(call, flags(call, 3)?)?, start)?, 0);
    while matches.next_span()?.is_some() {
        total += 1;
    }
    Ok(integer(total))
}

/// The matches from the one that the parameters `start` and `n` name.
fn selected<'a>(call: &Call<'a>, flags: &str) -> Result<Matches<'a>> {
    let (start, number) = (parameter(call, 2, "start", 1)?, parameter(call, 3, "n", 1)?);
    Matches::new(call, compile(call, flags)?, start)?.seek(number)
}

fn instr(call: &Call<'_>) -> Result<Value> {
    let wants_end = match call.arguments.get(4) {
        None | Some(Datum::Integer(0)) => false,
        Some(Datum::Integer(1)) => true,
        _ => return Err(Error::new("22023", "invalid value for parameter \"endoption\": give 0 or 1")),
    };
    let group = parameter(call, 6, "subexpr", 0)?;
    let Some(span) = selected(call, flags(call, 5)?)?.next_group(group)? else { return Ok(integer(0)) };
    Ok(integer(call.text(0)?[..if wants_end { span.end } else { span.start }].chars().count() + 1))
}

fn substr(call: &Call<'_>) -> Result<Value> {
    let group = parameter(call, 5, "subexpr", 0)?;
    selected(call, flags(call, 4)?)?.next_text(group)
}

fn replace(call: &Call<'_>) -> Result<Value> {
    let (template, flags) = (call.text(2)?, optional(call, 3).or(optional(call, 5)).unwrap_or_default());
    let (start, number) = (parameter(call, 3, "start", 1)?, parameter(call, 4, "n", 0)?);
    let is_global = if call.arguments.len() > 4 { number == 0 } else { flags.contains('g') };
    let mut matches = Matches::new(call, compile(call, flags)?, start)?.seek(number)?;
    let (string, mut result, mut copied) = (matches.text, String::new(), 0);
    while let Some(found) = matches.advance(template.contains('\\'))? {
        append(&mut result, &string[copied..found.span.start], call.context)?;
        expand(template, string, &found, |part| append(&mut result, part, call.context))?;
        copied = found.span.end;
        if !is_global {
            break;
        }
    }
    append(&mut result, &string[copied..], call.context)?;
    Ok(text(result))
}

/// Writes a replacement, in which `\1` to `\9` stand for groups and `\&` for the whole match.
fn expand(
    mut template: &str,
    string: &str,
    found: &Match,
    mut write: impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    while let Some((literal, rest)) = template.split_once('\\') {
        let (part, length) = match rest.bytes().next() {
            Some(digit @ b'1'..=b'9') => {
                let group = found.groups.get(usize::from(digit - b'1')).cloned().flatten();
                (&string[group.unwrap_or_default()], 1)
            }
            Some(b'&') => (&string[found.span.clone()], 1),
            Some(b'\\') => ("\\", 1),
            _ => ("\\", 0),
        };
        write(literal)?;
        write(part)?;
        template = &rest[length..];
    }
    write(template)
}
