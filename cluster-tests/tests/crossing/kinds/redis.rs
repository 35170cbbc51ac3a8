//! A Redis table with slots. Each owner has one hash, which is too large for its head.

use super::{Kind, change_setting, entry};
use crate::model::{Action, Entry, Model, OWNERS, Write};
use crate::shell::{ebla, items};
use crate::table::Table;
use anyhow::Result;

pub struct Redis;

impl Kind for Redis {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --shape redis --hash-slots --retention 1h").map(drop)
    }

    fn write(&self, table: &Table, write @ Write { action, key, number }: &Write) -> Result<()> {
        let (command, rest) = match action {
            Action::Put => ("hset", format!("{number} padding {}", "x".repeat(3_000))),
            Action::Add(amount) => ("hincrby", amount.to_string()),
            Action::Delete => ("hdel", String::new()),
        };
        ebla!(table, "redis call {table} {command} {}/ {key} {rest}", write.owner()).map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        change_setting(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for owner in OWNERS.iter().filter(|owner| prefix.is_empty() || prefix.starts_with(**owner)) {
            let all = ebla!(table, "redis call {table} hgetall {owner}/")?;
            for pair in items(&all["reply"]).collect::<Vec<_>>().chunks(2).filter(|pair| pair[0] != "padding")
            {
                entries.push(entry(pair[0], pair[1])?);
            }
        }
        entries.sort();
        Ok(entries)
    }

    fn export(&self, table: &Table) -> Result<String> {
        Ok(serde_json::to_string(&self.read(table, "")?)?)
    }

    fn load(&self, table: &Table, export: &str) -> Result<()> {
        let entries: Vec<Entry> = serde_json::from_str(export)?;
        entries
            .into_iter()
            .try_for_each(|(key, number)| self.write(table, &Write { action: Action::Put, key, number }))
    }
}
