//! Commands and flags about access: `ebla token`, `ebla audit`, and whether servers ask for tokens.

use super::Wait;
use crate::parse;
use clap::{Args, Subcommand, ValueEnum};
use ebla_proto::access::LOBBY_PLACES_DEFAULT;
use std::time::Duration;

/// How a server treats its callers.
#[derive(Args, Clone, Copy, Default, Debug)]
pub struct Auth {
    /// Whether callers must show an access token; default: `required` if the data directory or the masters
    /// require tokens, and with `dev --secure`; else `off`
    #[arg(long, value_enum, value_name = "MODE")]
    pub auth: Option<AuthMode>,
    /// Write the keys of rows into the audit log, too
    #[arg(long)]
    pub audit_keys: bool,
    /// Connections at once that have made no allowed call yet; above it the oldest of them is closed
    #[arg(long, default_value_t = LOBBY_PLACES_DEFAULT, value_name = "N")]
    pub unauthenticated_connections: usize,
}

/// Whether a server asks for tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum AuthMode {
    /// Allow every call.
    Off,
    /// Allow every call, and log those that `required` would refuse.
    Optional,
    /// Refuse calls that their token does not allow.
    Required,
}

#[derive(Subcommand, Debug)]
pub enum Token {
    /// Create a token and print its secret, which is never shown again; or one for a certificate
    Create(CreateToken),
    /// List all tokens
    List(Wait),
    /// Describe one token
    Describe(TokenName),
    /// Revoke a token: servers refuse it and end its streams
    Revoke(TokenName),
    /// Give a token a new secret and print it
    Rotate(RotateToken),
    /// Change how much servers take from the holder of a token; its secret stays
    Limit(LimitToken),
}

/// How much one server takes from the holder of a token.
#[derive(Args, Clone, Copy, Debug)]
pub struct TokenLimits {
    /// Requests per second at each server, or `none` for no limit
    #[arg(long, value_parser = parse::limit, value_name = "N")]
    pub requests_per_second: Option<parse::Limit>,
    /// Bytes of requests and answers per second at each server, such as 10MiB, or `none`
    #[arg(long, value_parser = parse::limit_of_bytes, value_name = "BYTES")]
    pub bytes_per_second: Option<parse::Limit>,
    /// Connections to each server at the same time, or `none`
    #[arg(long, value_parser = parse::limit, value_name = "N")]
    pub connections: Option<parse::Limit>,
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("rights").required(true))]
pub struct CreateToken {
    /// Name of the token: who or what uses it
    pub name: String,
    /// Right, such as 'read,write orders' or 'read customers/eu/'; may be repeated
    #[arg(long, group = "rights", value_parser = parse::right, value_name = "RIGHT")]
    pub allow: Vec<String>,
    /// Allow everything
    #[arg(long, group = "rights")]
    pub admin: bool,
    /// Give it no secret: the holder of a client certificate with this name has these rights
    #[arg(long)]
    pub certificate: bool,
    /// How long the token is valid, such as 90d; default: until it is revoked
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub expires: Option<Duration>,
    #[command(flatten)]
    pub limits: TokenLimits,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("changed_limits")
    .required(true)
    .multiple(true)
    .args(["requests_per_second", "bytes_per_second", "connections"]))]
pub struct LimitToken {
    /// Name of the token
    pub name: String,
    #[command(flatten)]
    pub limits: TokenLimits,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct TokenName {
    /// Name of the token
    pub name: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct RotateToken {
    /// Name of the token
    pub name: String,
    /// How long the present secret is still accepted; 0s: no longer
    #[arg(long, default_value = "1h", value_parser = parse::age, value_name = "DURATION")]
    pub keep: Duration,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Subcommand, Debug)]
pub enum Audit {
    /// Show the latest administrative calls and refusals of all servers
    Tail(TailAudit),
}

#[derive(Args, Debug)]
pub struct TailAudit {
    /// Number of lines to begin with
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(..=10_000), value_name = "N")]
    pub lines: u32,
    /// Continue with new lines until interrupted
    #[arg(long)]
    pub follow: bool,
    #[command(flatten)]
    pub wait: Wait,
}
