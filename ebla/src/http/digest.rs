//! Checksums of a request body: `Content-Digest` and `Repr-Digest` (RFC 9530), and the older `Digest`
//! (RFC 3230) and `Content-MD5` (RFC 1864). Partial writes are refused, so all four cover the same bytes.

use super::trouble::Trouble;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use md5::{Digest as _, Md5};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA512, digest};

const CONTENT_MD5: &str = "content-md5";
const HEADERS: [&str; 4] = ["content-digest", "repr-digest", "digest", CONTENT_MD5];

type Hash = fn(&[u8]) -> Vec<u8>;

/// The algorithms, by their registered names.
const ALGORITHMS: [(&str, Hash); 4] = [
    ("sha-256", |bytes| digest(&SHA256, bytes).as_ref().to_vec()),
    ("sha-512", |bytes| digest(&SHA512, bytes).as_ref().to_vec()),
    ("sha", |bytes| digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref().to_vec()),
    ("md5", |bytes| Md5::digest(bytes).to_vec()),
];

/// The digests that a request declares, as far as their algorithms are supported.
#[derive(Debug)]
pub struct Digests(Vec<Declared>);

#[derive(Debug)]
struct Declared {
    header: &'static str,
    algorithm: &'static str,
    value: Vec<u8>,
}

impl Digests {
    /// Whether a header, in lower case, carries digests.
    pub fn is_header(name: &str) -> bool {
        HEADERS.contains(&name)
    }

    /// The digests of a request; none if it declares none.
    ///
    /// # Errors
    /// 400 for a malformed digest, and when no algorithm is supported.
    pub fn of(headers: &HeaderMap) -> Result<Option<Self>, Trouble> {
        let Some(first) = HEADERS.into_iter().find(|name| headers.contains_key(*name)) else {
            return Ok(None);
        };
        let mut all = Vec::new();
        for header in HEADERS {
            for line in headers.get_all(header) {
                for member in String::from_utf8_lossy(line.as_bytes()).split(',') {
                    all.extend(Declared::parse(header, member.trim())?);
                }
            }
        }
        if all.is_empty() {
            let hint =
                format!("{first} has no digest that can be checked: send sha-256, sha-512, sha or md5");
            let wanted = HeaderValue::from_static("sha-256=10, sha-512=5");
            let name = HeaderName::from_static("want-content-digest");
            return Err(Trouble::bad_request(hint).with_header(name, wanted));
        }
        Ok(Some(Self(all)))
    }

    /// Checks all of them. Each algorithm runs at most once.
    ///
    /// # Errors
    /// 400 when one does not match.
    pub fn verify(&self, body: &[u8]) -> Result<(), Trouble> {
        for (algorithm, hash) in ALGORITHMS {
            let mut actual = None;
            for Declared { header, value, .. } in self.0.iter().filter(|it| it.algorithm == algorithm) {
                let actual = actual.get_or_insert_with(|| hash(body));
                if *actual != *value {
                    return Err(Trouble::bad_request(format!(
                        "the body does not match {header}: its {algorithm} is {} in base64; nothing was \
                         changed: send the request again",
                        STANDARD.encode(actual)
                    )));
                }
            }
        }
        Ok(())
    }
}

impl Declared {
    /// Parses `sha-256=:BASE64:`, with or without the colons. None for an algorithm that is not supported.
    fn parse(header: &'static str, member: &str) -> Result<Option<Self>, Trouble> {
        let (name, text) = match header {
            CONTENT_MD5 => ("md5", member),
            _ => member.split_once('=').unwrap_or((member, "")),
        };
        let known = ALGORITHMS.into_iter().find(|(known, _)| name.trim().eq_ignore_ascii_case(known));
        let Some((algorithm, _)) = known else { return Ok(None) };
        let text = text.split(';').next().unwrap_or_default().trim().trim_matches(':');
        let value = STANDARD_NO_PAD.decode(text.trim_end_matches('=')).map_err(|_| {
            Trouble::bad_request(format!("the {algorithm} in {header} is malformed: write it in base64"))
        })?;
        Ok(Some(Self { header, algorithm, value }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Digests of `abc`.
    const SHA_256: &str = "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=";
    const MD5: &str = "kAFQmDzST7DWlj99KOF/cg==";

    fn accepts(name: &'static str, value: &[u8], body: &[u8]) -> bool {
        let value = HeaderValue::from_bytes(value).unwrap();
        let headers = HeaderMap::from_iter([(HeaderName::from_static(name), value)]);
        Digests::of(&headers).and_then(|digests| digests.unwrap().verify(body)).is_ok()
    }

    #[test]
    fn a_body_must_match_every_digest_that_can_be_checked() {
        for (name, value) in [
            ("content-md5", MD5.to_owned()),
            ("content-digest", format!("sha-256=:{SHA_256}:")),
            ("repr-digest", format!("crc32c=:AAAA:, sha-256=:{SHA_256}:;note=1")),
            ("digest", format!("MD5={MD5},SHA=qZk+NkcGgWq6PiVxeFDCbJzQ2J0=")),
        ] {
            assert!(accepts(name, value.as_bytes(), b"abc"), "{value}");
            assert!(!accepts(name, value.as_bytes(), b"abd"), "{value}");
        }
        for value in [&format!("sha-256=:{SHA_256}:, md5=:AAAA:")[..], "crc32c=:AAAA:", "sha-256", ""] {
            assert!(!accepts("content-digest", value.as_bytes(), b"abc"), "{value}");
        }
    }

    proptest! {
        #[test]
        fn garbage_is_refused(value in "(sha-256|md5|[=:,; ]|[A-Za-z0-9+/]{0,5}|ä){0,12}") {
            for name in HEADERS {
                prop_assert!(!accepts(name, value.as_bytes(), b"abc"));
            }
        }
    }
}
