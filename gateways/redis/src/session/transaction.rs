//! `MULTI`, `EXEC` and `WATCH`. The port collects a transaction, and sends it as one edit.

use super::{Answer, Session};
use crate::table::RedisTable;
use ebla_client::internal::ReadPin;
use ebla_redis::limits::COMMAND_BYTES_MAX;
use ebla_redis::protocol::{Args, Refusal, Reply, err};
use ebla_redis::{Request, watched_since};
use std::io;

#[derive(Default)]
pub(super) struct Transaction {
    /// The leader's replies to `WATCH`.
    watches: Vec<u8>,
    /// Keeps the tombstones of watched keys that were missing.
    pin: Option<ReadPin>,
    /// None before `MULTI`.
    commands: Option<Vec<Request>>,
    command_bytes: usize,
    has_failed: bool,
}

impl Transaction {
    pub(super) fn queued(&self) -> Option<usize> {
        self.commands.as_ref().map(Vec::len)
    }

    pub(super) fn bytes(&self) -> usize {
        self.watches.len() + self.command_bytes
    }

    pub(super) fn begin(&mut self) -> Result<(), Refusal> {
        if self.commands.is_some() {
            return Err(err("MULTI calls can not be nested"));
        }
        self.commands = Some(Vec::new());
        Ok(())
    }

    pub(super) fn takes(&self, request: &Request) -> bool {
        self.commands.is_some()
            && !matches!(request.command.name, "discard" | "exec" | "multi" | "quit" | "reset" | "watch")
    }

    pub(super) fn push(&mut self, request: Request) -> Answer {
        let bytes = size_of::<Request>() + request.bytes();
        let refusal = match request.command.name {
            // The leader runs the other commands first.
            "auth" | "hello" | "client|reply" => err("Command not allowed inside a transaction"),
            _ if self.bytes() + bytes > COMMAND_BYTES_MAX => Request::too_long(),
            _ => {
                self.command_bytes += bytes;
                self.commands.get_or_insert_default().push(request);
                return Ok(Reply::status("QUEUED"));
            }
        };
        self.fail();
        Err(refusal)
    }

    /// A command was refused before it was queued.
    pub(super) fn fail(&mut self) {
        self.has_failed = self.commands.is_some();
    }

    pub(super) fn end(&mut self, command: &str) -> Result<Self, Refusal> {
        self.queued().map(|_| std::mem::take(self)).ok_or_else(|| err(format!("{command} without MULTI")))
    }
}

/// Whether the leader of a command's slot may lack the stored scripts.
pub(super) fn needs_script(table: &RedisTable, request: &Request) -> bool {
    table.has_slots && request.command.is_script()
}

impl Session {
    pub(super) async fn watch(&mut self, args: Args<'_>) -> Result<(), Refusal> {
        if self.transaction.commands.is_some() {
            return Err(err("WATCH inside MULTI is not allowed"));
        }
        let watches = self.ask(self.pipeline.db, args).await?;
        if self.transaction.bytes() + watches.bytes().len() > COMMAND_BYTES_MAX {
            return Err(Request::too_long());
        }
        if let Some(since) = watched_since(watches.bytes()).filter(|_| self.transaction.pin.is_none()) {
            let table = self.table().await?;
            self.transaction.pin = Some(ReadPin::new(&table.client, &table.name, since));
        }
        self.transaction.watches.extend(watches.bytes());
        Ok(())
    }

    /// In a table with slots, stores the script of `EVAL`, and fetches that of `EVALSHA`.
    pub(super) async fn with_script(&mut self, request: Request) -> Result<Request, Refusal> {
        if !needs_script(&*self.table().await?, &request) {
            return Ok(request);
        }
        let (name, args) = (request.command.name.replace("sha", ""), request.args());
        if name == request.command.name {
            // The script runs even if it cannot be stored.
            self.ask(0, &[b"script", b"keep", args[1]]).await.ok();
            return Ok(request.clone());
        }
        let script = self.ask(0, &[b"script", b"show", args[1]]).await?;
        Request::of([name.as_bytes(), script.bytes()].iter().chain(&args[2..]))
    }

    /// The open transaction as one request, and its commands.
    async fn close(&mut self) -> Result<(Request, Vec<Request>), Refusal> {
        let (Transaction { watches, commands, has_failed, .. }, mut all) =
            (self.transaction.end("EXEC")?, Vec::new());
        if has_failed {
            return Err(Refusal::of("EXECABORT Transaction discarded because of previous errors."));
        }
        let mut bytes = 0;
        for request in commands.unwrap_or_default() {
            bytes += all.push_mut(self.with_script(request).await?).bytes();
            if bytes > COMMAND_BYTES_MAX {
                return Err(Request::too_long());
            }
        }
        Ok((Request::transaction(&watches, &all)?, all))
    }

    pub(super) async fn exec(&mut self) -> io::Result<()> {
        let _pin = self.transaction.queued().and_then(|_| self.transaction.pin.take());
        let (request, commands) = match self.close().await {
            Ok((request, commands)) if commands.iter().any(|queued| queued.command.is_local()) => {
                (request, commands)
            }
            closed => return self.forward(closed.map(|(request, _)| request)).await,
        };
        // The commands of the port run afterwards, and take their places in the reply.
        self.socket.flush().await?;
        self.forward(Ok(request)).await?;
        let Reply::Array(replies) = Reply::read(&mut &self.socket.output[..])? else { return Ok(()) };
        self.socket.output = format!("*{}\r\n", replies.len()).into();
        for (request, reply) in commands.iter().zip(replies) {
            if request.command.is_local() {
                self.run_local(request).await
            } else {
                self.reply(Ok(reply))
            }
            if self.socket.output.len() >= crate::limits::UNSENT_BYTES_MAX {
                self.socket.flush().await?;
            }
        }
        Ok(())
    }
}
