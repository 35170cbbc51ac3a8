//! Writes the keys of a source into a table. It touches only the databases that the source names.

use super::census::Census;
use super::link::Remote;
use super::sink::{Batch, Sink, described};
use super::{Report, database_count, dump, server};
use crate::table::RedisTable;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Reason};
use ebla_redis::Request;
use ebla_redis::protocol::{Refusal, Reply};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The header of a HyperLogLog: its magic, an encoding, three unused bytes and a cached count.
const HYPERLOGLOG_HEADER_BYTES: usize = 16;

/// Where keys come from.
#[derive(Clone)]
pub enum Source {
    /// A running server.
    Server(Remote),
    /// An RDB file.
    Dump(PathBuf),
}

/// The options of an import.
#[derive(Clone, Copy, Debug)]
pub struct Import {
    /// It first deletes the keys of each database that it imports.
    pub replaces: bool,
    /// It only reads.
    pub is_dry_run: bool,
}

impl Import {
    /// Runs it.
    ///
    /// # Errors
    /// If one of its databases has keys, the source cannot be read, or the cluster refuses a write.
    pub async fn run(
        self,
        table: &RedisTable,
        source: Source,
        progress: impl Fn(&Report),
    ) -> Result<Report, Error> {
        let mut writer = Writer {
            table,
            options: self,
            report: Report::default(),
            unflushed: BTreeSet::new(),
            broken: None,
            census: Census::default(),
            has_written: false,
        };
        match writer.run(source, progress).await {
            Ok(()) => Ok(writer.report),
            Err(error) if writer.has_written => {
                Err(error.context("the import is incomplete, and can be repeated with --replace"))
            }
            Err(error) => Err(error),
        }
    }
}

struct Writer<'a> {
    table: &'a RedisTable,
    options: Import,
    report: Report,
    /// A database is flushed only once its source has proved readable.
    unflushed: BTreeSet<u8>,
    /// The last key of which a part was refused. Its later parts are skipped.
    broken: Option<(u8, Vec<u8>)>,
    census: Census,
    has_written: bool,
}

impl Writer<'_> {
    async fn run(&mut self, source: Source, progress: impl Fn(&Report)) -> Result<(), Error> {
        let record = self.table.client.internal().cached_table(&self.table.name).await?;
        let target = self.table.client.internal().table_identity(&record);
        let (mut batches, reader) = Sink::start(database_count(self.table), move |sink| match source {
            Source::Server(remote) => server::read(&remote, &target, sink),
            Source::Dump(path) => dump::read(&path, sink),
        });
        while let Some(mut batch) = batches.recv().await {
            self.report.count(&mut batch);
            self.take(batch).await?;
            progress(&self.report);
        }
        reader
            .await
            .unwrap_or_else(|_| Err(std::io::Error::other("it is damaged")))
            .map_err(|error| Error::new(Reason::BadRequest, format!("cannot read the source: {error}")))?;
        while let Some(db) = self.unflushed.first().copied() {
            self.flush(db).await?;
        }
        if let lost @ 1.. = self.census.count_lost(self.table).await? {
            let what =
                format!("{lost} keys, which the table has evicted or deleted since: raise its --max-memory");
            self.report.leave_out(what);
        }
        Ok(())
    }

    async fn take(&mut self, Batch { db, requests, named, .. }: Batch) -> Result<(), Error> {
        for db in named {
            if self.options.replaces {
                self.unflushed.extend((!self.options.is_dry_run).then_some(db));
            } else if self.table.call(db, &["randomkey".into()]).await? != Reply::Null {
                let name = &self.table.name;
                let hint = format!("database {db} of table {name:?} has keys: give --replace to delete them");
                return Err(Error::new(Reason::TableExists, hint));
            }
        }
        for name in requests.iter().filter_map(hyperloglog) {
            let why = "it is a HyperLogLog, which Ebla keeps as a string and cannot count";
            self.report.leave_out(described(db.into(), &name, why));
        }
        if self.options.is_dry_run || requests.is_empty() {
            return Ok(());
        }
        self.flush(db).await?;
        self.write(db, requests).await
    }

    async fn flush(&mut self, db: u8) -> Result<(), Error> {
        if self.unflushed.remove(&db) {
            self.table.call(db, &["flushdb".into()]).await?;
            self.has_written = true;
        }
        Ok(())
    }

    /// A key of which a part is refused is deleted.
    async fn write(&mut self, db: u8, mut requests: Vec<Request>) -> Result<(), Error> {
        let key_of =
            |request: &Request| request.command.keys(&request.args()).next().map(|name| (db, name.to_vec()));
        requests.retain(|request| key_of(request) != self.broken);
        let keys: Vec<_> = requests.iter().filter_map(key_of).collect();
        let replies = self.send(db, requests).await?;
        for (key, reply) in keys.into_iter().zip(replies) {
            let Reply::Error(Refusal(why)) = reply else { continue };
            if !why.starts_with("ERR") {
                let reason =
                    if why.starts_with("NOPERM") { Reason::PermissionDenied } else { Reason::LimitReached };
                return Err(Error::new(reason, why));
            }
            if self.broken.as_ref() != Some(&key) {
                self.report.leave_out(described(db.into(), &key.1, &why));
                self.send(db, Request::of([b"del", &key.1[..]]).into_iter().collect()).await?;
                self.broken = Some(key);
            }
        }
        Ok(())
    }

    async fn send(&mut self, db: u8, requests: Vec<Request>) -> Result<Vec<Reply>, Error> {
        self.has_written = true;
        if self.table.is_in_memory {
            requests.iter().for_each(|request| self.census.note(db, request));
        }
        self.table.run(db, requests).await
    }
}

/// The key, if a command stores a HyperLogLog.
fn hyperloglog(request: &Request) -> Option<Vec<u8>> {
    let args = request.args();
    let [b"set", name, value @ [b'H', b'Y', b'L', b'L', 0 | 1, ..]] = args[..] else { return None };
    (value.len() >= HYPERLOGLOG_HEADER_BYTES).then(|| name.to_vec())
}
