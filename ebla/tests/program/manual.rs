//! The hand-written pages beside the program: no page shows a command or a flag that does not exist, and each
//! warning is explained. `cluster-tests/tidy` has the checks that need no build.

use clap::{Arg, Command};
use ebla_kernel::meta::ClusterVersion;
use ebla_master::WarningId;
use ebla_tidy::{cells, check, files, read};
use std::collections::BTreeSet;

/// A page, in which lines that end in a backslash are joined with the next.
struct Page {
    name: String,
    /// The text outside of code blocks.
    prose: String,
    /// Commands of the code blocks that show a shell.
    shown: Vec<String>,
}

impl Page {
    fn read(name: &str) -> Self {
        let text = read(name).replace("\\\n", " ");
        let (mut prose, mut shown) = (String::new(), Vec::new());
        let mut language: Option<&str> = None;
        for line in text.lines() {
            match (line.trim_start().strip_prefix("```"), language) {
                (Some(begun), None) => language = Some(begun),
                (Some(_), Some(_)) => language = None,
                (None, None) => prose.push_str(&format!("{line}\n")),
                (None, Some("sh")) => shown.push(line.trim_start().to_owned()),
                (None, Some("console")) => {
                    shown.extend(line.trim_start().strip_prefix("$ ").map(str::to_owned));
                }
                (None, Some(_)) => {}
            }
        }
        shown.retain(|line| line.starts_with("ebla "));
        Self { name: name.to_owned(), prose, shown }
    }

    /// The pages that show commands.
    fn all() -> Vec<Self> {
        let is_for_users = |name: &&String| name.starts_with("docs/") && !name.starts_with("docs/internals/");
        files(".md")
            .iter()
            .filter(|name| is_for_users(name) || *name == "README.md")
            .map(|name| Self::read(name))
            .collect()
    }
}

/// What stands in backticks, also over a line end.
fn spans(text: &str) -> Vec<String> {
    let paragraphs = text.split("\n\n");
    let spans = paragraphs.flat_map(|paragraph| paragraph.split('`').skip(1).step_by(2));
    // In a table, a bar is escaped.
    spans.map(|span| span.replace('\n', " ").replace("\\|", "|")).collect()
}

/// Words of a shell command up to its end: a comment, a pipe or a redirection. Of what stands in
/// quotes or brackets only the first of them is kept.
fn words(line: &str) -> Vec<String> {
    let (mut words, mut word) = (Vec::new(), String::new());
    let mut quote: Option<char> = None;
    for letter in line.chars() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (Some(_), _) => {}
            (None, '|' | '<' | '>' | ';' | '&') => break,
            (None, '#') if word.is_empty() => break,
            (None, _) if letter.is_whitespace() => words.push(std::mem::take(&mut word)),
            (None, _) => {
                quote = match letter {
                    '\'' | '"' => Some(letter),
                    // A command in a command: `$(...)`.
                    '(' => Some(')'),
                    _ => None,
                };
                word.push(letter);
            }
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

/// The flag at the beginning of a word; numbers such as `-5m` are none.
fn flag_of(word: &str) -> Option<&str> {
    if word.starts_with("--") {
        return word.split('=').next();
    }
    let is_short = word.strip_prefix('-')?.starts_with(|letter: char| letter.is_ascii_alphabetic());
    if is_short { word.get(..2) } else { None }
}

/// Whether `flag`, with its dashes, names the argument.
fn is_named(arg: &Arg, flag: &str) -> bool {
    match flag.strip_prefix("--") {
        Some(long) => {
            arg.get_long() == Some(long) || arg.get_visible_aliases().unwrap_or_default().contains(&long)
        }
        None => arg.get_short().is_some_and(|short| flag.ends_with(short)),
    }
}

/// Names the first word of a line that the program does not know.
fn check_line(program: &Command, line: &str) -> Result<(), String> {
    let mut command = program;
    let words = words(line);
    let mut words = words.iter().skip(1).take_while(|word| *word != "--");
    while let Some(word) = words.next() {
        let name = command.get_name();
        if let Some(flag) = flag_of(word) {
            let arg = command.get_arguments().find(|arg| !arg.is_hide_set() && is_named(arg, flag));
            let arg = arg.ok_or_else(|| format!("`{name}` has no flag {flag}"))?;
            if arg.get_action().takes_values() && flag == word {
                words.next();
            }
        } else if command.has_subcommands() && word.starts_with(|letter: char| letter.is_ascii_lowercase()) {
            command =
                command.find_subcommand(word).ok_or_else(|| format!("`{name}` has no command {word}"))?;
        }
    }
    Ok(())
}

#[test]
fn no_page_shows_a_command_that_does_not_exist() {
    let mut program = ebla::interface::command();
    program.build();
    let mut complaints = Vec::new();
    for page in Page::all() {
        let inline = spans(&page.prose).into_iter().filter(|span| span.starts_with("ebla "));
        for line in page.shown.iter().cloned().chain(inline) {
            let wrong = check_line(&program, &line).err();
            complaints.extend(wrong.map(|wrong| format!("{}: {wrong}: {line}", page.name)));
        }
    }
    check(complaints);
}

#[test]
fn every_warning_is_in_the_runbook_and_has_an_alert() {
    const RUNBOOK: &str = "docs/runbook.md";
    const ALERTS: &str = "docs/alerts.yml";
    let (runbook, alerts) = (read(RUNBOOK), read(ALERTS));
    let section = runbook.split("\n## ").find(|section| section.starts_with("Warnings\n"));
    let rows = section.expect("the runbook has a section for warnings").lines().map(cells);
    let told: BTreeSet<&str> =
        rows.filter_map(|row| row.first().copied()?.strip_prefix('`')?.strip_suffix('`')).collect();
    let watched: BTreeSet<&str> =
        alerts.split("{id=\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    let ids: BTreeSet<&str> = WarningId::ALL.iter().map(|id| id.as_str()).collect();
    let mut complaints = Vec::new();
    for (page, named) in [(RUNBOOK, &told), (ALERTS, &watched)] {
        complaints.extend(ids.difference(named).map(|id| format!("{page}: lacks the warning {id}")));
        complaints.extend(named.difference(&ids).map(|id| format!("{page}: there is no warning {id}")));
    }
    let exported = read("docs/reference/metrics.md");
    let words = alerts.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'));
    let metrics: BTreeSet<&str> = words.filter(|word| word.starts_with("ebla_")).collect();
    let unknown = metrics.iter().filter(|name| !exported.contains(&format!("| `{name}` |")));
    complaints.extend(unknown.map(|name| format!("{ALERTS}: there is no metric {name}")));
    check(complaints);
}

/// The numbers of a release, such as 0.2.0.
fn release(text: &str) -> Vec<u32> {
    text.split('.').filter_map(|number| number.parse().ok()).collect()
}

#[test]
fn the_release_that_brought_the_newest_version_is_no_later_one() {
    const PAGE: &str = "docs/upgrade.md";
    let (page, newest) = (read(PAGE), ClusterVersion::NEWEST.to_string());
    let row = page.lines().map(cells).find(|row| row.len() > 1 && row[0] == newest);
    let row = row.expect("the page has the newest version of the cluster");
    let (since, ours) = (release(row[1]), release(env!("CARGO_PKG_VERSION")));
    assert!(since.len() == 3 && since <= ours, "{PAGE}: {row:?}, and the program is of release {ours:?}");
}
