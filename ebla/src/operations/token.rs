//! Access tokens, and the cookie in which a browser keeps one.

use super::flags::Wait;
use super::holds::Keys;
use super::wire::nonzero;
use super::{Context, Handler, Route};
use crate::exit::Failure;
use crate::parse::{self, Limit};
use crate::s3_keys;
use anyhow::Context as _;
use clap::Args;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1;
use ebla_kernel::access::{Action, Grant};
use ebla_kernel::meta::SECRETS_TABLE;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::time_text;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use std::time::Duration;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/tokens", "listTokens", list)
            .about("operations", "List access tokens, as `ebla token list`"),
        Route::change("POST /v1/tokens", "createToken", create)
            .about("operations", "Create an access token, as `ebla token create`")
            .field(
                "jwt_keys",
                json!({ "description": "Public keys that verify JWTs: the text of a JWKS or PEM file, or the URL of a JWKS." }),
            )
            .secret(),
        Route::call("GET /v1/tokens/{name}", "describeToken", describe)
            .about("operations", "Describe an access token, as `ebla token describe`")
            .errors(&[409]),
        Route::change("DELETE /v1/tokens/{name}", "revokeToken", revoke)
            .about("operations", "Revoke an access token, as `ebla token revoke`"),
        Route::call("POST /v1/tokens/{name}:limit", "limitToken", limit)
            .about("operations", "Change an access token's limits, as `ebla token limit`"),
        Route::change("POST /v1/tokens/{name}:rotate", "rotateToken", rotate)
            .about("operations", "Generate a new secret for an access token, as `ebla token rotate`")
            .secret(),
        Route::call("POST /v1/tokens/{name}:set-keys", "setTokenKeys", set_keys)
            .about("operations", "Replace the keys that verify JWTs, as `ebla token set-keys`"),
        Route::call("GET /v1/session", "describeSession", session)
            .about("http", "Get the keys that the token of this request may read and write"),
        Route::http("POST /v1/session", "openSession", Handler::OpenSession)
            .about("http", "Store the access token of this request in a cookie")
            .responds(204, "The cookie is set.", &[]),
        Route::http("DELETE /v1/session", "closeSession", Handler::CloseSession)
            .about("http", "Delete the cookie with the access token")
            .responds(204, "The cookie is deleted.", &[])
            .public(),
    ]
}

async fn session(context: &Context, _: &Wait) -> anyhow::Result<Session> {
    let rights = context.client.internal().rights().await?;
    let range =
        |it: v1::GrantedRange| GrantedRange { keys: Keys::new(context, &it.from, &it.to), table: it.table };
    let ranges = |keys: Option<v1::GrantedKeys>| {
        keys.filter(|keys| !keys.everywhere).map(|keys| keys.ranges.into_iter().map(range).collect())
    };
    Ok(Session { read: ranges(rights.read), write: ranges(rights.write) })
}

/// The keys that a token may read and write. Null stands for all tables.
#[derive(Serialize, JsonSchema)]
struct Session {
    read: Option<Vec<GrantedRange>>,
    write: Option<Vec<GrantedRange>>,
}

/// Keys of a table.
#[derive(Serialize, JsonSchema)]
struct GrantedRange {
    table: String,
    #[serde(flatten)]
    keys: Keys,
}

/// `ebla token list`.
pub async fn list(context: &Context, _: &Wait) -> anyhow::Result<Vec<Token>> {
    Ok(context.admin().list_tokens().await?.into_iter().map(Token::from).collect())
}

