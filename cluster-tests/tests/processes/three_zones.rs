//! Three datacentres, each a network namespace with a master, a tablet server and clients. The clients fill
//! and empty carts while datacentres are cut off at random. At the end each datacentre has the union of what
//! all clients did, and no client saw an error.
//!
//! Needs `ip`. Without the right to create network namespaces, the test is skipped outside CI.

use anyhow::{Context as _, Result, anyhow, ensure};
use ebla_client::{Client, Scan};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::cluster::eventually;
use ebla_cluster_tests::privilege::skip_outside_ci;
use ebla_cluster_tests::process::Process;
use ebla_cluster_tests::writers::{Progress, pace};
use ebla_tiers::{DEADLINE, limit, size};
use futures::TryStreamExt as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::File;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const ZONES: usize = 3;

/// Clients of each datacentre. Each has carts of its own there.
const CLIENTS: usize = 8;

/// One way to another datacentre.
const DELAY_MS: u64 = 40;

/// How often datacentres are cut off, for how long, and how long they see each other in between.
const CUTS: usize = 4;
const CUT_FOR: Duration = Duration::from_millis(1_200);
const JOINED_FOR: Duration = Duration::from_millis(500);

/// A multiple of `CLIENTS`.
fn carts() -> usize {
    size(96, 1_000)
}

/// The namespaces; they end with it.
struct Network {
    hub: String,
    zones: Vec<String>,
}

impl Network {
    fn create() -> Result<Self> {
        let name = |part: &str| format!("ebla-{}-{part}", std::process::id());
        let zones = (1..=ZONES).map(|zone| name(&zone.to_string())).collect();
        let network = Self { hub: name("hub"), zones };
        let hub = &network.hub;
        ip(&["netns", "add", hub])?;
        ip(&["-n", hub, "link", "add", "br0", "type", "bridge"])?;
        ip(&["-n", hub, "link", "set", "br0", "up"])?;
        for (zone, name) in network.zones.iter().enumerate() {
            let port = port(zone);
            ip(&["netns", "add", name])?;
            ip(&["-n", hub, "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", name])?;
            ip(&["-n", hub, "link", "set", &port, "master", "br0", "up"])?;
            ip(&["-n", name, "addr", "add", &format!("{}/24", host(zone)), "dev", "eth0"])?;
            ip(&["-n", name, "link", "set", "eth0", "up"])?;
            ip(&["-n", name, "link", "set", "lo", "up"])?;
        }
        Ok(network)
    }

    /// Puts the datacentres far from each other; false where the kernel cannot.
    fn delay(&self) -> bool {
        let delay = format!("{DELAY_MS}ms");
        let slow = ["tc", "qdisc", "add", "dev", "eth0", "root", "netem", "delay", &delay];
        self.zones.iter().all(|name| ip(&[&["netns", "exec", name], &slow[..]].concat()).is_ok())
    }

    /// Unplugs a datacentre, or plugs it in.
    fn set(&self, zone: usize, state: &str) -> Result<()> {
        ip(&["-n", &self.hub, "link", "set", &port(zone), state])
    }

    /// The first arguments of `ip` that run the program under test in a datacentre.
    fn line(&self, zone: usize) -> Vec<String> {
        let program = binary::ebla().to_string_lossy().into_owned();
        vec!["netns".to_owned(), "exec".to_owned(), self.zones[zone].clone(), program]
    }

    /// Starts the master or the tablet server of a datacentre.
    fn start(&self, zone: usize, place: &Path, args: &[&str]) -> Result<Process> {
        let name = format!("{}-{zone}", args[0]);
        let data_dir = place.join(&name).to_string_lossy().into_owned();
        let args = args.iter().map(|&arg| arg.to_owned());
        let args: Vec<String> = self.line(zone).into_iter().chain(args).collect();
        let args = [args, vec!["--auth=off".to_owned(), "--data-dir".to_owned(), data_dir]].concat();
        Process::start_program(Path::new("ip"), &args, &[], &place.join(format!("{name}.log")))
    }

    /// Runs a command as a client in a datacentre does.
    fn ebla(&self, zone: usize, args: &[&str]) -> Result<Output> {
        let mut command = Command::new("ip");
        command.args(self.line(zone)).args(args);
        command.env("EBLA_ENDPOINTS", server(zone)).env("EBLA_ZONE", host(zone));
        Ok(command.output()?)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in self.zones.iter().chain([&self.hub]) {
            // Where it could not be created, there is none.
            let _ = ip(&["netns", "del", name]);
        }
    }
}

