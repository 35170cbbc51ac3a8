//! What operators see of all workers: `pg_stat_activity`, `pg_locks` and `pg_stat_statements`.
//!
//! Each worker keeps its own part in memory. A statement asks the others with its caller's token, and each of them
//! asks a server whether that is an admin's. What does not arrive in time is left out, with a warning.
//!
//! | File | What it holds |
//! |---|---|
//! | `activity.rs` | the sessions of this worker |
//! | `statistics.rs` | what the statements of this worker have cost |
//! | `viewer.rs` | the part of both that a token may see and change |
//! | `cluster.rs` | asks all workers |
//! | `sessions.rs` | the sessions of the cluster, their locks, and who blocks whom |

pub(crate) mod activity;
pub(crate) mod cluster;
pub(crate) mod sessions;
pub(crate) mod statistics;
pub(crate) mod viewer;

use super::Run;
use crate::catalog::system::load::oid_of;
use crate::error::Result;
use std::collections::HashMap;

impl Run {
    /// Fetches the rows of a catalog table, if they come from all workers.
    pub(super) async fn copy_cluster_objects(&mut self, table: &str) -> Result<()> {
        let is_wanted = !self.only_describes && !self.session.of_cluster.contains_key(table);
        let Some(actor) = self.actor().filter(|_| is_wanted) else { return Ok(()) };
        let rows = match table {
            "pg_stat_activity" => actor.sessions().await.activities(),
            "pg_stat_statements" => actor.statements().await,
            "pg_locks" => {
                let tables = self.listed().await?.iter().flat_map(|summary| &summary.table);
                let oids: HashMap<_, _> = tables.map(|table| (table.name.as_str(), oid_of(table))).collect();
                actor.sessions().await.locks(&oids, &actor.reading)
            }
            _ => return Ok(()),
        };
        self.session.of_cluster.insert(table.to_owned(), rows);
        Ok(())
    }
}
