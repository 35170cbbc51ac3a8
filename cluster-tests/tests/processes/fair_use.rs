//! Fair use on real processes: a token above its limit waits while another does not notice, and clients that
//! say nothing keep no other one out.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{Client, Reason};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::tenants::Tenants;
use ebla_cluster_tests::writers::pace;
use ebla_files::{FileClient as _, GetOptions, PutOptions};
use ebla_proto::access::{Credential, Line};
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_tiers::{DEADLINE, limit, size};
use futures::TryStreamExt as _;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tonic::transport::Endpoint;

/// The secret by which masters and servers know each other.
const SECRET: &str = "9c2d1e5fa0b64c7d8e3f1a2b4c5d6e7f9c2d1e5fa0b64c7d8e3f1a2b4c5d6e7f";

/// Creates a token that may read and write; gives its secret.
fn create(admin: &Cli, name: &str, limits: &[&str]) -> Result<String> {
    let created = admin.json(&[&["token", "create", name, "--allow", "read,write"], limits].concat());
    Ok(created["secret"].as_str().context("the secret is printed")?.to_owned())
}

async fn connect(dev: &Dev, secret: &str) -> Result<Client> {
    let endpoints = [&dev.node.address, &dev.servers[0]];
    Ok(Client::builder().endpoints(endpoints).timeout(DEADLINE).token(secret).connect().await?)
}

/// A client that does not wait when it is told to.
async fn hasty(dev: &Dev, secret: &str) -> Result<KvServiceClient<Line>> {
    let endpoint = Endpoint::from_shared(format!("http://{}", dev.servers[0]))?;
    Ok(KvServiceClient::new(Credential::new(secret)?.on(endpoint.connect().await?)))
}

fn get() -> v1::GetRequest {
    v1::GetRequest { table: "t".to_owned(), key: "k".into(), ..v1::GetRequest::default() }
}

