//! Typed tables.

use super::fixture::reopen;
use anyhow::Result;
use ebla_client::{Reason, v1};
use ebla_embedded::Database;
use ebla_schema::{Schema, SetOptions, set_schema};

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

    let database = reopen(Database::builder(place.path())).await?;
    assert_eq!(database.client().set("t", "k", "1").await.unwrap_err().reason(), Reason::WrongShape);
    Ok(database.close().await?)
}
