//! Encrypted connections on real processes: a cluster that closes itself step by step, certificates that
//! change under load or stand for secrets, and the messages about wrong settings.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{AckLevel, Client, TlsSettings};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, Node, best_within, eventually};
use ebla_cluster_tests::writers::{Writers, check};
use ebla_tiers::DEADLINE;
use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// After this time a process has looked at files that were changed, unless the machine is slow.
const FILES_ARE_READ: Duration = Duration::from_millis(2_200);

/// How soon a mistake in the settings must be told.
const TOLD_MAX: Duration = Duration::from_secs(2);

/// Variables of a process.
type Environment = Vec<(&'static str, String)>;

/// A CA with a certificate for all processes on loopback.
fn make_certificates(more: &[&str]) -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    let out = dir.path().to_string_lossy().into_owned();
    let init = ["cert", "init", "--out", &out, "--node", "127.0.0.1", "--client", "c"];
    let _ = Cli::offline().run(&[&init, more].concat()).expect(exit::OK);
    Ok(dir)
}

fn file(dir: &Path, name: &str) -> String {
    dir.join(name).to_string_lossy().into_owned()
}

/// The variables of a server.
fn environment(dir: &Path, mode: &str) -> Environment {
    vec![
        ("EBLA_TLS", mode.to_owned()),
        ("EBLA_TLS_CA", file(dir, "ca.crt")),
        ("EBLA_TLS_CERT", file(dir, "node-127.0.0.1.crt")),
        ("EBLA_TLS_KEY", file(dir, "node-127.0.0.1.key")),
    ]
}

async fn connect(cluster: &Cluster, tls: Option<TlsSettings>) -> Result<Client> {
    let nodes = cluster.servers.iter().chain(&cluster.masters);
    let endpoints: Vec<String> = nodes.map(|node| node.address.clone()).collect();
    let builder = Client::builder().endpoints(endpoints).timeout(DEADLINE);
    let builder = match tls {
        Some(tls) => builder.tls(tls),
        None => builder,
    };
    Ok(builder.connect().await?)
}

fn create_table(cluster: &Cluster) {
    let create = ["table", "create", "t", "--replicas", "3", "--split-at", "050"];
    let _ = cluster.cli().run(&create).expect(exit::OK);
}

/// Writers whose writes survive the server that took them.
fn writers(client: &Client) -> Writers {
    Writers::start(client, (0..4).map(|writer| (writer, AckLevel::Copies(2))))
}

