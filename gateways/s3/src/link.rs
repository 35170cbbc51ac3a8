//! Signed links: signature version 4 in the query.

use crate::host::{Host, Hosts, PATH_STYLE};
use crate::limits::LINK_LIFETIME_MAX;
use crate::object::REGION;
use crate::xml::date;
use ebla_client::{Error, Reason};
use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use std::time::Duration;

/// The characters that S3 encodes in a parameter and in a path.
pub(crate) const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
pub(crate) const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// An address with which anybody can use `method` on one file until it expires. No server is asked.
///
/// # Errors
/// `BAD_REQUEST` for a bad endpoint, bucket or path, and unless `expires` is between 1 second and 7 days.
pub fn signed_link(
    endpoint: &str,
    method: &str,
    (bucket, path): (&str, &str),
    (access_key, secret): (&str, &str),
    expires: Duration,
) -> Result<String, Error> {
    let bad = |hint: &str| Error::new(Reason::BadRequest, hint);
    ebla_files::check_path(path)?;
    ebla_kernel::meta::check_table_name(bucket).map_err(|error| bad(&error.to_string()))?;
    if expires.as_secs() == 0 || expires > LINK_LIFETIME_MAX {
        return Err(bad("a link is valid for 1 second to 7 days: choose a time between them"));
    }
    let (scheme, host) = origin(endpoint)
        .ok_or_else(|| bad("give the S3 port as http://HOST:PORT or https://HOST:PORT, without a path"))?;
    // A browser would resolve `.` and `..`. It leaves encoded slashes alone, and the signature is the same.
    let has_dots = path.split('/').any(|segment| matches!(segment, "." | ".."));
    let path = format!("{bucket}/{path}");
    let sent = utf8_percent_encode(&path, if has_dots { IN_QUERY } else { IN_PATH });
    let path = format!("/{}", utf8_percent_encode(&path, IN_PATH));
    let style = if Hosts::new(&[]).classify(&host) == Host::Port {
        String::new()
    } else {
        format!("&x-id={PATH_STYLE}")
    };
    let query = signed_query(
        (method, &host, &path, &style),
        (access_key, secret),
        ebla_proto::clock::wall_ms(),
        expires,
    );
    Ok(format!("{scheme}://{host}/{sent}?{query}"))
}

/// The scheme, and the `Host` that a browser sends.
fn origin(endpoint: &str) -> Option<(&'static str, String)> {
    let uri = endpoint.parse::<Uri>().ok().filter(|uri| uri.path() == "/" && uri.query().is_none())?;
    let (scheme, port) = [("http", ":80"), ("https", ":443")]
        .into_iter()
        .find(|(scheme, _)| uri.scheme_str() == Some(scheme))?;
    let host = Some(uri.authority()?.as_str()).filter(|host| !host.contains('@'))?;
    Some((scheme, host.strip_suffix(port).unwrap_or(host).to_ascii_lowercase()))
}

pub(crate) fn signed_query(
    (method, host, path, more): (&str, &str, &str, &str),
    (access_key, secret): (&str, &str),
    now_ms: u64,
    expires: Duration,
) -> String {
    let time = date(now_ms).format("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/{REGION}/s3/aws4_request", date(now_ms).format("%Y%m%d"));
    let query = format!(
        "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={}&X-Amz-Date={time}&X-Amz-Expires={}&X-Amz-SignedHeaders=host{more}",
        utf8_percent_encode(&format!("{access_key}/{scope}"), IN_QUERY),
        expires.as_secs()
    );
    let request = format!("{method}\n{path}\n{query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD");
    let signature =
        hmac::sign(&signing_key(secret, &scope), text_to_sign(&time, &scope, &request).as_bytes());
    format!("{query}&X-Amz-Signature={}", hex::encode(signature))
}

pub(crate) fn signing_key(secret: &str, scope: &str) -> hmac::Key {
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let first = key(format!("AWS4{secret}").as_bytes());
    scope.split('/').fold(first, |last, part| key(hmac::sign(&last, part.as_bytes()).as_ref()))
}

pub(crate) fn text_to_sign(time: &str, scope: &str, canonical_request: &str) -> String {
    let hash = hex::encode(digest::digest(&digest::SHA256, canonical_request.as_bytes()));
    format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}")
}
