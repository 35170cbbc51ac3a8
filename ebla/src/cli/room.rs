//! Commands and flags of `ebla room`.

use super::{Content, Wait};
use clap::{Args, Subcommand};
use std::ffi::OsString;

#[derive(Subcommand, Debug)]
pub enum Room {
    /// Print the messages published to rooms, until interrupted
    Subscribe(SubscribeRooms),
    /// Send a message to all subscribers of a room
    #[command(override_usage = "ebla room publish [OPTIONS] <ROOM> <VALUE|--file <FILE>>")]
    Publish(PublishRoom),
    /// Send a request to a room, and print the first reply
    #[command(override_usage = "ebla room request [OPTIONS] <ROOM> <VALUE|--file <FILE>>")]
    Request(PublishRoom),
    /// Count the subscribers of a room, or list its members
    Who(RoomMembers),
    /// List the rooms that have members
    List(ListRooms),
}

#[derive(Args, Debug)]
pub struct SubscribeRooms {
    /// Names of the rooms
    #[arg(required_unless_present = "prefix", value_name = "ROOM")]
    pub rooms: Vec<OsString>,
    /// Subscribe to all rooms that begin with this prefix, which ends with /; may be repeated
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Vec<OsString>,
    /// Share the messages with the other subscribers of this group: each goes to one of them
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// What the other members of the rooms see of this subscriber, up to 1 KiB
    #[arg(long, allow_hyphen_values = true, value_name = "TEXT", conflicts_with_all = ["prefix", "group"])]
    pub state: Option<OsString>,
    /// Also print when other members join and leave
    #[arg(long, conflicts_with_all = ["prefix", "group"])]
    pub presence: bool,
    /// Exit after this many messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct PublishRoom {
    /// Name of the room
    pub room: OsString,
    #[command(flatten)]
    pub content: Content,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct RoomMembers {
    /// Name of the room
    pub room: OsString,
    /// List the members, each with its id, the name of its access token or user, and its state
    #[arg(long)]
    pub list: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ListRooms {
    /// Only rooms whose names have this prefix
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<OsString>,
    #[command(flatten)]
    pub wait: Wait,
}
