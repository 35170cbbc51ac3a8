//! How a master is started.

use crate::error::Error;
use crate::limits::{BALANCE_INTERVAL_DEFAULT, MASTERS, REPLACE_AFTER_DEFAULT, SNAPSHOT_ENTRIES_DEFAULT};
use ebla_kernel::meta::Settings;
use ebla_keys::KeySource;
use ebla_proto::access::{AdminSecrets, Credential, LOBBY_PLACES_DEFAULT, Mode, STAYS_CLOSED, start_mode};
use ebla_proto::address::is_wildcard;
use ebla_proto::clock::whole_ms;
use ebla_tls::TlsSettings;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// How a master is started.
#[derive(Clone, Debug)]
pub struct Config {
    /// Which of the peers this is; 0 for one that joins a cluster, which gives it an id.
    pub id: u64,
    /// The masters that form the cluster, itself included: id to HOST:PORT. Once the cluster is formed, this
    /// master looks for the others there, too, besides the addresses in the metadata.
    pub peers: BTreeMap<u64, String>,
    /// HOST:PORT of masters whose cluster this one joins; empty: it forms one with its peers.
    pub joins: Vec<String>,
    /// HOST:PORT at which others reach it; none: its own among the peers.
    pub listen: Option<String>,
    /// HOST:PORT that it binds; none: the one at which others reach it.
    pub bind: Option<String>,
    /// Where log and snapshots lie.
    pub data_dir: PathBuf,
    /// Entries after which a snapshot is taken and the log is cut.
    pub snapshot_entries: u64,
    /// How long a tablet server may be offline before its copies are replaced on others; none: without limit.
    pub replace_after: Option<Duration>,
    /// Time between two rounds of the balancer; none: the balancer is off.
    pub balance_interval: Option<Duration>,
    /// Certificates for encrypted connections; none: plain text.
    pub tls: Option<TlsSettings>,
    /// Whether this master asks its callers for tokens.
    pub auth: Mode,
    /// Whether an operator chose `auth`. If not, `Off` gives way to a data directory or a cluster that requires
    /// tokens.
    pub is_auth_given: bool,
    /// Secrets that allow everything, besides the access tokens of the cluster.
    pub admin_secrets: AdminSecrets,
    /// What this master shows to the others and to tablet servers.
    pub credential: Credential,
    /// Whether the audit log names keys.
    pub audit_keys: bool,
    /// Most connections at once on which no call was allowed yet.
    pub unauthenticated_connections: usize,
    /// Where the master keys of encrypted tables are; none: there are no such tables.
    pub keys: Option<KeySource>,
}

impl Config {
    /// A master with default settings.
    #[must_use]
    pub fn new(id: u64, peers: BTreeMap<u64, String>, data_dir: PathBuf) -> Self {
        Self {
            id,
            peers,
            joins: Vec::new(),
            listen: None,
            bind: None,
            data_dir,
            snapshot_entries: SNAPSHOT_ENTRIES_DEFAULT,
            replace_after: Some(REPLACE_AFTER_DEFAULT),
            balance_interval: Some(BALANCE_INTERVAL_DEFAULT),
            tls: None,
            auth: Mode::Off,
            is_auth_given: false,
            admin_secrets: AdminSecrets::default(),
            credential: Credential::default(),
            audit_keys: false,
            unauthenticated_connections: LOBBY_PLACES_DEFAULT,
            keys: None,
        }
    }

    /// A master with default settings that waits at `listen` until the cluster of these masters takes it in.
    #[must_use]
    pub fn joining(joins: Vec<String>, listen: String, data_dir: PathBuf) -> Self {
        Self { joins, listen: Some(listen), ..Self::new(0, BTreeMap::new(), data_dir) }
    }

    /// What the control core is set to.
    pub(crate) fn settings(&self) -> Settings {
        Settings { replaces_replicas: true, replace_after_ms: self.replace_after.map(whole_ms) }
    }

    /// Where others reach this master.
    pub(crate) fn address(&self) -> &str {
        self.listen.as_ref().or_else(|| self.peers.get(&self.id)).map_or("", String::as_str)
    }

    /// Where this master listens.
    pub(crate) fn bound_address(&self) -> &str {
        self.bind.as_deref().unwrap_or_else(|| self.address())
    }

    /// The mode that an operator chose.
    pub(crate) fn given_auth(&self) -> Option<Mode> {
        (self.is_auth_given || self.auth != Mode::Off).then_some(self.auth)
    }

    /// The mode in which this master starts.
    pub(crate) fn start_auth(&self) -> Mode {
        start_mode(self.given_auth(), &self.data_dir)
    }

    /// Whether servers that require tokens can tell who this master is.
    pub(crate) fn proves_itself(&self) -> bool {
        !self.credential.is_none() || self.tls.as_ref().is_some_and(TlsSettings::proves_servers)
    }

