//! Search and stored definitions through the Rust client. `clients/sql/` has the sinks and their faults.

use anyhow::{Context as _, Result};
use ebla_client::{Client, Reason, v1};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Dev;
use ebla_tiers::DEADLINE;
use serde_json::{Value, json};

#[tokio::test]
async fn a_fresh_search_finds_the_last_write() -> Result<()> {
    let dev = Dev::shared()?;
    let client = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect().await?;
    let _ = dev.cli().run(&["table", "create", "searched"]).expect(exit::OK);
    let request = v1::SearchRequest {
        table: "searched".into(),
        query: "sheos".into(),
        fresh: true,
        ..Default::default()
    };
    assert_eq!(client.search(request.clone()).await.unwrap_err().reason(), Reason::FeedNotFound);

    let _ = dev.cli().run(&["search", "set", "searched"]).expect(exit::OK);
    client.set("searched", "k", "red shoes").await?.committed()?;
    assert_eq!(client.search(request).await?.hits[0].key, "k");
    Ok(())
}

#[tokio::test]
async fn a_view_of_another_planner_is_rebuilt() -> Result<()> {
    let dev = Dev::shared()?;
    let client = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect().await?;
    client.query("CREATE TABLE planned (n int)").await?;
    client.query("INSERT INTO planned VALUES (7)").await?;
    client.query("CREATE MATERIALIZED VIEW replanned AS SELECT max(n) FROM planned").await?;

    let definitions = client.admin().table("planned").await?.definitions;
    let feed = definitions.into_iter().find(|it| it.name == "replanned").context("no feed")?;
    let mut spec: Value = serde_json::from_slice(&feed.content)?;
    let mut settings: Value = serde_json::from_str(spec["settings"].as_str().context("no settings")?)?;
    settings["stamp"] = json!({"revision": 0, "plan": "another"});
    (spec["settings"], spec["generation"]) = (settings.to_string().into(), 2.into());
    let definition = Some(v1::Definition { content: spec.to_string().into(), ..feed });
    client.admin().define(v1::DefineRequest { table: "planned".into(), definition, remove: false }).await?;

    let _ = dev.cli().run(&["feed", "wait", "replanned"]).expect(exit::OK);
    assert_eq!(dev.cli().json(&["feed", "describe", "replanned"])["generation"], 3);
    assert_eq!(dev.cli().json(&["sql", "SELECT * FROM replanned"])["rows"], json!([[7]]));
    Ok(())
}
