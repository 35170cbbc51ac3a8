//! Flags about the shape of a table: what its rows mean.

use crate::parse;
use clap::{Args, ValueEnum};
use std::time::Duration;

/// Flags of `ebla table create`.
#[derive(Args, Clone, Debug)]
pub struct ShapeFlags {
    /// Data model of the table
    #[arg(long, value_enum, default_value_t = Shape::Rows, value_name = "SHAPE")]
    pub shape: Shape,
    /// Number of lanes (partitions) per topic of a log table, 1 to 1,024; default: 64
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub lanes: Option<u32>,
    /// Retention period of log messages or time series points, such as 90d; default: forever
    #[arg(long, value_parser = parse::interval, value_name = "TIME")]
    pub keep: Option<parse::Interval>,
    /// Size limit per lane (partition) of a log table, such as 1GiB; default: no limit
    #[arg(long, value_parser = parse::lane_bytes, value_name = "BYTES")]
    pub keep_lane: Option<u64>,
    /// How long a replaced copy of a crdt table may still rejoin and contribute its unreplicated writes;
    /// default: 30d
    #[arg(long, value_parser = parse::duration, value_name = "TIME")]
    pub rejoin_within: Option<Duration>,
    /// Place each copy of a crdt table in a different zone; the cluster waits for an offline copy to return
    #[arg(long, value_enum, value_name = "zone")]
    pub spread: Option<Spread>,
    /// Preferred zone for the table's leaders; applies while a copy there is in sync
    #[arg(long, value_name = "ZONE")]
    pub leader_zone: Option<String>,
}

/// Flags of `ebla table set`.
#[derive(Args, Clone, Debug)]
pub struct PlaceFlags {
    /// Size limit per lane (partition) of a log table, such as 1GiB; `off`: no limit
    #[arg(long, value_parser = parse::lane_bytes, value_name = "BYTES")]
    pub keep_lane: Option<u64>,
    /// Preferred zone for the table's leaders; applies while a copy there is in sync. '': no preference
    #[arg(long, value_name = "ZONE")]
    pub leader_zone: Option<String>,
    /// The shape of a table cannot be changed
    #[arg(long, hide = true, value_parser = parse::other_shape)]
    pub shape: Option<String>,
}

/// What no two copies of a tablet share.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Spread {
    /// One copy per zone.
    Zone,
}

/// What the rows of a table mean.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Shape {
    /// Key-value rows in key order.
    Rows,
    /// A message log with topics and consumer groups.
    Log,
    /// Time series.
    Series,
    /// Key-value rows; every copy accepts writes (multi-leader).
    Crdt,
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;
    use clap::Parser as _;

    #[test]
    fn a_table_keeps_its_shape_and_may_change_its_zone() {
        let set = |flags: [&str; 2]| {
            let line = [&["ebla", "table", "set", "t"][..], &flags].concat();
            Cli::try_parse_from(line).map_err(|error| error.to_string())
        };
        assert!(set(["--leader-zone", "west"]).is_ok() && set(["--keep-lane", "off"]).is_ok());
        let refused = set(["--shape", "rows"]).unwrap_err();
        assert!(refused.contains("create another table"), "{refused}");
    }
}
