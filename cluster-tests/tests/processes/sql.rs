//! SQL and schemas through the Rust client. `tests/sql/` has the drivers, the comparison with PostgreSQL, and faults.

use anyhow::{Context as _, Result};
use ebla_client::{Client, Query, Reason, v1};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Dev;
use ebla_embedded::Database;
use ebla_schema::{Schema, SetOptions, set_schema};
use serde_json::json;

#[tokio::test]
async fn a_statement_takes_parameters_and_returns_pages() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let client = Client::builder().endpoints([&dev.node.address]).connect().await?;
    client.query("CREATE TABLE t (id bigint PRIMARY KEY, note text)").await?;
    client
        .query(Query::new("INSERT INTO t VALUES ($1, $2), (-1, $3)").param(7).param("'); --").null_param())
        .await?;
    assert_eq!(client.set("t", "other key", "{}").await.unwrap_err().reason(), Reason::SchemaMismatch);

    let query = Query::new("SELECT note FROM t WHERE id < $1 ORDER BY id").param(8).page_size(1);
    let mut first = client.query(query.clone()).await?;
    assert_eq!((first.next_row().await?, first.next_row().await?), (Some(vec![None]), None));
    let mut second = client.query(query.page(&first.summary().context("no summary")?.next)).await?;
    assert_eq!(second.next_row().await?, Some(vec![Some("'); --".to_owned())]));

    let error = client.query("SELECT id / 0 FROM t").await.unwrap_err();
    assert_eq!((error.reason(), error.is_definite()), (Reason::QueryFailed, true));
    Ok(())
}

#[test]
fn a_backup_has_the_schema_and_the_views() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let (cli, target) = (dev.cli(), ebla_cluster_tests::backups::url(&dev.place.path().join("backups")));
    let _ = cli
        .run(&[
            "sql",
            "CREATE TABLE t (n int); INSERT INTO t VALUES (1), (2); CREATE VIEW v AS SELECT sum(n) FROM t",
        ])
        .expect(exit::OK);
    let _ = cli.run(&["backup", "create", "--to", &target, "--wait"]).expect(exit::OK);
    let _ = cli.run(&["sql", "DROP TABLE t"]).expect(exit::OK);
    let _ = cli.run(&["backup", "restore", "--from", &target, "--table", "t"]).expect(exit::OK);
    assert_eq!(cli.json(&["sql", "SELECT * FROM v"])["rows"], json!([[3]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_database_writes_a_typed_table_only_with_the_check() -> Result<()> {
    let place = tempfile::tempdir()?;
    let database = Database::builder(place.path()).checking(ebla_schema::CHECK).open().await?;
    let (client, schema) = (database.client(), Schema::json("n int".parse().map_err(anyhow::Error::msg)?));
    client
        .admin()
        .create_table(v1::CreateTableRequest { name: "t".to_owned(), ..Default::default() })
        .await?;
    set_schema(&client, "t", schema, SetOptions::default()).await?;
    client.set("t", "k", r#"{"n": 1}"#).await?.committed()?;
    assert_eq!(client.set("t", "k", "1").await.unwrap_err().reason(), Reason::SchemaMismatch);
    assert_eq!(client.query("SELECT 1").await.unwrap_err().reason(), Reason::NoWorker);
    database.close().await?;

    let database = Database::builder(place.path()).open().await?;
    assert_eq!(database.client().set("t", "k", "1").await.unwrap_err().reason(), Reason::WrongShape);
    Ok(database.close().await?)
}
