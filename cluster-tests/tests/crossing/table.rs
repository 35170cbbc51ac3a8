//! A table as its clients and operators address it.

use crate::shell::{Shell, ebla, eventually, items, patiently};
use anyhow::Result;
use ebla_cluster_tests::observe::servers_in;
use serde_json::Value as Json;
use std::fmt;

/// Transactions keep a twin of each row behind this prefix, in a tablet of its own. Entries of constraints lie there too.
pub const TWINS: &str = "twin/";

/// What a client knows of a table. It prints as its name.
#[derive(Clone)]
pub struct Table {
    pub name: String,
    /// The version of its definition.
    pub version: u64,
    /// How many of its copies are available.
    pub copies: usize,
    pub shell: Shell,
    /// An HTTP port of the cluster.
    pub url: String,
    /// A directory on the client's machine.
    pub dir: String,
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A busy cluster may abort a job, so each change is repeated until it is done.
impl Table {
    pub fn tablets(&self) -> Result<Vec<Json>> {
        Ok(items(&patiently(|| ebla!(self, "tablet list {self}"))?).cloned().collect())
    }

    fn tablets_of_owners(&self) -> Result<Vec<Json>> {
        Ok(self.tablets()?.into_iter().filter(|tablet| tablet["start"] != TWINS).collect())
    }

    /// Gives each owner a tablet.
    pub fn split(&self) -> Result<()> {
        eventually(|| match &self.tablets_of_owners()?[..] {
            [whole] => ebla!(self, "tablet split {} --at b", whole["id"]).map(drop),
            _ => Ok(()),
        })
    }

    pub fn merge(&self) -> Result<()> {
        eventually(|| match &self.tablets_of_owners()?[..] {
            [left, right] => ebla!(self, "tablet merge {} {}", left["id"], right["id"]).map(drop),
            _ => Ok(()),
        })
    }

    pub fn move_first_tablet(&self, from: u64, to: u64) -> Result<()> {
        eventually(|| match &self.tablets()?[0] {
            tablet if servers_in(tablet, "replicas").contains(&to) => Ok(()),
            tablet => ebla!(self, "tablet move {} --from {from} --to {to}", tablet["id"]).map(drop),
        })
    }

    /// Puts the only copy of the first tablet on one of these servers, apart from that of the last tablet.
    pub fn spread(&self, [one, other]: [u64; 2]) -> Result<()> {
        let holders: Vec<_> =
            self.tablets()?.iter().flat_map(|tablet| servers_in(tablet, "replicas")).collect();
        self.move_first_tablet(holders[0], if holders.last() == Some(&one) { other } else { one })
    }

    /// Lets these servers lead the tablets, in key order.
    pub fn set_leaders(&self, servers: &[u64]) -> Result<()> {
        eventually(|| {
            for (tablet, &server) in self.tablets()?.iter().zip(servers) {
                if tablet["leader"] != server {
                    ebla!(self, "tablet transfer-leader {} --to {server}", tablet["id"])?;
                }
            }
            Ok(())
        })
    }
}
