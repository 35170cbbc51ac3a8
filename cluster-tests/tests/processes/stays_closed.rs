//! A cluster that required tokens stays closed until an operator opens it, and the commands that it prints work.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, Node, eventually, free_addresses};
use ebla_cluster_tests::process::Process;
use ebla_tiers::DEADLINE;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Waits for a definite answer of one process to a caller without a token. True if it was refused.
fn is_closed(address: &str) -> Result<bool> {
    let mut answer = None;
    eventually("the process answers", DEADLINE, || {
        let said = Cli::new(address).run(&["get", "t", "k", "-o", "json", "--timeout", "2s"]);
        answer = match said.code {
            exit::OK | exit::NOT_FOUND => Some(false),
            _ => (said.error()["reason"] == "UNAUTHENTICATED").then_some(true),
        };
        answer.is_some()
    })?;
    answer.context("there is an answer")
}

/// Starts a node of the cluster with these flags only, and with the secret in its environment.
fn start(mut node: Node, flags: &[&str]) -> Result<Node> {
    node.environment = vec![("EBLA_TOKEN", SECRET.to_owned())];
    node.add_flags(flags);
    node.start()?;
    Ok(node)
}

/// Restarts the master and the server with other flags.
fn restart(cluster: &mut Cluster, flags: &[&str]) -> Result<()> {
    cluster.kill_all()?;
    let (place, master) = (cluster.place.path(), cluster.masters[0].address.clone());
    let file = place.join("admin.token").to_string_lossy().into_owned();
    let of_master = [flags, &["--admin-token-file", &file]].concat();
    cluster.masters[0] = start(Node::master(place, 1, &master, &format!("1={master}")), &of_master)?;
    cluster.servers[0] = start(Node::server(place, "server-1", &cluster.servers[0].address, &master), flags)?;
    Ok(())
}

#[test]
fn only_an_explicit_flag_opens_a_restarted_cluster() -> Result<()> {
    let mut cluster = Cluster::start_asking(SECRET, &[])?;
    let (master, server) = (cluster.masters[0].address.clone(), cluster.servers[0].address.clone());
    restart(&mut cluster, &[])?;
    cluster.wait_until_serving()?;
    ensure!(is_closed(&master)? && is_closed(&server)?);

    // Without a secret neither role could work in a closed cluster.
    cluster.kill_all()?;
    let place = cluster.place.path();
    for mut bare in [
        Node::master(place, 1, &master, &format!("1={master}")),
        Node::server(place, "server-1", &server, &master),
    ] {
        ensure!(!bare.start()?.wait(DEADLINE)?.success());
        ensure!(bare.process().log_text().lines().last().is_some_and(|line| line.contains("--auth off")));
    }

    for flags in [&["--auth", "off"][..], &[]] {
        restart(&mut cluster, flags)?;
        cluster.wait_until_serving()?;
        ensure!(!is_closed(&master)? && !is_closed(&server)?, "{flags:?}");
    }
    Ok(())
}

#[test]
fn an_open_cluster_takes_nothing_that_needs_tokens() -> Result<()> {
    let (closed, open) = (Dev::start_asking()?, Dev::start(&["--servers", "1"])?);
    let create = ["token", "create", "t", "--allow", "read"];
    let _ = open.cli().run(&create).expect(exit::USAGE).saying(&["--auth required"]);

    let file = closed.place.path().join("t.token");
    let mut command = Command::new(binary::ebla());
    command.args(create).args(["--endpoints", &closed.node.address]).envs(closed.node.environment.clone());
    ensure!(command.stdout(fs::File::create(&file)?).output()?.status.success());
    ensure!(fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600, "others can read the secret");
    let holder =
        Cli::new(&closed.node.address).with_environment(&[("EBLA_TOKEN", fs::read_to_string(&file)?)]);
    let _ = holder.run(&["table", "list"]).expect(exit::OK);
    let _ = closed.cli().json(&["token", "rotate", "t"]);
    eventually("the old secret has ended", DEADLINE, || holder.run(&["table", "list"]).code != exit::OK)?;

    let (place, target) = (open.place.path(), open.place.path().join("target"));
    let url = format!("file://{}", target.display());
    fs::create_dir(&target)?;
    let _ = closed.cli().json(&["backup", "schedule", "set", "--to", &url, "--every", "1h", "--continuous"]);
    let _ =
        open.cli().run(&["standby", "create", "--from", &url]).expect(exit::USAGE).saying(&["--auth off"]);
    for dir in [&open.node.data_dir, &target.join("timelines")] {
        ensure!(fs::metadata(dir)?.permissions().mode() & 0o777 == 0o700, "{}", dir.display());
    }

    let at = free_addresses(2);
    let mut worker = Node::worker(place, &at[0], &open.node.address);
    worker.add_flags(&["--http-apps", &at[1]]);
    ensure!(!worker.start()?.wait(DEADLINE)?.success() && worker.process().log_text().contains("--auth off"));
    Ok(())
}

