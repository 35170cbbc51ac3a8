//! Commands in messages, such as `ebla job wait 7`, must reach the cluster that the message came from.
//!
//! Variables stay in the user's shell, and flags do not. So each such command gets the connection flags that
//! this one was given.

use crate::cli::{ENDPOINT_DEFAULT, Global};
use clap::ValueEnum as _;
use ebla_proto::shell;
use std::ffi::OsString;
use std::sync::OnceLock;

/// Commands that call no cluster.
const LOCAL: [&str; 4] = ["cert", "dev", "master", "tabletserver"];

static FLAGS: OnceLock<String> = OnceLock::new();

/// Notes the connection flags of this command.
pub fn start(global: &Global) {
    FLAGS.get_or_init(|| flags_of(global, |name| std::env::var_os(name)));
}

/// The connection flags of this command, each after a blank.
pub fn flags() -> &'static str {
    FLAGS.get().map_or("", String::as_str)
}

/// A message whose commands in backticks have the connection flags.
pub fn complete(message: &str) -> String {
    append(message, flags())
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

fn append(message: &str, flags: &str) -> String {
    let (mut done, mut rest) = (String::new(), message);
    while let Some((before, after)) = rest.split_once("`ebla ")
        && let Some((command, after)) = after.split_once('`')
    {
        let is_local = command.split(' ').next().is_some_and(|name| LOCAL.contains(&name));
        // "The line that `ebla token create` printed" asks for no command.
        let is_mention = after.starts_with(" print");
        let flags = if is_local || is_mention || command.contains("--endpoints") { "" } else { flags };
        done += &format!("{before}`ebla {command}{flags}`");
        rest = after;
    }
    done + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser as _;
    use proptest::prelude::*;

    #[test]
    fn flags_are_repeated_and_variables_are_not() {
        let line =
            ["ebla", "status", "--endpoints", "[::1]:1,h:2", "--tls-ca", "/a b", "--token-file", "5b5b"];
        let global = Cli::parse_from(line).global;
        assert_eq!(flags_of(&global, |_| None), " --endpoints '[::1]:1,h:2' --tls-ca '/a b'");
        let set = |name: &str| Some(if name == "EBLA_TLS_CA" { "/a b" } else { "[::1]:1,h:2" }.into());
        assert_eq!(flags_of(&global, set), "");
    }

    #[test]
    fn only_commands_that_call_the_cluster_get_them() {
        let rest = "`ebla cert node`, `read t`, what `ebla token create` printed, `ebla job";
        let message = format!("`ebla job wait 7` or `ebla masters list`, {rest}");
        assert_eq!(
            append(&message, " -x"),
            format!("`ebla job wait 7 -x` or `ebla masters list -x`, {rest}")
        );
    }

    proptest! {
        #[test]
        fn nothing_else_changes(message in "(`|`ebla |dev|job| print|\u{e4}| ){0,12}") {
            prop_assert_eq!(append(&message, "#").replace('#', ""), message);
        }
    }
}
