//! Faults: what can go wrong with hosts, for how long, and how it is healed.

use crate::cluster::Cluster;
use crate::network::{Host, Way};
use anyhow::Result;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Everything that may go wrong.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum Kind {
    /// Cut off from all other hosts, or in one direction only.
    CutServer,
    DeafServer,
    MuteServer,
    /// One direction between two servers.
    OneWayPair,
    LeaderFromMasters,
    LeaderFromCopies,
    /// A leader that only clients reach.
    LeaderWithClients,
    MastersApart,
    CutLeadingMaster,
    Freeze,
    FreezeMaster,
    Kill,
    KillMaster,
    KillServers,
    KillAll,
    /// A wall clock jumps, by less than the cluster takes for wrong.
    Clock,
    /// Again and again for parts of a second.
    Flicker,
    Stutter,
    CrashLoop,
    /// Some packets are lost.
    Lossy,
}

impl Kind {
    /// How long it lasts, in seconds.
    pub fn length(self, rng: &mut StdRng) -> f64 {
        let some: &[f64] = match self {
            Self::Freeze | Self::FreezeMaster => &[0.5, 0.8, 1.2, 2.0, 3.0, 5.0, 8.0, 12.0, 20.0],
            Self::Kill | Self::KillMaster | Self::KillServers | Self::KillAll => &[0.05, 0.3, 1.0, 2.0, 4.0],
            _ => &[0.7, 1.5, 3.0, 5.0, 8.0, 11.0],
        };
        *some.choose(rng).expect("there are some")
    }

    fn hits_master(self) -> bool {
        matches!(self, Self::CutLeadingMaster | Self::FreezeMaster | Self::KillMaster)
    }

    /// Whether it hits all hosts of a kind, also those in trouble: no other fault begins after it.
    pub fn hits_all(self) -> bool {
        matches!(self, Self::MastersApart | Self::KillServers | Self::KillAll)
    }
}

/// The present leaders, or a guess when no master answers.
#[derive(Clone, Copy, Debug)]
pub struct Leaders {
    pub master: Host,
    pub server: Host,
}

/// A fault that lasts.
pub struct Fault {
    pub kind: Kind,
    pub host: Host,
    cuts: Vec<(Host, Way, Vec<String>)>,
    /// Ends a fault that comes and goes.
    repeating: Option<(watch::Sender<bool>, JoinHandle<Result<()>>)>,
}

impl Fault {
    /// Begins a fault, but none on a host that has one already.
    ///
    /// # Errors
    /// When it cannot be done.
    pub fn begin(
        cluster: &Arc<Cluster>,
        kind: Kind,
        leaders: Leaders,
        in_trouble: &[Host],
        rng: &mut StdRng,
    ) -> Result<Self> {
        let (hosts, leader) = if kind.hits_master() {
            (Host::MASTERS, leaders.master)
        } else {
            (Host::SERVERS, leaders.server)
        };
        let is_leader = kind.hits_master() || rng.random_bool(0.75);
        let host = if is_leader { leader } else { hosts[rng.random_range(0..hosts.len())] };
        let is_free = |host: &Host| !in_trouble.contains(host);
        let host = Some(host).filter(is_free).or_else(|| hosts.into_iter().find(is_free)).unwrap_or(host);
        let mut fault = Self { kind, host, cuts: Vec::new(), repeating: None };
        fault.cuts = fault.wanted_cuts(cluster, rng);
        for (host, way, addresses) in &fault.cuts {
            cluster.network.cut(*host, *way, addresses)?;
        }
        match kind {
            Kind::Freeze | Kind::FreezeMaster => cluster.freeze(host, true)?,
            Kind::Kill | Kind::KillMaster => cluster.kill(&[host])?,
            Kind::KillServers => cluster.kill(&Host::SERVERS)?,
            Kind::KillAll => cluster.kill(&Host::all().collect::<Vec<_>>())?,
            Kind::Clock => {
                let ms = rng.random_range(50..400);
                cluster.shift_clock(host, if rng.random_bool(0.5) { ms } else { -ms })?;
            }
            Kind::Flicker | Kind::Stutter | Kind::CrashLoop => {
                let (end, is_over) = watch::channel(false);
                let repeated = repeat(Arc::clone(cluster), kind, host, rng.random(), is_over);
                fault.repeating = Some((end, tokio::spawn(repeated)));
            }
            _ => {}
        }
        Ok(fault)
    }

