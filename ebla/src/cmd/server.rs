//! `ebla server`: lists, drains, decommissions, activates and forgets tablet servers. Whether one may stop
//! now: `restart_check.rs`. Copies that the masters do not know: `discard_copies.rs`.

use super::declare_dead::{self, cost_lines, costs_json};
use super::{connect, discard_copies, note, output, restart_check, watched};
use crate::cli::{EmptyServer, Global, Patience, Server, ServerAct};
use crate::exit::Failure;
use crate::output::Output;
use crate::parse::ServerName;
use anyhow::Context as _;
use ebla_client::{Client, v1};
use serde_json::{Value as Json, json};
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
            let servers = connect(global, wait).await?.admin().list_servers().await?;
            let objects: Vec<_> = servers.iter().map(server_json).collect();
            out.list(&["id", "address", "zone", "state", "duty", "tablets", "leaders"], &objects)?;
            for server in servers.iter().filter(|server| out.is_table() && !server.alarm.is_empty()) {
                note(&format!("warning: {}", server.alarm));
            }
        }
        Server::Drain(args) => drain(global, args, &mut out).await?,
        Server::Decommission(args) => decommission(global, args, &mut out).await?,
        Server::Activate(args) => activate(global, args, &mut out).await?,
        Server::Forget(args) => forget(global, args, &mut out).await?,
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
    let patience = Patience { timeout: Some(args.wait.timeout) };
    let args = EmptyServer { server: args.server, patience };
    act(global, args, out, v1::ServerDuty::Serves, |_| true, "serves again").await
}

/// Forgets a server that is gone.
async fn forget(global: &Global, args: ServerAct, out: &mut Output) -> anyhow::Result<()> {
    let client = connect(global, args.wait).await?;
    let id = id_of(&client, &args.server).await?;
    let costs = client.admin().forget_server_with_costs(id).await?;
    out.one(&forgotten_json(id, &costs), || format!("server {id} is forgotten{}", cost_lines(&costs)))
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
    let id = id_of(&client, &args.server).await?;
    let summary = client.admin().set_server_duty(id, duty).await?;
    let continues = format!(
        "the cluster continues its work at server {id}: run the command again, or follow `ebla server list` and \
         `ebla job list`"
    );
    let work = look_until(&client, id, args.patience, duty, summary, is_done);
    let summary = watched::unless_interrupted(&continues, work).await?;
    out.one(&server_json(&summary), || format!("server {id} {what}"))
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

/// The server of a name.
pub async fn resolve(client: &Client, name: &ServerName) -> anyhow::Result<v1::Server> {
    let servers = client.admin().list_servers().await?.into_iter().filter_map(|summary| summary.server);
    let is_meant = |server: &v1::Server| match name {
        ServerName::Id(id) => server.id == *id,
        ServerName::Address(address) => server.address == *address,
    };
    let found = servers.into_iter().find(is_meant);
    found.ok_or_else(|| {
        Failure::server_not_found(format!("there is no server {name}: `ebla server list` shows them")).into()
    })
}

/// The id of a server; the masters know whether there is one of an id.
pub async fn id_of(client: &Client, name: &ServerName) -> anyhow::Result<u64> {
    match name {
        ServerName::Id(id) => Ok(*id),
        ServerName::Address(_) => Ok(resolve(client, name).await?.id),
    }
}

/// A server that is forgotten, as an object.
pub fn forgotten_json(id: u64, costs: &[v1::Cost]) -> Json {
    json!({ "server": id, "costs": costs_json(costs) })
}

/// A server as an object.
pub fn server_json(summary: &v1::ServerSummary) -> Json {
    let server = summary.server.clone().unwrap_or_default();
    let state = match server.state() {
        v1::ServerState::Up => "up",
        v1::ServerState::Suspect => "suspect",
        v1::ServerState::Down => "down",
        v1::ServerState::Draining => "draining",
        v1::ServerState::Unspecified => "unknown",
    };
    let duty = match server.duty() {
        v1::ServerDuty::Serves | v1::ServerDuty::Unspecified => "serves",
        v1::ServerDuty::Drained => "drained",
        v1::ServerDuty::Leaves => "leaves",
    };
    json!({
        "id": server.id,
        "address": server.address,
        "zone": server.zone,
        "state": state,
        "duty": duty,
        "tablets": (!summary.usage_hidden).then_some(summary.tablets),
        "leaders": (!summary.usage_hidden).then_some(summary.leaders),
        "silent_ms": summary.silent_ms,
        "disk_bytes": (!summary.usage_hidden).then_some(summary.disk_bytes),
        "disk_bytes_free": (!summary.usage_hidden).then_some(summary.disk_bytes_free),
        "alarm": summary.alarm,
        "undelivered_tables": summary.undelivered_tables,
        "dead": summary.dead,
    })
}
