//! The connection flags of this command, for the commands that messages suggest.

use super::{ENDPOINT_DEFAULT, Global};
use clap::ValueEnum as _;
use ebla_proto::shell;
use std::ffi::OsString;

impl Global {
    /// The flags that another command needs to reach the same cluster, each after a blank.
    pub fn connection_flags(&self) -> String {
        flags_of(self, |name| std::env::var_os(name))
    }
}

/// The flags that differ from what the environment gives.
fn flags_of(global: &Global, variable: impl Fn(&str) -> Option<OsString>) -> String {
    let mut flags = String::new();
    let endpoints = global.endpoints.join(",");
    if variable("EBLA_ENDPOINTS").unwrap_or_else(|| ENDPOINT_DEFAULT.into()) != *endpoints {
        flags += &format!(" --endpoints {}", shell::word(&endpoints));
    }
    // A file that does not exist may be a secret in the wrong place.
    if let Some(file) = global.token_file.as_ref().filter(|file| file.exists()) {
        flags += &format!(" --token-file {}", shell::path(file));
    }
    let tls = &global.tls;
    for (flag, name, file) in [
        ("--tls-ca", "EBLA_TLS_CA", &tls.tls_ca),
        ("--tls-cert", "EBLA_TLS_CERT", &tls.tls_cert),
        ("--tls-key", "EBLA_TLS_KEY", &tls.tls_key),
    ] {
        if let Some(file) = file.as_ref().filter(|_| *file != variable(name)) {
            flags += &format!(" {flag} {}", shell::path(file));
        }
    }
    let mode = tls.tls_mode.and_then(|mode| mode.to_possible_value());
    if let Some(mode) = mode.filter(|mode| variable("EBLA_TLS").is_none_or(|set| set != mode.get_name())) {
        flags += &format!(" --tls {}", mode.get_name());
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser as _;

    #[test]
    fn flags_are_repeated_and_variables_are_not() {
        let line =
            ["ebla", "status", "--endpoints", "[::1]:1,h:2", "--tls-ca", "/a b", "--token-file", "5b5b"];
        let global = Cli::parse_from(line).global;
        assert_eq!(flags_of(&global, |_| None), " --endpoints '[::1]:1,h:2' --tls-ca '/a b'");
        let set = |name: &str| Some(if name == "EBLA_TLS_CA" { "/a b" } else { "[::1]:1,h:2" }.into());
        assert_eq!(flags_of(&global, set), "");
    }
}
