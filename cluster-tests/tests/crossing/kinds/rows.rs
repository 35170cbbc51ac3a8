//! Tables of rows. An entry is a row, and a sum is a counter unless the table has a schema.

use super::{Kind, Table, change_setting, entry};
use crate::model::{Action, Entry, Model, Write};
use crate::shell::{ebla, items, sql};
use anyhow::Result;
use serde_json::Value as Json;

/// The command for a write to a table or a replica.
pub fn command(target: &str, Write { action, key, number }: &Write) -> String {
    match action {
        Action::Put => format!("set '{target}' {key} {number}"),
        Action::Add(delta) => format!("add '{target}' {key} {delta}"),
        Action::Delete => format!("delete '{target}' {key}"),
    }
}

pub fn entries(rows: &Json) -> Result<Vec<Entry>> {
    items(rows).map(|row| entry(&row["key"], &row["value"])).collect()
}

pub struct Rows;

impl Kind for Rows {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table}").map(drop)
    }

    fn write(&self, table: &Table, write: &Write) -> Result<()> {
        table.shell.run(&command(&table.name, write)).map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        change_setting(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        entries(&ebla!(table, "range {table} --prefix '{prefix}'")?)
    }
}

pub struct Memory;

impl Kind for Memory {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --kind memory").map(drop)
    }

    fn write(&self, table: &Table, write: &Write) -> Result<()> {
        Rows.write(table, write)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        ebla!(table, "table set {table} --max-memory {}GiB", table.version).map(drop)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        Rows.read(table, prefix)
    }
}

/// Writes and reads use all available copies, so that no two writes of the history are concurrent.
pub struct Crdt;

impl Kind for Crdt {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --shape crdt").map(drop)
    }

    fn write(&self, table: &Table, write: &Write) -> Result<()> {
        let level = if table.copies == 1 { "local".to_owned() } else { format!("copies={}", table.copies) };
        ebla!(table, "{} --ack {level}", command(&table.name, write)).map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        change_setting(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        entries(&ebla!(table, "range {table} --prefix '{prefix}' --merged {}", table.copies)?)
    }

    fn load(&self, table: &Table, export: &str) -> Result<()> {
        table.shell.pipe(&format!("load {table} - --format jsonl --ack copies=3"), export).map(drop)
    }
}

/// SQL creates the table with its defaults, and does the adds. Each owner has a column, and a new definition
/// replaces Bob's.
pub struct Typed;

impl Typed {
    fn replace_column(table: &Table, version: u64) -> Result<()> {
        // Unlike `DROP COLUMN`, this changes only the definition.
        ebla!(table, "schema set {table} --key {{id}} --columns 'id text not null, ann bigint'")?;
        sql!(table, "ALTER TABLE {table} ADD COLUMN bob{version} bigint").map(drop)
    }
}

impl Kind for Typed {
    fn create(&self, table: &Table) -> Result<()> {
        sql!(table, "CREATE TABLE {table} (id text PRIMARY KEY, ann bigint, bob0 bigint)")?;
        // An export has the stored bytes, so it fits only a schema that knows the removed fields too.
        (1..=table.version).try_for_each(|version| Self::replace_column(table, version))
    }

    fn write(&self, table: &Table, write @ Write { action, key, number }: &Write) -> Result<()> {
        let column = if write.owner() == "bob" { format!("bob{}", table.version) } else { "ann".to_owned() };
        match action {
            Action::Put => ebla!(table, r#"set {table} {key} {{"{column}":{number}}}"#),
            Action::Add(delta) => sql!(
                table,
                "INSERT INTO {table} (id, {column}) VALUES ('{key}', {delta}) \
                 ON CONFLICT (id) DO UPDATE SET {column} = coalesce({table}.{column}, 0) + {delta}"
            ),
            Action::Delete => ebla!(table, "delete {table} {key}"),
        }
        .map(drop)
    }

    fn redefine(&self, table: &Table, model: &mut Model) -> Result<()> {
        model.remove_below("bob/");
        Self::replace_column(table, table.version)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for row in items(&ebla!(table, "range {table} --prefix '{prefix}'")?) {
            let columns = row["row"].as_object().into_iter().flatten().filter(|(name, _)| *name != "id");
            entries.extend(columns.map(|(_, number)| entry(&row["key"], number)));
        }
        entries.into_iter().collect()
    }

    /// A statement reads its key before it writes.
    fn marker(&self, write: &Write) -> String {
        if write.action == Action::Delete { write.key.clone() } else { write.number.to_string() }
    }
}