    fn wanted_cuts(&self, cluster: &Cluster, rng: &mut StdRng) -> Vec<(Host, Way, Vec<String>)> {
        let (host, network) = (self.host, &cluster.network);
        let all = || network.all_but(host);
        let addresses = |hosts: &[Host]| {
            hosts
                .iter()
                .filter(|other| **other != host)
                .map(|other| network.address(*other))
                .collect::<Vec<_>>()
        };
        let processes = || addresses(&Host::all().collect::<Vec<_>>());
        match self.kind {
            Kind::CutServer => vec![(host, Way::Both, all())],
            Kind::DeafServer => vec![(host, Way::In, all())],
            Kind::MuteServer => vec![(host, Way::Out, all())],
            Kind::OneWayPair => {
                let way = if rng.random_bool(0.5) { Way::In } else { Way::Out };
                let mut servers = addresses(&Host::SERVERS);
                servers.truncate(1);
                vec![(host, way, servers)]
            }
            Kind::LeaderFromMasters => vec![(host, Way::Both, addresses(&Host::MASTERS))],
            Kind::LeaderFromCopies => vec![(host, Way::Both, addresses(&Host::SERVERS))],
            Kind::LeaderWithClients | Kind::CutLeadingMaster => vec![(host, Way::Both, processes())],
            Kind::MastersApart => {
                let others = |host: Host| {
                    Host::MASTERS
                        .into_iter()
                        .filter(move |other| *other != host)
                        .map(|other| network.address(other))
                };
                Host::MASTERS.map(|master| (master, Way::Both, others(master).collect())).into()
            }
            Kind::Lossy => {
                vec![(host, if rng.random_bool(0.5) { Way::SomeIn } else { Way::SomeOut }, all())]
            }
            _ => Vec::new(),
        }
    }

    /// Ends it.
    ///
    /// # Errors
    /// When that cannot be done.
    pub async fn heal(self, cluster: &Cluster, rng: &mut StdRng) -> Result<()> {
        for (host, way, addresses) in &self.cuts {
            cluster.network.heal(*host, *way, addresses)?;
        }
        if let Some((end, repeated)) = self.repeating {
            let _ = end.send(true);
            repeated.await??;
        }
        match self.kind {
            Kind::Freeze | Kind::FreezeMaster => cluster.freeze(self.host, false),
            Kind::Kill | Kind::KillMaster => cluster.launch(self.host),
            Kind::KillServers => Host::SERVERS.into_iter().try_for_each(|host| cluster.launch(host)),
            Kind::KillAll => Host::all().try_for_each(|host| cluster.launch(host)),
            // Not always back to where it was.
            Kind::Clock => {
                cluster.shift_clock(self.host, [0, 0, rng.random_range(-200..200)][rng.random_range(0..3)])
            }
            _ => Ok(()),
        }
    }
}

/// Lets a fault come and go until it is healed.
async fn repeat(
    cluster: Arc<Cluster>,
    kind: Kind,
    host: Host,
    seed: u64,
    mut is_over: watch::Receiver<bool>,
) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    let others = cluster.network.all_but(host);
    while !*is_over.borrow() {
        match kind {
            Kind::Flicker => cluster.network.cut(host, Way::Both, &others)?,
            Kind::CrashLoop => cluster.kill(&[host])?,
            _ => cluster.freeze(host, true)?,
        }
        let _ = timeout(Duration::from_secs_f64(rng.random_range(0.1..1.2)), is_over.changed()).await;
        match kind {
            Kind::Flicker => cluster.network.heal(host, Way::Both, &others)?,
            Kind::CrashLoop => cluster.launch(host)?,
            _ => cluster.freeze(host, false)?,
        }
        let _ = timeout(Duration::from_secs_f64(rng.random_range(0.05..0.9)), is_over.changed()).await;
    }
    Ok(())
}
