//! Headers that change the meaning of a request. Every request passes [`admit`] before its handler runs, so a
//! handler gets the whole, verified and decompressed body, and no condition that it does not evaluate.
//!
//! A new route needs no entry here. The lists of exceptions name the routes that do more themselves. A route takes
//! `Idempotency-Key` only if it declares that parameter.

use super::body::{Capacity, Taken, gunzip};
use super::digest::Digests;
use super::limits::DIGEST_BODY_BYTES_MAX;
use super::trouble::Trouble;
use super::writes::IDEMPOTENCY_KEY;
use crate::operations::{Handler, Route, Target};
use axum::body::Body;
use axum::http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, EXPECT, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE,
    TRANSFER_ENCODING,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use ebla_client::Reason;

/// Headers that make the body a part of a value (RFC 9110, 14.5).
const PARTIAL: [&str; 3] = ["content-range", "upload-offset", "x-update-range"];

/// Headers with which some frameworks replace the method.
const OVERRIDES: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];

/// The ids of routes that only read, although their method is `POST`. A repetition does no harm.
const READS: [&str; 2] = ["search", "remoteRead"];

/// Whether the handler evaluates the conditions of a write.
fn evaluates_conditions(target: &Target) -> bool {
    matches!(target, Target::Http(Handler::SetRow(_) | Handler::DeleteRow(_) | Handler::AddToRow(_)))
        || matches!(target, Target::Http(Handler::PutFile(_) | Handler::DeleteFile(_)))
}

/// The content coding that the handler decodes, because its protocol has rules for that.
fn own_coding(target: &Target) -> Option<&'static str> {
    let is_prometheus = matches!(target, Target::Http(Handler::RemoteWrite | Handler::RemoteRead));
    is_prometheus
        .then_some("snappy")
        .or(matches!(target, Target::Http(Handler::WriteLines)).then_some("gzip"))
}

/// Applies the headers of a request. Returns the body for the handler, and the memory that a verified body
/// takes.
///
/// # Errors
/// For a header that the route cannot honour, and for a body that does not match its digest.
pub async fn admit(
    (method, route): (&Method, &Route),
    headers: &HeaderMap,
    body: Body,
    capacity: &Capacity,
) -> Result<(Body, Option<Taken>), Trouble> {
    check_framing(method, headers)?;
    if method.is_safe() {
        return Ok((body, None));
    }
    if let Some(name) = PARTIAL.into_iter().find(|name| headers.contains_key(*name)) {
        let hint = format!("partial writes are not supported: send the whole body, without {name}");
        return Err(Trouble::bad_request(hint));
    }
    check_idempotency(route, headers)?;
    if !evaluates_conditions(&route.target) {
        refuse_conditions(method, headers)?;
    }
    if method == Method::DELETE {
        return Ok((body, None));
    }
    let own = own_coding(&route.target);
    let is_gzip = is_encoded(headers, own.unwrap_or("gzip"))? && own.is_none();
    let (body, verified) = match Digests::of(headers)? {
        None => (body, None),
        // Nothing is written before the digest is checked. It covers the bytes as they were sent.
        Some(digests) => {
            let taken = capacity.take(body, DIGEST_BODY_BYTES_MAX).await?;
            let bytes = taken.bytes.clone();
            let verifying = tokio::task::spawn_blocking(move || digests.verify(&bytes));
            verifying.await.map_err(anyhow::Error::from)??;
            (Body::from(taken.bytes.clone()), Some(taken))
        }
    };
    Ok((if is_gzip { gunzip(body) } else { body }, verified))
}

/// The members of a header that is a list, from all of its lines, in lower case.
fn members(headers: &HeaderMap, name: &str) -> Vec<String> {
    let lines = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let members = lines.map(|member| String::from_utf8_lossy(member.trim_ascii()).to_ascii_lowercase());
    members.filter(|member| !member.is_empty()).collect()
}

fn refusal(status: StatusCode, hint: String) -> Trouble {
    Trouble::new(status, Reason::BadRequest, hint)
}

/// Checks the headers that apply to every method.
fn check_framing(method: &Method, headers: &HeaderMap) -> Result<(), Trouble> {
    // `hyper` removes a last `chunked`, and passes on what any other coding has made (RFC 9112, 6.1).
    let codings = members(headers, TRANSFER_ENCODING.as_str());
    if codings.len() > 1 {
        let hint = format!(
            "the transfer coding {:?} is not supported: send only chunked, and compress with \
             Content-Encoding: gzip",
            codings.join(", ")
        );
        return Err(refusal(StatusCode::NOT_IMPLEMENTED, hint));
    }
    if let Some(other) = members(headers, EXPECT.as_str()).iter().find(|member| *member != "100-continue") {
        let hint = format!("the expectation {other:?} is not supported: send only 100-continue");
        return Err(refusal(StatusCode::EXPECTATION_FAILED, hint));
    }
    let is_other = |named: &String| !named.eq_ignore_ascii_case(method.as_str());
    if let Some(name) = OVERRIDES.into_iter().find(|name| members(headers, name).iter().any(is_other)) {
        return Err(Trouble::bad_request(format!("{name} is not supported: send the method itself")));
    }
    if let Some(name) = members(headers, "trailer").iter().find(|name| Digests::is_header(name)) {
        return Err(Trouble::bad_request(format!("trailers are not read: send {name} as a header")));
    }
    Ok(())
}

