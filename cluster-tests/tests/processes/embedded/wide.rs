//! Wide tables through the Rust client.

use super::fixture::{Fixture, reopen};
use anyhow::{Context as _, Result};
use ebla_client::v1::kv_service_client::KvServiceClient;
use ebla_client::{Client, Reason, Watch, v1};
use ebla_embedded::Database;
use ebla_wide::{Families, Filter, Mutation, ReadRows, Rule, WideClient as _, WideTable};
use futures::TryStreamExt as _;

/// Creates a table with two tablets, and the families `f` and `g`.
pub async fn create(client: &Client, name: &str, split_at: &'static str) -> Result<WideTable> {
    let (table, mut families) = (client.wide(name), Families::default());
    for family in ["f", "g"] {
        families.create(family, Rule::Never, None)?;
    }
    let request = v1::CreateTableRequest { split_keys: vec![split_at.into()], ..Default::default() };
    table.create(request, &families).await?;
    Ok(table)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_apply_to_prefixes_of_row_keys() -> Result<()> {
    let db = Fixture::open().await?;
    let (admin, set) = (create(&db.client, "t", "ada/5").await?, || vec![Mutation::set("f", "x", "v")]);
    for row in ["ada/1", "ada/9", "ada0", "drop/1"] {
        admin.mutate(row, set()).await?;
    }
    let table = db.client_with(&["read,write t/ada/", "write t/drop/"]).await?.wide("t");
    for read in [ReadRows::default().prefix("ada/"), ReadRows::default().prefix("ada/").reversed()] {
        let mut scan = table.scan(read)?;
        while scan.next_row().await?.is_some() {}
        assert_eq!(scan.stats().rows_returned, 2);
    }
    assert_eq!(table.get("ada/1", Filter::Pass).await?.len(), 1);
    table.mutate("drop/1", set()).await?;
    table.watch(Watch::prefix("ada/"))?.try_next().await?.context("the watch begins")?;
    let refused = [
        table.get("ada0", Filter::Pass).await.err(),
        table.get("drop/1", Filter::Pass).await.err(),
        table.mutate("ada0", set()).await.err(),
        table.check_and_mutate("drop/1", Filter::Pass, set(), set()).await.err(),
        table.scan(ReadRows::default().prefix("ada"))?.next_row().await.err(),
        table.watch(Watch::prefix("ada"))?.try_next().await.err(),
        table.watch(Watch::key("drop/1"))?.try_next().await.err(),
        table.delete_prefix("ada").await.err(),
        table.tablets("ada/", None).await.err(),
        table.change_families(|families| families.remove("f")).await.err(),
    ];
    assert_eq!(refused.map(|error| error.map(|error| error.reason())), [Some(Reason::PermissionDenied); 10]);
    Ok(())
}

/// The client library would fail at the route, so the test sends the call itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_does_not_tell_a_stranger_that_a_table_exists() -> Result<()> {
    let db = Fixture::open().await?;
    create(&db.client, "t", "m").await?.mutate("r", vec![Mutation::set("f", "x", "v")]).await?;
    let stranger = db.client_with(&["read other"]).await?;
    let refusal = async |table: &str| {
        let get = v1::EditRequest {
            table: table.to_owned(),
            dialect: "wide".to_owned(),
            key: "r\0\x01".into(),
            edits: vec!["\x07\x01\0\0\0r".into()],
            reads_only: true,
            ..Default::default()
        };
        let edits = vec![v1::EncodedCall { id: 1, request: prost::Message::encode_to_vec(&get).into() }];
        let frames = futures::stream::iter([v1::PipeRequest { edits, ..Default::default() }]);
        let mut client = KvServiceClient::new(db.line(&stranger).await?);
        let frame = client.pipe(frames).await?.into_inner().message().await?.context("an answer")?;
        let Some(v1::pipe_answer::Answer::Error(error)) = &frame.answers[0].answer else {
            anyhow::bail!("{frame:?}")
        };
        anyhow::Ok(error.message.replace(&format!("table {table}"), "table"))
    };
    let existing = refusal("t").await?;
    assert!(existing.contains("has no right"), "{existing}");
    assert_eq!(existing, refusal("u").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_embedded_database_serves_the_dialects_that_it_was_given() -> Result<()> {
    let (place, mut families) = (tempfile::tempdir()?, Families::default());
    families.create("f", Rule::Never, None)?;
    let database = Database::builder(place.path()).with(ebla_wide::DIALECT).open().await?;
    let table = database.client().wide("t");
    table.create(v1::CreateTableRequest::default(), &families).await?;
    assert_eq!(table.increment("r", "f", "n", 2).await?.0, 2);
    database.close().await?;

    let database = reopen(Database::builder(place.path())).await?;
    let refused =
        database.client().wide("t").get("r", Filter::Pass).await.err().context("it lacks the dialect")?;
    assert!(refused.message().contains("Builder::with"), "{refused}");
    Ok(database.close().await?)
}
