//! `s3s` refuses a region with other characters than `a-z`, `0-9` and `-`, such as the `US` of s3cmd. Such a signature
//! is verified here, and replaced by one for the default region. `s3s` then makes all of its checks on the result.

use crate::LookUp;
use crate::call::{Query, decoded, parse_query, text};
use crate::error::{Result, refusal};
use crate::link::{IN_PATH, IN_QUERY};
use crate::object::REGION;
use crate::signature::{PAYLOAD_HASH, signed_names};
use hyper::http::request::Parts;
use percent_encoding::utf8_percent_encode;
use ring::{digest, hmac};
use s3s::region::Region;

const CREDENTIAL: &str = "X-Amz-Credential";
const SIGNATURE: &str = "X-Amz-Signature";

/// A signature of version 4, from a header or a link.
struct Signed {
    access_key: String,
    scope: String,
    query: Query,
    authorization: Option<String>,
}

/// Leaves every other request as it is, also one with a wrong signature.
pub(crate) async fn normalize(head: &mut Parts, credentials: &LookUp) -> Result<()> {
    let Some(signed) = Signed::for_odd_region(head) else { return Ok(()) };
    // The signature of each frame depends on that of the request.
    if text(&head.headers, PAYLOAD_HASH).is_some_and(|hash| hash.starts_with("STREAMING-AWS4-")) {
        return Err(refusal!(
            AuthorizationHeaderMalformed,
            "signed frames need a region of lowercase letters, digits and '-': use {REGION}"
        ));
    }
    if let Some(known) = credentials(signed.access_key.clone()).await? {
        signed.replace(head, &known.secret);
    }
    Ok(())
}

fn field<'a>(authorization: &'a str, name: &str) -> Option<&'a str> {
    authorization.split_once(name)?.1.split(',').next().map(str::trim)
}

impl Signed {
    fn for_odd_region(head: &Parts) -> Option<Self> {
        let query = parse_query(head.uri.query().unwrap_or_default()).ok()?;
        let authorization = text(&head.headers, "authorization");
        let credential = match authorization {
            Some(authorization) => field(authorization, "Credential=")?,
            None => query.get(CREDENTIAL)?,
        };
        let (access_key, scope) = credential.split_once('/')?;
        scope.split('/').nth(1).filter(|region| !region.is_empty() && region.parse::<Region>().is_err())?;
        let (access_key, scope) = (access_key.to_owned(), scope.to_owned());
        Some(Self { access_key, scope, query, authorization: authorization.map(str::to_owned) })
    }

    fn replace(mut self, head: &mut Parts, secret: &str) -> Option<()> {
        let signature = match &self.authorization {
            Some(authorization) => hex::decode(field(authorization, "Signature=")?).ok()?,
            None => hex::decode(self.query.remove(SIGNATURE)?).ok()?,
        };
        // Some clients sign the path as they send it.
        let encoded = utf8_percent_encode(&decoded(head.uri.path()).ok()?, IN_PATH).to_string();
        let key = signing_key(secret, &self.scope);
        let texts = [&encoded[..], head.uri.path()].map(|path| self.text(head, path));
        texts.iter().flatten().find(|text| hmac::verify(&key, text.as_bytes(), &signature).is_ok())?;

        let (date, rest) = self.scope.split_once('/')?;
        self.scope = format!("{date}/{REGION}/{}", rest.split_once('/')?.1);
        let credential = format!("{}/{}", self.access_key, self.scope);
        self.query.entry(CREDENTIAL.to_owned()).and_modify(|old| old.clone_from(&credential));
        let text = self.text(head, &encoded)?;
        let signature = hex::encode(hmac::sign(&signing_key(secret, &self.scope), text.as_bytes()));
        if let Some(authorization) = &self.authorization {
            let names = signed_names(authorization).ok()?;
            let new = format!(
                "AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature}"
            );
            head.headers.insert("authorization", new.try_into().ok()?);
        } else {
            head.uri = format!("{encoded}?{}&{SIGNATURE}={signature}", self.sorted_query()).parse().ok()?;
        }
        Some(())
    }

    /// What the signature covers.
    fn text(&self, Parts { method, headers, .. }: &Parts, path: &str) -> Option<String> {
        let parameter = |name: &str| self.query.get(name).map(String::as_str);
        let (names, time, payload) = match &self.authorization {
            Some(header) => {
                (signed_names(header).ok()?, text(headers, "x-amz-date")?, text(headers, PAYLOAD_HASH)?)
            }
            None => (parameter("X-Amz-SignedHeaders")?, parameter("X-Amz-Date")?, "UNSIGNED-PAYLOAD"),
        };
        // A name that repeats would multiply the text.
        if !names.split(';').is_sorted_by(|left, right| left < right) || names != names.to_ascii_lowercase() {
            return None;
        }
        let line = |name: &str| {
            let values = headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
            let trimmed = values.map(|value| Vec::from_iter(value.split_ascii_whitespace()).join(" "));
            format!("{name}:{}\n", Vec::from_iter(trimmed).join(","))
        };
        let lines: String = names.split(';').map(line).collect();
        let request = format!("{method}\n{path}\n{}\n{lines}\n{names}\n{payload}", self.sorted_query());
        Some(text_to_sign(time, &self.scope, &request))
    }

    fn sorted_query(&self) -> String {
        let encode = |text: &String| utf8_percent_encode(text, IN_QUERY).to_string();
        let encoded: Query = self.query.iter().map(|(name, value)| (encode(name), encode(value))).collect();
        Vec::from_iter(encoded.iter().map(|(name, value)| format!("{name}={value}"))).join("&")
    }
}

fn signing_key(secret: &str, scope: &str) -> hmac::Key {
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let first = key(format!("AWS4{secret}").as_bytes());
    scope.split('/').fold(first, |last, part| key(hmac::sign(&last, part.as_bytes()).as_ref()))
}

fn text_to_sign(time: &str, scope: &str, canonical_request: &str) -> String {
    let hash = hex::encode(digest::digest(&digest::SHA256, canonical_request.as_bytes()));
    format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}")
}
