//! `ebla replica`: an offline replica in a directory.
//!
//! | File | What it holds |
//! |---|---|
//! | `rows.rs` | reads, writes and conflicts |
//! | `sync.rs` | `sync`, the only command that uses the network |

mod rows;
mod sync;

use super::output;
use crate::cli::{CreateReplica, Global, Replica as Command, ReplicaDir, ReplicaRow};
use crate::output::{argument_bytes, optional_bytes};
use ebla_replica::{Batch, Replica, Settings};
use serde_json::{Value as Json, json};
use std::process::ExitCode;

/// Runs a command.
pub async fn run(global: &Global, command: Command) -> anyhow::Result<ExitCode> {
    let open = |replica: &ReplicaDir| Replica::open(&replica.dir);
    let key = |row: &ReplicaRow| argument_bytes(&row.key, global.hex);
    match command {
        Command::Create(args) => create(global, &args)?,
        Command::Get { row, raw } => rows::get(global, &open(&row.replica)?, &key(&row), raw)?,
        Command::Set { row, content, overwrite } => {
            let batch = Batch::new().set(key(&row), content.read(global.hex)?);
            rows::write(global, &open(&row.replica)?, batch, overwrite)?;
        }
        Command::Delete { row, overwrite } => {
            rows::write(global, &open(&row.replica)?, Batch::new().delete(key(&row)), overwrite)?;
        }
        Command::Add { row, delta } => rows::add(global, &open(&row.replica)?, &key(&row), delta)?,
        Command::Range(args) => rows::range(global, &open(&args.replica)?, &args)?,
        Command::Sync(args) => return sync::run(global, &open(&args.replica)?, &args).await,
        Command::Status(replica) => output(global).describe(&status(global, &open(&replica)?)?)?,
        Command::Conflicts(replica) => rows::conflicts(global, &open(&replica)?)?,
        Command::Resolve { replica, conflict, keep } => {
            rows::resolve(global, &open(&replica)?, conflict, keep)?
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn create(global: &Global, args: &CreateReplica) -> anyhow::Result<()> {
    let (mut urls, prefix) = (args.url.iter().cloned(), optional_bytes(args.prefix.as_ref(), global.hex));
    let settings = Settings::new(urls.next().unwrap_or_default(), &args.table, prefix);
    let settings = urls.fold(if args.read_only { settings.read_only() } else { settings }, Settings::url);
    let replica = Replica::create(&args.replica.dir, &settings)?;
    let dir = word(&args.replica);
    let line = || format!("{dir} holds {settings}: fetch its rows with `ebla replica sync {dir}`");
    output(global).one(&status(global, &replica)?, line)
}

fn status(global: &Global, replica: &Replica) -> anyhow::Result<Json> {
    let (status, settings) = (replica.status()?, replica.settings());
    let mut object = json!({
        "table": settings.table(),
        "read_only": settings.is_read_only(),
        "url": settings.urls().join(","),
        "state": status.state.as_str(),
        "pending": status.pending,
        "conflicts": status.conflicts,
        "ts": status.ts.map(|ts| ts.to_string()),
    });
    if let Some(ts) = status.went_back {
        object["went_back"] = ts.to_string().into();
    }
    if let Some(error) = status.error {
        object["error"] = error.to_string().into();
    }
    Ok(output(global).bytes_json(&[("prefix", settings.prefix())], object))
}

/// The directory as a word of a shell.
fn word(replica: &ReplicaDir) -> String {
    ebla_proto::shell::word(&replica.dir.to_string_lossy()).to_string()
}
