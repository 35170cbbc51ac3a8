//! Commands that change one connection, and which function runs a command of the port.

use super::{Answer, Replies, Session, about};
use crate::table::refusal;
use ebla_client::Reason;
use ebla_redis::protocol::{Args, Options, Refusal, Reply, Resp, err, integer, text};
use ebla_redis::{Command, Request, database};
use std::sync::Arc;
use tokio::task::JoinSet;

pub(super) const NO_AUTH: Refusal = Refusal::of("NOAUTH Authentication required.");
const WRONG_PASSWORD: Refusal = Refusal::of("WRONGPASS invalid username-password pair or user is disabled.");

impl Session {
    pub(super) async fn log_in(&mut self, secret: Option<&[u8]>) -> Answer {
        let token = secret.map(|secret| String::from_utf8_lossy(secret).into_owned());
        let account = self.gateway.settings.accounts.of(token.clone());
        Box::pin(account.check()).await.map_err(|error| match error.reason() {
            Reason::Unauthenticated | Reason::BadRequest => secret.map_or(NO_AUTH, |_| WRONG_PASSWORD),
            _ => refusal(error),
        })?;
        let (ended, peer) =
            (Box::pin(account.client.token_end()).await.map_err(refusal)?, Arc::clone(&self.peer));
        if self.peer.state().token != token {
            // Subscriptions rest on the rights of the former token.
            self.is_closing |= self.peer.state().is_subscriber();
            self.leave_all();
        }
        self.token_watch = JoinSet::from_iter(secret.map(|_| async move {
            ended.await;
            peer.killed.notify_one();
        }));
        (self.account, self.table, self.socket.is_stranger, self.peer.state().token) =
            (Some(account), None, false, token);
        Ok(Reply::OK)
    }

    /// Refuses what the state of the connection does not allow.
    pub(super) async fn admit(&mut self, request: Result<Request, Refusal>) -> Result<Request, Refusal> {
        let name = request.as_ref().map_err(Clone::clone)?.command.name;
        if self.account.is_none() && !matches!(name, "auth" | "hello" | "quit" | "reset") {
            self.log_in(None).await?;
        }
        if self.only_listens() && !name.ends_with("subscribe") && !matches!(name, "ping" | "quit" | "reset") {
            let allowed = "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET";
            return Err(err(format!("Can't execute '{name}': only {allowed} are allowed in this context")));
        }
        request
    }

    /// Runs a command of the port, and writes its replies.
    pub(super) async fn run_local(&mut self, request: &Request) {
        let (name, args) = (request.command.name, &*request.args());
        let answer = match name.split_once('|').unwrap_or((name, "")) {
            _ if name.ends_with("subscribe") => return self.change_subscriptions(name, &args[1..]).await,
            (_, "help") => Ok(Reply::array(
                Command::called(&args[..1]).into_iter().flat_map(Command::children).map(|child| child.name),
            )),
            ("client", action) => self.client(action, args).await,
            ("cluster", action) => self.cluster(action, args).await,
            ("command", action) => about::command(action, args),
            ("config", action) => self.config(action, args).await,
            ("pubsub", action) => self.pubsub(action, args).await,
            ("function", action) => Ok(if action == "list" { Reply::EMPTY } else { Reply::OK }),
            ("script", _) => Err(Refusal::of("NOTBUSY No scripts in execution right now.")),
            _ => self.simple(name, args).await,
        };
        self.reply(answer);
    }

    async fn simple(&mut self, name: &str, args: Args<'_>) -> Answer {
        match (name, &args[1..]) {
            ("auth", [secret] | [_, secret]) => return self.log_in(Some(secret)).await,
            ("hello", options) => return self.hello(Options(options)).await,
            ("info", sections) => return self.info(sections).await,
            ("ping", [] | [_]) if self.only_listens() => {
                return Ok(Reply::pair("pong", args.get(1).copied().unwrap_or_default()));
            }
            ("ping", []) => return Ok(Reply::status("PONG")),
            ("ping" | "echo", [message]) => return Ok((*message).into()),
            ("ping", _) => return Err(Refusal::arity(name)),
            ("reset", _) => return Ok(self.reset().await),
            ("wait", [copies, timeout]) => return self.wait(integer(copies).and(integer(timeout))?).await,
            ("discard", _) => drop(self.transaction.end("DISCARD")?),
            ("multi", _) => self.transaction.begin()?,
            ("quit", _) => self.is_closing = true,
            ("readonly" | "readwrite", _) => self.check_slots().await?,
            ("select", [db]) => self.pipeline.db = database(db, self.table().await?.has_slots)?,
            ("unwatch", _) => self.transaction = Default::default(),
            ("watch", _) => self.watch(args).await?,
            _ => return Err(Refusal::SYNTAX),
        }
        Ok(Reply::OK)
    }

    async fn reset(&mut self) -> Reply {
        self.leave_all();
        (
            self.account,
            self.table,
            self.pipeline.db,
            self.pipeline.resp,
            self.transaction,
            self.peer.state().name,
        ) = Default::default();
        (self.replies, self.socket.is_stranger) = (Replies::On, true);
        self.log_in(None).await.ok();
        Reply::status("RESET")
    }

    async fn hello(&mut self, mut options: Options<'_>) -> Answer {
        let resp = match options.0.split_off_first().copied().map(integer) {
            None => self.pipeline.resp,
            Some(Ok(2)) => Resp::Two,
            Some(Ok(3)) => Resp::Three,
            Some(Ok(_)) => return Err(Refusal::of("NOPROTO unsupported protocol version")),
            Some(Err(_)) => return Err(err("Protocol version is not an integer or out of range")),
        };
        while let Some(option) = options.0.first() {
            match options.values("auth", 2) {
                Some(credentials) => self.log_in(Some(credentials[1])).await?,
                None => self.set_name(
                    options
                        .value("setname")
                        .ok_or_else(|| err(format!("Syntax error in HELLO option '{}'", text(option))))?,
                )?,
            };
        }
        if self.account.is_none() {
            self.log_in(None).await?;
        }
        self.pipeline.resp = resp;
        Ok(Reply::fields([
            ("server", "redis".into()),
            ("version", about::VERSION.into()),
            ("proto", (resp as u64).into()),
            ("id", self.peer.id.into()),
            ("mode", about::mode(self.check_slots().await.is_ok()).into()),
            ("role", "master".into()),
            ("modules", Reply::EMPTY),
        ]))
    }
}
