//! How often a process may start itself again.

use super::{Command, Dev, Tabletserver};
use clap::Args;

#[derive(Args, Clone, Copy, Debug)]
pub struct Restarts {
    /// Maximum number of automatic restarts to replace corrupt files, when other copies have all rows; 0:
    /// exit instead, and replace the files at the next start
    #[arg(long, default_value_t = 3, value_name = "N")]
    pub restarts_max: u32,
}

impl Command {
    /// How many times this process may start itself again.
    pub fn restarts_max(&self) -> u32 {
        if let Self::Dev(Dev { restarts, .. }) | Self::Tabletserver(Tabletserver { restarts, .. }) = self {
            return restarts.restarts_max;
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;
    use clap::Parser as _;

    #[test]
    fn only_tablet_servers_start_again() {
        let of = |line: &[&str]| Cli::parse_from(line).command.restarts_max();
        assert_eq!([of(&["ebla", "dev"]), of(&["ebla", "dev", "--restarts-max", "0"])], [3, 0]);
        assert_eq!(of(&["ebla", "status"]), 0);
    }
}
