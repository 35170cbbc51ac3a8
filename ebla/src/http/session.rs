//! The token of a browser. A page cannot send headers with its events and sockets, so the browser keeps the
//! token in a cookie, which no script can read and no page of another site can send.

use super::answers::Answer;
use super::api::Call;
use super::trouble::Trouble;
use axum::http::header::{AUTHORIZATION, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::IntoResponse as _;
use ebla_client::Reason;
use headers::{Authorization, Cookie, HeaderMapExt as _};

/// Name of the cookie.
const NAME: &str = "ebla_token";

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

/// Puts the token of the cookie where servers look for it, unless the request has one there.
pub fn show_cookie(headers: &mut HeaderMap) {
    if headers.contains_key(AUTHORIZATION) {
        return;
    }
    let bearer =
        headers.typed_get::<Cookie>().and_then(|cookies| Authorization::bearer(cookies.get(NAME)?).ok());
    if let Some(bearer) = bearer {
        headers.typed_insert(bearer);
    }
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
    keep("", "; Max-Age=0")
}

fn remember(headers: &HeaderMap, is_plain: bool) -> Answer {
    let hint = "the request has no access token: send the header `authorization: Bearer TOKEN`";
    let missing = || Trouble::new(StatusCode::UNAUTHORIZED, Reason::Unauthenticated, hint);
    let token = token_of(headers).ok_or_else(missing)?;
    keep(token, if is_plain { "" } else { "; Secure" })
}

fn keep(token: &str, more: &str) -> Answer {
    let cookie = format!("{NAME}={token}; Path=/; HttpOnly; SameSite=Strict{more}");
    let hint = "the token has invalid characters: give the whole line that `ebla token create` printed";
    let refused = || Trouble::new(StatusCode::UNAUTHORIZED, Reason::Unauthenticated, hint);
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\",;\\".contains(&byte);
    if !token.bytes().all(is_plain) {
        return Err(refused());
    }
    let cookie = HeaderValue::try_from(cookie).map_err(|_| refused())?;
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, cookie)]).into_response())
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
