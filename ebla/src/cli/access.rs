//! Commands and flags about access: `ebla token`, `ebla audit`, and whether servers ask for tokens.

use super::Wait;
use crate::parse;
use clap::{Args, Subcommand, ValueEnum};
use ebla_proto::access::LOBBY_PLACES_DEFAULT;
use std::time::Duration;

/// How a server treats its callers.
#[derive(Args, Clone, Copy, Default, Debug)]
pub struct Auth {
    /// Whether clients must authenticate with an access token; default: `required` with `dev --secure` or if
    /// the data directory or the masters require tokens, otherwise `off`
    #[arg(long, value_enum, value_name = "MODE")]
    pub auth: Option<AuthMode>,
    /// Include row keys in the audit log
    #[arg(long)]
    pub audit_keys: bool,
    /// Maximum number of unauthenticated connections; above it, the oldest one is closed
    #[arg(long, default_value_t = LOBBY_PLACES_DEFAULT, value_name = "N")]
    pub unauthenticated_connections: usize,
}

/// Whether a server asks for tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum AuthMode {
    /// Allow every request.
    Off,
    /// Allow every request, and log those that `required` would deny.
    Optional,
    /// Deny requests without a token that allows them.
    Required,
}

#[derive(Subcommand, Debug)]
pub enum Token {
    /// Create a token and print its secret once, or grant permissions to a client certificate
    Create(CreateToken),
    /// List all tokens
    List(Wait),
    /// Describe one token
    Describe(TokenName),
    /// Revoke a token: servers reject it and close its streams
    Revoke(TokenName),
    /// Generate a new secret for a token and print it
    Rotate(RotateToken),
    /// Change a token's rate and connection limits; its secret stays the same
    Limit(LimitToken),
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
    /// Name of the token: who or what uses it
    pub name: String,
    /// Permission to grant, such as 'read,write orders' or 'read customers/eu/'; may be repeated
    #[arg(long, group = "rights", value_parser = parse::right, value_name = "RIGHT")]
    pub allow: Vec<String>,
    /// Grant all permissions
    #[arg(long, group = "rights")]
    pub admin: bool,
    /// Create no secret: grant the permissions to the client certificate with this name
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
    /// Grace period in which the old secret is still accepted; 0s: none
    #[arg(long, default_value = "1h", value_parser = parse::age, value_name = "DURATION")]
    pub keep: Duration,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Subcommand, Debug)]
pub enum Audit {
    /// Show the latest audit log entries of all servers
    Tail(TailAudit),
}

#[derive(Args, Debug)]
pub struct TailAudit {
    /// Number of recent entries to show
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(..=10_000), value_name = "N")]
    pub lines: u32,
    /// Keep printing new entries until interrupted
    #[arg(long)]
    pub follow: bool,
    #[command(flatten)]
    pub wait: Wait,
}