fn ip(args: &[&str]) -> Result<()> {
    let ran = Command::new("ip").args(args).output().context("cannot run `ip`")?;
    let said = String::from_utf8_lossy(&ran.stderr);
    ensure!(ran.status.success(), "`ip {}` says: {}", args.join(" "), said.trim());
    Ok(())
}

/// Where a datacentre is plugged in.
fn port(zone: usize) -> String {
    format!("port{zone}")
}

/// The machine of a datacentre, which is also the name of its zone.
fn host(zone: usize) -> String {
    format!("10.77.0.{}", zone + 1)
}

fn master(zone: usize) -> String {
    format!("{}:7401", host(zone))
}

fn server(zone: usize) -> String {
    format!("{}:7410", host(zone))
}

/// What clients did.
#[derive(Default)]
struct Done {
    /// Items that were put into carts. None is put in twice.
    filled: BTreeSet<String>,
    /// Items that were taken out, each after it was seen.
    emptied: BTreeSet<String>,
    visits: i64,
    /// How long each item took.
    took: Vec<Duration>,
}

impl Done {
    fn add(&mut self, other: Self) {
        self.filled.extend(other.filled);
        self.emptied.extend(other.emptied);
        self.visits += other.visits;
        self.took.extend(other.took);
    }
}

/// Fills and empties all carts from one datacentre, and continues until it is told to end.
fn shop(namespace: &str, zone: usize, is_over: &AtomicBool, sets: &Progress) -> Result<Done> {
    // Sockets of this thread belong to the datacentre from here on.
    let link = File::open(Path::new("/run/netns").join(namespace))?;
    move_into_link_name_space(link.as_fd(), Some(LinkNameSpaceType::Network))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let client =
            Client::builder().endpoints([server(zone)]).zone(host(zone)).timeout(DEADLINE).connect().await?;
        let clients = (0..CLIENTS).map(|number| fill(&client, zone, number, is_over, sets));
        let mut done = Done::default();
        futures::future::try_join_all(clients).await?.into_iter().for_each(|one| done.add(one));
        Ok(done)
    })
}

async fn fill(
    client: &Client,
    zone: usize,
    number: usize,
    is_over: &AtomicBool,
    sets: &Progress,
) -> Result<Done> {
    let mut done = Done::default();
    for turn in 0.. {
        if turn >= carts() / CLIENTS && is_over.load(Ordering::Relaxed) {
            break;
        }
        let cart = (turn * CLIENTS + number) % carts();
        let (item, began) = (format!("cart:{cart:03}/{zone}-{turn}"), Instant::now());
        client.set("carts", item.clone(), "").await?.committed()?;
        done.took.push(began.elapsed());
        done.filled.insert(item);
        sets.note();
        client.add("carts", format!("visits:{cart:03}"), 1).await?.committed()?;
        done.visits += 1;
        pace(Duration::from_millis(100)).await;
        if turn % 4 == 3 {
            empty(client, cart, &mut done).await?;
        }
    }
    Ok(done)
}

/// Takes everything out of a cart that is seen in it.
async fn empty(client: &Client, cart: usize, done: &mut Done) -> Result<()> {
    let seen: Vec<_> = client.scan("carts", Scan::prefix(format!("cart:{cart:03}/")))?.try_collect().await?;
    for row in seen {
        client.delete("carts", row.key.clone()).await?.committed()?;
        done.emptied.insert(String::from_utf8(row.key.to_vec())?);
    }
    Ok(())
}

/// The items in all carts and the sum of all visits, as a datacentre shows them.
fn shown(network: &Network, zone: usize) -> Result<(BTreeSet<String>, i64)> {
    let ran = network.ebla(zone, &["range", "carts", "-o", "jsonl"])?;
    ensure!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    let (mut items, mut visits) = (BTreeSet::new(), 0);
    for line in String::from_utf8(ran.stdout)?.lines() {
        let row: Value = serde_json::from_str(line)?;
        let key = row["key"].as_str().context("a row has a key")?;
        if key.starts_with("visits:") {
            visits += row["value"].as_i64().context("visits are a number")?;
        } else {
            items.insert(key.to_owned());
        }
    }
    Ok((items, visits))
}

