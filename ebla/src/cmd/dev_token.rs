//! `ebla dev token`: signs a JWT without an identity provider. Its key is used once, and is never stored.

use super::{context, output};
use crate::cli::{DevToken, Global};
use crate::exit::Failure;
use anyhow::anyhow;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use ebla_client::v1;
use ebla_proto::clock::{wall_ms, whole_ms};
use ebla_proto::hex::to_hex;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use std::process::ExitCode;

const ISSUER: &str = "ebla-dev";

/// Creates an access token that accepts one new JWT, and prints that.
pub async fn run(global: &Global, args: DevToken) -> anyhow::Result<ExitCode> {
    let key = ebla_proto::access::random_secret()
        .and_then(|(seed, _)| Ed25519KeyPair::from_seed_unchecked(&seed).ok());
    let key = key.ok_or_else(|| anyhow!("the random number generator has failed: try again"))?;
    let (public, ttl_ms) = (key.public_key().as_ref(), whole_ms(args.ttl));
    let name = format!("dev-{}", to_hex(&public[..6]));
    let mut claims = claims(&args.claim)?;
    (claims["iss"], claims["aud"], claims["sub"]) = (ISSUER.into(), name.clone().into(), args.user.into());
    (claims["iat"], claims["exp"]) =
        ((wall_ms() / 1_000).into(), (wall_ms().saturating_add(ttl_ms) / 1_000).into());

    let context = context(global, args.wait).await?;
    for old in context.admin().list_tokens().await? {
        if old.issuer == ISSUER && (1..wall_ms()).contains(&old.expires_ms) {
            // Another run may be first.
            context.admin().revoke_token(&old.name).await.ok();
        }
    }
    let request =
        v1::CreateTokenRequest { name: name.clone(), rights: args.allow, ttl_ms, ..Default::default() };
    let keys = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(public) }).to_string();
    context.admin().create_jwt_token(request, ISSUER, &name, &keys).await?;

    let signed = [json!({ "alg": "EdDSA", "typ": "JWT" }), claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    let jwt = format!("{signed}.{}", BASE64.encode(key.sign(signed.as_bytes())));
    output(global).one(&json!({ "name": name, "jwt": jwt }), || jwt.clone())?;
    Ok(ExitCode::SUCCESS)
}

/// A name that is repeated gets a list.
fn claims(given: &[String]) -> Result<Value, Failure> {
    let mut claims = json!({});
    for claim in given {
        let pair = claim
            .split_once('=')
            .filter(|(name, _)| !["", "iss", "aud", "sub", "iat", "exp", "nbf"].contains(name));
        let (name, value) = pair.ok_or_else(|| {
            Failure::usage("--claim takes a claim of your own: give NAME=VALUE, such as teams=red")
        })?;
        match &mut claims[name] {
            absent @ Value::Null => *absent = value.into(),
            Value::Array(values) => values.push(value.into()),
            first => *first = json!([first.take(), value]),
        }
    }
    Ok(claims)
}
