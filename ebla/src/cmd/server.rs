//! `ebla server`: lists, drains, decommissions, activates and forgets tablet servers. Whether one may stop
//! now: `restart_check.rs`. Copies that the masters do not know: `discard_copies.rs`.

use super::declare_dead::{self, cost_lines};
use super::{connect, context, discard_copies, note, output, restart_check, watched};
use crate::cli::{Global, Patience, Server};
use crate::cmd::dry_run;
use crate::exit::Failure;
use crate::operations::dry_run::Checked;
use crate::operations::server;
use crate::operations::server::{EmptyServer, ServerAct};
use crate::output::Output;
use anyhow::Context as _;
use ebla_client::{Client, v1};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// How often a server that is drained or emptied is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long to wait before people are told what is left.
const TELL_AFTER: Duration = Duration::from_secs(10);

/// Lists the tablet servers, drains, empties or forgets one.
pub async fn run(global: &Global, command: Server) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Server::List(wait) => {
            let servers = server::list(&context(global, wait).await?, &wait).await?;
            out.list(&["id", "address", "zone", "state", "duty", "tablets", "leaders"], &servers)?;
            for server in servers.iter().filter(|server| out.is_table() && !server.alarm.is_empty()) {
                note(&format!("warning: {}", server.alarm));
            }
        }
        Server::Drain(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.patience.of_an_answer()), server::drain, &args).await?
        }
        Server::Drain(Checked { args, .. }) => drain(global, args, &mut out).await?,
        Server::Decommission(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.patience.of_an_answer()), server::decommission, &args).await?
        }
        Server::Decommission(Checked { args, .. }) => decommission(global, args, &mut out).await?,
        Server::Activate(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), server::activate, &args).await?
        }
        Server::Activate(Checked { args, .. }) => activate(global, args, &mut out).await?,
        Server::Forget(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), server::forget, &args).await?
        }
        Server::Forget(Checked { args, .. }) => forget(global, args, &mut out).await?,
        Server::DeclareDead(args) => declare_dead::run(global, args, &mut out).await?,
        Server::DiscardCopies(args) => discard_copies::run(global, args, &mut out).await?,
        Server::RestartCheck(args) => return restart_check::run(global, args, &mut out).await,
    }
    Ok(ExitCode::SUCCESS)
}

/// Lets others lead what a server leads, and waits until they do.
async fn drain(global: &Global, args: EmptyServer, out: &mut Output) -> anyhow::Result<()> {
    let is_done = |server: &v1::ServerSummary| server.leaders + server.system_leaders == 0;
    act(global, args, out, v1::ServerDuty::Drained, is_done, "leads no tablet now").await
}

/// Takes everything off a server, and waits until it holds nothing.
async fn decommission(global: &Global, args: EmptyServer, out: &mut Output) -> anyhow::Result<()> {
    let is_done =
        |server: &v1::ServerSummary| server.tablets + server.system_tablets + server.undelivered_tables == 0;
    act(global, args, out, v1::ServerDuty::Leaves, is_done, "holds no copy now").await
}

/// Lets a server lead and hold copies again.
async fn activate(global: &Global, args: ServerAct, out: &mut Output) -> anyhow::Result<()> {
    let server = server::activate(&context(global, args.wait).await?, &args).await?;
    out.one(&server, || format!("server {} serves again", server.id))
}

/// Forgets a server that is gone.
async fn forget(global: &Global, args: ServerAct, out: &mut Output) -> anyhow::Result<()> {
    let forgotten = server::forget(&context(global, args.wait).await?, &args).await?;
    out.one(&forgotten, || {
        format!("server {} is forgotten{}", forgotten.server, cost_lines(&forgotten.costs))
    })
}

async fn act(
    global: &Global,
    args: EmptyServer,
    out: &mut Output,
    duty: v1::ServerDuty,
    is_done: impl Fn(&v1::ServerSummary) -> bool,
    what: &str,
) -> anyhow::Result<()> {
    let client = connect(global, args.patience.of_an_answer()).await?;
    let summary = server::set_duty(&client, &args.server, duty).await?;
    let id = summary.server.as_ref().map_or(0, |server| server.id);
    let continues = format!(
        "the cluster keeps working on server {id}: run the command again, or follow `ebla server list` and \
         `ebla job list`"
    );
    let work = look_until(&client, id, args.patience, duty, summary, is_done);
    let summary = watched::unless_interrupted(&continues, work).await?;
    out.one(&server::Server::from(&summary), || format!("server {id} {what}"))
}

/// Looks at a server until it is in the wanted state.
async fn look_until(
    client: &Client,
    id: u64,
    patience: Patience,
    duty: v1::ServerDuty,
    mut summary: v1::ServerSummary,
    is_done: impl Fn(&v1::ServerSummary) -> bool,
) -> anyhow::Result<v1::ServerSummary> {
    let begun = Instant::now();
    // Whether the last thing that people were told was that they must help.
    let mut told = None;
    while !is_done(&summary) {
        if patience.timeout.is_some_and(|timeout| begun.elapsed() >= timeout) {
            return Err(Failure::timed_out(not_yet(id, duty, &summary)).into());
        }
        let needs_help = !summary.alarm.is_empty();
        if told != Some(needs_help) && (needs_help || begun.elapsed() >= TELL_AFTER) {
            note(&format!("waiting: {}", not_yet(id, duty, &summary)));
            told = Some(needs_help);
        }
        tokio::time::sleep(LOOK_EVERY).await;
        let servers = client.admin().list_servers().await?;
        let is_it =
            |summary: &v1::ServerSummary| summary.server.as_ref().is_some_and(|server| server.id == id);
        summary = servers.into_iter().find(is_it).context("the server was forgotten meanwhile")?;
    }
    Ok(summary)
}

/// Why a server is not rid of what it is to be rid of, and what to do.
fn not_yet(id: u64, duty: v1::ServerDuty, summary: &v1::ServerSummary) -> String {
    if !summary.alarm.is_empty() {
        return format!("{}; the cluster continues as soon as it can", summary.alarm);
    }
    if summary.tablets + summary.system_tablets == 0 && summary.undelivered_tables > 0 {
        return format!(
            "server {id} holds no copy, and has yet to deliver writes to {} crdt tables: keep it running, and run the \
             command again",
            summary.undelivered_tables
        );
    }
    let of_all = |users: u64, own: u64| match own {
        0 => users.to_string(),
        _ => format!("{} ({own} of them of system tables)", users + own),
    };
    let tablets = of_all(summary.tablets, summary.system_tablets);
    let leaders = of_all(summary.leaders, summary.system_leaders);
    let way_out = match duty {
        v1::ServerDuty::Drained => format!(
            "; a tablet cannot change its leader while no other server with an in-sync copy can read it: `ebla server decommission {id}` also moves copies"
        ),
        v1::ServerDuty::Unspecified | v1::ServerDuty::Serves | v1::ServerDuty::Leaves => String::new(),
    };
    format!(
        "nothing has failed, the cluster is still working: server {id} leads {leaders} and holds {tablets} \
         tablets; run the command again, or follow `ebla server list` and `ebla job list`{way_out}"
    )
}
