//! The allocator on real processes: copies return to a zone that was away, a new server gets its share, a full server
//! gives up its tablets, and the survivors share the tablets of a leader that stops.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, Node, eventually, free_addresses};
use ebla_cluster_tests::observe::servers_in;
use ebla_cluster_tests::process::Process;
use ebla_cluster_tests::small_disk::SmallDisk;
use ebla_tiers::DEADLINE;

/// Starts another server in `zone`, and returns its id.
fn add_server(cluster: &mut Cluster, zone: &str) -> Result<u64> {
    let (at, masters) = (cluster.servers.len(), cluster.master_endpoints());
    let (name, address) = (format!("added-{at}"), &free_addresses(1)[0]);
    cluster.servers.push(Node::server_with(
        cluster.place.path(),
        &name,
        address,
        &masters,
        &["--zone", zone],
    ));
    cluster.servers[at].start()?;
    eventually("the server is up", DEADLINE, || cluster.id_of(at).is_ok())?;
    cluster.id_of(at)
}

fn create(cluster: &Cluster, tablets: usize, replicas: usize) -> Result<()> {
    let mut create =
        ["table", "create", "t", "--replicas", &replicas.to_string()].map(str::to_owned).to_vec();
    create.extend((1..tablets).map(|at| format!("--split-at={at:03}")));
    let _ = cluster.cli().run(&create.iter().map(String::as_str).collect::<Vec<_>>()).expect(exit::OK);
    cluster.wait_until_whole(replicas, &[]).map(drop)
}

fn copies(cluster: &Cluster, server: u64) -> usize {
    cluster.tablets().iter().filter(|tablet| servers_in(tablet, "in_sync").contains(&server)).count()
}

fn led(cluster: &Cluster, server: u64) -> usize {
    cluster.tablets().iter().filter(|tablet| tablet["leader"] == server).count()
}

fn warnings(cluster: &Cluster) -> String {
    cluster.cli().json(&["status"])["warnings"].to_string()
}

#[test]
fn copies_return_to_a_zone_while_the_balancer_is_paused() -> Result<()> {
    let master = ["--balance-interval", "100ms", "--replace-after", "2s"];
    let mut cluster = Cluster::start_all_with(1, 2, &master, &["--zone", "a"])?;
    cluster.cli().pause_balancer();
    let (_, away) = (add_server(&mut cluster, "b")?, add_server(&mut cluster, "c")?);
    create(&cluster, 12, 3)?;
    ensure!(copies(&cluster, away) == 12, "a new table spans all zones");
    cluster.servers[3].process().kill()?;
    cluster.wait_until_whole(3, &[away])?;
    ensure!(warnings(&cluster).contains("tablets have two copies in one zone"), "{}", warnings(&cluster));
    let why =
        cluster.cli().json(&["balancer", "why", &cluster.first_tablet()?["id"].to_string()]).to_string();
    ensure!(why.contains("two of its copies share a zone, and no copy can move now"), "{why}");
    cluster.servers[3].start()?;
    let is_mended = || copies(&cluster, away) == 12 && !warnings(&cluster).contains("two copies");
    eventually("each tablet spans all zones again", DEADLINE, is_mended)
        .with_context(|| warnings(&cluster))?;
    Ok(())
}

#[test]
fn a_new_server_gets_the_share_of_its_zone_without_waiting_for_rounds() -> Result<()> {
    let mut cluster = Cluster::start_all_with(1, 2, &["--balance-interval", "1s"], &["--zone", "a"])?;
    add_server(&mut cluster, "b")?;
    create(&cluster, 150, 2)?;
    let new = add_server(&mut cluster, "a")?;
    eventually("it has a third of its zone's copies", DEADLINE, || copies(&cluster, new) >= 46)
        .with_context(|| format!("it has {}", copies(&cluster, new)))?;
    eventually("it leads some of them", DEADLINE, || led(&cluster, new) >= 20).map(drop)
}

#[test]
fn a_full_server_gives_up_its_leaderships_and_copies() -> Result<()> {
    let mut cluster =
        Cluster::start_all_with(1, 3, &["--balance-interval", "100ms"], &["--memory", "64MiB"])?;
    cluster.cli().pause_balancer();
    let Some(disk) = SmallDisk::mount(cluster.place.path().join("added-3"), "192m")? else { return Ok(()) };
    let small = add_server(&mut cluster, "default")?;
    create(&cluster, 1, 4)?;
    cluster.let_lead(small);
    disk.fill_except(12 << 20)?;
    let cli = cluster.cli();
    eventually("another copy leads", DEADLINE, || led(&cluster, small) == 0)?;
    let _ = cli.run(&["set", "t", "k", "v"]).expect(exit::OK);
    let (tablet, to) = (cluster.first_tablet()?["id"].to_string(), small.to_string());
    let _ = cli
        .run(&["tablet", "transfer-leader", &tablet, "--to", &to])
        .expect(exit::FAILED)
        .saying(&["almost full"]);
    add_server(&mut cluster, "default")?;
    cluster.wait_until_whole(4, &[small])?;
    ensure!(cli.json(&["get", "t", "k"])["value"] == "v");
    cluster.servers[3].process().kill()
}

#[test]
fn the_survivors_share_the_tablets_of_a_server_that_stops_or_fails() -> Result<()> {
    for leave in [Process::stop, Process::kill] {
        let mut cluster = Cluster::start(1, 3)?;
        let ids = cluster.ids()?;
        create(&cluster, 60, 3)?;
        leave(cluster.servers[2].process())?;
        let shares = || [ids[0], ids[1]].map(|server| led(&cluster, server));
        eventually("the others lead all tablets", DEADLINE, || shares().iter().sum::<usize>() == 60)?;
        ensure!(shares().iter().all(|share| (24..=36).contains(share)), "{:?}", shares());
    }
    Ok(())
}
