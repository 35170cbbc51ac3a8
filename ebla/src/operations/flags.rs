//! Flags that many commands share: timeouts and the acknowledgement level.

use crate::parse;
use clap::Args;
use ebla_client::AckLevel;
use std::time::Duration;

/// How long to wait.
#[derive(Args, Clone, Copy, Debug)]
pub struct Wait {
    /// Request timeout, such as 2s or 500ms
    #[arg(
        long,
        env = TIMEOUT_VARIABLE,
        default_value = ANSWER_TIMEOUT,
        value_parser = parse::duration,
        value_name = "DURATION"
    )]
    pub timeout: Duration,
}

/// Longest wait for an answer, unless `--timeout` says otherwise.
const ANSWER_TIMEOUT: &str = "10s";

/// Replaces [`ANSWER_TIMEOUT`].
const TIMEOUT_VARIABLE: &str = "EBLA_TIMEOUT";

impl Default for Wait {
    fn default() -> Self {
        let chosen = std::env::var(TIMEOUT_VARIABLE).ok().and_then(|text| parse::duration(&text).ok());
        let default = parse::duration(ANSWER_TIMEOUT).expect("the default is a duration");
        Self { timeout: chosen.unwrap_or(default) }
    }
}

/// How a write is acknowledged.
#[derive(Args, Clone, Copy, Debug)]
pub struct Ack {
    /// Acknowledgement level of writes: leader, copies=N or in-sync (crdt tables: local or copies=N);
    /// default: the table's level, which is copies=2 with several copies unless `table create --ack` sets it
    #[arg(long, value_parser = parse::ack, value_name = "LEVEL")]
    pub ack: Option<AckLevel>,
}

/// How long to wait for a job that the cluster works at.
#[derive(Args, Clone, Copy, Default, Debug)]
pub struct Patience {
    /// How long to wait, such as 5m; default: until the job finishes. The job continues after a timeout
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}

impl Patience {
    /// How long to wait for a single answer meanwhile.
    pub fn of_an_answer(self) -> Wait {
        self.timeout.map_or_else(Wait::default, |timeout| Wait { timeout })
    }
}
