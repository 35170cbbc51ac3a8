//! Signed links: signature version 4 in the query.

use crate::host::{Host, Hosts, PATH_STYLE};
use crate::limits::LINK_LIFETIME_MAX;
use crate::object::REGION;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation, SigningError, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use ebla_client::{Error, Reason};
use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::time::{Duration, UNIX_EPOCH};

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
    let style = (Hosts::new(&[]).classify(&host) != Host::Port).then(|| format!("x-id={PATH_STYLE}"));
    let now_ms = ebla_proto::clock::wall_ms();
    let query = signed_query((method, &host, &path, style), (access_key, secret), now_ms, expires)
        .map_err(|error| bad(&format!("cannot sign the link ({error}): check the endpoint and the path")))?;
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

/// The query of a link. `path` and the extra `parameter` are already percent-encoded.
pub(crate) fn signed_query(
    (method, host, path, parameter): (&str, &str, &str, Option<String>),
    (access_key, secret): (&str, &str),
    now_ms: u64,
    expires: Duration,
) -> Result<String, SigningError> {
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(expires);
    // Unlike other services, S3 signs the path as it is.
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    let identity = Credentials::new(access_key, secret, None, None, "ebla").into();
    let signer = SigningParams::builder()
        .identity(&identity)
        .region(REGION)
        .name("s3")
        .time(UNIX_EPOCH + Duration::from_millis(now_ms))
        .settings(settings)
        .build()
        .expect("all fields are set");
    let target = format!("{path}?{}", parameter.as_deref().unwrap_or_default());
    let request =
        SignableRequest::new(method, target, [("host", host)].into_iter(), SignableBody::UnsignedPayload)?;
    let (signed, _) = sign(request, &signer.into())?.into_parts();
    let mut query: Vec<_> = signed
        .params()
        .iter()
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, IN_QUERY)))
        .collect();
    if let Some(parameter) = parameter {
        // The signature stays last.
        query.insert(query.len() - 1, parameter);
    }
    Ok(query.join("&"))
}
