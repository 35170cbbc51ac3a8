//! One file per command, named after it. A command calls its function in `operations/`, if it has one, and
//! adds what only a terminal needs: prompts, waiting for jobs, and text for people. The other files:
//!
//! | File | What it holds |
//! |---|---|
//! | `split.rs`, `merge.rs`, `moves.rs`, `verify.rs`, `recover.rs` | commands below `ebla tablet` |
//! | `reconfigure.rs` | the job of `ebla table set` |
//! | `dry_run.rs` | `--dry-run` of a command that changes the cluster |
//! | `dev_token.rs` | `ebla dev token` |
//! | `declare_dead.rs` | `ebla server declare-dead` |
//! | `restart_check.rs`, `rebuild.rs` | `ebla server restart-check`, `ebla masters rebuild` |
//! | `rebuild_start.rs` | the command that starts a rebuilt master |
//! | `wide.rs` | what the commands for rows do on a wide table |
//! | `written.rs`, `watched.rs` | how writes report their outcome; the wait for a job |

mod add;
mod audit;
mod backup;
mod balancer;
mod bench;
mod cert;
mod consume;
mod debug;
mod declare_dead;
mod delete;
mod delete_range;
mod dev_token;
mod discard_copies;
mod dry_run;
mod export;
mod family;
mod feed;
mod file;
mod get;
mod get_many;
mod holds;
mod job;
mod lease;
mod load;
mod load_log;
mod lock;
mod log;
mod lost;
mod masters;
mod merge;
mod module;
mod moves;
mod outcome;
mod quota;
mod range;
mod rebuild;
mod rebuild_start;
mod reconfigure;
mod recover;
mod redis;
mod replica;
mod restart_check;
mod revert;
mod room;
mod schema;
mod search;
mod series;
mod server;
mod set;
mod split;
mod sql;
mod standby;
mod status;
mod table;
mod tablet;
mod token;
mod top;
mod transaction;
mod upgrade;
mod verify;
mod watch;
mod watched;
mod wide;
mod written;

use crate::cli::{Cli, Command, Dev, DevCommand, Global, Keys, Module, Wait, Worker, Workers};
use crate::exit::Failure;
use crate::operations::Context;
use crate::operations::consent::Consent;
use crate::output::{Notation, Output, optional_bytes};
use crate::{credential, roles};
use bytes::Bytes;
use ebla_client::{Client, Reason};
use futures::future::{LocalBoxFuture, ready};
use std::ffi::OsString;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::process::ExitCode;

/// Runs a command to its end.
pub async fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    let global = cli.global;
    // Boxed: otherwise what drops each of them is compiled several times.
    let command: LocalBoxFuture<'_, anyhow::Result<ExitCode>> = match cli.command {
        Command::Dev(Dev { command: Some(DevCommand::Token(args)), .. }) => {
            Box::pin(dev_token::run(&global, args))
        }
        Command::Dev(args) => Box::pin(roles::run_dev(&global, args)),
        Command::Master(args) => Box::pin(roles::run_master(&global, args)),
        Command::Tabletserver(args) => Box::pin(roles::run_tabletserver(&global, args)),
        Command::Bigtable(ref args) => {
            Box::pin(roles::run_bigtable(&args.listen, connect(&global, args.wait)))
        }
        Command::Worker(Worker { command: Some(Workers::List(wait)), .. }) => {
            Box::pin(sql::list_workers(&global, wait))
        }
        Command::Worker(args) => Box::pin(roles::run_worker(&global, args)),
        Command::Schema(command) => Box::pin(schema::run(&global, command)),
        Command::Search(command) => Box::pin(search::run(&global, command)),
        Command::Redis(command) => Box::pin(redis::run(&global, command)),
        Command::Feed(command) => Box::pin(feed::run(&global, command)),
        Command::Sql(args) => Box::pin(sql::run(&global, args)),
        Command::Family(command) => Box::pin(family::run(&global, command)),
        Command::Status(wait) => Box::pin(status::run(&global, wait)),
        Command::Table(command) => Box::pin(table::run(&global, command)),
        Command::Tablet(command) => Box::pin(tablet::run(&global, command)),
        Command::Server(command) => Box::pin(server::run(&global, command)),
        Command::Masters(command) => Box::pin(masters::run(&global, command)),
        Command::Balancer(command) => Box::pin(balancer::run(&global, command)),
        Command::Upgrade(command) => Box::pin(upgrade::run(&global, command)),
        Command::Job(command) => Box::pin(job::run(&global, command)),
        Command::Get(args) => Box::pin(get::run(&global, args)),
        Command::GetMany(args) => Box::pin(get_many::run(&global, args)),
        Command::Revert(args) => Box::pin(revert::run(&global, args)),
        Command::Set(args) => Box::pin(set::run(&global, args)),
        Command::Delete(args) => Box::pin(delete::run(&global, args)),
        Command::DeleteRange(args) => Box::pin(delete_range::run(&global, args)),
        Command::Add(args) => Box::pin(add::run(&global, args)),
        Command::Transaction(command) => Box::pin(transaction::run(&global, command)),
        Command::Range(args) => Box::pin(range::run(&global, args)),
        Command::Watch(args) => Box::pin(watch::run(&global, args)),
        Command::Watches(command) => Box::pin(holds::watches(&global, command)),
        Command::Snapshot(command) => Box::pin(holds::snapshot(&global, command)),
        Command::Lock(args) => Box::pin(lock::run(&global, args)),
        Command::Lease(command) => Box::pin(lease::run(&global, command)),
        Command::Quota(command) => Box::pin(quota::run(&global, command)),
        Command::Export(args) => Box::pin(export::run(&global, args)),
        Command::Load(args) => Box::pin(load::run(&global, args)),
        Command::Replica(command) => Box::pin(replica::run(&global, command)),
        Command::File(command) => Box::pin(file::run(&global, command)),
        Command::Module(Module::Load(args)) | Command::Bootstrap(args) => {
            Box::pin(module::run(&global, args))
        }
        Command::Outcome(args) => Box::pin(outcome::run(&global, args)),
        Command::Lost(command) => Box::pin(lost::run(&global, command)),
        Command::Top(args) => Box::pin(top::run(&global, args)),
        Command::Bench(args) => Box::pin(bench::run(&global, args)),
        Command::Room(command) => Box::pin(room::run(&global, command)),
        Command::Log(command) => Box::pin(log::run(&global, command)),
        Command::Series(command) => Box::pin(series::run(&global, command)),
        Command::Backup(command) => Box::pin(backup::run(&global, command)),
        Command::Standby(command) => Box::pin(standby::run(&global, command)),
        Command::Cert(command) => Box::pin(ready(cert::run(&global, command))),
        Command::Token(command) => Box::pin(token::run(&global, command)),
        Command::Audit(command) => Box::pin(audit::run(&global, command)),
        Command::Debug(command) => Box::pin(debug::run(&global, command)),
    };
    command.await
}

