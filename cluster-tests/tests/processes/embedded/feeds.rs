//! The bounded writes with which feeds fill tables.

use super::fixture::Fixture;
use anyhow::Result;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Hlc, Reason, v1};
use ebla_kernel::definition::{Definition, READ_ONLY, TABLE};
use ebla_kernel::op::{Action, Op};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bounded_write_stays_within_its_claim_and_out_of_ordinary_tables() -> Result<()> {
    let db = Fixture::open().await?;
    let client = &db.client;
    client.admin().create_table(v1::CreateTableRequest { name: "t".into(), ..Default::default() }).await?;
    let write = async |value: &'static str, bounds| {
        let set = Op {
            condition: None,
            action: Action::Set { key: "k".into(), value: value.into(), ttl_ms: None },
        };
        client.internal().write_within("t", &[set], bounds).await.map_err(|error| error.reason())
    };
    assert_eq!(write("early", (Hlc::MIN, Hlc::MAX)).await, Err(Reason::ClaimEnded));

    let definition =
        Some(ebla_proto::definition::to_wire(&Definition::new(TABLE, READ_ONLY, "a feed fills it")));
    let table =
        client.admin().define(v1::DefineRequest { table: "t".into(), definition, remove: false }).await?;
    client.internal().confirm_definition("t", table.definitions[0].version).await?;
    let handover = Hlc::new(client.now("t").await?.ms() + 200, 0);
    assert!(write("successor", (handover, Hlc::MAX)).await.unwrap() > handover);
    assert_eq!(write("former holder", (Hlc::MIN, handover)).await, Err(Reason::ClaimEnded));
    assert_eq!(client.get("t", "k").await?.unwrap().value.into_bytes(), "successor");
    Ok(())
}
