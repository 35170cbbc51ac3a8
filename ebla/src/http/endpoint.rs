//! The router: finds the route of a request in `operations::ROUTES`, and reads the parameters of its path.

use super::percent::{decode, encode};
use super::query::Query;
use super::trouble::Trouble;
use crate::operations::{ROUTES, Route};
use axum::http::header::ALLOW;
use axum::http::{HeaderValue, StatusCode};
use bytes::Bytes;
use ebla_client::Reason;

/// The parameters that may contain `/` and `:`. They go up to the end of the path.
const KEY: &str = "key";
const PATH: &str = "path";
const ROOM: &str = "room";

/// Stands in a path for a parameter that the query gives: `rows/-?key=..`. Browsers remove `.` and `..` from
/// a path, also when they are percent-encoded.
const IN_QUERY: &str = "-";

/// The parameters of a path with their names, in their order.
#[derive(Debug)]
pub struct Parameters(std::vec::IntoIter<(&'static str, Bytes)>);

impl Parameters {
    /// Replaces each `-` with the field of the same name, if the query has it. Returns those fields as text.
    pub fn fill_from(&mut self, query: &mut Query) -> String {
        let open = self.0.as_mut_slice().iter_mut().filter(|(_, value)| *value == IN_QUERY);
        let filled = open.filter_map(|(name, value)| {
            *value = query.take_bytes(name)?;
            Some(format!("?{name}={}", encode(value)))
        });
        filled.collect()
    }

    /// The next one, as bytes.
    pub fn next_bytes(&mut self) -> Bytes {
        self.0.next().map(|(_, value)| value).unwrap_or_default()
    }

    /// The next one, as text.
    ///
    /// # Errors
    /// When it is not UTF-8.
    pub fn next_text(&mut self) -> Result<String, Trouble> {
        let text = String::from_utf8(self.next_bytes().into());
        text.map_err(|_| Trouble::bad_request("a name in the path is not UTF-8: only keys may be any bytes"))
    }
}

/// What a request asks for.
///
/// # Errors
/// 404 and 405, and 400 for a `%` that begins no byte.
pub fn find(method: &str, path: &str) -> Result<(&'static Route, Parameters), Trouble> {
    let mut allowed = Vec::new();
    for route in ROUTES.iter() {
        let Some(found) = fit(route.path, path) else { continue };
        if route.method == method {
            return Ok((route, read(&found)?));
        }
        allowed.push(route.method);
    }
    if allowed.is_empty() {
        let hint = format!("there is no {path}: see /v1/openapi.json, or docs/http.md");
        return Err(Trouble::new(StatusCode::NOT_FOUND, Reason::BadRequest, hint));
    }
    if allowed.contains(&"GET") {
        allowed.push("HEAD");
    }
    let allowed = allowed.join(", ");
    let hint = format!("{path} does not allow {method}: use {allowed}");
    let allowed = HeaderValue::try_from(allowed).unwrap_or_else(|_| HeaderValue::from_static(""));
    let refused = Trouble::new(StatusCode::METHOD_NOT_ALLOWED, Reason::BadRequest, hint);
    Err(refused.with_header(ALLOW, allowed))
}

fn read(found: &[(&'static str, &str)]) -> Result<Parameters, Trouble> {
    let bytes: Option<Vec<_>> =
        found.iter().map(|(name, text)| Some((*name, decode(text)?.into()))).collect();
    let hint = "the path has an invalid percent-encoding: write `%` as %25";
    bytes.map(|bytes| Parameters(bytes.into_iter())).ok_or_else(|| Trouble::bad_request(hint))
}

/// What stands in `path` in place of the parameters of a template; none when it does not fit.
fn fit<'a>(template: &'static str, path: &'a str) -> Option<Vec<(&'static str, &'a str)>> {
    let (mut template, mut path, mut found) = (template, path, Vec::new());
    while let Some((before, rest)) = template.split_once('{') {
        let (name, after) = rest.split_once('}')?;
        path = path.strip_prefix(before)?;
        let value = match name {
            KEY | PATH | ROOM => path.strip_suffix(after)?,
            _ => without_verb(path.split('/').next()?),
        };
        if value.is_empty() {
            return None;
        }
        found.push((name, value));
        (template, path) = (after, &path[value.len()..]);
    }
    (template == path).then_some(found)
}

/// A name has no colon, or the two of `database:schema:table`.
fn without_verb(segment: &str) -> &str {
    let colons: Vec<_> = segment.match_indices(':').take(3).map(|(at, _)| at).collect();
    if let [end] | [_, _, end] = colons[..] { &segment[..end] } else { segment }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(method: &str, path: &str) -> (&'static str, Vec<Bytes>) {
        let (route, parameters) = find(method, path).unwrap();
        (route.id, parameters.0.map(|(_, value)| value).collect())
    }

    fn refused(method: &str, path: &str) -> StatusCode {
        find(method, path).err().unwrap().status()
    }

    #[test]
    fn a_key_is_any_bytes() {
        for (path, key) in [
            ("/v1/tables/t/rows/user%3a7", &b"user:7"[..]),
            ("/v1/tables/t/rows/a/b//c", b"a/b//c"),
            ("/v1/tables/t/rows//", b"/"),
            ("/v1/tables/t/rows/%ff%00+", b"\xff\0+"),
            ("/v1/tables/t/rows/n:add", b"n:add"),
        ] {
            let expected = ("getRow", vec![Bytes::from_static(b"t"), Bytes::copy_from_slice(key)]);
            assert_eq!(asked("GET", path), expected);
        }
        let (operation, parameters) = asked("POST", "/v1/tables/t/rows/a:b:add");
        assert_eq!((operation, &parameters[1][..]), ("addToRow", &b"a:b"[..]));
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        assert_eq!(asked("GET", "/v1/tablets/7:explain").0, "explainTablet");
        for path in ["/v1", "/v1/", "/v1/tables/", "/v1/tables/t/rows/", "/v1/statuses", "/v1/tablets/7:why"]
        {
            assert_eq!(refused("GET", path), StatusCode::NOT_FOUND, "{path}");
        }
        assert_eq!(refused("GET", "/v1/tables/%zz"), StatusCode::BAD_REQUEST);
        let trouble = find("POST", "/v1/tables/t/rows/k").err().unwrap();
        assert_eq!(trouble.status(), StatusCode::METHOD_NOT_ALLOWED);
        let hint = trouble.object()["message"].to_string();
        assert!(hint.contains("GET, PUT, DELETE, HEAD"), "{hint}");
    }

    #[test]
    fn each_operation_has_one_address() {
        for route in ROUTES.iter() {
            let path = route.path.replace(['{', '}'], "");
            assert_eq!(asked(route.method, &path).0, route.id, "{path}");
        }
    }
}
