//! One run: a cluster, clients, faults out of a seed, healing, and the verdict.

use crate::clients::{BANK, Clients, LISTS, LOCKS, REGISTERS};
use crate::cluster::Cluster;
use crate::fault::{Fault, Kind, Leaders};
use crate::judge::{self, Violation};
use crate::network::{Host, Network};
use crate::operator;
use crate::outage::{Outage, outages};
use crate::record::{History, now};
use anyhow::Result;
use ebla_client::Admin;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::sleep;

/// How long after the last fault every copy may take to be in sync, and every tablet to be served.
const HEALED_WITHIN: Duration = Duration::from_secs(15);

/// Clocks of two servers are apart by at most twice what a fault shifts one.
const SKEW_MS: u64 = 800;

/// What to run.
pub struct Plan<'a> {
    pub seed: u64,
    pub instance: u8,
    pub length: Duration,
    pub kinds: &'a [Kind],
    /// Whether some writes name a level.
    pub names_levels: bool,
    pub binary: &'a Path,
    pub dir: &'a Path,
}

/// How it ended.
#[derive(Serialize)]
pub struct Verdict {
    pub seed: u64,
    pub calls: usize,
    /// Transactions that have committed several appends.
    pub commits: usize,
    pub faults: Vec<String>,
    /// Seconds until all was served and in sync again; none when it was not in time.
    pub healed_s: Option<f64>,
    pub outages: Vec<Outage>,
    pub facts: BTreeMap<String, u64>,
    pub violations: Vec<String>,
}

impl Plan<'_> {
    /// Runs it.
    ///
    /// # Errors
    /// When the rig fails, not the cluster.
    pub async fn run(&self) -> Result<Verdict> {
        let (cluster, admin) = Cluster::start(Network::new(self.instance), self.binary, self.dir).await?;
        let cluster = Arc::new(cluster);
        cluster.create_table(&admin, REGISTERS, &["b", "c", "d"]).await?;
        cluster.create_table(&admin, BANK, &["y", "z/3", "z/6"]).await?;
        cluster.create_table(&admin, LOCKS, &["m"]).await?;
        for table in LISTS {
            cluster.create_table(&admin, table, &["c"]).await?;
        }
        let clients =
            Clients::start(cluster.masters(), cluster.servers(), self.seed, self.names_levels).await?;
        sleep(Duration::from_secs(4)).await;
        let (merges, has_merged) = watch::channel(false);
        let operator = tokio::spawn(operator::work(admin.clone(), self.seed, merges));
        let faults = self.let_go_wrong(&cluster, &admin).await?;
        operator.abort();
        let healed = heal(&admin).await;
        sleep(Duration::from_millis(1_500)).await;
        let end = now();
        let mut history = clients.finish().await?;
        history.has_merged = *has_merged.borrow();
        history.skew_ms = if self.kinds.contains(&Kind::Clock) { SKEW_MS } else { 0 };
        std::fs::write(self.dir.join("history.json"), serde_json::to_vec(&history)?)?;
        let (mut violations, facts) = judge::judge(&history);
        let casualties = cluster.casualties()?;
        violations.extend(casualties.into_iter().map(|text| Violation { rule: "died", text }));
        if healed.is_none() {
            let text = format!("not served and in sync within {HEALED_WITHIN:?}");
            violations.push(Violation { rule: "not healed", text });
        }
        let commits =
            history.calls.iter().filter(|call| call.stands() && call.appended().count() > 1).count();
        if commits == 0 {
            violations
                .push(Violation { rule: "no progress", text: "no transaction has committed".to_owned() });
        }
        Ok(Verdict {
            seed: self.seed,
            calls: history.calls.len() + history.probes.len(),
            commits,
            outages: outages(&faults, &history.probes, end),
            faults: faults.into_iter().map(|(name, _)| name).collect(),
            healed_s: healed.map(|healed| healed.as_secs_f64()),
            facts,
            violations: violations.iter().map(|bad| format!("{}: {}", bad.rule, bad.text)).collect(),
        })
    }

    /// Lets things go wrong one after the other, sometimes two at once; gives their names and when
    /// they began.
    async fn let_go_wrong(&self, cluster: &Arc<Cluster>, admin: &Admin) -> Result<Vec<(String, u64)>> {
        let mut rng = StdRng::seed_from_u64(self.seed);
        let (begun, mut faults) = (Instant::now(), Vec::new());
        while begun.elapsed() < self.length {
            let count = if rng.random_bool(0.3) { 2 } else { 1 };
            let kinds: Vec<Kind> = self.kinds.sample(&mut rng, count).copied().collect();
            let lengths = kinds.iter().map(|kind| kind.length(&mut rng));
            let length = lengths.fold(0.0, f64::max);
            let (mut under_way, mut in_trouble, at) = (Vec::new(), Vec::new(), now());
            for kind in &kinds {
                let leaders = leaders(admin, cluster, &mut rng).await;
                let fault = Fault::begin(cluster, *kind, leaders, &in_trouble, &mut rng)?;
                in_trouble.push(fault.host);
                under_way.push(fault);
                if kind.hits_all() {
                    break;
                }
                if kinds.len() > 1 && under_way.len() == 1 {
                    sleep(Duration::from_secs_f64(rng.random_range(0.0..2.0))).await;
                }
            }
            let names = under_way.iter().map(|fault| format!("{:?} {}", fault.kind, fault.host.name()));
            faults.push((names.collect::<Vec<_>>().join(" + "), at));
            sleep(Duration::from_secs_f64(length)).await;
            for fault in under_way {
                fault.heal(cluster, &mut rng).await?;
            }
            sleep(Duration::from_secs_f64(rng.random_range(2.5..6.0))).await;
        }
        Host::SERVERS.into_iter().try_for_each(|host| cluster.shift_clock(host, 0))?;
        Ok(faults)
    }
}

