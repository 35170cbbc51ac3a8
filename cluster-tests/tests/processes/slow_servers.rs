//! A server that stalls, or whose network is slow, loses its leaders, and `ebla status` says why.

use anyhow::{Result, ensure};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, eventually};
use ebla_cluster_tests::process::Signal;
use ebla_tiers::{DEADLINE, size};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// An imbalance counts after 1.2 s.
const FAST: [&str; 2] = ["--balance-interval", "100ms"];

/// The delay of a slow network in each direction.
const ONE_WAY: Duration = Duration::from_millis(150);

fn leads(cli: &Cli, server: u64) -> bool {
    cli.tablets().iter().any(|tablet| tablet["leader"] == server)
}

/// Creates a table with a tablet for each server.
fn create_table(cli: &Cli) {
    let _ = cli.run(&["table", "create", "t", "--split-at", "h", "--split-at", "p"]).expect(exit::OK);
}

/// Waits for a warning that contains `why`, and until the server leads nothing.
fn await_eviction(cli: &Cli, server: u64, why: &str) -> Result<()> {
    eventually(why, DEADLINE, || cli.json(&["status"])["warnings"].to_string().contains(why))?;
    eventually("others lead", DEADLINE, || !leads(cli, server))?;
    let (tablet, to) = (cli.first_tablet()?["id"].to_string(), server.to_string());
    let refused = cli.run(&["tablet", "transfer-leader", &tablet, "--to", &to]);
    ensure!(refused.stderr.contains("is slow"), "{refused}");
    Ok(())
}

#[test]
fn a_server_that_stalls_loses_its_leaders_until_it_recovers() -> Result<()> {
    let mut cluster = Cluster::start_all_with(1, 3, &FAST, &[])?;
    let (cli, slow) = (cluster.cli(), cluster.id_of(2)?);
    create_table(&cli);
    eventually("it leads", DEADLINE, || leads(&cli, slow))?;
    let why = format!("{} stalls", cluster.servers[2].address);
    let eviction = thread::spawn(move || await_eviction(&cli, slow, &why));
    while !eviction.is_finished() {
        for (signal, ms) in [(Signal::Stop, 360), (Signal::Cont, 120)] {
            cluster.servers[2].process().signal(signal)?;
            thread::sleep(Duration::from_millis(ms));
        }
    }
    eviction.join().expect("the commands succeed")?;
    // Recovery takes a minute.
    if size(false, true) {
        eventually("it leads again", DEADLINE * 2, || leads(&cluster.cli(), slow))?;
    }
    Ok(())
}

#[test]
fn a_server_with_a_slow_network_loses_its_leaders() -> Result<()> {
    let mut cluster = Cluster::start_all_with(1, 3, &FAST, &[])?;
    let (cli, slow) = (cluster.cli(), cluster.id_of(2)?);
    create_table(&cli);
    let relay = start_relay(cluster.servers[2].address.clone())?;
    cluster.servers[2].add_flags(&["--advertise", &relay]);
    cluster.servers[2].kill_and_restart()?;
    await_eviction(&cli, slow, &format!("{relay} has a slow network"))
}

/// Forwards connections to `target` with a delay. Returns its own address.
fn start_relay(target: String) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || -> Result<()> {
        loop {
            let (near, _) = listener.accept()?;
            if let Ok(far) = TcpStream::connect(&target) {
                forward(near.try_clone()?, far.try_clone()?);
                forward(far, near);
            }
        }
    });
    Ok(address)
}

fn forward(mut source: TcpStream, mut sink: TcpStream) {
    let (queue, queued) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = [0; 8_192];
        while let Ok(count @ 1..) = source.read(&mut buffer) {
            let _ = queue.send((Instant::now(), buffer[..count].to_vec()));
        }
    });
    thread::spawn(move || {
        sink.set_nodelay(true)?;
        for (came, bytes) in queued {
            thread::sleep(ONE_WAY.saturating_sub(came.elapsed()));
            sink.write_all(&bytes)?;
        }
        sink.shutdown(Shutdown::Write)
    });
}