/// Refuses `Idempotency-Key` where a repeated request would run again.
fn check_idempotency(route: &Route, headers: &HeaderMap) -> Result<(), Trouble> {
    let is_declared =
        || route.parameters.iter().any(|known| known.name.eq_ignore_ascii_case(IDEMPOTENCY_KEY));
    if !headers.contains_key(IDEMPOTENCY_KEY) || is_declared() || READS.contains(&route.id) {
        return Ok(());
    }
    Err(Trouble::bad_request(format!(
        "{} {} does not support Idempotency-Key, and nothing was changed: leave the header out, and check the outcome \
         before you repeat the request",
        route.method, route.path
    )))
}

/// Refuses a conditional write to an address that has no version.
fn refuse_conditions(method: &Method, headers: &HeaderMap) -> Result<(), Trouble> {
    let mut names = vec![IF_NONE_MATCH, IF_UNMODIFIED_SINCE];
    // `If-Match: *` holds for anything that can be deleted. For anything else the answer is 404.
    if method != Method::DELETE || members(headers, IF_MATCH.as_str()) != ["*"] {
        names.push(IF_MATCH);
    }
    let Some(name) = names.into_iter().find(|name| headers.contains_key(name)) else { return Ok(()) };
    let hint = format!(
        "this resource has no version to compare with {name}, and nothing was changed: leave the header out; \
         in a batch, give an operation the field \"if\""
    );
    Err(Trouble::new(StatusCode::PRECONDITION_FAILED, Reason::ConditionFailed, hint))
}

/// Whether the body has the content coding `supported`.
///
/// # Errors
/// 415 when it has another one, or several (RFC 9110, 8.4).
fn is_encoded(headers: &HeaderMap, supported: &'static str) -> Result<bool, Trouble> {
    let mut codings = members(headers, CONTENT_ENCODING.as_str());
    codings.retain(|coding| coding != "identity");
    match &codings[..] {
        [] => Ok(false),
        [coding] if coding == supported || (coding == "x-gzip" && supported == "gzip") => Ok(true),
        _ => {
            let hint = format!("the body has the encoding {:?}: send {supported}", codings.join(", "));
            let refused = refusal(StatusCode::UNSUPPORTED_MEDIA_TYPE, hint);
            Err(refused.with_header(ACCEPT_ENCODING, HeaderValue::from_static(supported)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::ROUTES;
    use axum::http::HeaderName;

    /// The status with which a route refuses these headers; 0 if it admits them.
    async fn status(route: &Route, lines: &[(&'static str, &'static str)]) -> u16 {
        let line = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        let (method, headers): (Method, _) =
            (route.method.parse().unwrap(), lines.iter().map(line).collect());
        let capacity = Capacity::default();
        let admitted = admit((&method, route), &headers, Body::from("x"), &capacity).await;
        admitted.map_or_else(|trouble| trouble.status().as_u16(), |_| 0)
    }

    #[tokio::test]
    async fn every_route_refuses_what_it_cannot_honour() {
        for route in ROUTES.iter() {
            let (writes, has_body) = (route.method != "GET", ["PUT", "POST"].contains(&route.method));
            let has_no_version =
                writes && !route.path.contains("/rows/{key}") && !route.path.contains("/files/");
            let may_be_repeated = "setRow deleteRow addToRow write commit appendMessage putFile deleteFile graphql \
                                   search remoteRead";
            let runs_again = writes && may_be_repeated.split(' ').all(|id| id != route.id);
            let cases: [(&[_], _, _); 14] = [
                (&[("idempotency-key", "order 12")], runs_again, 400),
                (&[("content-encoding", "identity"), ("transfer-encoding", "chunked")], false, 0),
                (&[("transfer-encoding", "gzip"), ("transfer-encoding", "chunked")], true, 501),
                (&[("expect", "202-accepted")], true, 417),
                (&[("x-http-method-override", "PATCH")], true, 400),
                (&[("trailer", "Content-Digest")], true, 400),
                (&[("content-range", "bytes 6-9/10")], writes, 400),
                (&[("content-encoding", "br")], has_body, 415),
                (&[("content-encoding", "gzip"), ("content-encoding", "gzip")], has_body, 415),
                (&[("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")], has_body, 400),
                (&[("if-match", "\"5\"")], has_no_version, 412),
                (&[("if-match", "*")], has_no_version && has_body, 412),
                (&[("if-none-match", "*")], has_no_version, 412),
                (&[("if-unmodified-since", "Sat, 01 Jan 2000 00:00:00 GMT")], has_no_version, 412),
            ];
            for (lines, is_refused, refusal) in cases {
                let expected = if is_refused { refusal } else { 0 };
                assert_eq!(status(route, lines).await, expected, "{} {lines:?}", route.id);
            }
        }
    }
}
