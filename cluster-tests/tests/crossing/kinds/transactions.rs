//! Transactions across tablets. Each one writes a row and its twin, and no scan may show them apart.

use super::{Kind, Rows, Table, change_setting};
use crate::model::{Action, Entry, Model, Write};
use crate::shell::ebla;
use crate::table::TWINS;
use anyhow::{Result, ensure};
use serde_json::json;

pub struct Transactions;

impl Kind for Transactions {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --split-at {TWINS}").map(drop)
    }

    fn write(&self, table: &Table, Write { action, key, number }: &Write) -> Result<()> {
        let operation = |key| match action {
            Action::Put => {
                json!({"type": "set", "table": table.name, "key": key, "value": number.to_string()})
            }
            Action::Add(delta) => json!({"type": "add", "table": table.name, "key": key, "delta": delta}),
            Action::Delete => json!({"type": "delete", "table": table.name, "key": key}),
        };
        let mut operations = [key.clone(), twin(key)].map(operation);
        // The first key is the home, so each tablet gets both roles.
        if number.is_multiple_of(2) {
            operations.reverse();
        }
        table.shell.pipe("transaction commit -", &json!(operations).to_string()).map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        change_setting(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let all = Rows.read(table, prefix)?.into_iter();
        let (twins, entries): (Vec<_>, Vec<_>) = all.partition(|(key, _)| key.starts_with(TWINS));
        let expected: Vec<_> = entries.iter().map(|(key, number)| (twin(key), *number)).collect();
        ensure!(!prefix.is_empty() || twins == expected, "a transaction is torn\n  {entries:?}\n  {twins:?}");
        Ok(entries)
    }
}

fn twin(key: &str) -> String {
    format!("{TWINS}{key}")
}