    /// Checks that the parts agree.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.joins.is_empty() {
            self.check_peers()?;
        } else if let Some(bad) = self.joins.iter().chain(&self.listen).find(|at| !is_host_port(at)) {
            return Err(Error::Config(format!("the address of a master is not HOST:PORT: {bad:?}")));
        }
        if self.start_auth() == Mode::Required && !self.proves_itself() {
            let hint = "with --auth required a master must authenticate to other masters and tablet \
                        servers: give each a certificate with --tls-ca, --tls-cert and --tls-key, without \
                        --tls optional, or give all masters the same --admin-token-file";
            return Err(Error::Config(match self.given_auth() {
                Some(_) => hint.to_owned(),
                None => format!("{STAYS_CLOSED}; {hint}"),
            }));
        }
        Ok(())
    }

    fn check_peers(&self) -> Result<(), Error> {
        if self.peers.contains_key(&0) || self.id == 0 {
            return Err(Error::Config("master ids begin at 1: number the --peers from 1".to_owned()));
        }
        if !self.peers.contains_key(&self.id) {
            let ids: Vec<String> = self.peers.keys().map(u64::to_string).collect();
            return Err(Error::Config(format!(
                "--id {} is not among the --peers ({}): add {}=HOST:PORT or choose one of them",
                self.id,
                ids.join(", "),
                self.id
            )));
        }
        let addresses: BTreeSet<&String> = self.peers.values().collect();
        if addresses.len() != self.peers.len() {
            return Err(Error::Config("two --peers have the same address: give each its own".to_owned()));
        }
        match self.peers.iter().find(|(_, address)| !is_host_port(address)) {
            Some((id, address)) => {
                let hint = format!("the address of peer {id} is not HOST:PORT: {address:?}");
                Err(Error::Config(hint))
            }
            None => Ok(()),
        }
    }

    /// Checks that the peers can form a cluster.
    pub(crate) fn check_founders(&self) -> Result<(), Error> {
        if MASTERS.contains(&self.peers.len()) {
            return Ok(());
        }
        let count = self.peers.len();
        Err(Error::Config(format!(
            "{count} masters cannot form a group: give 1 or 3 --peers, and add more later with `ebla masters \
             add`"
        )))
    }
}

/// Whether a text has the form of an address.
pub(crate) fn is_host_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// Whether other machines can connect to an address: one like 0.0.0.0 only says where to listen.
#[must_use]
pub fn is_reachable(address: &str) -> bool {
    is_host_port(address) && !address.ends_with(":0") && !is_wildcard(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(id: u64, peers: &[(u64, &str)]) -> Result<(), String> {
        let peers = peers.iter().map(|(id, address)| (*id, (*address).to_owned())).collect();
        let config = Config::new(id, peers, PathBuf::new());
        config.check().and_then(|()| config.check_founders()).map_err(|error| error.to_string())
    }

    #[test]
    fn an_address_that_stands_for_all_of_a_machine_reaches_none() {
        assert!(["m1.example.net:7401", "127.0.0.1:7401", "[::1]:7401"].iter().all(|at| is_reachable(at)));
        assert!(!["0.0.0.0:7401", "[::]:7401", "h:0", "h", ":7401"].iter().any(|at| is_reachable(at)));
    }

    #[test]
    fn contradictions_are_named() {
        assert_eq!(check(1, &[(1, "127.0.0.1:7400")]), Ok(()));
        assert!(check(2, &[(1, "h:1")]).unwrap_err().contains("--id 2 is not among"));
        assert!(check(1, &[(1, "h:1"), (2, "h:2")]).unwrap_err().contains("give 1 or 3"));
        assert!(check(1, &[(1, "h:1"), (2, "h:1"), (3, "h:2")]).unwrap_err().contains("same address"));
        assert!(check(1, &[(1, "h")]).unwrap_err().contains("HOST:PORT"));
        assert!(check(0, &[(0, "h:1")]).unwrap_err().contains("begin at 1"));
        let joining = |join: &str| Config::joining(vec![join.to_owned()], "h:2".to_owned(), PathBuf::new());
        assert!(joining("h:1").check().is_ok());
        assert!(joining("h").check().unwrap_err().to_string().contains("HOST:PORT"));

        for masters in [1, 3] {
            let peers = (1..=masters).map(|id| (id, format!("h:{id}"))).collect();
            let mut config = Config { auth: Mode::Required, ..Config::new(1, peers, PathBuf::new()) };
            assert!(config.check().unwrap_err().to_string().contains("--admin-token-file"));
            let tls = TlsSettings::new("ca.crt").certificate("node.crt", "node.key");
            config.tls = Some(tls.clone().mode(ebla_tls::Mode::Optional));
            assert!(config.check().is_err(), "a connection may be plain");
            config.tls = Some(tls);
            assert!(config.check().is_ok());
            config.tls = None;
            config.credential = Credential::new("0123456789abcdef0123456789abcdef").unwrap();
            assert!(config.check().is_ok());
        }
    }
}