#[test]
fn three_datacentres_agree_on_all_carts_and_write_in_time() -> Result<()> {
    ip(&["-V"]).context("install iproute2")?;
    let network = match Network::create() {
        Ok(network) => network,
        Err(why) => return skip_outside_ci(&format!("cannot create network namespaces: {why:#}")),
    };
    let is_far = network.delay();
    let place = tempfile::tempdir()?;
    let each = |address: fn(usize) -> String| (0..ZONES).map(address).collect::<Vec<_>>();
    let masters = each(master);
    let peers: Vec<String> = (1..).zip(&masters).map(|(id, address)| format!("{id}={address}")).collect();
    let (masters, peers) = (masters.join(","), peers.join(","));
    let mut processes = Vec::new();
    for zone in 0..ZONES {
        let id = (zone + 1).to_string();
        let args = ["master", "--id", &id, "--peers", &peers];
        processes.push(network.start(zone, place.path(), &args)?);
        let (listen, name) = (server(zone), host(zone));
        let args = ["tabletserver", "--masters", &masters, "--listen", &listen, "--zone", &name];
        processes.push(network.start(zone, place.path(), &args)?);
    }
    let create = ["table", "create", "carts", "--shape", "crdt", "--spread", "zone", "--replicas", "3"];
    eventually("all datacentres are up", DEADLINE, || {
        network.ebla(0, &create).is_ok_and(|made| made.status.success())
    })?;

    let is_over = Arc::new(AtomicBool::new(false));
    let sets: [Progress; ZONES] = Default::default();
    let clients: Vec<_> = (0..ZONES)
        .map(|zone| {
            let (namespace, is_over) = (network.zones[zone].clone(), Arc::clone(&is_over));
            let sets = sets[zone].clone();
            thread::spawn(move || shop(&namespace, zone, &is_over, &sets))
        })
        .collect();
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(rand::random);
    let mut chance = StdRng::seed_from_u64(seed);
    // With more sets than clients, one has both begun and ended during the wait.
    let wait_for_sets = |zone: usize| {
        sets[zone]
            .wait_for(CLIENTS as u64 + 1, || clients[zone].is_finished())
            .with_context(|| format!("datacentre {zone} takes no writes, with SEED={seed}"))
    };
    (0..ZONES).try_for_each(wait_for_sets)?;
    for _ in 0..size(2, CUTS) {
        let first = chance.random_range(0..ZONES);
        let cut: Vec<usize> = (0..ZONES).filter(|zone| *zone == first || chance.random_bool(0.3)).collect();
        cut.iter().try_for_each(|zone| network.set(*zone, "down"))?;
        let since = Instant::now();
        // No write needs another datacentre. This shows it on kernels without netem, too.
        cut.iter().copied().try_for_each(wait_for_sets)?;
        thread::sleep(CUT_FOR.saturating_sub(since.elapsed()));
        cut.iter().try_for_each(|zone| network.set(*zone, "up"))?;
        thread::sleep(JOINED_FOR);
    }
    is_over.store(true, Ordering::Relaxed);
    let mut done = Done::default();
    for client in clients {
        let shopped = client.join().map_err(|_| anyhow!("a client panicked"))?;
        done.add(shopped.with_context(|| format!("a client saw an error with SEED={seed}"))?);
    }

    let items: BTreeSet<String> = done.filled.difference(&done.emptied).cloned().collect();
    assert!(
        !done.emptied.is_empty() && done.visits >= (ZONES * carts()) as i64,
        "the clients did too little"
    );
    for zone in 0..ZONES {
        let what = format!("datacentre {zone} has what all clients did, with SEED={seed}");
        let agrees = eventually(&what, DEADLINE, || {
            shown(&network, zone).is_ok_and(|(found, visits)| found == items && visits == done.visits)
        });
        agrees.with_context(|| match shown(&network, zone) {
            Ok((found, visits)) => format!(
                "{visits} visits instead of {}; missing {:?}; too many {:?}",
                done.visits,
                items.difference(&found).take(5).collect::<Vec<_>>(),
                found.difference(&items).take(5).collect::<Vec<_>>()
            ),
            Err(error) => format!("{error:#}"),
        })?;
    }
    done.took.sort();
    let median = done.took[done.took.len() / 2];
    // A write that asks another datacentre takes both ways.
    assert!(
        median < limit(Duration::from_millis(2 * DELAY_MS)),
        "half of the items took {median:?}; netem: {is_far}"
    );
    Ok(())
}
