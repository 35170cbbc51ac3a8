//! Timelines in the crash matrix: a process of the source or of its standby dies or fails at any step of a round.
//! Afterwards the standby has exactly the rows that the source had at its timestamp.

use super::backup::{all, table};
use super::cases::{Case, Role};
use super::rig::{At, Rig, SETTLE_MAX};
use super::workflow::{arm_copy, arm_master, words};
use crate::cli::{Cli, exit};
use crate::cluster::{Node, free_addresses};
use anyhow::{Context as _, Result, ensure};
use ebla_client::{Client, Hlc};
use std::time::UNIX_EPOCH;

/// Starts a timeline and a standby, arms a process, and compares the two clusters after the failpoint has acted.
pub(super) fn follow(rig: &mut Rig, case: &Case, role: Role) -> Result<()> {
    let table = table(&rig.cluster)?;
    let place = rig.cluster.place.path().join(&table);
    std::fs::create_dir(&place)?;
    let url = format!("file://{}/target", place.display());
    let mut standby = Node::dev(&place, &free_addresses(1)[0], &["--servers", "1"]);
    standby.start()?;
    let (cli, address) = (standby.cli(), standby.address.clone());
    rig.guest = Some(standby);
    order(rig, &["backup", "schedule", "set", "--to", &url, "--every", "1h", "--continuous"])?;
    rig.wait("the standby follows", SETTLE_MAX, |_| {
        cli.run(&["standby", "create", "--from", &url, "--replicas", "1"]).code == exit::OK
    })?;
    match role {
        Role::Standby => rig.restart_armed(At::Guest, case.armed())?,
        Role::Leader => drop(arm_copy(rig, case, role)?),
        _ => arm_master(rig, case, role)?,
    }
    super::matrix::wait_for_hit(rig)?;
    let client = rig.client.clone();
    let (now, mut ts) = (Hlc::new(UNIX_EPOCH.elapsed()?.as_millis().try_into()?, 0), None);
    rig.wait("the standby has caught up", SETTLE_MAX, |_| {
        ts = applied(&cli);
        ts > Some(now)
    })?;
    let ts = ts.context("the standby has a timestamp")?;
    rig.run(async move {
        let (source, copy) = (
            all(&client, &table, ts).await?,
            all(&Client::builder().endpoints([address]).connect().await?, &table, ts).await?,
        );
        ensure!(!source.is_empty() && source == copy, "the standby differs at {}", ts.0);
        Ok(())
    })??;
    order(rig, &["backup", "verify", "--from", &url])?;
    order(rig, &["backup", "schedule", "remove", "--to", &url])
}

fn applied(cli: &Cli) -> Option<Hlc> {
    // A standby that its failpoint has killed is only started again after this call.
    let status = cli.run(&["standby", "status", "-o", "json", "--timeout", "2s"]);
    let status = Some(status).filter(|status| status.code == exit::OK)?;
    status.json()["applied_ts"].as_str()?.parse().ok().map(Hlc)
}

fn order(rig: &mut Rig, command: &[&str]) -> Result<()> {
    let done = rig.order(vec![words(command)])?;
    ensure!(done[0].code == exit::OK, "{}", done[0]);
    Ok(())
}
