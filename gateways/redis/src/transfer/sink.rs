//! Turns the values of a source into commands of bounded size.

use crate::limits::IMPORT_BATCH;
use ebla_redis::Request;
use ebla_redis::limits::{CALL_BYTES_MAX, REDIS_KEY_BYTES_MAX, REDIS_VALUE_BYTES_MAX};
use std::collections::BTreeSet;
use std::io;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Commands for one database, and what the source has counted meanwhile.
#[derive(Default)]
pub(super) struct Batch {
    pub db: u8,
    pub requests: Vec<Request>,
    /// The first batch names all databases of the source.
    pub named: BTreeSet<u8>,
    pub expected: u64,
    pub keys: u64,
    pub left_out: Vec<String>,
}

pub(super) fn described(db: u32, name: &[u8], why: &str) -> String {
    format!("key \"{}\" of database {db}: {why}", name[..name.len().min(200)].escape_ascii())
}

pub(super) struct Sink {
    pub batch: Batch,
    to: mpsc::Sender<Batch>,
    databases: u8,
    db: u32,
    bytes: usize,
    /// The key that is being written; none if it is left out.
    name: Option<Vec<u8>>,
}

impl Sink {
    /// Runs `read` on a thread, for a table with so many databases.
    pub(super) fn start(
        databases: u8,
        read: impl FnOnce(&mut Self) -> io::Result<()> + Send + 'static,
    ) -> (mpsc::Receiver<Batch>, JoinHandle<io::Result<()>>) {
        let (to, batches) = mpsc::channel(2);
        let mut sink = Self { batch: Batch::default(), to, databases, db: 0, bytes: 0, name: None };
        (batches, tokio::task::spawn_blocking(move || read(&mut sink).and_then(|()| sink.send())))
    }

    /// Names a database of the source, before the first key of any.
    pub(super) fn announce(&mut self, db: u32) {
        self.batch.named.extend(u8::try_from(db).ok().filter(|db| *db < self.databases));
    }

    fn send(&mut self) -> io::Result<()> {
        self.bytes = 0;
        let batch = Batch { db: self.db as u8, ..std::mem::take(&mut self.batch) };
        self.to.blocking_send(batch).map_err(|_| io::Error::other("the transfer has ended"))
    }

    pub(super) fn select(&mut self, db: u32) -> io::Result<()> {
        self.send().map(|()| self.db = db)
    }

    pub(super) fn leave_out(&mut self, name: &[u8], why: &str) {
        self.batch.left_out.push(described(self.db, name, why));
    }

    /// Writes a key, whose `value` adds the commands. `expires_ms` counts from 1970.
    pub(super) fn key(
        &mut self,
        name: &[u8],
        expires_ms: Option<u64>,
        value: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        self.batch.keys += 1;
        if self.db >= self.databases.into() {
            self.leave_out(name, "the table has no such database");
        } else if name.len() > REDIS_KEY_BYTES_MAX {
            self.leave_out(name, "its name is too long");
        } else {
            self.name = Some(name.to_vec());
            value(self)?;
            expires_ms.map_or(Ok(()), |ms| self.command("pexpireat", &[ms.to_string().as_bytes()]))?;
        }
        if self.batch.keys as usize >= IMPORT_BATCH { self.send() } else { Ok(()) }
    }

    /// Adds a command, with the key before its other arguments.
    pub(super) fn command(&mut self, command: &str, rest: &[&[u8]]) -> io::Result<()> {
        let Some(name) = self.name.take() else { return Ok(()) };
        let words = command.split(' ').map(str::as_bytes).chain([&name[..]]).chain(rest.iter().copied());
        match Request::of(words).ok().filter(|_| rest.iter().all(|word| word.len() <= REDIS_VALUE_BYTES_MAX))
        {
            Some(request) => {
                (self.bytes, self.name) =
                    (self.bytes + self.batch.requests.push_mut(request).bytes(), Some(name))
            }
            None => {
                self.leave_out(&name, &format!("a value has more than {REDIS_VALUE_BYTES_MAX} bytes"));
                self.batch.requests.extend(Request::of([b"del", &name[..]]));
            }
        }
        if self.bytes >= CALL_BYTES_MAX { self.send() } else { Ok(()) }
    }

    /// Adds members in as many commands as they need.
    pub(super) fn members<'a, const N: usize>(
        &mut self,
        command: &str,
        members: impl Iterator<Item = [&'a [u8]; N]>,
    ) -> io::Result<()> {
        let (mut members, mut words, mut bytes) = (members.peekable(), Vec::new(), 0);
        while let Some(member) = members.next() {
            bytes += member.iter().map(|word| word.len()).sum::<usize>();
            words.extend(member);
            if bytes >= CALL_BYTES_MAX || words.len() >= IMPORT_BATCH || members.peek().is_none() {
                self.command(command, &std::mem::take(&mut words))?;
                bytes = 0;
            }
        }
        Ok(())
    }
}
