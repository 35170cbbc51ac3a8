//! The query of an address, behind the `?`: fields with names, each at most once, and no unknown ones.
//!
//! Values are keys, so they are bytes. `form_urlencoded` would replace those that are not UTF-8.

use super::limits::QUERY_FIELDS_MAX;
use super::percent::decode_query;
use super::trouble::Trouble;
use bytes::Bytes;
use std::str::FromStr;

/// The fields that no handler has taken yet.
#[derive(Debug, Default)]
pub struct Query(Vec<(String, Bytes)>);

impl Query {
    /// The first name in alphabetical order that is not taken yet.
    pub fn first_name(&self) -> Option<String> {
        self.0.iter().map(|(name, _)| name).min().cloned()
    }

    /// Reads the text behind the `?`.
    ///
    /// # Errors
    /// When it is malformed, has a field twice, or has more fields than any address takes.
    pub fn parse(text: &str) -> Result<Self, Trouble> {
        let mut fields: Vec<(String, Bytes)> = Vec::new();
        for field in text.split('&').filter(|field| !field.is_empty()) {
            if fields.len() == QUERY_FIELDS_MAX {
                let hint = "too many query parameters: see /v1/openapi.json, or docs/http.md";
                return Err(Trouble::bad_request(hint));
            }
            let (name, value) = field.split_once('=').unwrap_or((field, ""));
            let name = decode_query(name).and_then(|name| String::from_utf8(name).ok());
            let (Some(name), Some(value)) = (name, decode_query(value)) else {
                let hint = "invalid percent-encoding in the query string: write a byte as %XX, and % as %25";
                return Err(Trouble::bad_request(hint));
            };
            if fields.iter().any(|(known, _)| *known == name) {
                return Err(Trouble::bad_request(format!(
                    "the query parameter {name:?} appears twice: give it once"
                )));
            }
            fields.push((name, value.into()));
        }
        Ok(Self(fields))
    }

    /// The bytes of a field.
    pub fn take_bytes(&mut self, name: &str) -> Option<Bytes> {
        let at = self.0.iter().position(|(known, _)| known == name)?;
        Some(self.0.swap_remove(at).1)
    }

    /// The text of a field.
    ///
    /// # Errors
    /// When it is not UTF-8.
    pub fn take_text(&mut self, name: &str) -> Result<Option<String>, Trouble> {
        let Some(bytes) = self.take_bytes(name) else { return Ok(None) };
        let text = String::from_utf8(bytes.into());
        text.map(Some)
            .map_err(|_| Trouble::bad_request(format!("the query parameter {name:?} is not valid UTF-8")))
    }

    /// A field as the command line reads the flag of its name.
    ///
    /// # Errors
    /// When it is something else.
    pub fn take<T>(
        &mut self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Trouble> {
        let Some(text) = self.take_text(name)? else { return Ok(None) };
        parse(&text)
            .map(Some)
            .map_err(|why| Trouble::bad_request(format!("invalid query parameter {name:?}: {why}")))
    }

    /// A field that is on or off; off when it is missing.
    ///
    /// # Errors
    /// When it is something else.
    pub fn take_switch(&mut self, name: &str) -> Result<bool, Trouble> {
        let switch = |text: &str| match text {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err("give true or false".to_owned()),
        };
        Ok(self.take(name, switch)?.unwrap_or(false))
    }

    /// Every field has been taken.
    ///
    /// # Errors
    /// Names one that is left.
    pub fn end(&self) -> Result<(), Trouble> {
        match self.0.first() {
            None => Ok(()),
            Some((name, _)) => {
                let hint = format!("unknown query parameter {name:?}: see /v1/openapi.json, or docs/http.md");
                Err(Trouble::bad_request(hint))
            }
        }
    }
}

/// A parser for [`Query::take`].
pub fn from_text<T: FromStr<Err: ToString>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: T::Err| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_taken_once_and_none_is_left() {
        let mut query = Query::parse("prefix=a%FF&limit=5&reverse=true&&keys_only=false").unwrap();
        assert_eq!(query.take_bytes("prefix").as_deref(), Some(&b"a\xff"[..]));
        assert_eq!(query.take_bytes("prefix"), None);
        assert!(query.take_switch("reverse").unwrap() && !query.take_switch("keys_only").unwrap());
        let number = |text: &str| text.parse::<u64>().map_err(|error| error.to_string());
        assert_eq!(query.take("limit", number).unwrap(), Some(5));
        query.end().unwrap();
    }

    #[test]
    fn what_is_wrong_is_named() {
        let told = |trouble: Trouble| trouble.object()["message"].to_string();
        assert!(told(Query::parse("a=1&a=2").unwrap_err()).contains("twice"));
        assert!(told(Query::parse("a=%zz").unwrap_err()).contains("%25"));
        let many: Vec<String> = (0..=QUERY_FIELDS_MAX).map(|field| format!("f{field}")).collect();
        assert!(told(Query::parse(&many.join("&")).unwrap_err()).contains("too many"));
        assert!(told(Query::parse("limt=5").unwrap().end().unwrap_err()).contains("limt"));
        let mut query = Query::parse("ack=all&at=%FF").unwrap();
        assert!(told(query.take("ack", crate::parse::ack).unwrap_err()).contains("in-sync"));
        assert!(told(query.take_text("at").unwrap_err()).contains("UTF-8"));
    }
}
