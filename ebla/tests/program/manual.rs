//! The manual beside the program: each command, flag, warning, right and limit stands on its page,
//! and no page shows a command or a flag that does not exist.
//!
//! What the program has is read from its `--help` and its constants. Pages are compared by their tables and by
//! what stands in backticks. `cluster-tests/tidy` has the comparisons that need no build.

use ebla_kernel::limits;
use ebla_kernel::meta::ClusterVersion;
use ebla_master::WarningId;
use ebla_proto::access::{CALLS, Needs};
use ebla_tidy::{cells, check, read, root};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

/// Flags that need no explanation.
const OBVIOUS: [&str; 2] = ["--help", "--version"];

/// The flag of nearly every command, explained once.
const TIMEOUT: &str = "--timeout";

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
        let docs = fs::read_dir(root().join("docs")).expect("there are docs");
        let names = docs.map(|entry| entry.expect("an entry can be read").file_name());
        let names = names.map(|name| format!("docs/{}", name.to_string_lossy()));
        let mut names: Vec<_> = names.filter(|name| name.ends_with(".md")).collect();
        names.push("README.md".to_owned());
        names.sort();
        names.iter().map(|name| Self::read(name)).collect()
    }
}

/// What stands in backticks, also over a line end.
fn spans(text: &str) -> Vec<String> {
    let paragraphs = text.split("\n\n");
    let spans = paragraphs.flat_map(|paragraph| paragraph.split('`').skip(1).step_by(2));
    // In a table, a bar is escaped.
    spans.map(|span| span.replace('\n', " ").replace("\\|", "|")).collect()
}

/// A command as its `--help` describes it.
#[derive(Default)]
struct Help {
    subcommands: BTreeSet<String>,
    /// Flags, each with whether it takes a value.
    flags: BTreeMap<String, bool>,
    /// Other names of flags. All of them take a value.
    aliases: BTreeSet<String>,
}

impl Help {
    /// Asks the program; an empty path is for the program itself.
    fn of(path: &str) -> Self {
        let output = Command::new(env!("CARGO_BIN_EXE_ebla"))
            .env_remove("EBLA_ENDPOINTS")
            .env_remove("CLICOLOR_FORCE")
            .args(path.split_whitespace())
            .arg("--help")
            .output()
            .expect("the binary was built for this test");
        assert!(output.status.success(), "`ebla {path} --help` fails");
        Self::read(&String::from_utf8_lossy(&output.stdout))
    }

    /// Names stand at the beginning of a line, what is said of them further to the right.
    fn read(text: &str) -> Self {
        let mut help = Self::default();
        let mut section = "";
        for line in text.lines() {
            let told = line.trim_start();
            let names = told.split("  ").next().unwrap_or_default();
            match (section, line.len() - told.len()) {
                (_, 0) if line.ends_with(':') => section = line,
                ("Commands:", 2) if names != "help" => {
                    help.subcommands.insert(names.to_owned());
                }
                ("Options:", 2 | 6) if names.starts_with('-') => {
                    let takes_value = names.contains('<');
                    let names = names.split([' ', ',']).filter(|name| name.starts_with('-'));
                    help.flags.extend(names.map(|name| (name.to_owned(), takes_value)));
                }
                _ => {}
            }
            if let Some((_, aliases)) = line.split_once("[alias") {
                let aliases = aliases.split([' ', ',', ']']).filter(|alias| alias.starts_with("--"));
                help.aliases.extend(aliases.map(str::to_owned));
            }
        }
        help
    }

    fn has(&self, flag: &str) -> bool {
        self.flags.contains_key(flag) || self.aliases.contains(flag)
    }

    fn takes_value(&self, flag: &str) -> bool {
        self.flags.get(flag).copied().unwrap_or_else(|| self.aliases.contains(flag))
    }

    /// Flags that a page has to explain.
    fn long_flags(&self) -> impl Iterator<Item = &str> {
        let long = self.flags.keys().map(String::as_str).filter(|flag| flag.starts_with("--"));
        long.filter(|flag| !OBVIOUS.contains(flag))
    }
}

/// Every command by its path, such as `table create`; the program itself has an empty one.
type Commands = BTreeMap<String, Help>;

fn commands() -> Commands {
    let mut commands = Commands::new();
    let mut open = vec![String::new()];
    while let Some(path) = open.pop() {
        let help = Help::of(&path);
        open.extend(help.subcommands.iter().map(|name| below(&path, name)));
        commands.insert(path, help);
    }
    assert!(commands.len() > 50, "`--help` is read wrongly: {:?}", commands.keys());
    commands
}

