//! Quotes and parses identifiers, and quotes literals.

use super::text;
use crate::{Call, Error, Function, Result, Value, cast};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::LazyLock;

/// The keywords that name nothing.
pub const RESERVED_WORDS: &str = "\
    all analyse analyze and any array as asc asymmetric both case cast check collate column constraint \
    create current_catalog current_date current_role current_time current_timestamp current_user default \
    deferrable desc distinct do else end except false fetch for foreign from grant group having in \
    initially intersect into lateral leading limit localtime localtimestamp not null offset on only or \
    order placing primary references returning select session_user some symmetric table then to trailing \
    true union unique user using variadic when where window with";

/// Those that name only functions and types.
pub const FUNCTION_WORDS: &str = "\
    authorization binary collation concurrently cross current_schema freeze full ilike inner is isnull \
    join left like natural notnull outer overlaps right similar tablesample verbose";

/// Those that name anything but functions and types.
const COLUMN_WORDS: &str = "\
    between bigint bit boolean char character coalesce dec decimal exists extract float greatest grouping \
    inout int integer interval least national nchar none normalize nullif numeric out overlay position \
    precision real row setof smallint substring time timestamp treat trim values varchar xmlattributes \
    xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable";

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("quote_ident(text) text", |call| {
            let name = call.text(0)?;
            call.context.check_size(name.len() + name.matches('"').count())?;
            Ok(text(quote_ident(name)))
        }),
        Function::scalar("quote_literal(text) text", quote_nullable),
        Function::scalar("quote_literal(anyelement) text", quote_nullable),
        Function::scalar("quote_nullable(text) text", quote_nullable).called_on_null(),
        Function::scalar("quote_nullable(anyelement) text", quote_nullable).called_on_null(),
        Function::scalar("parse_ident(str text, strict bool = true) text[]", parse_ident),
    ]
    .into_iter()
    .map(Function::costly)
    .collect()
}

/// An identifier as it is written in SQL. It has quotes only if it needs them.
#[must_use]
pub fn quote_ident(name: &str) -> Cow<'_, str> {
    static KEYWORDS: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        [RESERVED_WORDS, FUNCTION_WORDS, COLUMN_WORDS].iter().flat_map(|words| words.split(' ')).collect()
    });
    let is_plain = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && !KEYWORDS.contains(name);
    if is_plain { name.into() } else { format!("\"{}\"", name.replace('"', "\"\"")).into() }
}

/// A string as a literal of SQL.
#[must_use]
pub fn quote_literal(string: &str) -> String {
    let prefix = if string.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", string.replace('\'', "''").replace('\\', "\\\\"))
}

fn quote_nullable(call: &Call<'_>) -> Result<Value> {
    let ([value], [kind]) = (call.arguments, call.types) else { return Err(Error::mistyped()) };
    let Datum::Text(string) = cast(value, kind, &Type::Text, call.context)? else { return Ok(text("NULL")) };
    call.context.check_size(string.len() + string.matches(['\'', '\\']).count())?;
    Ok(text(quote_literal(&string)))
}

fn parse_ident(call: &Call<'_>) -> Result<Value> {
    let invalid = || Error::new("22023", "string is not a valid identifier: give names separated by dots");
    let (mut rest, mut names) = (call.text(0)?, Vec::new());
    loop {
        let (name, after) = identifier(rest.trim_ascii_start()).ok_or_else(invalid)?;
        call.context.check_size(size_of_val(names.as_slice()))?;
        names.push(text(name));
        let after = after.trim_ascii_start();
        match after.strip_prefix('.') {
            Some(next) => rest = next,
            None if !after.is_empty() && call.boolean(1)? => return Err(invalid()),
            None => return Ok(Datum::List(names)),
        }
    }
}

/// The identifier that begins a string, and the rest.
pub(crate) fn identifier(source: &str) -> Option<(String, &str)> {
    if source.starts_with('"') {
        let mut rest = source;
        while let Some(inside) = rest.strip_prefix('"') {
            rest = inside.split_once('"')?.1;
        }
        let name = &source[1..source.len() - rest.len() - 1];
        return (!name.is_empty()).then(|| (name.replace("\"\"", "\""), rest));
    }
    let rest = source.strip_prefix(is_letter)?;
    let rest = rest.trim_start_matches(|c: char| is_letter(c) || c.is_ascii_digit() || c == '$');
    Some((source[..source.len() - rest.len()].to_ascii_lowercase(), rest))
}

/// Whether an identifier can begin with it.
#[must_use]
pub fn is_letter(c: char) -> bool {
    c.is_ascii_alphabetic() || c == '_' || !c.is_ascii()
}
