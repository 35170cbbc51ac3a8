//! Copies the keys of a Redis server or of its dump into a table. A thread reads the source while a task writes.
//!
//! | File | What it holds |
//! |---|---|
//! | `server.rs`, `streams.rs` | reads a running server; its streams |
//! | `dump.rs` | reads an RDB file |
//! | `sink.rs` | turns values into commands of bounded size |

mod dump;
mod server;
mod sink;
mod streams;

use crate::limits::IMPORT_NAMED;
use crate::table::RedisTable;
use ebla_client::{Error, Reason};
use ebla_redis::Request;
use ebla_redis::limits::DATABASES;
use ebla_redis::protocol::{Refusal, Reply};
use sink::{Batch, Sink};
use std::path::PathBuf;
use tokio::sync::mpsc;

/// Where keys come from.
#[derive(Clone)]
pub enum Source {
    /// A URL such as `redis://HOST:PORT`, and a password that it does not contain.
    Server(String, Option<String>),
    /// An RDB file.
    Dump(PathBuf),
}

/// How far an import is.
#[derive(Default, Debug)]
pub struct Report {
    /// The keys of the source, as far as they are known.
    pub expected: u64,
    /// The keys that were read.
    pub keys: u64,
    /// How many things the table lacks.
    pub left_out: u64,
    /// The first of them, each with the reason.
    pub examples: Vec<String>,
}

impl Report {
    fn leave_out(&mut self, what: String) {
        self.left_out += 1;
        self.examples.extend((self.examples.len() < IMPORT_NAMED).then_some(what));
    }
}

/// The options of an import.
#[derive(Clone, Copy, Debug)]
pub struct Import {
    /// It deletes the keys of the table first.
    pub replaces: bool,
    /// It only reads.
    pub is_dry_run: bool,
}

impl Import {
    /// Runs it.
    ///
    /// # Errors
    /// If the table has keys, the source cannot be read, or the cluster refuses a write.
    pub async fn run(
        self,
        table: &RedisTable,
        source: Source,
        progress: impl Fn(&Report),
    ) -> Result<Report, Error> {
        let databases = if table.has_slots { 1 } else { DATABASES };
        for db in (0..databases).filter(|_| !self.replaces) {
            if table.call(db, &["randomkey".into()]).await? != Reply::Null {
                return Err(Error::new(
                    Reason::TableExists,
                    format!("table {:?} has keys: give --replace to delete them", table.name),
                ));
            }
        }
        let (sender, mut batches) = mpsc::channel(2);
        let reader = tokio::task::spawn_blocking(move || {
            let mut sink = Sink::new(sender, databases);
            match source {
                Source::Server(url, password) => server::read(&url, password, &mut sink),
                Source::Dump(path) => dump::read(&path, &mut sink),
            }
            .and_then(|()| sink.send())
        });
        let (mut report, mut must_flush, mut broken) = (Report::default(), self.replaces, None);
        while let Some(Batch { db, requests, expected, keys, left_out }) = batches.recv().await {
            if !self.is_dry_run {
                // Only now is the source known to be readable.
                if std::mem::take(&mut must_flush) {
                    table.call(0, &["flushall".into()]).await?;
                }
                write(table, (db, requests), &mut broken, &mut report).await?;
            }
            (report.expected, report.keys) = (report.expected + expected, report.keys + keys);
            left_out.into_iter().for_each(|what| report.leave_out(what));
            progress(&report);
        }
        let read = reader.await.unwrap_or_else(|_| Err(std::io::Error::other("it is damaged")));
        read.map(|()| report)
            .map_err(|error| Error::new(Reason::BadRequest, format!("cannot read the source: {error}")))
    }
}

/// Writes a batch. A key of which a part is refused is deleted, and becomes the `broken` one, whose later parts are skipped.
async fn write(
    table: &RedisTable,
    (db, mut requests): (u8, Vec<Request>),
    broken: &mut Option<(u8, Vec<u8>)>,
    report: &mut Report,
) -> Result<(), Error> {
    let key_of =
        |request: &Request| request.command.keys(&request.args()).next().map(|name| (db, name.to_vec()));
    requests.retain(|request| key_of(request) != *broken);
    let keys: Vec<_> = requests.iter().filter_map(key_of).collect();
    let again = "the import is incomplete, and can be repeated with --replace";
    for (key, reply) in
        keys.into_iter().zip(table.run(db, requests).await.map_err(|error| error.context(again))?)
    {
        match reply {
            Reply::Error(Refusal(why)) if !why.starts_with("ERR") => {
                return Err(Error::new(Reason::LimitReached, why).context(again));
            }
            Reply::Error(Refusal(why)) if broken.as_ref() != Some(&key) => {
                report.leave_out(sink::described(db.into(), &key.1, &why));
                table.run(db, Request::of([b"del", &broken.insert(key).1[..]]).into_iter().collect()).await?;
            }
            _ => {}
        }
    }
    Ok(())
}
