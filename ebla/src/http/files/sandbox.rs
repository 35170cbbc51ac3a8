//! The headers that keep a user's file from running beside the console.
//!
//! The policy stops the scripts of a file that is opened as a page. The console's `script-src 'self'` would still
//! trust an uploaded script, so only types that no browser runs are sent. A stored type is never sent as it is:
//! browsers read `image/png;a=b,text/javascript` as a script.

use crate::http::answers::Answer;
use crate::http::percent::encode;
use crate::operations::rows::BYTES;
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use ebla_files::File;
use ebla_files::web::{modified, policy, stored_headers};
use headers::{HeaderMapExt as _, LastModified};

/// Adds the headers that every answer of a route for files has.
pub fn guard(answer: Answer) -> Response {
    let mut response = answer.into_response();
    let headers = response.headers_mut();
    let policy = policy(headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default());
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("private, no-cache"));
    // What a browser has cached for an `<img>` lacks the CORS headers that a script needs.
    // And the next user of a browser must not get the files of the last one.
    headers.insert(VARY, HeaderValue::from_static("origin, authorization, cookie"));
    response
}

/// The headers of a file. Those that it was stored with replace the defaults, as far as that is safe.
pub fn presentation(file: &File) -> HeaderMap {
    let mut stored = stored_headers(file);
    // A shared cache must not keep what needs a token.
    stored.entry(CACHE_CONTROL.to_string()).and_modify(|value| {
        let is_shared =
            |part: &str| ["public", "private", "s-maxage"].iter().any(|name| part.starts_with(name));
        let lower = value.to_ascii_lowercase();
        let kept = lower.split(',').map(str::trim).filter(|part| !is_shared(part));
        *value = Vec::from_iter(["private"].into_iter().chain(kept)).join(", ");
    });
    if safe_type(&file.attributes.content_type).is_none() {
        stored.entry(CONTENT_DISPOSITION.to_string()).and_modify(|value| {
            value.replace_range(..value.find(';').unwrap_or(value.len()), "attachment");
        });
    }
    let stored = stored.into_iter().filter_map(|(name, value)| Some((name.parse().ok()?, value)));
    let mut headers = HeaderMap::new();
    for (name, value) in defaults(file).into_iter().chain(stored) {
        if let Ok(value) = HeaderValue::try_from(value) {
            headers.insert(name, value);
        }
    }
    headers.typed_insert(LastModified::from(modified(file)));
    headers
}

/// The type and the name under which a browser gets a file.
fn defaults(file: &File) -> [(HeaderName, String); 2] {
    let safe = safe_type(&file.attributes.content_type);
    let disposition = if safe.is_some() { "inline" } else { "attachment" };
    let name = safe_name(&file.path);
    let ascii = name.replace(|letter: char| !letter.is_ascii() || "%;".contains(letter), "_");
    [
        (CONTENT_TYPE, safe.unwrap_or_else(|| BYTES.to_owned())),
        (
            CONTENT_DISPOSITION,
            format!("{disposition}; filename=\"{ascii}\"; filename*=UTF-8''{}", encode(name.as_bytes())),
        ),
    ]
}

/// A safe type in lower case, with no parameter but its charset.
fn safe_type(stored: &str) -> Option<String> {
    let stored = stored.to_ascii_lowercase();
    let mut parts = stored.split(';').map(str::trim);
    let essence = parts.next()?;
    let is_safe = match essence.split_once('/')? {
        ("image", "png" | "jpeg" | "gif" | "webp" | "avif" | "svg+xml") | ("text", "plain") => true,
        // A browser reads any type that ends with `+xml` or `+json` as such.
        ("audio" | "video", subtype) => is_word(subtype),
        _ => false,
    };
    let charset = parts.find_map(|part| part.strip_prefix("charset=")).map(|name| name.trim_matches('"'));
    is_safe.then(|| match charset.filter(|name| is_word(name)) {
        Some(charset) => format!("{essence}; charset={charset}"),
        None => essence.to_owned(),
    })
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// The last segment of a path, without what names another place, hides the file or reverses its text (RFC 6266, 4.3).
fn safe_name(path: &str) -> String {
    let is_unsafe = |letter: char| {
        letter.is_control()
            || "\":*?<>|".contains(letter)
            || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    match path.rsplit(['/', '\\']).next().unwrap_or_default().trim_matches(['.', ' ']) {
        "" => "file".to_owned(),
        name => name.replace(is_unsafe, "_"),
    }
}
