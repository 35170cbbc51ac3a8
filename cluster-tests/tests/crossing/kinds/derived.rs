//! Data that a feed derives from a table. Writes go to the table, and reads go through the feed's sink.

use super::{Kind, Table, entry};
use crate::model::{Action, Entry, Model, Write};
use crate::shell::{ebla, items, sql, text};
use anyhow::{Result, ensure};
use serde_json::Value as Json;

fn create_source(table: &Table) -> Result<()> {
    ebla!(table, "table create {table}")?;
    set_schema(table)
}

/// Each version has a further column in front, so the columns of the feed change their places.
fn set_schema(table: &Table) -> Result<()> {
    let added: String = (0..table.version).map(|version| format!("added{version} text, ")).collect();
    ebla!(table, "schema set {table} --key {{id}} --columns '{added}id text, n bigint, body text'").map(drop)
}

fn write_source(table: &Table, Write { action, key, number }: &Write) -> Result<()> {
    match action {
        Action::Put | Action::Add(_) => ebla!(table, r#"set {table} {key} {{"n":{number},"body":"clay"}}"#),
        Action::Delete => ebla!(table, "delete {table} {key}"),
    }
    .map(drop)
}

fn entries(result: &Json) -> Result<Vec<Entry>> {
    items(&result["rows"]).map(|row| entry(&row[0], &row[1])).collect()
}

fn has_prefix(prefix: &str) -> String {
    if prefix.is_empty() { "true".to_owned() } else { format!("id >= '{prefix}' AND id < '{prefix}~'") }
}

pub struct Index;

impl Index {
    fn query(table: &Table, prefix: &str) -> String {
        format!(r#"SELECT id, n FROM "{table}" WHERE n > 0 AND {}"#, has_prefix(prefix))
    }
}

impl Kind for Index {
    fn create(&self, table: &Table) -> Result<()> {
        create_source(table)?;
        sql!(table, r#"CREATE INDEX by_number ON "{table}" (n)"#)?;
        let plan = sql!(table, "EXPLAIN {}", Self::query(table, ""))?.to_string();
        ensure!(plan.contains("index=by_number"), "the query does not use the index: {plan}");
        Ok(())
    }

    fn write(&self, table: &Table, write: &Write) -> Result<()> {
        write_source(table, write)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        set_schema(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        entries(&table.shell.sql(&Self::query(table, prefix))?)
    }

    fn feed(&self) -> Option<&'static str> {
        Some("by_number")
    }
}

/// Each row is a group, so a change that counts twice leaves a wrong sum.
pub struct View;

impl Kind for View {
    fn create(&self, table: &Table) -> Result<()> {
        create_source(table)?;
        sql!(table, r#"CREATE MATERIALIZED VIEW sums AS SELECT id, sum(n) FROM "{table}" GROUP BY id"#)
            .map(drop)
    }

    fn write(&self, table: &Table, write: &Write) -> Result<()> {
        write_source(table, write)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        set_schema(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let query = format!("SELECT * FROM sums WHERE {}", has_prefix(prefix));
        entries(&table.shell.pipe("sql --file - --fresh", &query)?.parse()?)
    }

    fn feed(&self) -> Option<&'static str> {
        Some("sums")
    }
}

/// Every row matches. A hit shows the table's row, so a facet checks the numbers in the index itself.
pub struct Search;

impl Search {
    fn define(table: &Table) -> Result<()> {
        ebla!(table, "search set {table} --text body^{} --facet n", table.version + 1).map(drop)
    }
}

impl Kind for Search {
    fn create(&self, table: &Table) -> Result<()> {
        create_source(table)?;
        Self::define(table)
    }

    fn write(&self, table: &Table, write: &Write) -> Result<()> {
        write_source(table, write)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        set_schema(table)?;
        Self::define(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let flags = "--facet n --facet-limit 100 --page-size 100 --fresh";
        let found = ebla!(table, "search query {table} clay --prefix '{prefix}' {flags}")?;
        let hits = items(&found["hits"]).map(|hit| entry(&hit["key"], &hit["row"]["n"]));
        let hits = hits.collect::<Result<Vec<_>>>()?;
        let indexed: Vec<_> =
            items(&found["facets"]["n"]["values"]).map(|facet| text(&facet["value"])).collect();
        let is_indexed = |(_, number): &Entry| indexed.contains(&number.to_string());
        ensure!(found["total"] == hits.len() && hits.iter().all(is_indexed), "the index is stale: {found}");
        Ok(hits)
    }

    fn feed(&self) -> Option<&'static str> {
        Some("search.search")
    }
}
