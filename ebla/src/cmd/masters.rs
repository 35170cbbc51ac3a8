//! `ebla masters`: lists, adds, replaces and removes masters; `rebuild.rs` has the loss of all.

use super::watched::{self, MASTERS_AWAY_MAX, may_pass};
use super::{connect, note, output, rebuild};
use crate::cli::{Global, Masters, Patience};
use crate::exit::Failure;
use crate::operations::cluster::Master;
use crate::output::Output;
use ebla_client::{Client, Error, v1};
use serde_json::json;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// How often to ask whether the masters have finished a change.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Lists the masters, or changes them one at a time.
pub async fn run(global: &Global, command: Masters) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Masters::List(wait) => {
            let list = connect(global, wait).await?.admin().list_masters().await?;
            let masters: Vec<Master> = list.masters.iter().map(Master::from).collect();
            out.list(&["id", "address", "state", "leader", "reachable"], &masters)?;
            if out.is_table() && !list.change.is_empty() {
                note(&list.change);
            }
        }
        Masters::Add(args) => {
            let client = connect(global, args.patience.of_an_answer()).await?;
            let id = client.admin().add_master(&args.address, 0).await?;
            let masters = settle(&client, args.patience).await?;
            tell(&mut out, &masters, id, "is a voting member now")?;
        }
        Masters::Replace(args) => {
            let client = connect(global, args.patience.of_an_answer()).await?;
            let id = client.admin().add_master(&args.with, args.id).await?;
            let masters = settle(&client, args.patience).await?;
            let done = format!("has replaced master {}", args.id);
            tell(&mut out, &masters, id, &done)?;
        }
        Masters::Remove(args) => {
            let client = connect(global, args.patience.of_an_answer()).await?;
            client.admin().remove_master(args.id).await?;
            settle(&client, args.patience).await?;
            let id = args.id;
            out.one(&json!({ "id": id }), || {
                format!("master {id} is no longer a voting member: its process exits")
            })?;
        }
        Masters::Rebuild(args) => rebuild::run(global, args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// How long to wait before telling the user for what.
const TELL_AFTER: Duration = Duration::from_secs(10);

/// What to do while the masters change.
const CONTINUES: &str = "the masters continue the change: follow it with `ebla masters list`";

/// Waits until the masters have finished their change. Gives the masters as they are then.
async fn settle(client: &Client, patience: Patience) -> anyhow::Result<Vec<v1::MasterSummary>> {
    let admin = client.admin();
    watched::unless_interrupted(CONTINUES, look_until_settled(patience, async || admin.list_masters().await))
        .await
}

async fn look_until_settled(
    patience: Patience,
    mut list: impl AsyncFnMut() -> Result<v1::ListMastersResponse, Error>,
) -> anyhow::Result<Vec<v1::MasterSummary>> {
    let begun = Instant::now();
    let (mut answered, mut is_told) = (begun, false);
    loop {
        let change = match list().await {
            Ok(listed) if listed.change.is_empty() => return Ok(listed.masters),
            Ok(listed) => {
                answered = Instant::now();
                listed.change
            }
            Err(error) if may_pass(&error) && answered.elapsed() < MASTERS_AWAY_MAX => error.to_string(),
            Err(error) => return Err(anyhow::Error::from(error).context(CONTINUES)),
        };
        if patience.timeout.is_some_and(|timeout| begun.elapsed() >= timeout) {
            return Err(Failure::timed_out(format!("{change}; {CONTINUES}")).into());
        }
        if !is_told && begun.elapsed() >= TELL_AFTER {
            note(&format!("waiting: {change}; `ebla status` names masters that cannot be reached"));
            is_told = true;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Says whether a new master has its place: another operator may have removed it meanwhile.
fn tell(out: &mut Output, masters: &[v1::MasterSummary], id: u64, done: &str) -> anyhow::Result<()> {
    let is_it = |master: &&v1::MasterSummary| master.master.as_ref().is_some_and(|master| master.id == id);
    match masters.iter().find(is_it) {
        Some(master) => out.one(&Master::from(master), || format!("master {id} {done}")),
        None => {
            let hint =
                format!("master {id} was removed before it became a voting member: see `ebla masters list`");
            Err(Failure::refused(hint).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_client::Reason;

    #[tokio::test]
    async fn a_change_is_followed_while_no_master_leads() {
        let changes = |change: &str| {
            Ok(v1::ListMastersResponse { change: change.to_owned(), ..v1::ListMastersResponse::default() })
        };
        let away = || Err(Error::new(Reason::Unavailable, "no master leads"));
        let mut said = vec![changes(""), away(), changes("master 4 joins"), away()];
        let patience = Patience::default();
        let settled = look_until_settled(patience, async || said.pop().unwrap()).await;
        assert!(settled.is_ok() && said.is_empty());
        let refused = || Err(Error::new(Reason::PermissionDenied, "the token may not"));
        let error = look_until_settled(patience, async || refused()).await.unwrap_err();
        assert!(format!("{error:#}").contains("continue the change"), "{error:#}");
    }
}
