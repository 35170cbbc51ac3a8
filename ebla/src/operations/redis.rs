//! One command of a Redis table, without a port.

use super::flags::Wait;
use super::{Context, Route};
use crate::output::{Marks, Notation};
use clap::Args;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason};
use ebla_redis::protocol::Reply;
use ebla_redis_port::RedisTable;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value as Json;
use std::ffi::OsString;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("POST /v1/tables/{table}/redis", "callRedis", call)
            .about("operations", "Run a command on a Redis table, as `ebla redis call`")
            .range("db", 0, 15),
    ]
}

#[derive(Args, Debug)]
pub struct CallRedis {
    /// Name of the table
    pub table: String,
    /// The command and its arguments; put -- before one that begins with a hyphen
    #[arg(required = true, allow_negative_numbers = true)]
    pub command: Vec<OsString>,
    /// Number of the database
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..16), value_name = "N")]
    pub db: u8,
    #[command(flatten)]
    pub wait: Wait,
}

/// The reply to a Redis command.
#[derive(Serialize, JsonSchema)]
pub struct RedisReply {
    /// As in RESP2: null, an integer, a string, or an array of these. If one string needs escapes, all have them.
    #[schemars(extend("x-user-defined" = true))]
    pub reply: Json,
    #[serde(flatten)]
    marks: Marks,
}

/// `ebla redis call`.
pub async fn call(context: &Context, args: &CallRedis) -> anyhow::Result<RedisReply> {
    let words: Vec<_> = args.command.iter().map(|word| context.notation.argument(word)).collect();
    let reply = RedisTable::open(context.client.clone(), &args.table).await?.call(args.db, &words).await?;
    let binary = first_binary(&reply).map_or(&[][..], Reply::bytes);
    Ok(RedisReply { reply: json(&reply, !binary.is_empty()), marks: Notation::default().mark(binary) })
}

fn first_binary(reply: &Reply) -> Option<&Reply> {
    if str::from_utf8(reply.bytes()).is_err() {
        Some(reply)
    } else {
        reply.items().iter().find_map(first_binary)
    }
}

/// The notation is always the default: within arrays, hexadecimal digits would look like text.
fn json(reply: &Reply, escapes: bool) -> Json {
    match reply {
        Reply::Null | Reply::NullArray => Json::Null,
        Reply::Integer(number) => (*number).into(),
        Reply::Array(items) => items.iter().map(|item| json(item, escapes)).collect(),
        _ if !escapes => Notation::default().text(reply.bytes()).into(),
        _ => Notation::default().marked_text(reply.bytes()).into(),
    }
}

/// Refuses a command for rows on a Redis table.
pub async fn refuse(client: &Client, table: &str) -> Result<(), Error> {
    if ebla_redis::Settings::of(&ebla_proto::definition::definitions(
        &*client.internal().cached_table(table).await?,
    ))
    .is_none()
    {
        return Ok(());
    }
    Err(Error::new(
        Reason::WrongShape,
        format!("table {table:?} has the shape redis: use a Redis client, or `ebla redis call`"),
    ))
}
