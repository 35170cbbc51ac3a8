//! The token of a browser. A page cannot send headers with its events and sockets, so the browser keeps the
//! token in a cookie, which no script can read and no page of another site can send.
//! Browsers send a cookie for every page of the same site. So each origin has a cookie of its own, and a request
//! can use only that of its page.
//! A long token continues in further cookies. The last part is the first one that is not full.

use super::answers::Answer;
use super::api::Call;
use super::limits::COOKIE_BYTES_MAX;
use super::origin::foreign_page;
use super::trouble::Trouble;
use axum::http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{AppendHeaders, IntoResponse as _};
use ebla_client::Reason;
use ebla_proto::hex::to_hex;
use headers::{Authorization, Cookie, HeaderMapExt as _};
use ring::digest::{SHA256, digest};

/// Name of the cookie of this server's own pages.
const NAME: &str = "ebla_token";

/// A page cannot delete the cookie with its token while no server answers. It sets this one, which voids it.
const SIGNED_OUT: &str = "ebla_signed_out";

/// The token that a request shows.
pub fn token_of(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Clients of InfluxDB say `Token` where others say `Bearer`.
pub fn translate_scheme(headers: &mut HeaderMap) {
    let shown = headers.get(AUTHORIZATION).and_then(|shown| shown.to_str().ok()?.strip_prefix("Token "));
    if let Some(shown) = shown.and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok()) {
        headers.insert(AUTHORIZATION, shown);
    }
}

/// The WebSocket subprotocol after which a page offers its token. A page of another site has no cookie.
pub const BEARER: &str = "bearer";

/// The token among the subprotocols of a WebSocket.
pub fn subprotocol_token(headers: &HeaderMap) -> Option<&str> {
    let offered = headers.get_all(SEC_WEBSOCKET_PROTOCOL).into_iter().filter_map(|list| list.to_str().ok());
    offered.flat_map(|list| list.split(',')).map(str::trim).skip_while(|name| *name != BEARER).nth(1)
}

/// Puts that token where servers look for it.
pub fn show_subprotocol(headers: &mut HeaderMap) {
    if let Some(bearer) = subprotocol_token(headers).and_then(|token| Authorization::bearer(token).ok()) {
        headers.typed_insert(bearer);
    }
}

/// Puts the token of the cookie where servers look for it, unless the request has one there.
pub fn show_cookie(headers: &mut HeaderMap) {
    let is_void = |cookies: Cookie| cookies.get(SIGNED_OUT).is_some() && foreign_page(headers).is_none();
    if headers.contains_key(AUTHORIZATION) || headers.typed_get().is_some_and(is_void) {
        return;
    }
    if let Some(bearer) = joined(headers).and_then(|token| Authorization::bearer(&token).ok()) {
        headers.typed_insert(bearer);
    }
}

fn joined(headers: &HeaderMap) -> Option<String> {
    let cookies: Cookie = headers.typed_get()?;
    let mut token = cookies.get(&name_of(headers, 0))?.to_owned();
    let mut parts = 1;
    while token.len() == parts * COOKIE_BYTES_MAX {
        token.push_str(cookies.get(&name_of(headers, parts)).unwrap_or_default());
        parts += 1;
    }
    Some(token)
}

fn name_of(headers: &HeaderMap, part: usize) -> String {
    let name = match foreign_page(headers) {
        Some(origin) => format!("{NAME}_{}", to_hex(&digest(&SHA256, origin.as_bytes()).as_ref()[..12])),
        None => NAME.to_owned(),
    };
    if part == 0 { name } else { format!("{name}_{part}") }
}

/// Lets the browser keep the token that it has shown with this request.
///
/// # Errors
/// When there is none.
pub fn open(call: Call) -> Answer {
    call.query.end()?;
    remember(&call.headers, call.is_plain)
}

/// Lets the browser forget it.
///
/// # Errors
/// For fields behind the `?`.
pub fn close(call: Call) -> Answer {
    call.query.end()?;
    let token = joined(&call.headers).unwrap_or_default();
    keep(&call.headers, parts_of(&token).map(|_| ""), "; Max-Age=0")
}

fn remember(headers: &HeaderMap, is_plain: bool) -> Answer {
    let hint = "the request has no access token: send the header `authorization: Bearer TOKEN`";
    let missing = || Trouble::new(StatusCode::UNAUTHORIZED, Reason::Unauthenticated, hint);
    let token = token_of(headers).ok_or_else(missing)?;
    if !token.bytes().all(|byte| byte.is_ascii_graphic() && !b"\",;\\".contains(&byte)) {
        let hint = "the token has invalid characters: give the whole line that `ebla token create` printed";
        return Err(Trouble::new(StatusCode::UNAUTHORIZED, Reason::Unauthenticated, hint));
    }
    keep(headers, parts_of(token), if is_plain { "" } else { "; Secure" })
}

fn parts_of(token: &str) -> impl Iterator<Item = &str> {
    let part = |start: usize| token.get(start..token.len().min(start + COOKIE_BYTES_MAX));
    (0..=token.len()).step_by(COOKIE_BYTES_MAX).filter_map(part)
}

fn keep<'a>(headers: &HeaderMap, parts: impl Iterator<Item = &'a str>, more: &str) -> Answer {
    let cookies = parts.enumerate().map(|(part, text)| {
        (SET_COOKIE, format!("{}={text}; Path=/; HttpOnly; SameSite=Strict{more}", name_of(headers, part)))
    });
    Ok((StatusCode::NO_CONTENT, AppendHeaders(cookies)).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::header::COOKIE;

    #[test]
    fn a_browser_shows_the_token_that_it_keeps() {
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Bearer ebla_1"));
        let kept = remember(&headers, false).unwrap().headers()[SET_COOKIE].to_str().unwrap().to_owned();
        assert!(kept.contains("HttpOnly") && kept.contains("SameSite=Strict") && kept.contains("Secure"));
        let cookie = format!("theme=dark; {NAME}_old=0; {}", kept.split(';').next().unwrap());
        let mut headers = HeaderMap::new();
        headers.insert(COOKIE, HeaderValue::try_from(cookie).unwrap());
        show_cookie(&mut headers);
        assert_eq!(token_of(&headers), Some("ebla_1"));
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Bearer ebla_2"));
        show_cookie(&mut headers);
        assert_eq!(token_of(&headers), Some("ebla_2"), "a header counts for more");
    }

    #[test]
    fn a_long_token_takes_several_cookies() {
        for length in [3_999, 4_000, 4_001, 9_000] {
            let token = "t".repeat(length);
            let answer = keep(&HeaderMap::new(), parts_of(&token), "").unwrap();
            let mut headers = HeaderMap::new();
            for cookie in answer.headers().get_all(SET_COOKIE) {
                assert!(cookie.len() <= 4_096);
                headers.append(COOKIE, cookie.clone());
            }
            headers.append(COOKIE, HeaderValue::from_static("ebla_token_1=stale; ebla_token_3=stale"));
            show_cookie(&mut headers);
            assert_eq!(token_of(&headers), Some(&*token));
        }
    }

    #[test]
    fn clients_of_influxdb_have_a_scheme_of_their_own() {
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Token ebla_1"));
        translate_scheme(&mut headers);
        assert_eq!(token_of(&headers), Some("ebla_1"));
    }

    #[test]
    fn only_a_token_is_kept() {
        assert!(remember(&HeaderMap::new(), true).is_err());
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Bearer a;Domain=example.net"));
        assert!(remember(&headers, true).is_err());
    }
}
