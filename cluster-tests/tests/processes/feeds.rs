//! Search and stored definitions through the Rust client. `clients/sql/` has the sinks and their faults.

use anyhow::{Context as _, Result};
use ebla_client::{Client, Reason, v1};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Dev;
use serde_json::{Value, json};

#[tokio::test]
async fn a_fresh_search_finds_the_last_write() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let client = Client::builder().endpoints([&dev.node.address]).connect().await?;
    let _ = dev.cli().run(&["table", "create", "t"]).expect(exit::OK);
    let request =
        v1::SearchRequest { table: "t".into(), query: "sheos".into(), fresh: true, ..Default::default() };
    assert_eq!(client.search(request.clone()).await.unwrap_err().reason(), Reason::FeedNotFound);

    let _ = dev.cli().run(&["search", "set", "t"]).expect(exit::OK);
    client.set("t", "k", "red shoes").await?;
    assert_eq!(client.search(request).await?.hits[0].key, "k");
    Ok(())
}

#[tokio::test]
async fn a_view_of_another_planner_is_rebuilt() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let client = Client::builder().endpoints([&dev.node.address]).connect().await?;
    client.query("CREATE TABLE t (n int)").await?;
    client.query("INSERT INTO t VALUES (7)").await?;
    client.query("CREATE MATERIALIZED VIEW v AS SELECT max(n) FROM t").await?;

    let definitions = client.admin().table("t").await?.definitions;
    let feed = definitions.into_iter().find(|it| it.name == "v").context("no feed")?;
    let mut spec: Value = serde_json::from_slice(&feed.content)?;
    let mut settings: Value = serde_json::from_str(spec["settings"].as_str().context("no settings")?)?;
    settings["stamp"] = json!({"revision": 0, "plan": "another"});
    (spec["settings"], spec["generation"]) = (settings.to_string().into(), 2.into());
    let definition = Some(v1::Definition { content: spec.to_string().into(), ..feed });
    client.admin().define(v1::DefineRequest { table: "t".into(), definition, remove: false }).await?;

    let _ = dev.cli().run(&["feed", "wait", "v"]).expect(exit::OK);
    assert_eq!(dev.cli().json(&["feed", "describe", "v"])["generation"], 3);
    assert_eq!(dev.cli().json(&["sql", "SELECT * FROM v"])["rows"], json!([[7]]));
    Ok(())
}