/// Asks far above the limit for `time`, and then until `is_enough(answered, was_refused)`.
/// Gives how many gets were answered, and how the last refusal looked.
async fn ask_for(
    client: &mut KvServiceClient<Line>,
    time: Duration,
    is_enough: fn(u32, bool) -> bool,
) -> (u32, Option<ApiError>) {
    let (begin, mut answered, mut refusal) = (Instant::now(), 0, None);
    while begin.elapsed() < time || (!is_enough(answered, refusal.is_some()) && begin.elapsed() < DEADLINE) {
        match client.get(get()).await {
            Ok(_) => answered += 1,
            Err(status) => refusal = Some(ApiError::from_status(&status)),
        }
        pace(Duration::from_millis(1)).await;
    }
    (answered, refusal)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_above_its_limit_is_told_the_time_and_another_does_not_notice() -> Result<()> {
    const PER_SECOND: u32 = 20;
    const TIME: Duration = Duration::from_secs(2);
    let dev = Dev::start_asking()?;
    let admin = dev.cli();
    let _ = admin.run(&["table", "create", "t"]).expect(exit::OK);
    let _ = admin.run(&["set", "t", "k", "v"]).expect(exit::OK);
    let busy = create(&admin, "busy", &["--requests-per-second", "20", "--connections", "5"])?;
    let calm = create(&admin, "calm", &[])?;
    let described = admin.json(&["token", "describe", "busy"]);
    ensure!(described["requests_per_second"] == 20 && described["bytes_per_second"].is_null(), "{described}");

    let (mut hasty, client) = (hasty(&dev, &busy).await?, connect(&dev, &calm).await?);
    let begin = Instant::now();
    let asking = tokio::spawn(async move {
        (
            ask_for(&mut hasty, TIME, |answered, was_refused| was_refused && answered >= PER_SECOND).await,
            hasty,
        )
    });
    while begin.elapsed() < TIME / 2 {
        ensure!(client.get("t", "k").await?.is_some(), "the other token is served as before");
        pace(Duration::from_millis(1)).await;
    }
    let ((answered, refusal), mut hasty) = asking.await?;
    let refusal = refusal.context("it asked for more than it may")?;
    let wait = refusal.retry_after().context("it is told how long to wait")?;
    ensure!(refusal.reason == Reason::RateLimited && wait <= Duration::from_millis(51), "{refusal:?}");
    // The burst of one second, every second that has begun, and one to spare.
    let seconds = u32::try_from(begin.elapsed().as_secs())?;
    ensure!((PER_SECOND..=(seconds + 3) * PER_SECOND).contains(&answered), "{answered} gets in {seconds} s");

    // The client of the library waits as it is told, and loses no call.
    let patient = connect(&dev, &busy).await?;
    let begin = Instant::now();
    for _ in 0..2 * PER_SECOND {
        ensure!(patient.get("t", "k").await?.is_some());
    }
    ensure!(begin.elapsed() > Duration::from_millis(700), "only a second's worth passes at once");

    let limited = admin.json(&["token", "limit", "busy", "--requests-per-second", "none"]);
    ensure!(limited["requests_per_second"].is_null() && limited["connections"] == 5, "{limited}");
    let (answered, refusal) = ask_for(&mut hasty, TIME / 2, |answered, _| answered > 0).await;
    ensure!(refusal.is_none() && answered > 0, "the old limit still holds: {refusal:?}");
    Ok(())
}

#[test]
fn clients_beside_stalled_connections_are_served_in_time() -> Result<()> {
    const STALLED: usize = 500;
    const PLACES: usize = 50;
    let cluster = Cluster::start_asking(SECRET, &["--unauthenticated-connections", &PLACES.to_string()])?;
    let admin = cluster.cli();
    let _ = admin.run(&["table", "create", "t"]).expect(exit::OK);
    let mut stalled = Vec::new();
    for number in 0..STALLED {
        let nodes = [&cluster.masters[0], &cluster.servers[0]];
        let mut stream = TcpStream::connect(&nodes[number % 2].address)?;
        if number % 4 < 2 {
            // It begins to speak, and never comes to its token. The server may have closed it already.
            let _ = stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        }
        stalled.push(stream);
    }
    let (begin, most) = (Instant::now(), limit(Duration::from_secs(10)));
    for value in ["1", "2", "3"] {
        let _ = admin.run(&["set", "t", "k", value]).expect(exit::OK);
    }
    ensure!(begin.elapsed() < most, "three commands took {:?}", begin.elapsed());
    let closed = || {
        let metric = "ebla_access_connections_closed_total{cause=\"crowded\"}";
        cluster.servers[0].metric(metric).is_ok_and(|closed| closed >= (STALLED / 2 - PLACES) as f64)
    };
    eventually("the server has closed those that are too many", DEADLINE, closed)?;
    stalled[0].set_read_timeout(Some(most.min(Duration::from_secs(10))))?;
    // What the server has said, and then the end; it may be a reset.
    let end = stalled[0].read_to_end(&mut Vec::new());
    ensure!(!end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "the oldest is open");
    Ok(())
}

#[tokio::test]
async fn a_limit_slows_transfers_down_for_longer_than_their_timeout() -> Result<()> {
    let is_timeout = |error: &ebla_client::Error| error.reason() == Reason::TimedOut;
    match transfer_at_limits(1).await {
        // A busy machine can exceed the timeout by itself.
        Err(error)
            if size(true, false) && error.downcast_ref::<ebla_client::Error>().is_some_and(is_timeout) =>
        {
            transfer_at_limits(5).await.context(error)
        }
        ended => ended,
    }
}

/// `slowdown` stretches the timeout and the transfers alike.
async fn transfer_at_limits(slowdown: u64) -> Result<()> {
    let (dev, bytes) = (Dev::start_asking()?, vec![7; 8 << 20]);
    let _ = dev.cli().run(&["table", "create", "b", "--shape", "files"]).expect(exit::OK);
    let unlimited = connect(&dev, &create(&dev.cli(), "unlimited", &[])?).await?.bucket("b");
    let stored = unlimited.put_file("a", &bytes[..], PutOptions::default()).await?.file;
    let limited = async |name, rate_kib: u64| {
        let rate = format!("{}KiB", rate_kib / slowdown);
        let client = connect(&dev, &create(&dev.cli(), name, &["--bytes-per-second", &rate])?).await?;
        client.bucket("b").describe_file("a", None).await?;
        anyhow::Ok(client.with_timeout(Duration::from_secs(2 * slowdown)).bucket("b"))
    };
    let (reader, writer, slow) =
        (limited("reader", 700).await?, limited("writer", 700).await?, limited("slow", 50).await?);
    let began = Instant::now();
    let (read, written, _) = tokio::try_join!(
        async { reader.get_file("a", GetOptions::default()).await?.map_ok(Vec::from).try_concat().await },
        writer.put_file("b", &bytes[..], PutOptions::default()),
        slow.put_file("c", &bytes[..500_000], PutOptions::default()),
    )?;
    ensure!(
        read == bytes
            && written.file.sha256 == stored.sha256
            && began.elapsed() > Duration::from_secs(9 * slowdown)
    );
    Ok(())
}

#[test]
fn the_writes_of_a_quiet_token_pass_the_backlog_of_a_greedy_one() -> Result<()> {
    let cluster = Cluster::start_asking(SECRET, &[])?;
    Tenants::create(&cluster.cli())?.contend()?;
    ensure!(cluster.servers[0].metric("ebla_requests_throttled_total")? > 0.0);
    Ok(())
}
