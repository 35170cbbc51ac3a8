//! Walks the text of valid JSON without recursion. Other text gives meaningless parts, but no panic.

use crate::limits::JSON_DEPTH_MAX;
use crate::{Error, Result};
use ebla_schema::Type;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The type of a JSON value, in the order of `jsonb`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Null,
    String,
    Number,
    Boolean,
    Array,
    Object,
}

impl Kind {
    pub fn of(json: &str) -> Self {
        match json.trim_ascii_start().bytes().next() {
            Some(b'{') => Self::Object,
            Some(b'[') => Self::Array,
            Some(b'"') => Self::String,
            Some(b't' | b'f') => Self::Boolean,
            Some(b'-' | b'0'..=b'9') => Self::Number,
            _ => Self::Null,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::String => "string",
            Self::Number => "number",
            Self::Boolean => "boolean",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    pub fn is_scalar(self) -> bool {
        !matches!(self, Self::Array | Self::Object)
    }
}

/// The brackets, braces, commas, colons and scalars of a text.
#[derive(Clone)]
pub(super) struct Tokens<'a>(pub &'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    #[inline]
    fn next(&mut self) -> Option<&'a str> {
        let text = self.0.trim_ascii_start();
        let bytes = text.as_bytes();
        let mut end = 1;
        match bytes.first()? {
            b'[' | b']' | b'{' | b'}' | b',' | b':' => {}
            b'"' => {
                while *bytes.get(end)? != b'"' {
                    end += if bytes[end] == b'\\' { 2 } else { 1 };
                }
                end += 1;
            }
            _ => {
                end +=
                    bytes[1..].iter().take_while(|byte| !matches!(byte, b',' | b']' | b'}' | ..=b' ')).count()
            }
        }
        let (token, rest) = text.split_at_checked(end)?;
        self.0 = rest;
        Some(token)
    }
}

impl<'a> Tokens<'a> {
    /// The first token of the next key or value. None at the end of an array or an object.
    pub fn start(&mut self) -> Option<&'a str> {
        self.find(|token| !matches!(*token, "," | ":")).filter(|token| nesting(token) >= 0)
    }

    /// The whole text of the next key or value.
    fn value(&mut self) -> Option<&'a str> {
        let text = self.0;
        let first = self.start()?;
        let start = text.len() - self.0.len() - first.len();
        let mut depth = nesting(first);
        while depth > 0 {
            depth += nesting(self.next()?);
        }
        text.get(start..text.len() - self.0.len())
    }

    fn inside(json: &'a str, opening: char) -> Self {
        Self(json.trim_ascii_start().strip_prefix(opening).unwrap_or_default())
    }
}

fn nesting(token: &str) -> isize {
    match token {
        "[" | "{" => 1,
        "]" | "}" => -1,
        _ => 0,
    }
}

/// The elements of an array. Other values have none.
pub(super) fn elements(json: &str) -> impl Iterator<Item = &str> {
    let mut tokens = Tokens::inside(json, '[');
    std::iter::from_fn(move || tokens.value())
}

/// The quoted keys and the values of an object. Other values have none.
pub(super) fn members(json: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut tokens = Tokens::inside(json, '{');
    std::iter::from_fn(move || Some((tokens.start()?, tokens.value()?)))
}

/// Checks the syntax, but not what a Unicode escape stands for.
pub(super) fn validate(text: &str, kind: &Type) -> Result<()> {
    let mut depths = Tokens(text).scan(0_usize, |depth, token| {
        *depth = depth.checked_add_signed(nesting(token))?;
        Some(*depth)
    });
    if text.len() > JSON_DEPTH_MAX && depths.any(|depth| depth > JSON_DEPTH_MAX) {
        return Err(Error::new("54001", format!("JSON has at most {JSON_DEPTH_MAX} levels: flatten it")));
    }
    let parsed = serde_json::from_str::<&RawValue>(text);
    parsed.map(drop).map_err(|error| Error::syntax("22P02", text, kind, &format!("valid JSON ({error})")))
}

/// Fails if any string cannot become text. PostgreSQL also decodes the strings that it passes over.
pub(super) fn check_escapes(json: &str) -> Result<()> {
    if !json.contains("\\u") {
        return Ok(());
    }
    Tokens(json).filter(|token| token.starts_with('"')).try_for_each(|token| unquote(token).map(drop))
}

/// The text of a JSON string.
pub(super) fn unquote(token: &str) -> Result<Cow<'_, str>> {
    if !token.contains('\\') {
        return Ok(token.trim_matches('"').into());
    }
    let text: String = serde_json::from_str(token)
        .map_err(|_| Error::syntax("22P02", token, &Type::Json, "Unicode surrogates in pairs"))?;
    if text.contains('\0') {
        return Err(Error::new("22P05", "\\u0000 cannot be converted to text: remove it"));
    }
    Ok(text.into())
}

/// Appends text as a JSON string.
pub(super) fn quote(text: &str, out: &mut String) {
    if text.bytes().any(|byte| matches!(byte, b'"' | b'\\' | ..b' ')) {
        out.push_str(&serde_json::Value::from(text).to_string());
    } else {
        out.extend(["\"", text, "\""]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn elements_are_those_of_serde(text in r#"\[([\[\]{},: "\\é]|1|,"a\\""|,\{"é":\[2\]\}){0,6}\]"#) {
            let found: Vec<_> = elements(&text).collect();
            if let Ok(expected) = serde_json::from_str::<Vec<&RawValue>>(&text) {
                prop_assert!(expected.iter().map(|raw| raw.get()).eq(found));
            }
        }
    }
}