/// Connects to the cluster that the flags name.
async fn connect(global: &Global, wait: Wait) -> anyhow::Result<Client> {
    let endpoints =
        global.endpoints.iter().map(|endpoint| endpoint.trim()).filter(|endpoint| !endpoint.is_empty());
    let mut builder = Client::builder().endpoints(endpoints).timeout(wait.timeout);
    if let Some(tls) = global.tls.settings()? {
        builder = builder.tls(tls);
    }
    if let Some(token) = credential::token(global)? {
        builder = builder.token(token);
    }
    if let Ok(zone) = std::env::var("EBLA_ZONE") {
        builder = builder.zone(zone);
    }
    Ok(builder.connect().await?)
}

/// Connects, for a call of an operation.
async fn context(global: &Global, wait: Wait) -> anyhow::Result<Context> {
    Ok(Context {
        client: connect(global, wait).await?,
        notation: Notation::new(global.hex),
        caller: backup::author(),
    })
}

/// Servers tell how to create a table of rows if there is none. That is of no use to a command for another
/// shape.
fn of_shape(error: anyhow::Error, shape: &str, table: &str) -> anyhow::Error {
    let known = error.downcast_ref::<ebla_client::Error>();
    if known.is_none_or(|known| known.reason() != Reason::TableNotFound) {
        return error;
    }
    let word = ebla_proto::shell::word(table);
    let hint =
        format!("there is no table {table}: create it with `ebla table create {word} --shape {shape}`");
    ebla_client::Error::new(Reason::TableNotFound, hint).into()
}

/// First key, first key above, and prefix, as the flags want them; empty for none.
fn key_bounds(keys: &Keys, global: &Global) -> (Bytes, Bytes, Bytes) {
    let bytes = |argument: &Option<OsString>| optional_bytes(argument.as_ref(), global.hex);
    (bytes(&keys.from), bytes(&keys.to), bytes(&keys.prefix))
}

/// Tells people something that is no answer.
fn note(text: &str) {
    crate::stderr::print(&crate::hints::complete(text));
}

/// Stdout as the flags want it.
fn output(global: &Global) -> Output {
    Output::new(global.output, global.hex)
}

/// Continues only with `--yes` or, on a terminal, after the user has said so.
fn confirm(yes: bool, what: &str) -> anyhow::Result<()> {
    if yes || agrees(&format!("{what}? This cannot be undone."))? {
        return Ok(());
    }
    Err(Failure::usage(format!("{what} cannot be undone: give --yes to do it")).into())
}

/// Asks on a terminal whether a setting may cause a `loss`. The operation then need not look for one again.
async fn consent(
    given: Consent,
    loss: impl Future<Output = anyhow::Result<Option<String>>>,
) -> anyhow::Result<Consent> {
    let refused = async {
        let Some(loss) = loss.await? else { return Ok(None) };
        Ok((!agrees(&format!("{loss}. Continue?"))?).then_some(loss))
    };
    given.check(refused).await.map(|()| Consent { is_given: true })
}

/// False without a terminal.
fn agrees(question: &str) -> io::Result<bool> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(false);
    }
    write!(io::stderr(), "{} Type yes: ", crate::terminal::escaped(question.as_bytes()))?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(answer.trim() == "yes")
}
