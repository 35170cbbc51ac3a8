//! Tenants are prefixes: their usage, their load, their quotas and their restore. The example `telemetry` uses it all.

use anyhow::{Context as _, Result, ensure};
use ebla_client::v1::admin_service_client::AdminServiceClient;
use ebla_client::v1::file_service_client::FileServiceClient;
use ebla_client::v1::lease_service_client::LeaseServiceClient;
use ebla_client::{Batch, Client, Reason, Usage, WriteOptions, v1};
use ebla_cluster_tests::backups::url;
use ebla_cluster_tests::binary;
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_tiers::DEADLINE;
use futures::future::try_join_all;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value as Json, json};

fn columns(rows: &Json, names: &[&str]) -> Json {
    rows.as_array()
        .into_iter()
        .flatten()
        .map(|row| names.iter().map(|name| row[name].clone()).collect::<Json>())
        .collect()
}

/// Sets rows of 100 bytes until the quota refuses one. Returns how many it has taken.
async fn fill(client: &Client, table: &str, prefix: &str) -> Result<u64> {
    for row in 0..10_000 {
        let key = format!("{prefix}{row:04}");
        match client.set(table, key.clone(), vec![0; 100 - key.len()]).await {
            Err(error) if error.reason() == Reason::QuotaExceeded => return Ok(row),
            written => drop(written?.committed()?),
        }
    }
    anyhow::bail!("the quota has refused nothing")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_counts_small_prefixes_and_estimates_large_ones() -> Result<()> {
    let cluster = Cluster::start_with(1, 1, &["--flush-interval", "1s"])?;
    let (cli, client, mut rng) = (cluster.cli(), cluster.connect(DEADLINE).await?, StdRng::seed_from_u64(1));
    cli.line("table create t --split-at a/y");
    for line in [
        "set t a/x/1 12345",
        "set t a/z 1",
        "set t a/z 1234567",
        "set t gone/1 1",
        "delete t gone/1",
        "set t plain 1",
    ] {
        cli.line(line);
    }
    let usage =
        |flags: &str| columns(&cli.line(&format!("table usage t {flags}")), &["prefix", "rows", "bytes"]);
    assert_eq!(usage("--depth 1"), json!([["", 1, 6], ["a/", 2, 20]]));
    assert_eq!(usage("--prefix a/"), json!([["a/", 1, 10], ["a/x/", 1, 10]]));
    for (tenant, batches) in [("big", 20), ("half", 10)] {
        for batch in 0..batches {
            let value = |rng: &mut StdRng| (0..1_000).map(|_| rng.random::<u8>()).collect::<Vec<_>>();
            let rows = (0..1_000)
                .fold(Batch::new(), |rows, row| rows.set(format!("{tenant}/{batch}-{row}"), value(&mut rng)));
            client.write("t", rows, WriteOptions::default()).await?.committed()?;
        }
    }
    eventually("the rows are in files", DEADLINE, || usage("--depth 1") != usage("--exact"))?;
    let (estimated, exact) = (usage("--depth 1"), usage("--exact"));
    assert_eq!(json!([exact[2][1], exact[3][1]]), json!([20_000, 10_000]));
    for (tenant, column) in [(2, 1), (2, 2), (3, 1), (3, 2)] {
        let ratio = estimated[tenant][column].as_f64().context("a number")?
            / exact[tenant][column].as_f64().context("a number")?;
        ensure!((0.75..1.25).contains(&ratio), "{estimated} for {exact}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_refuses_sets_near_its_limit_until_rows_are_deleted() -> Result<()> {
    let dev = Dev::shared()?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    cli.line("table create limited --split-at acme/1 --split-at acme/2");
    cli.line("quota set limited --prefix acme/ --max-bytes 20000");
    let taken: u64 =
        try_join_all(["acme/0", "acme/1", "acme/2"].map(|prefix| fill(&client, "limited", prefix)))
            .await?
            .iter()
            .sum();
    ensure!((199..=200 + 3 * 21).contains(&taken), "{taken} rows");
    cli.line("tablet split limited acme/00010");
    let quotas = columns(&cli.line("quota list limited"), &["prefix", "rows", "quota_bytes"]);
    assert_eq!(quotas, json!([["acme/", taken, 20_000]]));
    let across = Batch::new().set("acme/0", "x").set("other", "x");
    assert_eq!(
        client.write("limited", across, WriteOptions::default()).await.unwrap_err().reason(),
        Reason::QuotaExceeded
    );
    assert_eq!(cli.refusal("add limited acme/count 1")["reason"], "QUOTA_EXCEEDED");
    cli.line("set limited other x");
    cli.line("delete limited acme/00000");
    cli.line("delete-range limited acme/ acme0 --yes");
    eventually("sets work again", DEADLINE, || cli.run(&["set", "limited", "acme/2", "x"]).code == exit::OK)?;
    for _ in 0..30 {
        client.set("limited", "acme/same", vec![0; 1_000]).await?.committed()?;
    }
    cli.line("quota remove limited --prefix acme/");
    for key in ["acme/a", "acme/b"] {
        client.set("limited", key, vec![0; 50_000]).await?.committed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_takes_a_large_transaction_and_lets_a_full_tenant_be_reverted() -> Result<()> {
    let dev = Dev::shared()?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    cli.line("table create flooded --split-at b --split-at c --split-at d");
    client.admin().set_quota("flooded", "", Some(10_000)).await?;
    let large =
        ["a", "b", "c", "d"].into_iter().fold(Batch::new(), |batch, key| batch.set(key, vec![1; 2_000]));
    let before = client.write("flooded", large, WriteOptions::default()).await?.committed()?.ts;
    cli.line("set flooded a wrong");
    let junk = fill(&client, "flooded", "junk/").await?;
    let done = cli.line(&format!("revert flooded --prefix= --to {}", before.0));
    assert_eq!(json!([done["restored"], done["deleted"], done["unchanged"]]), json!([1, junk, 3]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_sees_only_itself_shows_in_top_and_is_restored_alone() -> Result<()> {
    let dev = Dev::start_asking()?;
    let cli = dev.cli();
    for line in [
        "table create t --split-at acme/m --split-at c",
        "set t a 1",
        "set t acme/a 1",
        "add t acme/z 5",
        "set t other/a 1",
    ] {
        cli.line(line);
    }
    for tenant in ["acme", "other"] {
        cli.line(&format!("quota set t --prefix {tenant}/ --max-bytes 1MiB"));
    }
    let acme = dev.connect_as("acme", &["read,write t/acme/"]).await?;
    assert_eq!(acme.usage("t", Usage { prefix: "acme/".into(), ..Usage::default() }).await?[0].rows, 2);
    assert_eq!(acme.admin().quotas("t").await?, [v1::Quota { prefix: "acme/".into(), bytes_max: 1 << 20 }]);
    let refusals = [
        acme.usage("t", Usage::default()).await.err(),
        acme.admin().set_quota("t", "acme/", None).await.err(),
    ];
    assert_eq!(refusals.map(|error| Some(error?.reason())), [Some(Reason::PermissionDenied); 2]);
    ensure!(!format!("{:?}", acme.admin().table("t").await?).contains("other/"));

    let reading = tokio::spawn(async move {
        for key in (0..).map(|number| format!("acme/{number}")) {
            drop(acme.get("t", key).await);
        }
    });
    let top =
        |by: &str, list: &str| cli.line(&format!("top --interval 300ms --by {by}"))[list][0][by].clone();
    eventually("the tenant is on top", DEADLINE, || {
        top("prefix", "prefixes") == "acme/" && top("token", "tokens") == "acme"
    })?;
    reading.abort();

    let place = tempfile::tempdir()?;
    cli.line(&format!("backup create --wait --to {}", url(place.path())));
    cli.line(&format!("backup restore --from {} --table t --as acme --prefix acme/", url(place.path())));
    assert_eq!(columns(&cli.line("range acme"), &["key", "value"]), json!([["acme/a", "1"], ["acme/z", 5]]));
    cli.line(&format!("backup restore --from {} --table t --as whole", url(place.path())));
    assert_eq!(cli.line("quota list whole"), cli.line("quota list t"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_forwards_calls_and_the_example_counts_each_reading_once() -> Result<()> {
    let dev = Dev::shared()?;
    let worker =
        dev.cli().line("worker list")[0]["address"].as_str().context("there is a worker")?.to_owned();
    let line = tonic::transport::Endpoint::from_shared(format!("http://{worker}"))?.connect().await?;
    let create = v1::CreateTableRequest { name: "forwarded".to_owned(), ..Default::default() };
    AdminServiceClient::new(line.clone()).create_table(create.clone()).await?;
    let again = AdminServiceClient::new(line.clone()).create_table(create).await.unwrap_err();
    assert_eq!(again.code(), tonic::Code::AlreadyExists);
    dev.cli().line("table create uploads --shape files");
    for path in ["a", "b", "c", "d", "e", "f"] {
        let header =
            v1::PutHeader { bucket: "uploads".to_owned(), path: path.to_owned(), ..Default::default() };
        let put = v1::PutRequest { header: Some(header), data: "text".into(), end: true };
        let mut responses =
            FileServiceClient::new(line.clone()).put(futures::stream::iter([put])).await?.into_inner();
        while responses.message().await?.is_some() {}
        assert_eq!(dev.cli().run(&["file", "get", "uploads", path]).expect(exit::OK).text(), "text");
    }
    let mut leases = LeaseServiceClient::new(line);
    let lease = leases.grant_lease(v1::GrantLeaseRequest { ttl_ms: 60_000 }).await?.into_inner().lease;
    assert_eq!(leases.renew_lease(v1::RenewLeaseRequest { lease }).await?.get_ref().ttl_ms, 60_000);

    let said = dev
        .cli()
        .with_program(&binary::example("telemetry"))
        .run(&[&dev.node.address, &worker, "1"])
        .expect(exit::OK)
        .text();
    for words in ["restored 1 row", "trial/ has", "devices online: 0", "reading is acme/0/", "counted once"] {
        ensure!(said.contains(words), "{said}");
    }
    Ok(())
}
