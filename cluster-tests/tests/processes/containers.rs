//! What containers and service managers do to a process: other addresses, signals, a stderr without a reader,
//! starts with old flags.

use anyhow::{Result, ensure};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Node, eventually, free_addresses};
use ebla_cluster_tests::process::Signal;
use ebla_tiers::DEADLINE;
use std::fs;
use std::io::Write as _;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

fn on_all_interfaces(address: &str) -> String {
    address.replace("127.0.0.1", "0.0.0.0")
}

/// Waits until a process was refused with these words, and insists that it left only its lock.
fn is_refused_without_a_trace(node: &mut Node, words: &str) -> Result<()> {
    ensure!(!node.start()?.wait(DEADLINE)?.success());
    ensure!(node.process().log_text().contains(words), "{}", node.process().log_tail());
    let names = fs::read_dir(&node.data_dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let left: Vec<_> = names.filter(|name| name != "LOCK").collect();
    ensure!(left.is_empty(), "{words}: {left:?}");
    Ok(())
}

#[test]
fn roles_listen_on_all_interfaces_and_advertise_one_address() -> Result<()> {
    let (place, at) = (tempfile::tempdir()?, free_addresses(4));
    let (place, all): (_, Vec<_>) =
        (place.path(), at.iter().map(|address| on_all_interfaces(address)).collect());
    let advertise = ["--advertise", "127.0.0.1"];
    let mut nodes = [
        Node::master_with(place, 1, &at[0], &format!("1={}", at[0]), &["--listen", &all[0]]),
        Node::joining_master(place, "master-2", &all[1], &at[0]),
        Node::server_with(place, "server-1", &all[2], &at[0], &advertise),
        Node::server(place, "server-2", &all[3], &at[0]),
    ];
    nodes[1].add_flags(&advertise);
    for node in &mut nodes {
        is_refused_without_a_trace(node, "callers need access tokens")?;
        node.add_flags(&["--auth", "off"]);
        node.start()?;
    }
    let cli = Cli::new(&at[0]);
    eventually("both servers are up", DEADLINE, || {
        cli.list(&["server", "list"])
            .is_some_and(|all| all.iter().filter(|it| it["state"] == "up").count() == 2)
    })?;
    let _ = cli.run(&["masters", "add", &at[1]]).expect(exit::OK);
    let status = cli.json(&["status"]);
    let told = format!("{}{}", status["masters"], status["servers"]);
    ensure!([&at[0], &at[1], &at[2], &all[3]].iter().all(|address| told.contains(*address)), "{told}");
    let warnings = status["warnings"].to_string();
    ensure!(warnings.matches("--advertise").count() == 1 && warnings.contains(&all[3]), "{warnings}");
    Ok(())
}

#[test]
fn a_dev_cluster_advertises_all_roles_and_outlasts_a_hangup() -> Result<()> {
    let (place, at) = (tempfile::tempdir()?, free_addresses(2));
    let http = on_all_interfaces(&at[1]);
    let flags = ["--servers", "1", "--advertise", "127.0.0.2", "--http", &http];
    let mut dev = Node::dev(place.path(), "0.0.0.0:0", &flags);
    let ready = dev.start()?.stdout_line(DEADLINE)?;
    ensure!(ready.starts_with("ready endpoints=127.0.0.2:"), "{ready}");
    let url = format!("HTTP at http://{}", at[1].replace("127.0.0.1", "127.0.0.2"));
    ensure!(dev.process().log_text().contains(&url), "{}", dev.process().log_tail());

    dev.process().signal(Signal::Hangup)?;
    eventually("the log names the signal", DEADLINE, || dev.process().log_text().contains("SIGHUP"))?;
    let stranger = Cli::new(ready.trim_start_matches("ready endpoints="));
    let _ = stranger.run(&["status"]).expect(exit::FAILED).saying(&["requires a token"]);
    let cli =
        stranger.with_environment(&[("EBLA_TOKEN", fs::read_to_string(dev.data_dir.join("admin.token"))?)]);
    // The master records its new address with a command of its own.
    eventually("all roles have the advertised host", DEADLINE, || {
        let status = cli.json(&["status"]);
        let is_advertised =
            |role| status[role][0]["address"].as_str().is_some_and(|at| at.starts_with("127.0.0.2:"));
        is_advertised("masters") && is_advertised("servers")
    })?;
    dev.process().stop()
}

/// A process that ends with the test.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_full_stderr_stops_neither_the_work_nor_the_end() -> Result<()> {
    let (mut full, _unread) = UnixStream::pair()?;
    full.set_nonblocking(true)?;
    while full.write(&[b'x'; 512]).is_ok() {}
    full.set_nonblocking(false)?;
    let (place, address) = (tempfile::tempdir()?, free_addresses(1).remove(0));
    let mut command = Command::new(binary::ebla());
    command.args(["dev", "--servers", "1", "--listen", &address, "--data-dir"]).arg(place.path());
    command.args(["--http", "127.0.0.1:0", "--postgres", "127.0.0.1:0"]);
    command.env("EBLA_LOG", "info").stdin(Stdio::null());
    let mut dev =
        Killed(command.stdout(OwnedFd::from(full.try_clone()?)).stderr(OwnedFd::from(full)).spawn()?);
    let cli = Cli::new(&address);
    eventually("a table is created", DEADLINE, || cli.run(&["table", "create", "t"]).code == exit::OK)?;
    let _ = cli.run(&["set", "t", "k", "v"]).expect(exit::OK);
    ensure!(Command::new("sh").args(["-c", &format!("kill {}", dev.0.id())]).status()?.success());
    eventually("it ends", DEADLINE, || dev.0.try_wait().is_ok_and(|ended| ended.is_some()))?;
    ensure!(dev.0.wait()?.success());
    Ok(())
}

#[test]
fn a_refused_start_leaves_the_directory_empty() -> Result<()> {
    let mut cluster = Cluster::start(3, 1)?;
    let (place, first) = (cluster.place.path().to_owned(), cluster.masters[0].address.clone());
    let lost = &mut cluster.masters[2];
    lost.process().kill()?;
    fs::remove_dir_all(&lost.data_dir)?;
    is_refused_without_a_trace(lost, "never reused")?;

    // With the flags of a cluster that began with one master, it founds another one first.
    let address = lost.address.clone();
    is_refused_without_a_trace(
        &mut Node::master(&place, 3, &address, &format!("3={address}")),
        "masters remove 3",
    )?;

    let taken = TcpListener::bind(&address)?;
    let mut new = Node::joining_master(&place, "master-3", &address, &first);
    is_refused_without_a_trace(&mut new, "port is in use")?;
    drop(taken);
    new.start()?;
    let _ = cluster.cli().run(&["masters", "replace", "3", "--with", &address]).expect(exit::OK);

    let zone = "z".repeat(10_000);
    let mut server = Node::server_with(&place, "server-2", &free_addresses(1)[0], &first, &["--zone", &zone]);
    is_refused_without_a_trace(&mut server, "shorten it")
}

#[test]
fn a_failed_first_start_of_dev_fixes_no_address() -> Result<()> {
    let (place, taken) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?);
    let http = taken.local_addr()?.to_string();
    let mut dev = Node::dev(place.path(), &free_addresses(1)[0], &["--secure", "--http", &http]);
    is_refused_without_a_trace(&mut dev, "change --http")
}
