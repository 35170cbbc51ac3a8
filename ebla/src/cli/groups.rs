//! The headings under which `ebla --help` and `docs/reference/cli.md` list the commands.

use super::Cli;
use clap::{Command, CommandFactory as _};

/// Each heading with its commands. A test checks that every command stands here once. Each heading ends in "commands",
/// which is how programs that read the help find the lists.
pub const GROUPS: &[(&str, &[&str])] = &[
    (
        "Row commands",
        &[
            "get",
            "set",
            "range",
            "delete",
            "add",
            "get-many",
            "delete-range",
            "transaction",
            "revert",
            "outcome",
        ],
    ),
    ("Table commands", &["table", "load", "export", "snapshot", "quota"]),
    ("Room, watch and lock commands", &["room", "watch", "watches", "lock", "lease"]),
    ("Server commands", &["dev", "master", "tabletserver", "worker"]),
    (
        "Cluster commands",
        &[
            "status", "top", "tablet", "server", "masters", "job", "balancer", "upgrade", "lost", "bench",
            "debug",
        ],
    ),
    ("Backup commands", &["backup", "standby"]),
    ("Security commands", &["token", "cert", "audit"]),
    ("Schema and SQL commands", &["schema", "sql", "search", "feed"]),
    (
        "Other commands",
        &["log", "series", "file", "redis", "family", "bigtable", "replica", "module", "bootstrap"],
    ),
];

/// The command line, with a help that lists the commands by group. `clap` itself has one heading for all of them.
pub fn command() -> Command {
    let program = Cli::command();
    let lists: String = GROUPS.iter().map(|(heading, names)| list(&program, heading, names)).collect();
    let header = *program.get_styles().get_header();
    program.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{lists}{header}Options:{header:#}\n{{options}}\n\n\
         `ebla COMMAND --help` describes a command."
    ))
}

/// One heading with its commands, styled and wrapped as the rest of the help.
fn list(program: &Command, heading: &'static str, names: &[&str]) -> String {
    let commands = names.iter().filter_map(|name| program.find_subcommand(name)).enumerate();
    let mut group = Command::new("ebla")
        .subcommands(commands.map(|(place, command)| command.clone().display_order(place)))
        .subcommand_help_heading(heading)
        .disable_help_subcommand(true)
        .disable_help_flag(true)
        .help_template("{all-args}");
    format!("{}\n", group.render_help().ansi())
}
