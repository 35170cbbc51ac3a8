//! Flags and commands about the keys of encrypted tables.

use super::Wait;
use clap::Args;
use ebla_keys::KeySource;
use std::path::PathBuf;

/// Where a server finds the master keys.
#[derive(Args, Clone, Default, Debug)]
pub struct MasterKeys {
    /// File with the master keys for encrypted tables, one per line; the first one wraps the table keys
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Shell command that prints the master keys, such as a call to a KMS; an alternative to --key-file
    #[arg(long, conflicts_with = "key_file", value_name = "COMMAND")]
    pub key_command: Option<String>,
}

impl MasterKeys {
    /// The source that the flags give; none: this server has no master keys.
    pub fn source(&self) -> Option<KeySource> {
        let file = self.key_file.clone().map(KeySource::File);
        file.or_else(|| self.key_command.clone().map(KeySource::Command))
    }
}

#[derive(Args, Debug)]
pub struct DestroyKey {
    /// Name of the table
    pub name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[cfg(test)]
mod tests {
    use crate::cli::{Cli, Command};
    use clap::Parser as _;
    use ebla_keys::KeySource;

    fn source(flags: &[&str]) -> Option<Option<KeySource>> {
        let cli = Cli::try_parse_from([&["ebla", "dev"], flags].concat()).ok()?;
        let Command::Dev(dev) = cli.command else { panic!("another command") };
        Some(dev.master_keys.source())
    }

    #[test]
    fn master_keys_come_from_one_source() {
        assert_eq!(source(&[]), Some(None));
        assert_eq!(source(&["--key-file", "k"]), Some(Some(KeySource::File("k".into()))));
        assert_eq!(source(&["--key-command", "c -x"]), Some(Some(KeySource::Command("c -x".to_owned()))));
        assert_eq!(source(&["--key-file", "k", "--key-command", "c"]), None);
    }
}