/// Starts every process again with TLS in this mode, one after the other.
fn restart_all(cluster: &mut Cluster, certificates: &Path, mode: &str) -> Result<()> {
    for number in 0..cluster.masters.len() + cluster.servers.len() {
        let node = cluster.nodes().nth(number).context("there are so many")?;
        node.environment = environment(certificates, mode);
        node.process().stop()?;
        node.start()?;
        cluster.wait_until_serving()?;
        cluster.wait_until_whole(3, &[])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_cluster_is_closed_without_an_outage() -> Result<()> {
    let certificates = make_certificates(&[])?;
    let mut cluster = Cluster::start(3, 3)?;
    create_table(&cluster);
    cluster.wait_until_whole(3, &[])?;
    let plain = connect(&cluster, None).await?;
    let writing = writers(&plain);
    restart_all(&mut cluster, certificates.path(), "optional")?;
    let written = writing.end().await.context("a client in plain text")?;
    check(&plain, &written.models).await?;

    let _ = cluster.cli().run(&["delete-range", "t", "", "", "--yes"]).expect(exit::OK);
    let tls = TlsSettings::new(certificates.path().join("ca.crt"));
    let encrypted = connect(&cluster, Some(tls)).await?;
    let writing = writers(&encrypted);
    restart_all(&mut cluster, certificates.path(), "required")?;
    let written = writing.end().await.context("a client with TLS")?;
    check(&encrypted, &written.models).await?;

    expect_no_plain_text(&cluster.master_endpoints());
    Ok(())
}

fn expect_no_plain_text(endpoints: &str) {
    for command in [&["status"][..], &["get", "t", "k"]] {
        let _ = Cli::new(endpoints).run(command).expect(exit::USAGE).saying(&["encrypted", "--tls-ca"]);
    }
}

/// Puts a CA file and a node's pair in the place of others.
fn replace(live: &Path, cas: &[&Path], node: &Path) -> Result<()> {
    let cas: Vec<String> =
        cas.iter().map(|dir| fs::read_to_string(dir.join("ca.crt"))).collect::<Result<_, _>>()?;
    fs::write(live.join("ca.crt"), cas.concat())?;
    for name in ["node-127.0.0.1.key", "node-127.0.0.1.crt"] {
        fs::copy(node.join(name), live.join(name))?;
    }
    Ok(())
}

/// How often each process has read its files again.
fn times_read(cluster: &mut Cluster) -> Vec<usize> {
    let times = |node: &mut Node| node.process().log_text().matches("read the certificates again").count();
    cluster.nodes().map(times).collect()
}

/// As [`replace`], and waits until every process has read the files, and so has a client of this test.
fn replace_in_use(cluster: &mut Cluster, live: &Path, cas: &[&Path], node: &Path) -> Result<()> {
    let before = times_read(cluster);
    replace(live, cas, node)?;
    // The client writes no log, and looks as often as they do.
    thread::sleep(FILES_ARE_READ);
    let is_read = || times_read(cluster).iter().zip(&before).all(|(now, before)| now > before);
    eventually("every process has read the new files", DEADLINE, is_read).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_ca_takes_over_while_clients_write() -> Result<()> {
    let (old, new, live) = (make_certificates(&[])?, make_certificates(&[])?, tempfile::tempdir()?);
    let (old, new, live) = (old.path(), new.path(), live.path());
    replace(live, &[old], old)?;
    let mut cluster = Cluster::start_in(&environment(live, "required"), 3, 3)?;
    create_table(&cluster);
    let client = connect(&cluster, Some(TlsSettings::new(live.join("ca.crt")))).await?;
    let writing = writers(&client);
    replace_in_use(&mut cluster, live, &[old, new], old)?;
    replace_in_use(&mut cluster, live, &[old, new], new)?;
    replace_in_use(&mut cluster, live, &[new], new)?;
    let written = writing.end().await?;
    check(&client, &written.models).await?;

    // Processes that connect again find each other by the new certificates.
    for node in [0, 3] {
        cluster.nodes().nth(node).context("there are six")?.kill_and_restart()?;
        cluster.wait_until_serving()?;
    }
    cluster.wait_until_whole(3, &[])?;
    let trusting = |dir: &Path| {
        Cli::new(&cluster.master_endpoints()).with_environment(&[("EBLA_TLS_CA", file(dir, "ca.crt"))])
    };
    let _ = trusting(new).run(&["status"]).expect(exit::OK);
    let _ = trusting(old).run(&["status"]).expect(exit::UNAVAILABLE).saying(&["CA that is not trusted here"]);
    Ok(())
}

#[test]
fn the_end_of_certificates_is_told_ahead() -> Result<()> {
    let certificates = make_certificates(&["--expires", "10d"])?;
    let dev = Dev::start_in(&environment(certificates.path(), "required"), &["--servers", "1"])?;
    let cli = dev.node.cli();
    let is_told = || {
        let warnings = cli.json(&["status"])["warnings"].to_string();
        ["of master 1 ", "of tablet server "]
            .iter()
            .all(|who| warnings.contains(&format!("the certificate {who}")))
    };
    eventually("status warns of both certificates", DEADLINE, is_told)?;
    Ok(())
}

#[test]
fn a_secure_dev_cluster_says_how_to_reach_it() -> Result<()> {
    let mut dev = Dev::start(&["--secure", "--servers", "1"])?;
    let lines: Vec<String> =
        (0..3).map(|_| dev.node.process().stdout_line(DEADLINE)).collect::<Result<_, _>>()?;
    ensure!(lines[0] == format!("export EBLA_ENDPOINTS={}", dev.node.address), "{lines:?}");
    let ca = lines[1].strip_prefix("export EBLA_TLS_CA=").context("the CA is named")?.to_owned();
    let secret =
        lines[2].strip_prefix("export EBLA_TOKEN=\"$(cat ").and_then(|rest| rest.strip_suffix(")\""));
    let secret = fs::read_to_string(secret.context("the file of the secret is named")?)?;
    let encrypted = dev.node.cli().with_environment(&[("EBLA_TLS_CA", ca)]);
    let admin = encrypted.clone().with_environment(&[("EBLA_TOKEN", secret)]);
    let _ = admin.run(&["table", "create", "t"]).expect(exit::OK);
    let _ = admin.run(&["set", "t", "k", "v"]).expect(exit::OK);
    let _ = dev.node.cli().run(&["get", "t", "k"]).expect(exit::USAGE).saying(&["--tls-ca"]);
    let _ = encrypted.run(&["get", "t", "k"]).expect(exit::FAILED).saying(&["EBLA_TOKEN"]);

    // Only `--tls off` ends the encryption.
    let (address, master) = (dev.node.address.clone(), dev.node.data_dir.join("master-1"));
    dev.node.process().stop()?;
    let mut bare = Node::master(dev.place.path(), 1, &address, &format!("1={address}")).on_directory(&master);
    ensure!(!bare.start()?.wait(DEADLINE)?.success() && bare.process().log_text().contains("--tls off"));
    for (flags, words) in [(&[][..], "--tls-ca"), (&["--tls", "off"], "EBLA_TOKEN"), (&[], "EBLA_TOKEN")] {
        let mut again = Node::dev(dev.place.path(), &address, flags);
        again.start()?;
        again.wait_for_ready_line()?;
        let _ = again.cli().run(&["get", "t", "k"]).saying(&[words]);
        again.process().stop()?;
    }
    Ok(())
}

/// Neither servers nor clients have a secret here.
#[test]
fn certificates_stand_for_secrets() -> Result<()> {
    let certificates = make_certificates(&["--client", "other"])?;
    let dir = certificates.path();
    let cluster = Cluster::start_as(1, 2, |node| {
        node.environment = environment(dir, "required");
        node.add_flags(&["--auth", "required"]);
        Ok(())
    })?;
    // It has the variables of a node, whose certificate allows everything.
    let admin = cluster.cli();
    let _ = admin.run(&["table", "create", "t", "--replicas", "2"]).expect(exit::OK);
    let create = ["token", "create", "c", "--certificate", "--allow", "read,write t"];
    let _ = admin.run(&create).expect(exit::OK);
    let client = |name: &str| {
        let own = |extension: &str| file(dir, &format!("client-{name}.{extension}"));
        let variables = [
            ("EBLA_TLS_CA", file(dir, "ca.crt")),
            ("EBLA_TLS_CERT", own("crt")),
            ("EBLA_TLS_KEY", own("key")),
        ];
        Cli::new(&cluster.master_endpoints()).with_environment(&variables)
    };
    let _ = client("c").run(&["set", "t", "k", "v"]).expect(exit::OK);
    let _ = client("c").run(&["token", "list"]).expect(exit::FAILED).saying(&["`admin`"]);
    let missing = "`ebla token create other --certificate`";
    let _ = client("other").run(&["get", "t", "k"]).expect(exit::FAILED).saying(&[missing]);
    let _ = admin.run(&["token", "revoke", "c"]).expect(exit::OK);
    let _ = client("c").run(&["get", "t", "k"]).expect(exit::FAILED).saying(&["no access token"]);
    Ok(())
}

/// A mistake is told at once, with its remedy.
#[test]
fn mistakes_are_told_in_time() -> Result<()> {
    let (ours, other) = (make_certificates(&[])?, make_certificates(&[])?);
    let (ours, other) = (ours.path(), other.path());
    let open = Dev::start(&["--servers", "1"])?;
    let closed = Dev::start_in(&environment(ours, "required"), &["--servers", "1"])?;
    let ca = ("EBLA_TLS_CA", file(ours, "ca.crt"));
    let client = |dir: &Path, key: &Path| {
        let pair =
            [("EBLA_TLS_CERT", file(dir, "client-c.crt")), ("EBLA_TLS_KEY", file(key, "client-c.key"))];
        [std::slice::from_ref(&ca), &pair[..]].concat()
    };
    for (node, environment, code, words) in [
        (&closed, vec![], exit::USAGE, "accepts only encrypted connections"),
        (&open, vec![ca.clone()], exit::UNAVAILABLE, "does not accept TLS connections"),
        (&closed, vec![("EBLA_TLS_CA", file(other, "ca.crt"))], exit::UNAVAILABLE, "is not trusted here"),
        (&closed, vec![("EBLA_TLS_CA", "/nowhere".to_owned())], exit::USAGE, "cannot read /nowhere"),
        (&closed, vec![("EBLA_TLS_CA", file(ours, "ca.key"))], exit::USAGE, "no certificate in PEM form"),
        (&closed, client(ours, other), exit::USAGE, "does not belong to the certificate"),
        (&closed, client(other, other), exit::USAGE, "CA that the server does not trust"),
        (&closed, client(ours, ours), exit::OK, ""),
    ] {
        let cli = Cli::new(&node.node.address).with_environment(&environment);
        best_within(words, [TOLD_MAX], || {
            let began = Instant::now();
            let _ = cli.run(&["status"]).expect(code).saying(&[words]);
            Ok([began.elapsed()])
        })?;
    }
    best_within("two refusals of plain text", [2 * TOLD_MAX], || {
        let began = Instant::now();
        expect_no_plain_text(&format!("{},{}", closed.node.address, closed.servers[0]));
        Ok([began.elapsed()])
    })
}
