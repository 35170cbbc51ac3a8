//! Commands and flags about access: `ebla token`, `ebla audit`, and whether servers ask for tokens.

use super::Wait;
use crate::operations::dry_run::Checked;
use crate::operations::token::{CreateToken, LimitToken, RotateToken, TokenName};
use clap::{Args, Subcommand, ValueEnum};
use ebla_proto::access::LOBBY_PLACES_DEFAULT;

/// How a server treats its callers.
#[derive(Args, Clone, Copy, Default, Debug)]
pub struct Auth {
    /// Whether clients must authenticate with an access token; default: `required` with a port beyond loopback,
    /// --http-apps or `dev --secure`, or if the data directory or the masters require access tokens, otherwise `off`
    #[arg(long, env = "EBLA_AUTH", value_enum, value_name = "MODE")]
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
    /// Allow every request, and create no access tokens.
    Off,
    /// Allow every request, and log those that `required` would deny.
    Optional,
    /// Deny requests without an access token that allows them.
    Required,
}

#[derive(Subcommand, Debug)]
pub enum Token {
    /// Create an access token and print its secret once, or grant rights to a client certificate or to users' JWTs
    Create(Checked<CreateToken>),
    /// List all access tokens
    List(Wait),
    /// Describe one access token
    Describe(TokenName),
    /// Revoke an access token: servers reject it and close its streams
    Revoke(Checked<TokenName>),
    /// Generate a new secret for an access token and print it; the old one stops working
    Rotate(Checked<RotateToken>),
    /// Change an access token's rate and connection limits; its secret stays the same
    Limit(LimitToken),
    /// Replace the public keys that verify users' JSON Web Tokens
    #[command(group = clap::ArgGroup::new("keys").required(true))]
    #[command(override_usage = "ebla token set-keys [OPTIONS] <NAME> <FILE>")]
    SetKeys {
        /// Name of the access token
        name: String,
        /// JWKS or PEM file with the new keys, or a JWKS URL
        #[arg(group = "keys")]
        file: Option<String>,
        /// The same file, as in `ebla token create`
        #[arg(long, group = "keys", value_name = "FILE")]
        jwt_keys: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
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

#[derive(Subcommand, Debug)]
pub enum DevCommand {
    /// Print a JSON Web Token for a user of a running cluster, to try an application without an identity provider
    Token(DevToken),
}

#[derive(clap::Args, Debug)]
pub struct DevToken {
    /// The user: the claim `sub`
    pub user: String,
    /// Right to grant, such as 'read,write todos/{sub}/'; may be repeated
    #[arg(long, required = true, value_parser = crate::parse::right, value_name = "RIGHT")]
    pub allow: Vec<String>,
    /// Another claim, such as teams=red; repeat a name for a list
    #[arg(long, value_name = "NAME=VALUE")]
    pub claim: Vec<String>,
    /// How long it is valid
    #[arg(long, default_value = "1d", value_parser = crate::parse::duration, value_name = "DURATION")]
    pub ttl: std::time::Duration,
    #[command(flatten)]
    pub wait: Wait,
}
