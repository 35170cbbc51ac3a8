//! Flags of `ebla schema`, `ebla sql` and `ebla worker`.

use super::keys::MasterKeys;
use super::{Advertised, AuthMode, Wait, Web};
use crate::operations::migration::Migrate;
use crate::operations::schema::{DropSchema, InferSchema, SetSchema, ShowSchema};
use crate::parse;
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Schema {
    /// Set or change the schema of a table, and check its rows
    Set {
        #[command(flatten)]
        schema: SetSchema,
        #[command(flatten)]
        files: ProtoFiles,
    },
    /// Fill a new table with converted rows while the present one serves
    Migrate {
        #[command(flatten)]
        migration: Migrate,
        #[command(flatten)]
        files: ProtoFiles,
    },
    /// Show the schema of a table
    Show(ShowSchema),
    /// Propose columns from a sample of a table's JSON values
    Infer(InferSchema),
    /// Remove the schema of a table; its rows stay
    Drop(DropSchema),
}

/// Only a command reads files, so HTTP does not share these flags.
#[derive(Args, Debug)]
pub struct ProtoFiles {
    /// A .proto file that declares the message
    #[arg(long, group = "values", requires = "message", value_name = "FILE")]
    pub proto: Option<PathBuf>,
    /// Directory of imported files; may be repeated; default: that of --proto
    #[arg(long, requires = "proto", value_name = "DIR")]
    pub include: Vec<PathBuf>,
    /// A descriptor set that declares the message, as `protoc --include_imports -o FILE` writes it
    #[arg(long, group = "values", requires = "message", value_name = "FILE")]
    pub descriptor_set: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub struct Sql {
    /// Statements, separated by semicolons; default: a shell, or standard input if that is no terminal
    pub statement: Option<String>,
    /// Read the statements from this file; `-`: standard input
    #[arg(long, conflicts_with = "statement", value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Value of $1; repeat it for $2 and so on
    #[arg(long, allow_hyphen_values = true, value_name = "VALUE")]
    pub param: Vec<String>,
    /// Read as of a timestamp, a time, or a duration ago such as -5m
    #[arg(long, allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub at: Option<parse::At>,
    /// Return one page of at most so many rows, up to 10000
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub page_size: Option<u32>,
    /// Continue with the page token that the previous page printed
    #[arg(long, value_name = "TOKEN")]
    pub page: Option<String>,
    /// Permit a write in several batches, which is not atomic
    #[arg(long)]
    pub partial: bool,
    /// Make materialized views and search() wait for every write that was acknowledged before
    #[arg(long, conflicts_with_all = ["at", "bounded"])]
    pub fresh: bool,
    /// Read at the checkpoint of the tables' indexes, which is about a second old
    #[arg(long, conflicts_with = "at")]
    pub bounded: bool,
    /// Cancel a statement after this time
    #[arg(long, default_value = "60s", value_parser = parse::duration, value_name = "TIME")]
    pub timeout: Duration,
}

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Worker {
    #[command(subcommand)]
    pub command: Option<Workers>,
    /// Comma-separated addresses of the masters
    #[arg(long, required = true, value_delimiter = ',', value_parser = parse::address, value_name = "HOST:PORT,...")]
    pub masters: Vec<String>,
    /// Address to listen on
    #[arg(long, required = true, value_parser = parse::address, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Address to advertise to clients; default: --listen
    #[arg(long, value_name = "HOST[:PORT]")]
    pub advertise: Option<Advertised>,
    /// Directory for search indexes and temporary files
    #[arg(long, required = true, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Comma-separated kinds of work
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "sql,feeds,search",
        value_name = "WORK,..."
    )]
    pub does: Vec<Work>,
    #[command(flatten)]
    pub master_keys: MasterKeys,
    /// Zone of this worker; clients prefer workers of their own
    #[arg(long, default_value = "default")]
    pub zone: String,
    /// Memory for the joins, sorts and groups of all statements, which also sizes the write buffers of search; default: a quarter of the memory of the machine or cgroup
    #[arg(long, value_parser = parse::memory, value_name = "BYTES")]
    pub memory: Option<u64>,
    #[command(flatten)]
    pub queries: Queries,
    /// With `required`, refuse to work for a cluster that accepts callers without an access token; default: `required` with a
    /// port beyond loopback or --http-apps, otherwise `off`
    #[arg(long, env = "EBLA_AUTH", value_enum, value_name = "MODE")]
    pub auth: Option<AuthMode>,
    /// Serve HTTP on this address; default: off
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub http: Option<String>,
    #[command(flatten)]
    pub web: Web,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Work {
    /// Run statements
    Sql,
    /// Maintain indexes, materialized views and migrations
    Feeds,
    /// Keep search indexes, and answer searches
    Search,
}

#[derive(Subcommand, Debug)]
pub enum Workers {
    /// List the running workers
    List(Wait),
}

#[derive(Args, Debug)]
pub struct Queries {
    /// Serve PostgreSQL's protocol on this address; default: off, and 127.0.0.1:7432 for `ebla dev` if that is free
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub postgres: Option<String>,
    /// Default for the sessions of the Postgres port, such as `lock_timeout=5s`; may be repeated
    #[arg(long, value_parser = setting, value_name = "NAME=VALUE")]
    pub postgres_setting: Vec<(String, String)>,
    /// Without certificates, let other machines send their access tokens to the Postgres port in plaintext
    #[arg(long)]
    pub postgres_plaintext: bool,
    /// Memory for the joins, sorts and groups of one statement; default: a quarter of the worker's
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub query_memory: Option<u64>,
}

/// As in `postgres -c`, a dash in the name stands for an underscore.
fn setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE, such as lock_timeout=5s")?;
    Ok((name.replace('-', "_"), value.to_owned()))
}
