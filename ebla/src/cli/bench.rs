//! Flags of `ebla bench`.

use super::{Ack, Wait};
use crate::parse;
use clap::{Args, ValueEnum};
use std::time::Duration;

#[derive(Args, Debug)]
pub struct Bench {
    /// Workload: a YCSB core workload, or a single operation
    #[arg(long, value_enum, ignore_case = true, default_value_t = Workload::A, value_name = "WORKLOAD")]
    pub workload: Workload,
    /// Number of rows to preload; default: 100000
    #[arg(long, value_parser = parse::number(1_u64, 1_000_000_000_000), value_name = "N")]
    pub rows: Option<u64>,
    /// Size of each value, such as 100 or 4KiB; default: 1000
    #[arg(long, value_parser = parse::value_size, value_name = "BYTES")]
    pub value_size: Option<usize>,
    /// Number of concurrent callers, each with one request in flight
    #[arg(long, default_value_t = 64, value_parser = parse::number(1_u32, 10_000), value_name = "N")]
    pub callers: u32,
    /// Number of clients that the callers are spread over, each with its own connections; at most --callers
    #[arg(long, default_value_t = 1, value_parser = parse::number(1_u32, 10_000), value_name = "N")]
    pub clients: u32,
    /// Target requests per second (open loop); latency is measured from each request's scheduled time.
    /// Default: closed loop, in which each caller waits for its previous response
    #[arg(long, value_parser = parse::number(1_u32, 1_000_000), value_name = "N")]
    pub rate: Option<u32>,
    /// Duration of the run, such as 10s or 5m
    #[arg(long, default_value = "10s", value_parser = parse::duration, value_name = "DURATION")]
    pub duration: Duration,
    /// Replication factor (copies of each tablet), 1 to 7; default: 3, or the number of tablet servers if that
    /// is lower
    // The masters name the flag of `ebla table create` when they refuse a number.
    #[arg(long, alias = "replicas", value_parser = parse::copies, value_name = "R")]
    pub copies: Option<u8>,
    /// Encrypt the values of the table, as `ebla table create --encrypt` does
    #[arg(long)]
    pub encrypt: bool,
    /// Key distribution; default: YCSB's distribution for the workload
    #[arg(long, value_enum, value_name = "DISTRIBUTION")]
    pub distribution: Option<Distribution>,
    /// Random seed for the choice of operations and keys
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub seed: u64,
    /// Do not drop the table after the run
    #[arg(long)]
    pub keep: bool,
    /// Reuse a table from an earlier `ebla bench --keep`, and do not drop it
    #[arg(long, value_parser = parse::name, value_name = "NAME")]
    pub table: Option<String>,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

/// Which calls are made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Workload {
    /// 50 % gets, 50 % sets.
    A,
    /// 95 % gets, 5 % sets.
    B,
    /// Only gets, with zipfian keys.
    C,
    /// 95 % gets of the newest rows, 5 % inserts.
    D,
    /// 95 % scans of up to 100 rows, 5 % inserts.
    E,
    /// 50 % gets, 50 % read-modify-writes.
    F,
    /// Only gets, with uniform keys.
    Get,
    /// Only sets.
    Set,
    /// Only scans of up to 100 rows.
    Scan,
}

/// How often each row is asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Distribution {
    /// Every key is equally likely.
    Uniform,
    /// A few hot keys get most requests.
    Zipfian,
}
