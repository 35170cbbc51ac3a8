//! Tables with another data model than rows.

use super::{Kind, Table, change_setting, entry};
use crate::model::{Action, Entry, Model, OWNERS, Write};
use crate::shell::{ebla, items, text};
use anyhow::{Context as _, Result, ensure};
use std::fs;

/// The command of the previous release asks nothing, and does not know `--yes`.
fn keep_days(table: &Table, days: u64) -> Result<()> {
    let set = |flags: &str| ebla!(table, "table set {table} --keep {days}d {flags}").map(drop);
    set("").or_else(|_| set("--yes"))
}

/// Each owner has a topic, and each write appends a message. The key of an entry is its place in the topic.
pub struct Log;

impl Kind for Log {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --shape log --lanes 4").map(drop)
    }

    fn write(&self, table: &Table, write @ Write { key, number, .. }: &Write) -> Result<()> {
        ebla!(table, "log append {table} {number} --topic {}/ --key {key}", write.owner()).map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        keep_days(table, table.version)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for topic in OWNERS.map(|owner| format!("{owner}/")).iter().filter(|topic| topic.starts_with(prefix))
        {
            for (place, message) in items(&ebla!(table, "log read {table} --topic {topic}")?).enumerate() {
                entries.push(entry(&format!("{topic}{place:03}").into(), &message["value"])?);
            }
        }
        Ok(entries)
    }

    fn apply(&self, model: &mut Model, write: &Write) {
        let place = model.below(write.owner()).len();
        model.entries.insert(format!("{}/{place:03}", write.owner()), write.number);
    }

    fn load(&self, table: &Table, export: &str) -> Result<()> {
        table.shell.pipe(&format!("log load {table} -"), export).map(drop)
    }
}

/// An entry is a series with one point. Points cannot be deleted, so a delete writes 0.
pub struct Series;

impl Kind for Series {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --shape series").map(drop)
    }

    fn write(&self, table: &Table, Write { key, number, .. }: &Write) -> Result<()> {
        ebla!(table, "series write {table} {key} {number} --time 2025-01-01T00:00:00Z").map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        keep_days(table, 30_000 + table.version)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let points = ebla!(table, "series query {table} --prefix '{prefix}'")?;
        items(&points).map(|point| entry(&point["series"], &point["value"])).collect()
    }

    fn apply(&self, model: &mut Model, write: &Write) {
        model.entries.insert(write.key.clone(), write.number);
    }

    fn load(&self, table: &Table, export: &str) -> Result<()> {
        table.shell.pipe(&format!("series write {table} --file -"), export).map(drop)
    }
}

/// An entry is a cell of eight bytes. Each owner has a family, and a new definition replaces Bob's.
pub struct Wide;

impl Kind for Wide {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --shape wide")?;
        ebla!(table, "family create {table} ann --keep versions=1")?;
        ebla!(table, "family create {table} bob --keep versions=1").map(drop)
    }

    fn write(&self, table: &Table, write @ Write { action, key, number }: &Write) -> Result<()> {
        let family = write.owner();
        match action {
            Action::Put => ebla!(table, "set {table} {key} {number:016x} --hex --column {family}:n"),
            Action::Add(delta) => ebla!(table, "add {table} {key} {delta} --column {family}:n"),
            Action::Delete => ebla!(table, "delete {table} {key}"),
        }
        .map(drop)
    }

    fn redefine(&self, table: &Table, model: &mut Model) -> Result<()> {
        model.remove_below("bob/");
        ebla!(table, "family drop {table} bob --yes")?;
        ebla!(table, "family create {table} bob --keep versions=1").map(drop)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for row in items(&ebla!(table, "range {table} --prefix '{prefix}' --hex")?) {
            for value in items(&row["cells"]).map(|cell| text(&cell["value"])) {
                // Only bytes that are not UTF-8 are printed in hexadecimal.
                let literal = value.as_bytes().try_into().map(u64::from_be_bytes);
                entries.push((text(&row["key"]), literal.or_else(|_| u64::from_str_radix(&value, 16))?));
            }
        }
        Ok(entries)
    }
}

/// An entry is a file that repeats its number. Ann's files have two chunks, and Bob's fit into a row.
pub struct Files;

impl Files {
    fn content(owner: &str, number: u64) -> String {
        format!("{number}\n").repeat(if owner == "ann" { 22_000 } else { 1 })
    }

    /// Checks every byte of a file, and returns its entry.
    pub fn entry(key: &str, content: &str) -> Result<Entry> {
        let (owner, _) = key.split_once('/').expect("a key begins with its owner");
        let number = content.lines().next().with_context(|| format!("{key} is empty"))?.parse()?;
        ensure!(content == Self::content(owner, number), "{key} has wrong bytes");
        Ok((key.to_owned(), number))
    }
}

impl Kind for Files {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --shape files --retention 1h").map(drop)
    }

    fn write(&self, table: &Table, write @ Write { action, key, number }: &Write) -> Result<()> {
        if *action == Action::Delete {
            return ebla!(table, "file delete {table} {key}").map(drop);
        }
        table
            .shell
            .pipe(&format!("file put {table} {key} -"), &Self::content(write.owner(), *number))
            .map(drop)
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        change_setting(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let (dir, mut entries) = (tempfile::tempdir()?, Vec::new());
        ebla!(table, "file pull {table} '{}' --prefix '{prefix}'", dir.path().join(prefix).display())?;
        for owner in OWNERS {
            for file in fs::read_dir(dir.path().join(owner)).into_iter().flatten().flatten() {
                let key = format!("{owner}/{}", file.file_name().display());
                entries.push(Self::entry(&key, &fs::read_to_string(file.path())?)?);
            }
        }
        Ok(entries)
    }

    fn export(&self, table: &Table) -> Result<String> {
        ebla!(table, "file pull {table} '{}' --delete", table.dir).map(|_| table.dir.clone())
    }

    fn load(&self, table: &Table, dir: &str) -> Result<()> {
        ebla!(table, "file push {table} '{dir}'").map(drop)
    }
}
