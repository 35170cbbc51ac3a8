//! The settings of all roles of a process, and the configuration of each role that follows from them.

use crate::directory::Directory;
use ebla_keys::KeySource;
use ebla_proto::access::{AdminSecrets, Credential, LOBBY_PLACES_DEFAULT, Mode};
use ebla_proto::address::memory;
use ebla_tabletserver::{MemoryShares, machine};
use ebla_tls::{Network, TlsSettings};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Addresses of all roles, in the order of their numbers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Addresses {
    /// Those of the masters.
    pub masters: Vec<String>,
    /// Those of the tablet servers.
    pub servers: Vec<String>,
}

/// How the roles know each other and their callers.
#[derive(Clone, Debug)]
pub struct Protection {
    /// The certificates of all roles; none: plain text.
    pub tls: Option<TlsSettings>,
    /// Whether they ask for tokens.
    pub auth: Mode,
    /// Whether an operator chose `auth`.
    pub is_auth_given: bool,
    /// The secrets that allow everything.
    pub accepted: AdminSecrets,
    /// What they show to each other.
    pub shown: Credential,
    /// Whether the audit log names keys.
    pub audit_keys: bool,
    /// Most connections of a role on which no call was allowed yet.
    pub unauthenticated_connections: usize,
}

impl Default for Protection {
    fn default() -> Self {
        Self {
            tls: None,
            auth: Mode::Off,
            is_auth_given: false,
            accepted: AdminSecrets::default(),
            shown: Credential::default(),
            audit_keys: false,
            unauthenticated_connections: LOBBY_PLACES_DEFAULT,
        }
    }
}

/// The settings of all roles of a process.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The directory with the folders of the roles.
    pub data_dir: PathBuf,
    /// Where the roles look for the masters, in the order of their numbers.
    pub peers: Vec<String>,
    /// Where the roles listen.
    pub bound: Addresses,
    /// What they tell clients.
    pub advertised: Addresses,
    /// Bytes for caches and buffers of all tablet servers together.
    pub memory: u64,
    /// Certificates and tokens.
    pub protection: Protection,
    /// Where the master keys of encrypted tables are.
    pub keys: Option<KeySource>,
    /// Whether a tablet server serves what is left when its files have lost their end.
    pub accepts_loss: bool,
    /// The dialects whose tables the servers can serve.
    pub dialects: Vec<ebla_kernel::edit::Dialect>,
    /// The check of schemas, and functions over scans.
    pub hooks: ebla_proto::hooks::Hooks,
    /// The network of an embedded database; none: the roles own the process, and use TCP.
    pub network: Option<Network>,
}

impl Settings {
    pub(crate) fn masters(&self) -> impl Iterator<Item = ebla_master::Config> {
        let directory = Directory(&self.data_dir);
        let ids: Vec<u64> = directory
            .group()
            .map_or_else(|| (1..).take(self.peers.len()).collect(), |group| group.into_keys().collect());
        // The first address of a master stays in its directory. That of an embedded one must tie it to no host.
        let is_embedded_alone = self.network.is_some() && ids.len() == 1;
        let addresses = if is_embedded_alone { vec![memory(1)] } else { self.peers.clone() };
        let peers: BTreeMap<u64, String> = ids.iter().copied().zip(addresses).collect();
        let (protection, addresses) =
            (&self.protection, self.bound.masters.iter().zip(&self.advertised.masters));
        (1..).zip(ids).zip(addresses).map(move |((number, id), (bind, listen))| ebla_master::Config {
            listen: Some(listen.clone()),
            bind: Some(bind.clone()),
            keys: self.keys.clone(),
            tls: protection.tls.clone(),
            auth: protection.auth,
            is_auth_given: protection.is_auth_given,
            admin_secrets: protection.accepted.clone(),
            credential: protection.shown.clone(),
            audit_keys: protection.audit_keys,
            unauthenticated_connections: protection.unauthenticated_connections,
            ..ebla_master::Config::new(id, peers.clone(), directory.master(number))
        })
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = ebla_tabletserver::Config> {
        let memory = MemoryShares::of_one_among(self.bound.servers.len(), self.memory);
        let sequencers = machine::sequencers().div_ceil(self.bound.servers.len().max(1));
        let (protection, addresses) =
            (&self.protection, self.bound.servers.iter().zip(&self.advertised.servers));
        (1..).zip(addresses).map(move |(number, (listen, advertise))| {
            let data_dir = Directory(&self.data_dir).server(number);
            ebla_tabletserver::Config {
                advertise: Some(advertise.clone()),
                memory,
                sequencers,
                dialects: self.dialects.clone(),
                hooks: self.hooks,
                keys: self.keys.clone(),
                accepts_loss: self.accepts_loss,
                tls: protection.tls.clone(),
                auth: protection.auth,
                is_auth_given: true,
                credential: protection.shown.clone(),
                audit_keys: protection.audit_keys,
                unauthenticated_connections: protection.unauthenticated_connections,
                ..ebla_tabletserver::Config::new(self.peers.clone(), listen.clone(), data_dir)
            }
        })
    }

    /// A client of these roles that shows no token and no certificate.
    pub(crate) fn client(&self, endpoint: &str) -> ebla_client::Builder {
        let mut builder = ebla_client::Client::builder().endpoints([endpoint]);
        if let Some(tls) = &self.protection.tls {
            builder = builder.tls(TlsSettings { own: None, ..tls.clone() });
        }
        match &self.network {
            Some(network) => ebla_client::internal::through_network(builder, network.clone()),
            None => builder,
        }
    }

    /// A client of these roles that may do everything.
    pub(crate) fn admin_client(&self, endpoint: &str) -> ebla_client::Builder {
        let mut builder = self.client(endpoint);
        if let Some(tls) = &self.protection.tls {
            builder = builder.tls(tls.clone());
        }
        match self.protection.accepted.first() {
            Some(secret) => builder.token(secret),
            None => builder,
        }
    }
}
