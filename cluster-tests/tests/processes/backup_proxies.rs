//! Buckets behind a proxy, and buckets with Object Lock.

use anyhow::{Result, ensure};
use ebla_bucket::{Bucket, Proxy};
use ebla_cluster_tests::backups::fill;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::Dev;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::fs;

type Environment = Vec<(&'static str, String)>;

/// The credentials of a bucket, these variables, and no proxy of the machine.
fn environment(bucket: &Bucket, more: &[(&'static str, &str)]) -> Environment {
    let proxies = ["http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY"];
    let mut all = bucket.environment().to_vec();
    all.push(("AWS_EC2_METADATA_DISABLED", "true".to_owned()));
    all.extend(proxies.map(|name| (name, String::new())));
    all.extend(more.iter().map(|(name, value)| (*name, (*value).to_owned())));
    all
}

fn check_round_trip(cli: &Cli, url: &str, rows: u32) -> Result<()> {
    let made = cli.json(&["backup", "create", "--to", url, "--wait"]);
    let restored = cli.json(&["backup", "restore", "--from", url, "--table", "t", "--as", "u"]);
    ensure!(made["rows"] == rows && restored["rows"] == rows, "{made} {restored}");
    Ok(())
}

/// Backs up through the proxy that `variables[0]` names, and lists with each spelling and with wrong values.
fn check_proxy(bucket: &Bucket, url: &str, variables: [&'static str; 2], request: &str) -> Result<()> {
    let proxy = Proxy::start(bucket)?;
    let cluster = Dev::start_in(&environment(bucket, &[(variables[0], &proxy.url())]), &["--servers", "1"])?;
    let cli = cluster.node.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    fill(&cli, "t", 100);
    check_round_trip(&cli, url, 100)?;
    let requests = proxy.take_requests();
    ensure!(!requests.is_empty() && requests.iter().all(|line| line.contains(request)), "{requests:?}");

    let list = |more: &[(&'static str, &str)]| {
        let cli = Cli::new(&cluster.node.address).with_environment(&environment(bucket, more));
        cli.run(&["backup", "list", "--to", url])
    };
    let _ = list(&[(variables[1], &proxy.url())]).expect(exit::OK);
    ensure!(!proxy.take_requests().is_empty(), "{} is ignored", variables[1]);
    for exception in [("NO_PROXY", "other, 127.0.0.1"), ("no_proxy", "127.0.0.0/8"), ("NO_PROXY", "*")] {
        let _ = list(&[(variables[0], &proxy.url()), exception]).expect(exit::OK);
        ensure!(proxy.take_requests().is_empty(), "{exception:?} is ignored");
    }
    let wrong = proxy.url().replace("p%40ss", "hunter2");
    let refused = list(&[(variables[0], &wrong)]).expect(exit::FAILED).saying(&["credentials", variables[0]]);
    ensure!(!refused.stderr.contains("hunter2"), "{refused}");
    ensure!(proxy.take_requests().len() == 1, "a refusal is not retried");
    let socks = wrong.replace("http:", "socks5:");
    let refused = list(&[(variables[0], &socks)]).expect(exit::FAILED).saying(&["HTTP proxy", variables[0]]);
    ensure!(!refused.stderr.contains("hunter2"), "{refused}");
    Ok(())
}

#[test]
fn tls_to_a_bucket_runs_in_a_tunnel_of_the_proxy() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (bucket, ca) = (Bucket::start_tls(dir.path())?, dir.path().join("ca.pem"));
    fs::write(&ca, bucket.authority())?;
    let url = format!("{}&ca={}", bucket.url("tls"), ca.display());
    check_proxy(&bucket, &url, ["HTTPS_PROXY", "https_proxy"], "CONNECT ")
}

#[test]
fn the_proxy_forwards_plain_requests() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let bucket = Bucket::start(dir.path())?;
    check_proxy(&bucket, &bucket.url("plain"), ["HTTP_PROXY", "http_proxy"], " http://")
}

#[test]
fn a_locked_bucket_takes_objects_and_parts_and_need_not_delete() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let bucket = Bucket::start(dir.path())?;
    bucket.lock();
    bucket.refuse_deletes();
    let cluster = Dev::start_in(&environment(&bucket, &[]), &["--servers", "1"])?;
    let (cli, url) = (cluster.node.cli(), bucket.url("locked"));
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    let (mut random, mut value) = (StdRng::seed_from_u64(1), vec![0; 1_000_000]);
    for row in 0..9 {
        random.fill_bytes(&mut value);
        let _ = cli.run_with_input(&["set", "t", &row.to_string(), "--file", "-"], &value).expect(exit::OK);
    }
    check_round_trip(&cli, &url, 9)?;
    let listed = &cli.json(&["backup", "list", "--to", &url])[0];
    let is_in_parts = listed["files"] == 1 && listed["stored_bytes"].as_u64() > Some(8 << 20);
    ensure!(is_in_parts && listed["state"] == "complete", "{listed}");
    let _ =
        cli.run(&["backup", "prune", "--to", &url, "--yes"]).expect(exit::FAILED).saying(&["AccessDenied"]);
    Ok(())
}
