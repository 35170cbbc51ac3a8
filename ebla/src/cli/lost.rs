//! Commands and flags of `ebla lost`.

use super::Wait;
use crate::parse;
use clap::{Args, Subcommand};
use ebla_client::LostPlace;

#[derive(Subcommand, Debug)]
pub enum Lost {
    /// List the lost-write records of all servers, and the servers whose records are still missing
    List(ListLost),
    /// Show the rows of one record
    Show(LostRecord),
    /// Replay the writes of one record, except for rows that have newer versions
    Replay(ReplayLost),
    /// Delete one record permanently
    Discard(DiscardLost),
}

#[derive(Args, Debug)]
pub struct ListLost {
    /// Only records of this table
    #[arg(long, value_name = "NAME")]
    pub table: Option<String>,
    /// Maximum number of records
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub limit: Option<u32>,
    /// Only records after this one
    #[arg(long, value_parser = parse::lost_place, value_name = "SERVER/ID")]
    pub after: Option<LostPlace>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct LostRecord {
    /// Server that holds the record: its id, such as 3 or s3, or its HOST:PORT. `show` and `replay` also
    /// accept the record id alone, if only one server has that id
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    /// Id of the record on that server
    pub id: Option<u64>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ReplayLost {
    #[command(flatten)]
    pub record: LostRecord,
    /// Also overwrite newer versions
    #[arg(long)]
    pub force: bool,
}

#[derive(Args, Debug)]
pub struct DiscardLost {
    #[command(flatten)]
    pub record: LostRecord,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}
