//! SQL and schemas through the Rust client. `clients/sql/` has the drivers, the comparison with PostgreSQL, and faults.

use anyhow::{Context as _, Result};
use ebla_client::{Client, Query, Reason};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Dev;
use ebla_tiers::DEADLINE;
use serde_json::json;

#[tokio::test]
async fn a_statement_takes_parameters_and_returns_pages() -> Result<()> {
    let dev = Dev::shared()?;
    let client = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect().await?;
    client.query("CREATE TABLE sql_pages (id bigint PRIMARY KEY, note text)").await?;
    client
        .query(
            Query::new("INSERT INTO sql_pages VALUES ($1, $2), (-1, $3)")
                .param(7)
                .param("'); --")
                .null_param(),
        )
        .await?;
    assert_eq!(
        client.set("sql_pages", "other key", "{}").await.unwrap_err().reason(),
        Reason::SchemaMismatch
    );

    let query = Query::new("SELECT note FROM sql_pages WHERE id < $1 ORDER BY id").param(8).page_size(1);
    let mut first = client.query(query.clone()).await?;
    assert_eq!((first.next_row().await?, first.next_row().await?), (Some(vec![None]), None));
    let mut second = client.query(query.page(&first.summary().context("no summary")?.next)).await?;
    assert_eq!(second.next_row().await?, Some(vec![Some("'); --".to_owned())]));

    let error = client.query("SELECT id / 0 FROM sql_pages").await.unwrap_err();
    assert_eq!((error.reason(), error.is_definite()), (Reason::QueryFailed, true));
    Ok(())
}

#[test]
fn the_statement_gives_a_string_parameter_its_type() -> Result<()> {
    let dev = Dev::shared()?;
    for (sql, parameter, wanted) in [
        ("SELECT round($1, 1)", "1.26", json!("1.3")),
        ("SELECT substr('abc', $1::int)", "3", json!("c")),
        ("SELECT array_replace_all(ARRAY[1, 1], 1, $1::int)", "2", json!([2, 2])),
        ("SELECT (string_to_array($1, ','))[2]", "a,b", json!("b")),
        ("SELECT to_json($1)", "a", json!("a")),
        ("SELECT 'a'::bytea = $1", "YQ==", json!(true)),
        ("SELECT $1 = 1", "1", json!(true)),
        ("SELECT $1 + 1", "5000000000", json!(5_000_000_001_i64)),
        ("SELECT $1::int[][]", "[[1],[2]]", json!([[1], [2]])),
    ] {
        assert_eq!(dev.cli().json(&["sql", sql, "--param", parameter])["rows"], json!([[wanted]]), "{sql}");
    }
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
    let _ = cli.run(&["sql", "DROP TABLE t"]).saying(&["add CASCADE"]);
    let _ = cli.run(&["sql", "DROP TABLE t CASCADE"]).expect(exit::OK);
    let _ = cli.run(&["backup", "restore", "--from", &target, "--table", "t"]).expect(exit::OK);
    assert_eq!(cli.json(&["sql", "SELECT * FROM v"])["rows"], json!([[3]]));
    Ok(())
}
