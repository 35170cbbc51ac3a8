//! `ebla server restart-check`: whether a process may stop now while others serve.

use super::watched::may_pass;
use super::{connect, note};
use crate::cli::{CheckRestart, Global, Patience};
use crate::exit::{FAILED, Failure};
use crate::output::Output;
use crate::parse::ServerName;
use ebla_client::{Admin, Error, RestartCheck};
use serde_json::json;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Shortest pause between two looks. It also lasts as long as a look, which costs a list of all tablets.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long to wait before telling the user why the process must not stop yet.
const TELL_AFTER: Duration = Duration::from_secs(10);

/// A process of the cluster.
#[derive(Clone, Copy)]
enum Process {
    Master(u64),
    Server(u64),
}

impl Process {
    fn name(self) -> String {
        match self {
            Self::Master(id) => format!("master {id}"),
            Self::Server(id) => format!("tablet server {id}"),
        }
    }
}

/// Says whether the process may stop, or waits until it may. The exit code says the same.
pub async fn run(global: &Global, args: CheckRestart, out: &mut Output) -> anyhow::Result<ExitCode> {
    let patience = Patience { timeout: args.timeout };
    let admin = connect(global, patience.of_an_answer()).await?.admin();
    let process = find(&admin, &args.server).await?;
    let (begun, mut is_told) = (Instant::now(), false);
    loop {
        let asked = Instant::now();
        let reasons = in_the_way(look(&admin, process).await, &args)?;
        if reasons.is_empty() || !args.until_free {
            let object = json!({ "may_stop": reasons.is_empty(), "reasons": reasons });
            let name = process.name();
            out.one(&object, || match &reasons[..] {
                [] => format!("{name} may stop now"),
                reasons => format!("{name} must not stop now: {}", reasons.join("; ")),
            })?;
            return Ok(if reasons.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(FAILED) });
        }
        let waits_for = format!("{} must not stop yet: {}", process.name(), reasons.join("; "));
        if args.timeout.is_some_and(|timeout| begun.elapsed() >= timeout) {
            return Err(Failure::timed_out(waits_for).into());
        }
        if !is_told && begun.elapsed() >= TELL_AFTER {
            note(&format!("waiting: {waits_for}"));
            is_told = true;
        }
        tokio::time::sleep(LOOK_EVERY.max(asked.elapsed())).await;
    }
}

async fn find(admin: &Admin, name: &ServerName) -> anyhow::Result<Process> {
    let address = match name {
        ServerName::Id(id) => return Ok(Process::Server(*id)),
        ServerName::Address(address) => address,
    };
    let status = admin.status().await?;
    let servers = status.servers.iter().filter_map(|summary| summary.server.as_ref());
    let mut servers = servers.filter(|server| server.address == *address);
    let master = || status.masters.iter().find(|master| master.address == *address);
    let found = servers.next().map(|server| Process::Server(server.id));
    found.or_else(|| master().map(|master| Process::Master(master.id))).ok_or_else(|| {
        let hint = format!("there is no master or tablet server {name}: `ebla status` shows them");
        Failure::server_not_found(hint).into()
    })
}

async fn look(admin: &Admin, process: Process) -> Result<RestartCheck, Error> {
    match process {
        Process::Master(id) => admin.check_master_restart(id).await,
        Process::Server(id) => admin.check_restart(id).await,
    }
}

/// Why the process may not stop. A wait outlasts the time in which no master leads.
fn in_the_way(looked: Result<RestartCheck, Error>, args: &CheckRestart) -> Result<Vec<String>, Error> {
    match looked {
        Ok(check) => Ok(reasons(&check, args.allow_single_copies)),
        Err(error) if args.until_free && may_pass(&error) => Ok(vec![error.to_string()]),
        Err(error) => Err(error),
    }
}

/// Why the process may not stop, for people.
fn reasons(check: &RestartCheck, allows_single_copies: bool) -> Vec<String> {
    let single = check.single_copies.iter().filter(|_| !allows_single_copies);
    let single = single.map(|table| {
        format!(
            "table {table} has a single copy there, or needs all its copies, so it is unavailable during the \
             restart: give --allow-single-copies to accept that"
        )
    });
    check.blockers.iter().cloned().chain(single).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_client::Reason;

    #[test]
    fn only_a_wait_outlasts_masters_that_do_not_answer() {
        let args = |until_free| CheckRestart {
            server: ServerName::Id(1),
            until_free,
            allow_single_copies: false,
            timeout: None,
        };
        let away = || Err(Error::new(Reason::Unavailable, "no master leads"));
        assert_eq!(in_the_way(away(), &args(true)).unwrap(), ["no master leads"]);
        assert!(in_the_way(away(), &args(false)).is_err());
        let unknown = Err(Error::new(Reason::ServerNotFound, "there is no server 1"));
        assert!(in_the_way(unknown, &args(true)).is_err());
    }
}
