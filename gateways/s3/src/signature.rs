//! What a signature must cover. `s3s` verifies only what the signer has listed. Without these checks, the holder of a
//! link for a put could add `x-amz-copy-source`.

use crate::call::{Query, text};
use crate::error::{Result, not_implemented, refusal};
use crate::limits::LINK_LIFETIME_MAX;
use crate::object::META;
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method};

pub(crate) const PAYLOAD_HASH: &str = "x-amz-content-sha256";

const VERSION_4: [&str; 6] = [
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-SignedHeaders",
    "X-Amz-Signature",
];

/// botocore repeats two signed headers in the query.
const VERSION_2: [&str; 5] = ["AWSAccessKeyId", "Expires", "Signature", "content-type", "content-md5"];

/// The SDK for JavaScript puts the checksum of an empty body into each link for a put.
const PLACEHOLDER: (&str, &str) = ("x-amz-checksum-crc32", "AAAAAA==");

/// Refuses what `s3s` must not see. Leaves only the parameters of the call in `query`.
pub(crate) fn prepare(Parts { method, headers, .. }: &mut Parts, query: &mut Query) -> Result<()> {
    check_unambiguous(headers)?;
    let is_form = |kind: &str| kind.to_ascii_lowercase().starts_with("multipart/form-data");
    if *method == Method::POST && text(headers, "content-type").is_some_and(is_form) {
        return Err(refusal!(NotImplemented, "Ebla does not serve form uploads: use a signed link for PUT"));
    }
    match (
        text(headers, "authorization"),
        query.contains_key("X-Amz-Signature"),
        query.contains_key("Signature"),
    ) {
        (None, false, false) => Err(refusal!(
            AccessDenied,
            "the request has no signature: give the client an access key and a secret key"
        )),
        (Some(authorization), false, false) => check_signed(headers, signed_names(authorization)?),
        (None, true, false) => {
            let seconds = query.get("X-Amz-Expires").and_then(|seconds| seconds.parse::<u64>().ok());
            if seconds.is_none_or(|seconds| seconds > LINK_LIFETIME_MAX.as_secs()) {
                return Err(refusal!(AccessDenied, "a link is valid for up to 7 days: sign another one"));
            }
            check_signed(headers, query.get("X-Amz-SignedHeaders").map_or("", String::as_str))?;
            move_to_headers(query, &VERSION_4, headers)
        }
        (None, false, true) => {
            // Version 2 covers all `x-amz-` headers, but never the body.
            move_to_headers(query, &VERSION_2, headers)?;
            headers
                .get(PAYLOAD_HASH)
                .map_or(Ok(()), |_| Err(not_implemented(format!("{PAYLOAD_HASH} in version 2"))))
        }
        _ => Err(refusal!(InvalidArgument, "the request has several signatures: send one")),
    }
}

/// `s3s` treats a header as absent if it is repeated or is not UTF-8.
fn check_unambiguous(headers: &HeaderMap) -> Result<()> {
    for (name, value) in headers {
        let begins = |prefix| name.as_str().starts_with(prefix);
        let is_repeated = || {
            !begins(META)
                && name != "x-amz-object-attributes"
                && name != "content-encoding"
                && headers.get_all(name).iter().nth(1).is_some()
        };
        if ["x-amz-", "content-", "if-"].into_iter().any(begins)
            && (str::from_utf8(value.as_bytes()).is_err() || is_repeated())
        {
            return Err(refusal!(InvalidArgument, "cannot read the header {name}: send it once, in UTF-8"));
        }
    }
    Ok(())
}

pub(crate) fn signed_names(authorization: &str) -> Result<&str> {
    let Some(fields) = authorization.strip_prefix("AWS4-HMAC-SHA256 ") else {
        return Err(refusal!(
            NotImplemented,
            "Ebla does not serve this kind of signature: use AWS4-HMAC-SHA256 (version 4)"
        ));
    };
    let rest = fields
        .split_once("SignedHeaders=")
        .map(|(_, rest)| rest)
        .filter(|rest| !rest.contains("SignedHeaders="));
    rest.and_then(|rest| rest.split(',').next()).ok_or_else(|| {
        refusal!(AuthorizationHeaderMalformed, "cannot read the signature: give SignedHeaders once")
    })
}

fn check_signed(headers: &HeaderMap, signed: &str) -> Result<()> {
    let must_be_signed = |name: &&str| *name == "host" || name.starts_with("x-amz-") && *name != PAYLOAD_HASH;
    match headers
        .keys()
        .map(HeaderName::as_str)
        .filter(must_be_signed)
        .find(|name| signed.split(';').all(|own| own != *name))
    {
        Some(name) => Err(refusal!(
            AccessDenied,
            "the signature does not cover the header {name}: sign it, or leave it out"
        )),
        None => Ok(()),
    }
}

/// A link carries `x-amz-` headers as parameters.
fn move_to_headers(query: &mut Query, of_signature: &[&str], headers: &mut HeaderMap) -> Result<()> {
    query.retain(|name, value| {
        !of_signature.contains(&name.as_str()) && (name.as_str(), value.as_str()) != PLACEHOLDER
    });
    for (name, value) in query.extract_if(.., |name, _| name.to_ascii_lowercase().starts_with("x-amz-")) {
        let (Ok(header), Ok(value)) = (HeaderName::try_from(&name), HeaderValue::try_from(value)) else {
            return Err(refusal!(
                InvalidArgument,
                "the parameter {name:?} is not valid as a header: correct it"
            ));
        };
        headers
            .try_insert(header, value)
            .map_err(|_| refusal!(InvalidArgument, "the link is too long: shorten it"))?;
    }
    Ok(())
}
