//! Words that look like a call for help: after table and key a word is a value.
//!
//! `ebla set t k "$V"` stores `-h` as it stores `-x`. The parser of arguments takes `-h`, `-hh` and
//! `--help` for a question wherever they stand, so a line that it answers with help is read again
//! with these words marked as plain text. If a marked word arrives where a value belongs, it is one.
//! Where a key or a room belongs, the user is asked for `--`, as for other keys with a dash in front.
//! Anywhere else it was a question. No argument can hold the mark, a zero byte.

use super::{
    Add, Cli, Command, Delete, DeleteRange, Get, Log, PublishRoom, Replica, Room, Set, Unchanged, Watch,
};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser as _};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

const MARK: u8 = 0;

/// Reads the arguments of a process, its own name included.
///
/// # Errors
/// What is wrong with them, or the help that was asked for.
pub fn parse(arguments: Vec<OsString>) -> Result<Cli, clap::Error> {
    let error = match Cli::command().try_get_matches_from(&arguments) {
        Ok(matches) => return checked(&matches),
        Err(error) => error,
    };
    match error.kind() {
        ErrorKind::DisplayHelp => {
            as_value(arguments.clone()).unwrap_or_else(|| Err(grouped(arguments, error)))
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => Err(grouped(arguments, error)),
        ErrorKind::MissingRequiredArgument if error.to_string().contains("<VALUE|") => Err(with_tip(error)),
        _ => Err(error),
    }
}

/// The same help, with the commands under headings. Other runs do not spend the time to lay them out.
fn grouped(arguments: Vec<OsString>, help: clap::Error) -> clap::Error {
    super::command().try_get_matches_from(arguments).err().unwrap_or(help)
}

/// A value that is spelled like a flag of the command was taken for that flag.
fn with_tip(mut error: clap::Error) -> clap::Error {
    let tip = "to give a value that looks like a flag, put '--' before it".to_owned();
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

fn checked(matches: &ArgMatches) -> Result<Cli, clap::Error> {
    let refuse = |why| clap::Error::raw(ErrorKind::ValueValidation, format!("{why}\n"));
    crate::operations::check_table(matches).map_err(refuse)?;
    Cli::from_arg_matches(matches).map_err(|error| error.format(&mut Cli::command()))
}

/// What the arguments mean if their calls for help are none; nothing when one of them is.
fn as_value(mut arguments: Vec<OsString>) -> Option<Result<Cli, clap::Error>> {
    loop {
        let word = arguments.iter_mut().find(|word| calls_for_help(word))?;
        let marked = [&[MARK], word.as_bytes()].concat();
        *word = OsString::from_vec(marked);
        match Cli::try_parse_from(&arguments) {
            Ok(cli) => return meant(cli),
            // Another word calls for help too.
            Err(error) if error.kind() == ErrorKind::DisplayHelp => {}
            // Only a number that was to be added is read while arguments are.
            Err(error)
                if error.kind() == ErrorKind::ValueValidation && error.to_string().contains("<DELTA>") =>
            {
                let text = error.to_string().replace(char::from(MARK), "");
                let text = text.strip_prefix("error: ").unwrap_or(&text).to_owned();
                return Some(Err(clap::Error::raw(ErrorKind::ValueValidation, text)));
            }
            Err(_) => return None,
        }
    }
}

/// Whether the parser answers a word with help: in `-hx`, it does not look behind the `h`.
fn calls_for_help(word: &OsStr) -> bool {
    word == "--help" || word.as_bytes().starts_with(b"-h")
}

/// A line whose marked words are plain text; none when one of them was a question.
fn meant(mut cli: Cli) -> Option<Result<Cli, clap::Error>> {
    if let Some(word) = names_of(&cli.command).into_iter().find_map(|name| unmarked(name)) {
        let word = word.to_string_lossy();
        let text = format!(
            "'{word}' stands where a key or a room belongs: put '--' before it if it is one; for help, give \
             --help and no key\n"
        );
        return Some(Err(clap::Error::raw(ErrorKind::UnknownArgument, text)));
    }
    let value = value_of(&mut cli.command)?;
    *value = unmarked(value)?.to_owned();
    if let Command::Set(Set { unchanged: Unchanged { if_value: Some(expected), .. }, .. }) = &mut cli.command
        && let Some(word) = unmarked(expected).map(OsStr::to_owned)
    {
        *expected = word;
    }
    Some(Ok(cli))
}

/// The keys or the room that a command is about.
fn names_of(command: &Command) -> Vec<&OsString> {
    match command {
        Command::Get(Get { row, .. })
        | Command::Set(Set { row, .. })
        | Command::Delete(Delete { row, .. })
        | Command::Add(Add { row, .. }) => vec![&row.key],
        Command::GetMany(args) => args.keys.iter().collect(),
        Command::DeleteRange(DeleteRange { from, to, .. }) => vec![from, to],
        Command::Watch(Watch { key, .. }) => key.iter().collect(),
        Command::Room(Room::Publish(PublishRoom { room, .. }) | Room::Request(PublishRoom { room, .. })) => {
            vec![room]
        }
        Command::Log(Log::Get(get)) => vec![&get.result],
        Command::Replica(
            Replica::Get { row, .. }
            | Replica::Set { row, .. }
            | Replica::Delete { row, .. }
            | Replica::Add { row, .. },
        ) => vec![&row.key],
        _ => Vec::new(),
    }
}

fn value_of(command: &mut Command) -> Option<&mut OsString> {
    match command {
        Command::Set(Set { row, content, .. }) if !row.table.starts_with(char::from(MARK)) => {
            content.value.as_mut()
        }
        Command::Room(
            Room::Publish(PublishRoom { content, .. }) | Room::Request(PublishRoom { content, .. }),
        ) => content.value.as_mut(),
        Command::Log(Log::Append(append)) if !append.table.starts_with(char::from(MARK)) => {
            append.content.value.as_mut()
        }
        Command::Replica(Replica::Set { row, content, .. })
            if unmarked(row.replica.dir.as_os_str()).is_none() =>
        {
            content.value.as_mut()
        }
        _ => None,
    }
}

fn unmarked(word: &OsStr) -> Option<&OsStr> {
    word.as_bytes().strip_prefix(&[MARK]).map(OsStr::from_bytes)
}

/// What `ebla add` adds.
pub fn delta(text: &str) -> Result<i64, String> {
    text.parse()
        .map_err(|_| format!("not an integer from {} to {}: give one, such as 1 or -5", i64::MIN, i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &[&str]) -> Result<Cli, clap::Error> {
        parse([&["ebla"], line].concat().into_iter().map(OsString::from).collect())
    }

    fn value(line: &[&str]) -> String {
        let mut cli = read(line).unwrap_or_else(|error| panic!("{line:?}: {error}"));
        value_of(&mut cli.command).unwrap().to_str().unwrap().to_owned()
    }

    #[test]
    fn after_table_and_key_a_word_is_a_value() {
        for word in ["-h", "-hh", "-hhh", "--help", "-V", "--version", "-1", "-", "--none"] {
            assert_eq!(value(&["set", "t", "k", word]), word);
            assert_eq!(value(&["set", "t", "k", "--ttl", "5s", word, "--if-absent"]), word);
            assert_eq!(value(&["room", "publish", "r", word]), word);
            assert_eq!(value(&["log", "append", "t", word, "--topic", "paid"]), word);
            assert_eq!(value(&["set", "t", "k", "--", word]), word);
        }
        let Command::Set(set) = read(&["set", "t", "k", "--if-value", "-h", "-hh"]).unwrap().command else {
            panic!("another command")
        };
        assert_eq!((set.unchanged.if_value, set.content.value), (Some("-h".into()), Some("-hh".into())));
    }

    #[test]
    fn a_key_or_room_that_looks_like_help_wants_dashes() {
        for line in [
            &["set", "t", "-h", "v"][..],
            &["set", "t", "-h", "-h"],
            &["set", "t", "-hh", "--file", "f"],
            &["get", "t", "-h"],
            &["delete", "t", "-h"],
            &["delete", "t", "-hello"],
            &["add", "t", "--help", "1"],
            &["delete-range", "t", "a", "-h", "--yes"],
            &["watch", "t", "-h"],
            &["room", "publish", "-h", "hi"],
        ] {
            let error = read(line).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::UnknownArgument, "{line:?}");
            let text = error.to_string();
            assert!(
                error.use_stderr() && text.contains("'--'") && !text.contains('\0'),
                "{line:?}: {text:?}"
            );
        }
        assert!(read(&["delete", "t", "--", "-h"]).is_ok());
    }

    #[test]
    fn elsewhere_help_is_help() {
        for line in [
            &["--help"][..],
            &["set", "-h"],
            &["set", "t", "--help"],
            &["set", "--help", "t", "k", "v"],
            &["set", "t", "k", "v", "--help"],
            &["set", "t", "k", "--file", "f", "-h"],
            &["get", "-h"],
            &["delete", "--help"],
            &["set", "-h", "k", "-h"],
            &["room", "publish", "-h"],
            &["room", "who", "-h"],
            &["tablet", "list", "--help"],
            &["add", "t", "k", "1", "-h"],
        ] {
            assert_eq!(read(line).unwrap_err().kind(), ErrorKind::DisplayHelp, "{line:?}");
        }
    }

    #[test]
    fn help_is_no_number() {
        let error = read(&["add", "t", "k", "-h"]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ValueValidation);
        let text = error.to_string();
        assert!(text.contains("'-h'") && !text.contains('\0'), "{text:?}");
    }
}
