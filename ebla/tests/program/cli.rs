//! The binary from outside, without a cluster: usage, exit codes, messages.

use ebla_proto::address::FreePort;
use serde_json::Value as Json;
use std::process::{Command, Output};

fn ebla(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ebla"))
        .env("EBLA_ENDPOINTS", dead_endpoint())
        .env_remove("EBLA_LOG")
        .env_remove("EBLA_TOKEN")
        .env_remove("EBLA_TLS_CA")
        .args(arguments)
        .output()
        .expect("the binary was built for this test")
}

/// Runs and expects an exit code; gives stderr.
fn check(arguments: &[&str], code: i32) -> String {
    let output = ebla(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {stderr}");
    assert!(output.stdout.is_empty(), "{arguments:?} printed to stdout");
    stderr
}

/// An address without a listener.
fn dead_endpoint() -> String {
    FreePort::find().unwrap().keep().to_string()
}

#[test]
fn wrong_arguments_exit_2_and_say_what_to_give() {
    let cases: [(&[&str], &str); 44] = [
        (&["get", "t", "k", "--bogus"], "--bogus"),
        (&["nonsense"], "nonsense"),
        (&["get", "t"], "KEY"),
        (&["get", "t", "k", "--at", "yesterday"], "-5m"),
        (&["range", "t", "--at", "0"], "ts"),
        (&["set", "t", "k", "v", "--ttl", "10"], "10s"),
        (&["set", "t", "k", "v", "--ttl", "0s"], "1ms"),
        (&["set", "t", "k", "v", "--ack", "all"], "in-sync"),
        (&["set", "t", "k", "v", "--if-absent", "--if-ts", "5"], "--if-ts"),
        (&["add", "t", "k", "many"], "many"),
        (&["dev", "--masters", "2"], "1 or 3"),
        (&["master", "--id", "1", "--peers", "here", "--data-dir", "x"], "ID=HOST:PORT"),
        (&["master", "--id", "4", "--peers", "1=a:1", "--data-dir", "x"], "does not name master 4"),
        (&["load", "t", "-", "--format", "xlsx"], "csv"),
        (&["outcome", "garbage"], "token"),
        (&["get", "t", "k", "--bounded", "5"], "10s"),
        (&["get", "t", "k", "--bounded", "5s", "--at", "-5m"], "--at"),
        (&["get", "t", "k", "--session", "1.2.3"], "LINEAGE.EPOCH.SEQ.TS"),
        (&["get", "t", "k", "--session", "1.2.3.4", "--bounded", "5s"], "--bounded"),
        (&["table", "create", "t", "--replicas", "0"], "from 1 to 7"),
        (&["table", "create", "t", "--replicas", "8"], "from 1 to 7"),
        (&["table", "create", "t", "--replicas", "3", "--min-in-sync", "1"], "--policy degraded"),
        (&["table", "create", "t", "--replicas", "3", "--min-in-sync", "4"], "--min-in-sync"),
        (&["table", "create", "t", "--replicas", "3", "--ack", "copies=4"], "copies=4"),
        (&["table", "create", "t", "--policy", "lax"], "degraded"),
        (&["tablet", "transfer-leader", "1"], "--to"),
        (&["tablet", "transfer-leader", "1", "--to", "first"], "s3"),
        (&["lost", "show"], "SERVER"),
        (&["lost", "discard", "1", "--yes"], "such as `3 17`"),
        (&["bench", "--workload", "g"], "scan"),
        (&["bench", "--value-size", "9MiB"], "4KiB"),
        (&["bench", "--rows", "0"], "from 1 to"),
        (&["bench", "--callers", "many"], "from 1 to 10000"),
        (&["bench", "--clients", "0"], "from 1 to 10000"),
        (&["bench", "--callers", "4", "--clients", "5"], "give --callers 5"),
        (&["bench", "--rate", "0"], "from 1 to 1000000"),
        (&["bench", "--table", "bench-1", "--rows", "5"], "leave --table out"),
        (&["token", "create", "t"], "--allow"),
        (&["token", "create", "t", "--allow", "reed orders"], "'read,write orders'"),
        (&["token", "create", "t", "--allow", "read orders", "--admin"], "--admin"),
        (&["debug", "bundle", "--out", "x", "--profile", "10m"], "1s to 5m"),
        (&["status", "--token-file", "/nonexistent"], "there is no such file"),
        (&["master", "--id", "1", "--peers", "1=a:1", "--data-dir", "x", "--auth", "on"], "required"),
        (&["tabletserver", "--masters=a:1", "--listen=a:2", "--data-dir=x", "--auth=required"], "EBLA_TOKEN"),
    ];
    for (arguments, hint) in cases {
        let stderr = check(arguments, 2);
        assert!(stderr.contains(hint), "{arguments:?}: {stderr}");
    }
}

#[test]
fn destructive_commands_want_yes() {
    for arguments in [&["table", "drop", "t"][..], &["delete-range", "t", "a", "b"]] {
        assert!(check(arguments, 2).contains("--yes"));
    }
}

#[test]
fn an_unreachable_cluster_exits_4_and_names_the_endpoint() {
    let endpoint = dead_endpoint();
    let cases: [&[&str]; 15] = [
        &["get", "t", "k"],
        &["set", "t", "k", "-v"],
        &["add", "t", "k", "-5"],
        &["range", "t", "--at", "-5m"],
        &["status"],
        &["table", "list"],
        &["load", "t", "-", "--format", "tsv"],
        &["outcome", "1-2-3.74.6b"],
        &["get", "t", "k", "--bounded", "5s"],
        &["get", "t", "k", "--session", "1.2.3.4"],
        &["tablet", "transfer-leader", "1", "--to", "s3"],
        &["lost", "list"],
        &["lost", "show", &endpoint, "1"],
        &["bench"],
        &["bench", "--workload", "F"],
    ];
    for arguments in cases {
        let arguments = [arguments, &["--endpoints", &endpoint]].concat();
        let stderr = check(&arguments, 4);
        assert!(stderr.contains(&endpoint) && stderr.contains("EBLA_ENDPOINTS"), "{stderr}");
    }
}

#[test]
fn the_timeout_comes_from_the_flag_or_else_the_environment() {
    for (variable, flag, code) in [("soon", None, 2), ("soon", Some("--timeout=1s"), 4), ("1s", None, 4)] {
        let mut get = Command::new(env!("CARGO_BIN_EXE_ebla"));
        get.env_clear().env("EBLA_ENDPOINTS", dead_endpoint()).env("EBLA_TIMEOUT", variable);
        let output = get.args(["get", "t", "k"]).args(flag).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
fn json_errors_have_three_fields() {
    let endpoint = dead_endpoint();
    let cases: [(&[&str], i32, &str); 3] = [
        (&["-o", "json", "get", "t", "k", "--endpoints", &endpoint], 4, "UNAVAILABLE"),
        (&["get", "t", "k", "-o", "jsonl", "--bogus"], 2, "BAD_REQUEST"),
        (&["table", "drop", "t", "-o", "json"], 2, "BAD_REQUEST"),
    ];
    for (arguments, code, reason) in cases {
        let error: Json = serde_json::from_str(&check(arguments, code)).unwrap();
        assert_eq!(error["reason"], reason);
        assert_eq!(error["definite"], true);
        assert!(error["message"].as_str().is_some_and(|message| !message.is_empty()));
    }
}

#[test]
fn a_missing_file_fails_before_anything_else() {
    assert!(check(&["load", "t", "/nonexistent", "--format", "tsv"], 1).contains("/nonexistent"));
}

#[test]
fn help_and_version_go_to_stdout() {
    for arguments in [&["--version"][..], &["--help"], &["set", "--help"]] {
        let output = ebla(arguments);
        assert_eq!(output.status.code(), Some(0));
        assert!(String::from_utf8_lossy(&output.stdout).contains("ebla"));
    }
}

#[test]
fn help_begins_with_the_flags_of_the_command() {
    let help = String::from_utf8_lossy(&ebla(&["bench", "--help"]).stdout).into_owned();
    let place = |flag: &str| help.find(&format!("{flag} <")).unwrap_or_else(|| panic!("no {flag}: {help}"));
    assert!(place("--workload") < place("--timeout") && place("--timeout") < place("--endpoints"), "{help}");
}

#[test]
fn help_lists_every_command_once_under_a_heading() {
    let program = ebla::interface::command();
    let mut all: Vec<&str> = program.get_subcommands().map(clap::Command::get_name).collect();
    all.sort_unstable();
    for arguments in [&["--help"][..], &["-h"], &["help"]] {
        let help = String::from_utf8_lossy(&ebla(arguments).stdout).into_owned();
        assert!(help.contains("\n\nRow commands:\n  get ") && help.contains("\n\nOptions:\n"), "{help}");
        // The manual pages and the completion of the package find the commands in the same way.
        let lines = help.lines().filter_map(|line| line.strip_prefix("  "));
        let lines = lines.filter(|line| line.starts_with(|letter: char| letter.is_ascii_lowercase()));
        let mut listed: Vec<&str> = lines.filter_map(|line| line.split(' ').next()).collect();
        listed.sort_unstable();
        assert_eq!(listed, all, "each command needs one place in ebla/src/cli/groups.rs");
    }
}
