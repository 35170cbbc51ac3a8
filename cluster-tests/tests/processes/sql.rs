//! SQL and schemas through the Rust client. `clients/sql/` has the drivers, the comparison with PostgreSQL, and faults.

use anyhow::{Context as _, Result};
use ebla_client::{Client, Query, Reason};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Dev;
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