#[derive(Args, Debug)]
pub struct TokenName {
    /// Name of the access token
    pub name: String,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla token describe`.
pub async fn describe(context: &Context, args: &TokenName) -> anyhow::Result<Token> {
    Ok(context.admin().describe_token(&args.name).await?.into())
}

/// `ebla token revoke`.
pub async fn revoke(context: &Context, args: &TokenName) -> anyhow::Result<ChangedToken> {
    let revoked = context.admin().revoke_token(&args.name).await?;
    // The secret is worthless now, so a failure to remove it does no harm.
    replace_kept_secret(context, revoked.token.as_ref(), None).await.ok();
    Ok(ChangedToken::new(revoked.token, None, revoked.unconfirmed_server_ids))
}

/// How much one server takes from the holder of a token.
#[derive(Args, Clone, Copy, Debug)]
pub struct TokenLimits {
    /// Maximum requests per second on each server, or `none` for no limit
    #[arg(long, value_parser = parse::limit, value_name = "N")]
    pub requests_per_second: Option<parse::Limit>,
    /// Maximum request and response bytes per second on each server, such as 10MiB, or `none`
    #[arg(long, value_parser = parse::limit_of_bytes, value_name = "BYTES")]
    pub bytes_per_second: Option<parse::Limit>,
    /// Maximum concurrent connections to each server, or `none`
    #[arg(long, value_parser = parse::limit, value_name = "N")]
    pub connections: Option<parse::Limit>,
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("rights").required(true))]
pub struct CreateToken {
    /// Name of the access token: who or what uses it
    pub name: String,
    /// Right to grant, such as 'read,write orders' or 'read customers/eu/'; may be repeated
    #[arg(long, group = "rights", value_parser = parse::right, value_name = "RIGHT")]
    pub allow: Vec<String>,
    /// Grant all rights
    #[arg(long, group = "rights")]
    pub admin: bool,
    /// Create no secret: grant the rights to the client certificate with this name
    #[arg(long)]
    pub certificate: bool,
    /// Make it usable at the S3 port, with its name as the access key; the cluster then keeps its secret
    #[arg(long, conflicts_with_all = ["admin", "certificate"])]
    pub s3: bool,
    /// Create no secret: accept users' JSON Web Tokens signed by a key in this JWKS or PEM file, or at this JWKS URL;
    /// {sub} or {CLAIM} in a right stands for that claim
    #[arg(long, alias = "jwks-url", value_name = "FILE", requires_all = ["issuer", "audience"])]
    #[arg(conflicts_with_all = ["admin", "certificate", "s3"])]
    pub jwt_keys: Option<String>,
    /// Required `iss` claim of the JSON Web Tokens
    #[arg(long, requires = "jwt_keys", conflicts_with_all = ["admin", "certificate", "s3"])]
    pub issuer: Option<String>,
    /// Required `aud` claim of the JSON Web Tokens
    #[arg(long, requires = "jwt_keys", conflicts_with_all = ["admin", "certificate", "s3"])]
    pub audience: Option<String>,
    /// How long the access token is valid, such as 90d; default: until it is revoked
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub expires: Option<Duration>,
    #[command(flatten)]
    pub limits: TokenLimits,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla token create`.
pub async fn create(context: &Context, args: &CreateToken) -> anyhow::Result<ChangedToken> {
    let limits = v1::TokenLimits {
        requests_per_second: args.limits.requests_per_second.map_or(0, number),
        bytes_per_second: args.limits.bytes_per_second.map_or(0, number),
        connections: args.limits.connections.map_or(0, number),
    };
    let request = v1::CreateTokenRequest {
        name: args.name.clone(),
        rights: if args.admin { vec!["admin".to_owned()] } else { args.allow.clone() },
        ttl_ms: args.expires.map_or(0, whole_ms),
        certificate: args.certificate,
        limits: Some(limits),
        provider: None,
    };
    if let (Some(issuer), Some(audience), Some(keys)) = (&args.issuer, &args.audience, &args.jwt_keys) {
        let created = context.admin().create_jwt_token(request, issuer, audience, keys).await?;
        return Ok(ChangedToken::new(created.token, None, created.unconfirmed_server_ids));
    }
    if args.s3 {
        check_for_s3(args)?;
        s3_keys::prepare(&context.client).await?;
    }
    let created = context.admin().create_token(request).await?;
    if let Some(token) = created.token.as_ref().filter(|_| args.s3) {
        let kept = s3_keys::set(&context.client, token, Some(&created.secret)).await;
        kept.context("the token exists, but its secret is not kept: revoke it, and create it again")?;
    }
    let secret = (!args.certificate).then_some(created.secret);
    Ok(ChangedToken::new(created.token, secret, created.unconfirmed_server_ids))
}

/// A kept secret must not lead to more rights than its own.
fn check_for_s3(args: &CreateToken) -> Result<(), Failure> {
    let is_mighty = |grant: Grant| {
        grant.actions().any(|action| action == Action::Admin)
            || grant.table().is_some_and(|(name, _)| name == SECRETS_TABLE)
    };
    if args.allow.iter().flat_map(|right| right.parse()).any(is_mighty) {
        return Err(Failure::usage(
            "a token for S3 cannot have `admin` or read other secrets: give it rights to buckets",
        ));
    }
    if args.name == s3_keys::ANONYMOUS {
        return Err(Failure::usage(
            "this access key stands for callers without a token: choose another name",
        ));
    }
    Ok(())
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("changed_limits")
    .required(true)
    .multiple(true)
    .args(["requests_per_second", "bytes_per_second", "connections"]))]
