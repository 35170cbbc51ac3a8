//! The steps of a DDL commit, by a worker that dies after one of them.

use super::fixture::Fixture;
use anyhow::Result;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Action, Client, Error, Hlc, Reason, v1};
use ebla_kernel::ddl::{DdlCommit, Outcome, Secret};
use ebla_kernel::ids::DdlId;
use ebla_kernel::meta::REDO_TABLES;
use ebla_kernel::op::Op;
use ebla_kernel::transaction::limits::MARK_RENEW_MS;
use ebla_proto::convert::op_to_wire;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const SECRET: Secret = [7; 16];

async fn commit(client: &Client, ops: &[(&str, Op)]) -> Result<Hlc, Error> {
    let part = |(table, op): &(&str, Op)| v1::CommitPart {
        table: (*table).to_owned(),
        ops: vec![op_to_wire(op.clone())],
        ..Default::default()
    };
    let request = v1::CommitRequest { parts: ops.iter().map(part).collect(), ..Default::default() };
    Ok(client.commit(request).await?.committed()?.ts)
}

/// Sets the row `k` of a table, and decides a commit.
async fn decide(
    client: &Client,
    table: &str,
    (id, version): (DdlId, u64),
    secret: Secret,
) -> Result<Hlc, Reason> {
    let set =
        Op { condition: None, action: Action::Set { key: "k".into(), value: "v".into(), ttl_ms: None } };
    commit(client, &[(table, set), (REDO_TABLES[0], id.decide(secret, version))])
        .await
        .map_err(|error| error.reason())
}

/// Prepares to add `_new` to the name of a table. Gives that edit, and the version of its mark.
async fn prepare(client: &Client, name: &str, commit: DdlCommit) -> Result<(Vec<v1::TableEdit>, u64)> {
    let table = client.admin().table(name).await?;
    let (name, new_name) = (name.to_owned(), format!("{name}_new"));
    let edits = vec![v1::TableEdit { name, table_id: table.id, new_name, ..Default::default() }];
    let version = client.admin().internal().prepare_tables(commit, &edits).await?.version;
    client.internal().confirm_definition(&table.name, version).await?;
    Ok((edits, version))
}

#[tokio::test]
async fn the_masters_resolve_abandoned_marks_as_their_rows_say() -> Result<()> {
    let db = Fixture::open().await?;
    let (client, admin, app) =
        (&db.client, db.client.admin(), db.client_with(&["write decided", "write open"]).await?);
    let rows = v1::CreateTableRequest { name: REDO_TABLES[0].to_owned(), ..Default::default() };
    admin.create_table(rows.together(0)).await?;
    for name in ["open", "decided", "rowless"] {
        admin.create_table(v1::CreateTableRequest { name: name.to_owned(), ..Default::default() }).await?;
    }
    let with_row = async |id| {
        let opened = Some(commit(client, &[(REDO_TABLES[0], DdlId(id).open(SECRET))]).await?);
        anyhow::Ok(DdlCommit { id: DdlId(id), opened })
    };
    let (open, decided, rowless) =
        (with_row(1).await?, with_row(2).await?, DdlCommit { id: DdlId(3), opened: None });
    let work = async {
        let earlier = (open.id, prepare(client, "open", open).await?.1);
        let (edits, _) = prepare(client, "rowless", rowless).await?;
        let later = (decided.id, prepare(client, "decided", decided).await?.1);
        // It must not wait for a later mark.
        assert_eq!(decide(&app, "decided", earlier, SECRET).await, Err(Reason::Conflict));
        assert_eq!(decide(&app, "decided", later, [8; 16]).await, Err(Reason::ConditionFailed));
        let ts = decide(&app, "decided", later, SECRET).await.unwrap();
        // No request deletes a committed row that has marks.
        let forged = admin
            .internal()
            .resolve_tables(DdlCommit { opened: Some(ts), ..decided }, &edits, Outcome::Aborted)
            .await;
        assert_eq!(forged.map_err(|error| error.reason()), Err(Reason::ConditionFailed));
        anyhow::Ok((earlier, edits, ts))
    };
    let renew = async {
        loop {
            _ = join_all([open, decided, rowless].map(|commit| admin.internal().renew_marks(commit))).await;
            sleep(Duration::from_millis(MARK_RENEW_MS)).await;
        }
    };
    let (open, edits, ts) = tokio::select! {
        done = work => done?,
        never = renew => never,
    };

    // The row must not appear under the old name.
    let early = timeout(Duration::from_millis(300), client.get("decided", "k")).await;
    assert!(!matches!(early, Ok(Ok(_))), "{early:?}");

    // Each of these waits for its mark.
    assert_eq!(client.get("decided_new", "k").await?.map(|cell| cell.ts), Some(ts));
    assert!(client.get("open", "k").await?.is_none() && client.get("rowless", "k").await?.is_none());

    assert_eq!(decide(&app, "open", open, SECRET).await, Err(Reason::Conflict));
    let late = admin.internal().resolve_tables(rowless, &edits, Outcome::Committed(ts)).await;
    assert_eq!(late.map_err(|error| error.reason()), Err(Reason::ConditionFailed));
    let tables =
        admin.list_tables(Default::default()).await?.into_iter().filter_map(|it| Some(it.table?.name));
    assert_eq!(tables.collect::<Vec<_>>(), ["decided_new", "open", "rowless"]);
    Ok(())
}