/// Judges a history that a run left in a file.
///
/// # Errors
/// When it cannot be read.
pub fn judge_again(path: &Path) -> Result<Vec<Violation>> {
    let history: History = serde_json::from_slice(&std::fs::read(path)?)?;
    Ok(judge::judge(&history).0)
}

/// The leading master, and the server that leads most tablets; a guess when no master answers.
async fn leaders(admin: &Admin, cluster: &Cluster, rng: &mut StdRng) -> Leaders {
    let guess = rng.random_range(0..Host::SERVERS.len());
    let mut leaders = Leaders { master: Host::MASTERS[guess], server: Host::SERVERS[guess] };
    let Ok(status) = admin.status().await else { return leaders };
    let place = |addresses: Vec<String>, address: &str| addresses.iter().position(|known| known == address);
    let master = status.masters.iter().find(|master| master.leader);
    if let Some(at) = master.and_then(|master| place(cluster.masters(), &master.address)) {
        leaders.master = Host::MASTERS[at];
    }
    let busiest = status.servers.iter().max_by_key(|summary| summary.leaders);
    let busiest = busiest.and_then(|summary| summary.server.as_ref());
    if let Some(at) = busiest.and_then(|server| place(cluster.servers(), &server.address)) {
        leaders.server = Host::SERVERS[at];
    }
    leaders
}

/// Waits until every tablet has a leader and three copies in sync.
async fn heal(admin: &Admin) -> Option<Duration> {
    let begun = Instant::now();
    while begun.elapsed() < HEALED_WITHIN {
        let tablets = admin.list_tablets("").await.unwrap_or_default().tablets;
        let is_whole = tablets.iter().filter_map(|summary| summary.tablet.as_ref()).all(|tablet| {
            let in_sync = tablet.replicas.iter().filter(|copy| copy.in_sync).count();
            tablet.leader_server_id > 0 && in_sync == Host::SERVERS.len()
        });
        if is_whole && !tablets.is_empty() {
            return Some(begun.elapsed());
        }
        sleep(Duration::from_millis(300)).await;
    }
    None
}