fn below(path: &str, name: &str) -> String {
    format!("{path} {name}").trim_start().to_owned()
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

/// The path of the command that a line begins with.
///
/// # Errors
/// Names the first word that the program does not know.
fn find(commands: &Commands, line: &str) -> Result<String, String> {
    let mut path = String::new();
    let words = words(line);
    let mut words = words.iter().skip(1);
    while let Some(word) = words.next() {
        let help = &commands[&path];
        if word == "--" {
            break;
        } else if let Some(flag) = flag_of(word) {
            if !help.has(flag) {
                return Err(format!("`{}` has no flag {flag}", below("ebla", &path)));
            }
            if help.takes_value(flag) && flag == word {
                words.next();
            }
        } else if !help.subcommands.is_empty() && word.starts_with(|letter: char| letter.is_ascii_lowercase())
        {
            path = below(&path, word);
            if !commands.contains_key(&path) {
                return Err(format!("there is no command `ebla {path}`"));
            }
        }
    }
    Ok(path)
}

#[test]
fn no_page_shows_a_command_that_does_not_exist() {
    let commands = commands();
    let mut complaints = Vec::new();
    for page in Page::all() {
        let inline = spans(&page.prose).into_iter().filter(|span| span.starts_with("ebla "));
        for line in page.shown.iter().cloned().chain(inline) {
            let wrong = find(&commands, &line).err();
            complaints.extend(wrong.map(|wrong| format!("{}: {wrong}: {line}", page.name)));
        }
    }
    check(complaints);
}

/// What a page says of each command: the row of a table, or the section, that begins with it.
fn entries(commands: &Commands, prose: &str) -> BTreeMap<String, String> {
    let mut entries: BTreeMap<String, String> = BTreeMap::new();
    let mut section = None;
    let command = |line: &str, mark: &str| {
        let span = line.strip_prefix(mark)?.split('`').next().filter(|span| span.starts_with("ebla "))?;
        find(commands, span).ok()
    };
    for line in prose.lines() {
        if line.starts_with("## ") || line.starts_with("### ") {
            section = command(line, "### `");
        }
        if let Some(path) = command(line, "| `").or_else(|| section.clone()) {
            entries.entry(path).or_default().push_str(&format!("{line}\n"));
        }
    }
    entries
}

/// The flags that a text names in backticks.
fn flags_in(text: &str) -> BTreeSet<String> {
    let long =
        |span: &String| flag_of(span.split(' ').next()?).filter(|flag| flag.len() > 2).map(str::to_owned);
    spans(text).iter().filter_map(long).collect()
}

#[test]
fn every_command_and_flag_is_explained() {
    const PAGE: &str = "docs/reference/cli.md";
    let (commands, page) = (commands(), Page::read(PAGE));
    let entries = entries(&commands, &page.prose);
    let shared: BTreeSet<&str> = commands[""].long_flags().chain([TIMEOUT]).collect();
    let explained = flags_in(&page.prose);
    let missing = shared.iter().filter(|flag| !explained.contains(**flag));
    let mut complaints: Vec<_> = missing.map(|flag| format!("{PAGE}: lacks {flag}")).collect();
    for (path, help) in commands.iter().filter(|(_, help)| help.subcommands.is_empty()) {
        let Some(entry) = entries.get(path) else {
            complaints.push(format!("{PAGE}: lacks a section or a row that begins with `ebla {path}`"));
            continue;
        };
        let told = flags_in(entry);
        let missing = help.long_flags().filter(|flag| !shared.contains(flag) && !told.contains(*flag));
        complaints.extend(missing.map(|flag| format!("{PAGE}: `ebla {path}` lacks its flag {flag}")));
        let unknown = told.iter().filter(|flag| !help.has(flag));
        complaints.extend(unknown.map(|flag| format!("{PAGE}: `ebla {path}` has no flag {flag}")));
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
    let monitoring = read("docs/monitoring.md");
    let words = alerts.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'));
    let metrics: BTreeSet<&str> = words.filter(|word| word.starts_with("ebla_")).collect();
    let unknown = metrics.iter().filter(|name| !monitoring.contains(&format!("| `{name}` |")));
    complaints.extend(unknown.map(|name| format!("{ALERTS}: there is no metric {name}")));
    check(complaints);
}

#[test]
fn the_right_of_every_call_is_told() {
    const PAGE: &str = "docs/access.md";
    let page = read(PAGE);
    let rows: BTreeSet<Vec<&str>> = page.lines().map(cells).collect();
    let mut complaints = Vec::new();
    for call in CALLS {
        let right = match call.needs {
            Needs::Nothing | Needs::Token => call.needs.name().to_owned(),
            Needs::Cluster(_) | Needs::Named(_) | Needs::EachNamed(_) => format!("`{}`", call.needs.name()),
        };
        let name = format!("`{}`", call.name());
        if !rows.contains(&vec![name.as_str(), right.as_str(), call.place]) {
            complaints.push(format!("{PAGE}: lacks the row | {name} | {right} | {} |", call.place));
        }
    }
    check(complaints);
}

/// A number as the manual writes it: `10,000`.
fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Bytes as the manual writes them: `8 MiB`, `4,096 bytes`.
fn bytes(number: u64) -> String {
    const MIB: u64 = 1 << 20;
    if number.is_multiple_of(MIB) {
        format!("{} MiB", count(number / MIB))
    } else {
        format!("{} bytes", count(number))
    }
}

/// The limits that users of the API and of the command line can meet, by the first cell of their row.
/// The other constants bound what servers do inside.
fn limits_of_users() -> Vec<(&'static str, String)> {
    vec![
        ("key", bytes(limits::KEY_BYTES_MAX as u64)),
        ("value", bytes(limits::VALUE_BYTES_MAX as u64)),
        ("operations in a batch", count(limits::BATCH_OPS_MAX as u64)),
        ("keys and values of a batch", bytes(limits::BATCH_BYTES_MAX as u64)),
        ("write token", format!("{} minutes", limits::TOKEN_WINDOW_MS / 60_000)),
        ("write token", count(limits::TOKENS_PER_SERVER_MAX as u64)),
        ("timeout of a request on the server", format!("{} s", limits::REQUEST_TIMEOUT_MS_DEFAULT / 1_000)),
        ("timestamp of a read", format!("{} ms", limits::CLOCK_OFFSET_MS_MAX)),
        ("table name", count(limits::TABLE_NAME_BYTES_MAX as u64)),
        ("copies of a tablet", count(u64::from(limits::REPLICAS_MAX))),
        ("tablets of a new table", count(limits::PRE_SPLIT_TABLETS_MAX as u64)),
        ("tablets that one split makes", count(limits::SPLIT_CHILDREN_MAX as u64)),
        ("tables", count(limits::TABLES_MAX as u64)),
        ("tablets", count(limits::TABLETS_MAX as u64)),
        ("tablet servers", count(limits::SERVERS_MAX as u64)),
        ("masters", count(limits::MASTERS_MAX as u64)),
        ("address and zone of a server", bytes(limits::SERVER_TEXT_BYTES_MAX as u64)),
        ("jobs under way", count(limits::JOBS_RUNNING_MAX as u64)),
        ("`--max-memory`", bytes(limits::MEMORY_LIMIT_BYTES_MIN)),
        ("token of a watch", bytes(limits::WATCH_TOKEN_BYTES_MAX as u64)),
        ("room name", bytes(limits::ROOM_NAME_BYTES_MAX as u64)),
        ("message to a room", bytes(limits::ROOM_MESSAGE_BYTES_MAX as u64)),
        ("URL and name of a backup", bytes(limits::BACKUP_TEXT_BYTES_MAX as u64)),
        ("backup schedules", count(limits::BACKUP_SCHEDULES_MAX as u64)),
        ("a schedule", count(u64::from(limits::BACKUP_KEEP_MAX))),
        ("access tokens", count(limits::ACCESS_TOKENS_MAX as u64)),
        ("name of an access token", bytes(limits::ACCESS_TOKEN_NAME_BYTES_MAX as u64)),
        ("rights of an access token", count(limits::GRANTS_PER_TOKEN_MAX as u64)),
        ("rights of an access token", bytes(limits::GRANTS_BYTES_MAX as u64)),
        ("name of a topic", bytes(limits::LOG_TOPIC_BYTES_MAX as u64)),
        ("routing key of a message", bytes(limits::LOG_ROUTING_KEY_BYTES_MAX as u64)),
        ("lanes of a topic", count(u64::from(limits::LOG_LANES_MAX))),
        ("name of a consumer group", bytes(limits::LOG_GROUP_BYTES_MAX as u64)),
        ("messages that a consumer has and did not acknowledge", count(limits::LOG_UNACKED_MAX as u64)),
        ("messages that a consumer has and did not acknowledge", bytes(limits::LOG_UNACKED_BYTES_MAX)),
        ("results of an acknowledgement", bytes(limits::LOG_RESULTS_BYTES_MAX)),
        ("tries of a message by a consumer group", count(u64::from(limits::LOG_TRIES_MAX))),
        ("keys and values of a write to a `crdt` table", bytes(limits::OPERATION_BYTES_MAX as u64)),
        ("keys of an encrypted table", count(limits::TABLE_KEYS_MAX as u64)),
        ("keys of an encrypted table", count(limits::KEYS_MAX as u64)),
        ("name of a series", bytes(limits::SERIES_NAME_BYTES_MAX as u64)),
        ("values of a point", count(limits::POINT_VALUES_MAX as u64)),
        ("points of a series in one operation", count(limits::RUN_POINTS_MAX as u64)),
        ("time of a point", format!("{} minutes", limits::POINT_AHEAD_MS / 60_000)),
    ]
}

/// Whether a text has a number that is not part of a longer one.
fn has_number(text: &str, number: &str) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit();
    text.match_indices(number).any(|(at, _)| {
        let (before, behind) = (&text[..at], &text[at + number.len()..]);
        !before.trim_end_matches(',').ends_with(is_digit)
            && !behind.trim_start_matches(',').starts_with(is_digit)
    })
}

#[test]
fn every_limit_of_users_is_told() {
    const PAGE: &str = "docs/data-model.md";
    let page = read(PAGE);
    let rows: Vec<_> = page.lines().map(cells).filter(|row| row.len() > 1).collect();
    let is_told =
        |what: &str, limit: &str| rows.iter().any(|row| row[0] == what && has_number(row[1], limit));
    let missing = limits_of_users().into_iter().filter(|(what, limit)| !is_told(what, limit));
    let complaints: Vec<_> =
        missing.map(|(what, limit)| format!("{PAGE}: lacks the row | {what} | {limit} |")).collect();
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
