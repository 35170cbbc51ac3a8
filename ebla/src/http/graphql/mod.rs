//! `/v1/graphql`, by the GraphQL-over-HTTP specification.
//!
//! | File | What it holds |
//! |---|---|
//! | `socket.rs` | the protocol of `graphql-ws` |
//!
//! A form cannot send `application/json`, and `GET` runs no mutation. So no other site writes with a user's cookie.

mod socket;

use super::answers::Answer;
use super::api::Call;
use super::trouble::Trouble;
use super::websocket;
use super::writes::IDEMPOTENCY_KEY;
use crate::operations::{Handler, Route, Target};
use axum::body::Body;
use axum::http::header::{ACCEPT, ALLOW, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::IntoResponse as _;
use ebla_client::Reason;
use ebla_graphql::limits::REQUEST_BYTES_MAX;
use ebla_graphql::{Reply, Request, Via};
use serde_json::value::RawValue;
use serde_json::{Value, json};

const JSON: &str = "application/json";
const GRAPHQL_JSON: &str = "application/graphql-response+json";

/// Whether a request opens a socket. Its token comes in the first message.
pub fn is_socket(route: &Route, headers: &HeaderMap) -> bool {
    matches!(route.target, Target::Http(Handler::GraphqlQuery)) && websocket::key(headers).is_some()
}

/// Adds the field in which GraphQL clients look for errors.
pub fn with_errors(trouble: Trouble) -> Trouble {
    let errors = errors(&trouble);
    trouble.with_field("errors", errors)
}

fn errors(trouble: &Trouble) -> Value {
    let mut facts = trouble.object().as_object().cloned().unwrap_or_default();
    // They are places in generated SQL.
    facts.retain(|name, _| !["line", "column"].contains(&&name[..]));
    json!([{ "message": facts.shift_remove("message"), "extensions": facts }])
}

/// Runs the query in the URL, or opens a socket.
pub async fn get(mut call: Call) -> Answer {
    if websocket::key(&call.headers).is_some() {
        return socket::open(call);
    }
    let mut members = Vec::new();
    for name in ["query", "operationName", "variables", "extensions"] {
        let Some(text) = call.query.take_text(name)?.filter(|text| !text.is_empty()) else { continue };
        let json = if matches!(name, "query" | "operationName") { json!(text).to_string() } else { text };
        let malformed = |_| Trouble::bad_request(format!("`{name}` is not JSON: send an object"));
        members.push((name, RawValue::from_string(json).map_err(malformed)?.to_string()));
    }
    call.query.end()?;
    run(&call, ebla_schema::object(members).as_bytes(), Via::Get).await
}

/// Runs the request in the body.
pub async fn post(call: Call, body: Body) -> Answer {
    call.query.end()?;
    let sent = call
        .headers
        .get(CONTENT_TYPE)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default()
        .to_ascii_lowercase();
    let charset = parameter(&sent, "charset");
    if essence(&sent) != JSON || charset.is_some_and(|name| !matches!(name, "utf-8" | "utf8")) {
        let hint = "the body must be JSON in UTF-8: send Content-Type: application/json";
        return Err(Trouble::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Reason::BadRequest, hint));
    }
    let body = call.site.bodies().take(body, REQUEST_BYTES_MAX).await?;
    run(&call, &body.bytes, Via::Post(call.headers.get(IDEMPOTENCY_KEY).map(HeaderValue::as_bytes))).await
}

fn essence(media_type: &str) -> &str {
    media_type.split(';').next().unwrap_or_default().trim()
}

fn parameter<'a>(media_type: &'a str, name: &str) -> Option<&'a str> {
    media_type
        .split(';')
        .find_map(|it| Some(it.trim().strip_prefix(name)?.strip_prefix('=')?.trim_matches('"')))
}

/// The type of the response: the first of those with the highest quality.
fn negotiated(headers: &HeaderMap) -> &'static str {
    let accepted =
        headers.get_all(ACCEPT).iter().filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(','));
    let known = accepted.filter_map(|it| {
        let name = [JSON, GRAPHQL_JSON].into_iter().find(|name| essence(it).eq_ignore_ascii_case(name))?;
        Some((
            name,
            parameter(it, "q").map_or(Ok(1.0), str::parse::<f32>).ok().filter(|quality| *quality > 0.0)?,
        ))
    });
    known.min_by(|a, b| b.1.total_cmp(&a.1)).map_or(JSON, |(name, _)| name)
}

async fn run(call: &Call, request: &[u8], via: Via<'_>) -> Answer {
    let media_type = negotiated(&call.headers);
    let invalid = if media_type == JSON { StatusCode::OK } else { StatusCode::BAD_REQUEST };
    let (status, body) = match Request::parse(request)?.send(&call.client().await?, via).await {
        Ok(Reply::Data(data)) => (StatusCode::OK, format!(r#"{{"data":{data}}}"#)),
        Ok(Reply::Invalid(errors)) => (invalid, format!(r#"{{"errors":{errors}}}"#)),
        Ok(Reply::Subscription(_)) => {
            let trouble = Trouble::bad_request("a subscription needs a WebSocket: connect with graphql-ws");
            (invalid, json!({ "errors": errors(&trouble) }).to_string())
        }
        Ok(Reply::Mutation) => {
            let trouble = Trouble::new(
                StatusCode::METHOD_NOT_ALLOWED,
                Reason::BadRequest,
                "GET runs no mutation: use POST",
            );
            return Err(trouble.with_header(ALLOW, HeaderValue::from_static("POST")));
        }
        Err(error) if error.reason() == Reason::Unauthenticated => return Err(error.into()),
        Err(error) => match Trouble::from(error) {
            trouble if trouble.may_pass() => return Err(trouble),
            trouble => (StatusCode::OK, json!({ "errors": errors(&trouble), "data": null }).to_string()),
        },
    };
    Ok((status, [(CONTENT_TYPE, format!("{media_type}; charset=utf-8"))], [(VARY, "accept")], body)
        .into_response())
}
