//! Commits with definitions in the crash matrix. Their worker or a master may die or fail at any step.

use super::cases::{Case, Role};
use super::matrix::drop_table;
use super::rig::{At, Rig};
use super::workflow::arm_master;
use crate::cluster::{Node, free_addresses};
use crate::migrations::{Migrations, TABLES};
use anyhow::{Result, bail};

/// An armed process dies four times, and its last death may fail one more migration.
const TRIES: usize = 8;

/// Migrates until the failpoint has acted and a later migration has succeeded.
pub(super) fn migrate(rig: &mut Rig, case: &Case, role: Role) -> Result<()> {
    let (addresses, masters) = (free_addresses(2), rig.cluster.master_endpoints());
    let mut worker = Node::worker(rig.cluster.place.path(), &addresses[0], &masters);
    worker.add_flags(&["--postgres", &addresses[1]]);
    worker.start()?;
    rig.guest = Some(worker);
    let url = format!("postgresql://ebla@{}/ebla", addresses[1]);
    let mut migrations = rig.run_blocking(|| Migrations::create(url))??;
    match role {
        Role::Worker => rig.restart_armed(At::Guest, case.armed())?,
        _ => arm_master(rig, case, role)?,
    }
    for _ in 0..TRIES {
        let has_acted = rig.acted() > 0;
        let is_acknowledged;
        (is_acknowledged, migrations) = rig.run_blocking(move || (migrations.migrate(), migrations))?;
        if is_acknowledged? && has_acted {
            return TABLES.into_iter().try_for_each(|table| drop_table(rig, table));
        }
    }
    bail!("no migration has succeeded after {}, which has acted {} times", case.point, rig.acted())
}