#[test]
fn members_that_join_without_the_flag_are_closed() -> Result<()> {
    let cluster = Cluster::start_asking(SECRET, &[])?;
    let (place, masters, new) = (cluster.place.path(), cluster.master_endpoints(), free_addresses(2));
    let server = start(Node::server(place, "server-2", &new[0], &masters), &[])?;
    ensure!(is_closed(&server.address)?);

    let _ = cluster.cli().run(&["masters", "add", &new[1]]).saying(&["--auth required --admin-token-file"]);
    let file = place.join("admin.token").to_string_lossy().into_owned();
    let master =
        start(Node::joining_master(place, "master-2", &new[1], &masters), &["--admin-token-file", &file])?;
    let _ = cluster.cli().run(&["masters", "add", &new[1]]).expect(exit::OK);
    ensure!(is_closed(&master.address)?);
    for node in [&server, &master] {
        ensure!(fs::read_to_string(node.data_dir.join("AUTH"))? == "required\n");
    }
    Ok(())
}

#[test]
fn the_printed_command_starts_a_rebuilt_master_as_the_lost_one_was() -> Result<()> {
    let keys = tempfile::tempdir()?;
    let key_file = keys.path().join("master key").to_string_lossy().into_owned();
    fs::write(&key_file, "5b".repeat(32))?;
    let mut cluster = Cluster::start_asking(SECRET, &["--key-file", &key_file])?;
    let (cli, master, server) = (cluster.cli(), cluster.master_endpoints(), cluster.server_endpoints());
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    cluster.masters[0].process().kill()?;
    let look = ["masters", "rebuild", "--from-servers", &server, "--dry-run"];
    eventually("the server misses the master", DEADLINE, || cli.run(&look).code == exit::OK)?;

    let dir = cluster.place.path().join("it's $new").to_string_lossy().into_owned();
    let made = cli.json(&[&look[..4], &["--listen", &master, "--data-dir", &dir, "--yes"]].concat());
    let printed = made["start"].as_str().context("a command is printed")?;
    let script = format!("exec \"$0\" {}", printed.strip_prefix("ebla ").context("it runs ebla")?);
    let args = ["-c".to_owned(), script, binary::ebla().to_string_lossy().into_owned()];
    let _new = Process::start_program(Path::new("sh"), &args, &[], &cluster.place.path().join("new.log"))?;
    ensure!(is_closed(&master)?, "{printed}");
    cluster.wait_until_serving()?;
    let _ = cli.run(&["table", "create", "sealed", "--encrypt"]).expect(exit::OK);
    Ok(())
}

#[test]
fn a_dev_cluster_stays_closed_and_its_hints_reach_it() -> Result<()> {
    let mut dev = Dev::start(&["--servers", "1", "--auth", "required"])?;
    let (address, dir) = (dev.node.address.clone(), dev.node.data_dir.clone());
    for is_of_older_release in [false, true] {
        dev.node.process().stop()?;
        if is_of_older_release {
            ["master-1", "server-1"]
                .iter()
                .try_for_each(|role| fs::remove_file(dir.join(role).join("AUTH")))?;
        }
        dev.node = Node::dev(dev.place.path(), &address, &[]);
        dev.node.start()?;
        dev.node.wait_for_ready_line()?;
        ensure!(is_closed(&address)?);
    }
    let token = dir.join("admin.token").to_string_lossy().into_owned();
    let flags = ["--endpoints", &address, "--token-file", &token];
    let elsewhere = Cli::new(&free_addresses(1)[0]);
    let said = elsewhere.run(&[&["job", "show", "999"], &flags[..]].concat()).expect(exit::NOT_FOUND);
    let _ = said.saying(&[&format!("`ebla job list {}`", flags.join(" "))]);
    Ok(())
}
