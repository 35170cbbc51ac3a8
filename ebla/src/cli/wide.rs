//! Commands and flags for wide tables.

use super::Wait;
use crate::operations::family::{CreateFamily, DropFamily, ListFamilies, SetFamily, UndropFamily};
use crate::parse;
use clap::{Args, Subcommand};
use std::ffi::OsString;

#[derive(Subcommand, Debug)]
pub enum Family {
    /// Add a column family
    Create(CreateFamily),
    /// Change which cells a family keeps
    Set(SetFamily),
    /// Drop a family and all its cells
    Drop(DropFamily),
    /// Bring back a dropped family with its cells, within an hour or the table's retention
    Undrop(UndropFamily),
    /// List the families of a table
    List(ListFamilies),
}

/// Which cells a read gives.
#[derive(Args, Debug)]
pub struct Cells {
    /// Only this column, or all of a family without `:QUALIFIER`; may be repeated (wide tables only)
    #[arg(long, value_name = "FAMILY[:QUALIFIER]")]
    pub column: Vec<OsString>,
    /// Only the newest N cells of each column (wide tables only); default: all
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub versions: Option<u32>,
}

/// Which cell a write changes.
#[derive(Args, Debug)]
pub struct OneCell {
    /// Column to write (wide tables only)
    #[arg(long, value_name = "FAMILY:QUALIFIER")]
    pub column: Option<OsString>,
    /// Time of the cell in microseconds since 1970; default: now. `add` needs it in an aggregate family
    #[arg(long, requires = "column", value_name = "MICROS")]
    pub time_us: Option<i64>,
}

#[derive(Args, Debug)]
pub struct Bigtable {
    /// Loopback address to listen on
    #[arg(long, default_value = "127.0.0.1:8086", value_parser = parse::address, value_name = "HOST:PORT")]
    pub listen: String,
    #[command(flatten)]
    pub wait: Wait,
}
