//! Forming the group: an empty directory asks every peer before it takes part.
//!
//! All masters of a new group must be up once, so that each learns the numbers of all data
//! directories; from then on a majority is enough. One that comes with an empty directory to
//! a formed cluster is refused, unless its directory is the one the cluster was formed with.
//!
//! | File | What it holds |
//! |---|---|
//! | `forming/claimed.rs` | a master notices that another cluster takes it for one of its own |
//! | `forming/hello.rs` | the question of one master to another; whether a tablet server is there instead |
//! | `forming/joining.rs` | a new master waits until a cluster takes it in |
//! | `forming/removed.rs` | a master notices that it was removed |

mod claimed;
mod hello;
mod joining;
mod removed;

pub(crate) use claimed::until_claimed;
pub(crate) use hello::{ask, is_tablet_server};
pub(crate) use joining::{Waiting, check_cluster, join};
pub(crate) use removed::until_removed;

use crate::error::Error;
use crate::identity::{Discard, Identity};
use crate::limits::HELLO_RETRY;
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::v1::HelloRequest;
use ebla_tls::Transport;
use std::collections::BTreeMap;

/// What is known while the group forms.
pub(crate) struct Forming {
    id: u64,
    directory_id: u64,
    peers: BTreeMap<u64, String>,
    directories: BTreeMap<u64, u64>,
    /// The newest version of the cluster that all masters know, as far as they have answered.
    version: ClusterVersion,
    transport: Transport,
    discard: Discard,
}

impl Forming {
    pub fn new(identity: &Identity, transport: Transport, discard: Discard) -> Self {
        let (id, directory_id, peers) = (identity.id, identity.directory_id, identity.peers.clone());
        let (directories, version) = (BTreeMap::from([(id, directory_id)]), ClusterVersion::NEWEST);
        Self { id, directory_id, peers, directories, version, transport, discard }
    }

    /// Asks every peer that has not answered. True when this master may take part.
    pub async fn ask_all(&mut self) -> Result<bool, Error> {
        for (id, address) in self.peers.clone() {
            if self.directories.contains_key(&id) {
                continue;
            }
            let request = HelloRequest { id: self.id, directory_id: self.directory_id, is_member: false };
            let Some(answer) = ask(&self.transport, &address, request).await? else { continue };
            if answer.id != id {
                return Err(Error::Refused(format!(
                    "the master at {address} has id {}, not {id}: give every master the same --peers",
                    answer.id
                )));
            }
            if !answer.refusal.is_empty() {
                // The cluster was formed without this directory, which has never voted.
                self.discard.order();
                return Err(Error::Refused(answer.refusal));
            }
            let known = ClusterVersion::said(answer.cluster_version);
            if known < ClusterVersion::OLDEST {
                return Err(Error::Refused(format!(
                    "the master at {address} runs a release before 0.5.0: start all masters with this release"
                )));
            }
            self.directories.insert(id, answer.directory_id);
            self.version = self.version.min(known);
        }
        Ok(self.directories.len() == self.peers.len())
    }

    /// Asks until this master may take part; gives the directories of the group, and the newest version of
    /// the cluster that all of its masters know.
    pub async fn wait(mut self) -> Result<(BTreeMap<u64, u64>, ClusterVersion), Error> {
        let mut rounds = 0_u32;
        while !self.ask_all().await? {
            if rounds.is_multiple_of(50) {
                let missing: Vec<&u64> =
                    self.peers.keys().filter(|id| !self.directories.contains_key(id)).collect();
                tracing::info!(?missing, "waiting for masters that have not started yet");
            }
            rounds = rounds.wrapping_add(1);
            tokio::time::sleep(HELLO_RETRY).await;
        }
        Ok((self.directories, self.version))
    }
}