pub struct LimitToken {
    /// Name of the access token
    pub name: String,
    #[command(flatten)]
    pub limits: TokenLimits,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla token limit`.
pub async fn limit(context: &Context, args: &LimitToken) -> anyhow::Result<ChangedToken> {
    let request = v1::LimitTokenRequest {
        name: args.name.clone(),
        requests_per_second: args.limits.requests_per_second.map(number),
        bytes_per_second: args.limits.bytes_per_second.map(number),
        connections: args.limits.connections.map(number),
    };
    let limited = context.admin().limit_token(request).await?;
    Ok(ChangedToken::new(limited.token, None, limited.unconfirmed_server_ids))
}

/// A limit as masters know it: 0 for none.
fn number(limit: Limit) -> u64 {
    limit.0.unwrap_or(0)
}

#[derive(Args, Debug)]
pub struct SetKeys {
    /// Name of the access token
    pub name: String,
    /// The new public keys: the text of a JWKS or PEM file, or the URL of a JWKS
    #[arg(long)]
    pub jwt_keys: String,
}

/// `ebla token set-keys`.
pub async fn set_keys(context: &Context, args: &SetKeys) -> anyhow::Result<ChangedToken> {
    let changed = context.admin().set_token_keys(&args.name, &args.jwt_keys).await?;
    Ok(ChangedToken::new(changed.token, None, changed.unconfirmed_server_ids))
}

#[derive(Args, Debug)]
pub struct RotateToken {
    /// Name of the access token
    pub name: String,
    /// Grace period in which the old secret is still accepted, such as 1h
    #[arg(long, default_value = "0s", value_parser = parse::age, value_name = "DURATION")]
    pub keep: Duration,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla token rotate`.
pub async fn rotate(context: &Context, args: &RotateToken) -> anyhow::Result<ChangedToken> {
    let rotated = context.admin().rotate_token(&args.name, args.keep).await?;
    // The caller must get the new secret in any case.
    if let Err(error) = replace_kept_secret(context, rotated.token.as_ref(), Some(&rotated.secret)).await
        && error.reason() != ebla_client::Reason::Unauthenticated
    {
        tracing::warn!(%error, "cannot update the secrets of the S3 port: if the token was made with --s3, rotate it again");
    }
    Ok(ChangedToken::new(rotated.token, Some(rotated.secret), rotated.unconfirmed_server_ids))
}

async fn replace_kept_secret(
    context: &Context,
    token: Option<&v1::AccessToken>,
    secret: Option<&str>,
) -> Result<(), ebla_client::Error> {
    match token {
        Some(token) if s3_keys::has(&context.client, token).await? => {
            s3_keys::set(&context.client, token, secret).await
        }
        Some(_) | None => Ok(()),
    }
}

/// An access token, without its secret. A limit is null if there is none.
#[derive(Serialize, JsonSchema)]
pub struct Token {
    id: u64,
    pub name: String,
    pub rights: Vec<String>,
    created: String,
    expires: Option<String>,
    /// Whether it belongs to a client certificate, and so has no secret.
    certificate: bool,
    /// The end of the grace period after a rotation.
    former_secret_until: Option<String>,
    requests_per_second: Option<u64>,
    bytes_per_second: Option<u64>,
    connections: Option<u64>,
    /// The `iss` of the JWTs that it accepts in place of a secret.
    pub issuer: Option<String>,
    /// Their `aud`.
    pub audience: Option<String>,
    /// The algorithm and id of each key that verifies them.
    pub jwt_keys: Vec<String>,
    /// Where those keys are fetched.
    jwks_url: Option<String>,
}

impl From<v1::AccessToken> for Token {
    fn from(token: v1::AccessToken) -> Self {
        let limits = token.limits.unwrap_or_default();
        Self {
            id: token.id,
            name: token.name,
            rights: token.rights,
            created: time_text(token.created_ms),
            expires: nonzero(token.expires_ms).map(time_text),
            certificate: token.certificate,
            former_secret_until: nonzero(token.former_until_ms).map(time_text),
            requests_per_second: nonzero(limits.requests_per_second),
            bytes_per_second: nonzero(limits.bytes_per_second),
            connections: nonzero(limits.connections),
            issuer: Some(token.issuer).filter(|issuer| !issuer.is_empty()),
            audience: Some(token.audience).filter(|audience| !audience.is_empty()),
            jwt_keys: token.jwt_keys,
            jwks_url: Some(token.jwks_url).filter(|url| !url.is_empty()),
        }
    }
}

/// An access token after a change.
#[derive(Serialize, JsonSchema)]
pub struct ChangedToken {
    #[serde(flatten)]
    pub token: Token,
    /// The new secret after a creation or rotation. No later answer has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The servers that have not confirmed the change yet.
    pub unconfirmed_servers: Vec<u64>,
}

impl ChangedToken {
    fn new(token: Option<v1::AccessToken>, secret: Option<String>, unconfirmed_servers: Vec<u64>) -> Self {
        Self { token: token.unwrap_or_default().into(), secret, unconfirmed_servers }
    }
}
