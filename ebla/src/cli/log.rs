//! Commands and flags of `ebla log`.

use super::{Ack, Content, Wait};
use crate::operations::log::{DeleteLogGroup, LogGroups, SetLogGroup, Since, Topic};
use crate::parse;
use clap::{Args, Subcommand};
use ebla_client::Offset;
use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Log {
    /// Append a message to a topic
    Append(AppendLog),
    /// Append messages from a file in the format of `ebla export`
    Load(LoadLog),
    /// Print the messages of a topic
    Read(ReadLog),
    /// Consume and acknowledge the messages of a topic as a member of a consumer group
    Consume(ConsumeLog),
    /// List the topics that have messages
    Topics(LogName),
    /// List consumer groups and their progress
    Groups(LogGroups),
    /// Read a row that consumers wrote together with an acknowledgement
    Get(GetResult),
    /// Print a consumer group's dead letters: messages that used up their delivery attempts
    DeadLetters(LogGroupName),
    /// Seek a consumer group to a time, an offset, the start or the end, or set its maximum delivery attempts
    SetGroup(SetLogGroup),
    /// Delete a consumer group and its dead letters
    DeleteGroup(DeleteLogGroup),
}

impl Log {
    /// Name of the table that the command is about.
    pub fn table(&self) -> &str {
        match self {
            Self::Append(args) => &args.table,
            Self::Load(args) => &args.table,
            Self::Read(args) => &args.table,
            Self::Consume(args) => &args.table,
            Self::Topics(args) => &args.table,
            Self::Groups(args) => &args.table,
            Self::Get(args) => &args.table,
            Self::DeadLetters(args) => &args.table,
            Self::SetGroup(args) => &args.table,
            Self::DeleteGroup(args) => &args.table,
        }
    }
}

#[derive(Args, Debug)]
#[command(override_usage = "ebla log append [OPTIONS] <TABLE> <VALUE|--file <FILE>>")]
pub struct AppendLog {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub content: Content,
    #[command(flatten)]
    pub topic: Topic,
    /// The message is JSON; a log with a protobuf schema stores it as its message type
    #[arg(long)]
    pub json: bool,
    /// Routing key; messages with the same key stay in order. Default: none
    #[arg(long, allow_hyphen_values = true, value_name = "K")]
    pub key: Option<OsString>,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct LoadLog {
    /// Name of the table
    pub table: String,
    /// JSON Lines file with the field `value` and optionally `topic` and `key`; - for stdin
    pub file: PathBuf,
    /// Topic for all messages; default: each line's `topic`, or the unnamed topic
    #[arg(long, allow_hyphen_values = true, value_name = "TOPIC")]
    pub topic: Option<OsString>,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ReadLog {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub topic: Topic,
    /// Only messages after this offset, or after this time: RFC 3339, Unix time, or a duration ago such as -2h
    #[arg(long, allow_hyphen_values = true, value_name = "TIME|OFFSET")]
    pub since: Option<Since>,
    /// Maximum number of messages to read
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Read from the newest message to the oldest
    #[arg(long)]
    pub reverse: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// Where a watch begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchSince {
    /// Behind a message of a log.
    Offset(Offset),
    /// As in every table.
    Other(parse::Begin),
}

impl FromStr for WatchSince {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Offset::parse(text)
            .map_or_else(|| parse::since(text).map(Self::Other), |offset| Ok(Self::Offset(offset)))
    }
}

#[derive(Args, Debug)]
pub struct ConsumeLog {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub topic: Topic,
    /// Name of the consumer group; a new group starts at the oldest message
    #[arg(long, allow_hyphen_values = true, value_name = "GROUP")]
    pub group: OsString,
    /// Run this shell command for each message, with the message on stdin. Exit code 0 acknowledges the
    /// message; otherwise it is redelivered
    #[arg(long, value_name = "COMMAND")]
    pub exec: Option<OsString>,
    /// Exit after acknowledging this many messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Redeliver a lane (partition) to other consumers if none of its messages is acknowledged within this
    /// time; default: 5m
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub redeliver_after: Option<Duration>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct LogName {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct GetResult {
    /// Name of the table
    pub table: String,
    /// Key of the row that the consumers wrote
    pub result: OsString,
    #[command(flatten)]
    pub topic: Topic,
    /// Routing key of the messages that the row was written with; default: none
    #[arg(long, allow_hyphen_values = true, value_name = "K")]
    pub key: Option<OsString>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct LogGroupName {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub topic: Topic,
    /// Name of the consumer group
    #[arg(long, allow_hyphen_values = true, value_name = "GROUP")]
    pub group: OsString,
    #[command(flatten)]
    pub wait: Wait,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_begins_behind_an_offset_or_a_time() {
        let offset = Offset::parse("01a2310c010000000000");
        assert_eq!("01a2310c010000000000".parse::<Since>().ok(), offset.map(Since::Offset));
        assert!(matches!("2026-11-21T10:00:00Z".parse::<Since>(), Ok(Since::At(_))));
        let refused = "soon".parse::<Since>();
        assert!(refused.is_err_and(|error| error.contains("-5m") && error.contains("offset")));
    }
}
