//! A table with constraints. Each number is unique, and each row refers to itself.

use super::{Kind, Table, entry};
use crate::model::{Action, Entry, Model, Write};
use crate::shell::{Refusal, ebla, eventually, items, patiently, sql};
use crate::table::TWINS;
use anyhow::{Result, ensure};

pub struct Constraints;

impl Kind for Constraints {
    fn create(&self, table: &Table) -> Result<()> {
        let columns = format!(r#"id text PRIMARY KEY, n bigint UNIQUE, up text REFERENCES "{table}""#);
        sql!(table, r#"CREATE TABLE "{table}" ({columns})"#)?;
        // The entries get a tablet of their own.
        eventually(|| match &table.tablets()?[..] {
            [whole] => ebla!(table, "tablet split {} --at {TWINS}", whole["id"]).map(drop),
            _ => Ok(()),
        })
    }

    fn write(&self, table: &Table, Write { action, key, number }: &Write) -> Result<()> {
        match action {
            Action::Put | Action::Add(_) => {
                ebla!(table, r#"set {table} {key} {{"n":{number},"up":"{key}"}}"#)
            }
            Action::Delete => ebla!(table, "delete {table} {key}"),
        }
        .map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        sql!(table, r#"ALTER TABLE "{table}" ADD CHECK (n > {})"#, table.version).map(drop)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let rows = ebla!(table, "range {table} --prefix '{prefix}'")?;
        items(&rows).map(|row| entry(&row["key"], &row["row"]["n"])).collect()
    }

    fn recover(&self, table: &Table, _: &[Entry]) -> Result<()> {
        sql!(table, r#"REINDEX TABLE "{table}""#).map(drop)
    }

    fn verify(&self, table: &Table, model: &Model) -> Result<()> {
        let duplicates = model.entries.values().map(|number| format!(r#"{{"n":{number}}}"#));
        for row in duplicates.chain([r#"{"up":"ann/absent"}"#.to_owned()]) {
            let outcome = patiently(|| ebla!(table, "set {table} ann/refused {row}"));
            let is_refused =
                Refusal::of(&outcome).is_some_and(|refusal| refusal.reason == "CONSTRAINT_VIOLATED");
            ensure!(is_refused, "{row} breaks a constraint, but gives {outcome:?}");
        }
        Ok(())
    }
}
