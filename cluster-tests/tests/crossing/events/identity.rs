//! Events in which a table gets another name or other storage, and stays itself.

use crate::matrix::Cell;
use crate::shell::{Refusal, ebla, sql};
use crate::world::World;
use anyhow::{Result, ensure};
use serde_json::Value as Json;

/// A table gives up its name, another one has it for a while, and the first takes it back.
pub fn rename(world: &mut World) -> Result<()> {
    world.each("rename, and rename back", |subject| {
        let table = &subject.table;
        ebla!(table, "table rename {table} {table}_away")?;
        ebla!(table, "table create {table}")?;
        ebla!(table, "table drop {table} --yes")?;
        ebla!(table, "table rename {table}_away {table}")?;
        subject.check_after_feed()
    })
}

/// A rewrite gives a table other storage. It keeps its oid, its settings and its rows.
pub fn rewrite(world: &mut World) -> Result<()> {
    let column = format!("spare{}", world.rng.draw());
    world.each("add and drop a column", |subject| {
        let table = &subject.table;
        let before = ebla!(table, "table describe {table}")?;
        let added = sql!(table, r#"ALTER TABLE "{table}" ADD {column} bigint"#);
        if subject.cell == Cell::NoSchema {
            expect("SQL_UNSUPPORTED", &added)?;
            return subject.check();
        }
        added?;
        sql!(table, r#"ALTER TABLE "{table}" DROP {column}"#)?;
        let after = ebla!(table, "table describe {table}")?;
        let stays =
            ["oid", "replicas", "ack", "retention_ms"].iter().all(|field| before[field] == after[field]);
        ensure!(stays && before["id"] != after["id"], "{before} became {after}");
        subject.check_after_feed()
    })
}

/// A dropped table comes back whole.
pub fn undrop(world: &mut World) -> Result<()> {
    world.each("drop and undrop", |subject| {
        let table = &subject.table;
        // Some kinds have views or foreign keys.
        ebla!(table, "table drop {table} --force --yes")?;
        expect("TABLE_NOT_FOUND", &ebla!(table, "table describe {table}"))?;
        ebla!(table, "table undrop {table}")?;
        subject.check_after_feed()
    })
}

fn expect(reason: &str, outcome: &Result<Json>) -> Result<()> {
    ensure!(
        Refusal::of(outcome).is_some_and(|refusal| refusal.reason == reason),
        "not {reason}: {outcome:?}"
    );
    Ok(())
}
