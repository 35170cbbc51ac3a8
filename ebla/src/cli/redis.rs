//! `ebla redis`.

use crate::operations::flags::Wait;
use crate::operations::redis::CallRedis;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub enum Redis {
    /// Run one command on a Redis table, without a port
    Call(CallRedis),
    /// Copy the keys of a Redis server or of an RDB file into a Redis table
    Import(ImportRedis),
    /// Print the keys of a Redis table at one timestamp, as commands for `redis-cli --pipe`
    Export(ExportRedis),
}

#[derive(Args, Debug)]
pub struct ExportRedis {
    /// Name of the table
    pub table: String,
    /// Export only this database
    #[arg(long, value_name = "N")]
    pub db: Option<u8>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ImportRedis {
    /// Name of the table
    pub table: String,
    /// A running server, such as `redis://10.0.0.9:6379`, or `rediss://` for TLS; stop its writers first
    #[arg(long, value_name = "URL", required_unless_present = "file", conflicts_with = "file")]
    pub from: Option<String>,
    /// File with the password of that server
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub from_password_file: Option<PathBuf>,
    /// PEM file with the CA of that server; default: the CAs of the system
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub from_ca: Option<PathBuf>,
    /// PEM file with a client certificate for that server
    #[arg(long, value_name = "FILE", conflicts_with = "file", requires = "from_key")]
    pub from_cert: Option<PathBuf>,
    /// PEM file with the key of that certificate
    #[arg(long, value_name = "FILE", conflicts_with = "file", requires = "from_cert")]
    pub from_key: Option<PathBuf>,
    /// An RDB file, such as dump.rdb; its streams are left out
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Delete the keys of each imported database first
    #[arg(long)]
    pub replace: bool,
    /// Read the source and report, but write nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub wait: Wait,
}
