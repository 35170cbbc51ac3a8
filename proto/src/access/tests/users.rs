//! JSON Web Tokens at the gate. The clock begins at second 1.

use super::*;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ebla_kernel::meta::{Issuer, IssuerKey, PublicKey, SecretHash};
use rand::prelude::*;
use ring::signature::{Ed25519KeyPair, KeyPair as _};

const HEADER: &str = r#"{"alg":"EdDSA"}"#;
const CLAIMS: &str = r#"{"iss":"id","aud":"ebla","sub":"eu","exp":100}"#;

fn pair(key: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[key; 32]).unwrap()
}

fn app(keys: &[u8]) -> AccessToken {
    let public = |key| PublicKey::Ed25519(Bytes::copy_from_slice(pair(key).public_key().as_ref()));
    let keys = keys.iter().map(|key| IssuerKey { id: Some(key.to_string()), public: public(*key) }).collect();
    let issuer = Some(Issuer { name: "id".to_owned(), audience: "ebla".to_owned(), keys, jwks_url: None });
    AccessToken { issuer, secret: Some(SecretHash::UNMATCHED), ..token(1, "read orders/{sub}/").0 }
}

fn place() -> Place {
    let place = Place::new(Mode::Required);
    place.take(&[app(&[1, 2])]);
    place
}

fn sign(key: u8, header: &str, claims: &str) -> String {
    let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
    format!("{signed}.{}", BASE64.encode(pair(key).sign(signed.as_bytes())))
}

/// The usual JWT, with one text replaced before it is signed.
fn with(old: &str, new: &str) -> String {
    sign(1, &HEADER.replace(old, new), &CLAIMS.replace(old, new))
}

#[tokio::test]
async fn a_user_has_only_its_own_rows() {
    let place = place();
    for jwt in [
        sign(2, r#"{"alg":"Ed25519","kid":"2","typ":"at+JWT"}"#, CLAIMS),
        with(r#""ebla""#, r#"["other","ebla"]"#),
        with("100", r#"1.5,"nbf":2"#),
        with("100", "1e300"),
        with("aud", "client_id"),
        with("aud", "azp"),
    ] {
        assert_eq!(place.reason(GET, Some(&jwt)).await, None);
        assert_eq!(place.reason(CREATE_TOKEN, Some(&jwt)).await, Some(Reason::PermissionDenied));
    }
    for subject in ["e", "*", " eu", "a,eu", r"e\\x75", "{sub}", "ä|eu"] {
        assert_eq!(place.reason(GET, Some(&with("eu", subject))).await, Some(Reason::PermissionDenied));
    }
    assert_eq!(place.audit(1).await[0]["identity"], "token-of-1 (eu)");
}

#[tokio::test]
async fn a_refusal_says_why() {
    let place = place();
    for (jwt, why) in [
        (sign(3, HEADER, CLAIMS), "signature is invalid"),
        (sign(1, "[]", CLAIMS), "malformed"),
        (with("}", "}{}"), "malformed"),
        (with("100", r#"100,"s\u0075b":"eu""#), "duplicate"),
        (with("EdDSA", "none"), "unsigned"),
        (with("EdDSA", "HS256"), "no key"),
        (with("{", r#"{"kid":"3","#), "no key"),
        (with("{", r#"{"crit":null,"#), "`crit`"),
        (with("{", r#"{"typ":"logout+jwt","#), "`typ`"),
        (with("id", "id/"), "issuer"),
        (with("ebla", "other"), "audience"),
        (with("ebla", r#"other","client_id":"ebla"#), "audience"),
        (with("exp", "iat"), "`exp`"),
        (with("100", r#""100""#), "`exp`"),
        (with("100", "1"), "expired"),
        (with("100", "-100"), "expired"),
        (with("{", r#"{"nbf":99,"#), "`nbf`"),
        (with("eu", ""), "`sub`"),
        (with("eu", "eu/1"), "`sub`"),
        (with("eu", r"eu\u0085"), "`sub`"),
        (with("eu", &"e".repeat(10_000)), "too long"),
    ] {
        let message = place.message(&jwt).await;
        assert!(message.contains(why), "{why}: {message}");
    }
}

#[tokio::test]
async fn each_idle_stream_ends_for_its_own_reason() {
    let place = place();
    let watch = async |jwt: String| tokio::spawn(end_of(place.call(WATCH, Some(&jwt)).await.unwrap()));
    let short = watch(with("100", "1.05")).await;
    let (first, second) = (watch(sign(1, HEADER, CLAIMS)).await, watch(sign(2, HEADER, CLAIMS)).await);
    tokio::task::yield_now().await;
    place.now_ms.store(1_050, Ordering::Relaxed);
    assert!(short.await.unwrap().message().contains("expired"));
    assert!(place.message(&with("100", "1.05")).await.contains("expired"));
    place.take(&[app(&[2])]);
    assert!(first.await.unwrap().message().contains("no key"));
    place.take(&[]);
    assert!(second.await.unwrap().message().contains("revoked"));
}

#[tokio::test]
async fn limits_count_for_each_user_across_its_jwts() {
    let place = place();
    let reason = async |jwt: String| place.reason(LIST_TABLES, Some(&jwt)).await;
    let limits = TokenLimits { requests_per_s: 1, ..TokenLimits::default() };
    for (expiry, expected) in [("101", None), ("102", Some(Reason::RateLimited))] {
        place.take(&[AccessToken { limits, ..app(&[1]) }]);
        assert_eq!(reason(with("100", expiry)).await, expected);
    }
    assert_eq!(reason(with("eu", "us")).await, None);
}

#[tokio::test]
async fn random_damage_is_refused_and_causes_no_panic() {
    let (place, mut random, jwt) = (place(), StdRng::seed_from_u64(1), sign(1, HEADER, CLAIMS));
    let mut damage = |text: &str| {
        let mut bytes = text.as_bytes().to_vec();
        bytes[random.random_range(..text.len())] = random.random_range(b'!'..=b'~');
        String::from_utf8(bytes).unwrap()
    };
    for _ in 0..1_000 {
        let damaged = damage(&jwt);
        assert_eq!(place.reason(GET, Some(&damaged)).await.is_none(), damaged == jwt, "{damaged}");
        place.reason(GET, Some(&sign(1, HEADER, &damage(CLAIMS)))).await;
    }
}
