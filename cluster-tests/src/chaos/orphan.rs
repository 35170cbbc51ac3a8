//! A prepare whose home is gone for ever, in the crash matrix. It must reach the loss ledger before it aborts.

use super::cases::{Case, Role};
use super::rig::{Rig, SETTLE_MAX};
use super::workflow::{arm_copy, places};
use crate::cli::exit;
use crate::cluster::Cluster;
use crate::observe::id_in;
use anyhow::{Context as _, Result, ensure};
use serde_json::json;

/// The table of the home. It has one copy.
const HOME: &str = "home";

/// Lets the home die before its decision and drops its table. The armed server leads the participant.
pub(super) fn lose_home(rig: &mut Rig, case: &Case) -> Result<()> {
    let participant = rig.cluster.first_tablet()?;
    let table = participant["table"].as_str().context("the tablet has a table")?;
    let home = *places(&rig.cluster, &participant)?.1.first().context("a server has no copy")?;
    let node = &mut rig.cluster.servers[home];
    node.failpoints = "transaction.decide=kill".to_owned();
    node.kill_and_restart()?;
    node.failpoints.clear();
    rig.wait_until_whole(case.way.0.copies())?;
    arm_copy(rig, case, Role::Leader)?;
    create_home(&rig.cluster, home)?;

    // The load does not know this key, so its check fails if the row appears.
    let sets =
        [HOME, table].map(|table| json!({"type": "set", "table": table, "key": "0", "value": "orphan"}));
    let (cli, file) = (rig.cluster.cli(), json!(sets).to_string());
    let commit = cli.run_with_input(&["transaction", "commit", "-", "--timeout", "3s"], file.as_bytes());
    let node = &mut rig.cluster.servers[home];
    node.process().wait(SETTLE_MAX).with_context(|| format!("the home did not try to decide: {commit}"))?;
    let dropped = cli.run(&["table", "drop", HOME, "--purge", "--yes", "--timeout", "30s"]);
    ensure!(dropped.code == exit::OK, "{dropped}");
    node.start()?;
    rig.wait("the prepare is in a loss ledger", SETTLE_MAX, |_| {
        cli.list(&["lost", "list", "--table", table])
            .is_some_and(|records| records.iter().any(|record| !record["id"].is_null()))
    })
}

fn create_home(cluster: &Cluster, at: usize) -> Result<()> {
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", HOME, "--replicas", "1"]).expect(exit::OK);
    let tablet = &cli.json(&["tablet", "list", HOME])[0];
    let (id, from, to) =
        (id_in(tablet)?.to_string(), tablet["replicas"][0].to_string(), cluster.id_of(at)?.to_string());
    if from != to {
        let _ = cli.run(&["tablet", "move", &id, "--from", &from, "--to", &to]).expect(exit::OK);
    }
    Ok(())
}
