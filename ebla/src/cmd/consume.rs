//! `ebla log consume`: prints the messages of a topic and acknowledges them, or gives each to a command.

use super::{connect, note, output};
use crate::cli::{ConsumeLog, Global};
use crate::exit::Failure;
use crate::operations::log::{Message, message_text};
use crate::output::{Notation, Output, argument_bytes};
use crate::parse::duration_text;
use anyhow::Context as _;
use bytes::Bytes;
use ebla_client::{ConsumeOptions, Consumed, Consumer, Delivery, Reason};
use ebla_kernel::limits::CONSUMER_PATIENCE_MS_DEFAULT;
use ebla_proto::clock::whole_ms;
use ebla_proto::hex::to_hex;
use futures::FutureExt as _;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a signal that has ended a command may take to reach this process, too.
const SIGNAL_SLACK: Duration = Duration::from_millis(200);

/// Shells give this to the number of the signal that has ended a command.
const SIGNAL_CODE: i32 = 128;

/// Shells end with these codes when they find no command of that name, or may not run it.
const NO_COMMAND_CODES: [i32; 2] = [126, 127];

/// Whether the command is to end, and why.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stop {
    No,
    /// Ctrl-C.
    Interrupted,
    /// The end of a service.
    Terminated,
}

/// Consumes until the limit is reached, or until a signal ends it.
pub async fn run(global: &Global, args: ConsumeLog) -> anyhow::Result<ExitCode> {
    let (topic, group) =
        (args.topic.name(Notation::new(global.hex)), argument_bytes(&args.group, global.hex));
    let client = connect(global, args.wait).await?;
    // Commands run one after the other. Other consumers can get the messages that would wait for them.
    let messages_max = args.exec.is_some().then_some(1);
    let options = ConsumeOptions { redeliver_after: args.redeliver_after, messages_max };
    let mut work = Work {
        consumer: client.consume(&args.table, topic.clone(), group, options)?,
        topic,
        left: args.limit.unwrap_or(u64::MAX),
        redeliver_after: args.redeliver_after.unwrap_or(Duration::from_millis(CONSUMER_PATIENCE_MS_DEFAULT)),
        stop: signals()?,
        out: output(global),
    };
    let worked = match &args.exec {
        Some(command) => work.run_command(command).await,
        None => work.print().await,
    };
    let is_interrupted = *work.stop.borrow() == Stop::Interrupted && work.left > 0;
    work.consumer.close().await;
    worked?;
    if is_interrupted {
        let hint = "the consumer has left its group: others get what it did not acknowledge";
        return Err(Failure::interrupted(hint).into());
    }
    Ok(ExitCode::SUCCESS)
}

/// Tells of the first signal that asks the command to end.
fn signals() -> anyhow::Result<watch::Receiver<Stop>> {
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    let (stop, stopped) = watch::channel(Stop::No);
    tokio::spawn(async move {
        let why = tokio::select! {
            _ = interrupt.recv() => Stop::Interrupted,
            _ = terminate.recv() => Stop::Terminated,
        };
        stop.send_replace(why);
    });
    Ok(stopped)
}

struct Work {
    consumer: Consumer,
    topic: Bytes,
    /// Messages that are still to be acknowledged.
    left: u64,
    /// A command that takes longer than this is in vain.
    redeliver_after: Duration,
    stop: watch::Receiver<Stop>,
    out: Output,
}

impl Work {
    /// The next message; none when the command is to end. People are told of those that may be missing.
    async fn next(&mut self) -> anyhow::Result<Option<Delivery>> {
        loop {
            let heard = tokio::select! {
                biased;
                () = stopped(&mut self.stop) => return Ok(None),
                heard = self.consumer.next() => heard,
            };
            let ended = || Failure::refused("the consumer has ended: start it again");
            if let Some(delivery) = message(heard.ok_or_else(ended)??) {
                return Ok(Some(delivery));
            }
        }
    }

    /// Prints what is there, then acknowledges it together.
    async fn print(&mut self) -> anyhow::Result<()> {
        while self.left > 0 {
            let mut next = self.next().await?;
            if next.is_none() {
                break;
            }
            // The last message of each lane, and how many it stands for.
            let mut last: BTreeMap<u16, (Delivery, u64)> = BTreeMap::new();
            while let Some(delivery) = next {
                let line = self.out.fit(message_text(&self.out, &delivery.message));
                let object = Message::new(&self.out, &self.topic, &delivery.message);
                self.out.stream(&object, || line)?;
                let lane = delivery.message.lane;
                let before = last.remove(&lane).map_or(0, |(_, count)| count);
                last.insert(lane, (delivery, before + 1));
                self.left -= 1;
                next = if self.left > 0 { self.ready()? } else { None };
            }
            self.out.finish()?;
            let acks = last.into_values().map(|(last, count)| async move { (last.ack().await, count) });
            for (acknowledged, count) in join_all(acks).await {
                self.left += if tell(acknowledged)? { 0 } else { count };
            }
        }
        self.out.end_stream()
    }

    /// A message that is there already.
    fn ready(&mut self) -> anyhow::Result<Option<Delivery>> {
        while let Some(Some(heard)) = self.consumer.next().now_or_never() {
            if let Some(delivery) = message(heard?) {
                return Ok(Some(delivery));
            }
        }
        Ok(None)
    }

    /// Gives each message to a command of its own.
    async fn run_command(&mut self, command: &OsStr) -> anyhow::Result<()> {
        let mut has_succeeded = false;
        while self.left > 0 {
            let Some(delivery) = self.next().await? else { break };
            let offset = delivery.message.offset;
            let began = Instant::now();
            let status = run_shell(command, &delivery).await?;
            if status.success() {
                has_succeeded = true;
                let acknowledged = tell(delivery.ack().await)?;
                if !acknowledged && began.elapsed() >= self.redeliver_after {
                    let limit_ms = whole_ms(self.redeliver_after);
                    note(&format!(
                        "the command took longer than {} for message {offset}, so it is redelivered: give a \
                         longer --redeliver-after",
                        duration_text(limit_ms)
                    ));
                }
                self.left -= u64::from(acknowledged);
            } else if self.was_stopped(status).await {
                // The message is redelivered as if it were new.
                break;
            } else {
                let is_last = delivery.is_last_try() && !delivery.is_taken();
                let end = if is_last { "it is a dead letter now" } else { "it is redelivered" };
                note(&format!("the command failed for message {offset} ({status}): {end}"));
                delivery.reject().await;
                if !has_succeeded && is_no_command(status) {
                    // Otherwise a wrong name would soon make dead letters of all messages.
                    let hint = "the shell cannot run the command of --exec: check its name and its rights, \
                                then start the consumer again";
                    return Err(Failure::refused(hint).into());
                }
            }
        }
        Ok(())
    }

    /// Whether a command has failed because everything is to end. On a terminal, Ctrl-C reaches both.
    async fn was_stopped(&mut self, status: ExitStatus) -> bool {
        if status.code().is_none_or(|code| code > SIGNAL_CODE) {
            // Without a signal the command itself has failed.
            let _ = timeout(SIGNAL_SLACK, stopped(&mut self.stop)).await;
        }
        *self.stop.borrow() != Stop::No
    }
}

fn is_no_command(status: ExitStatus) -> bool {
    status.code().is_some_and(|code| NO_COMMAND_CODES.contains(&code))
}

async fn stopped(stop: &mut watch::Receiver<Stop>) {
    if stop.wait_for(|stop| *stop != Stop::No).await.is_err() {
        std::future::pending::<()>().await;
    }
}

fn message(consumed: Consumed) -> Option<Delivery> {
    match consumed {
        Consumed::Message(delivery) => Some(delivery),
        Consumed::Gap { lane, from, to } => {
            note(&format!(
                "warning: messages of lane {lane} behind {from} and up to {to} may have expired before the \
                 group had them"
            ));
            None
        }
    }
}

/// Whether an acknowledgement took effect. If it does not, that is no error: the message comes again.
fn tell(acknowledged: Result<(), ebla_client::Error>) -> anyhow::Result<bool> {
    match acknowledged {
        Ok(()) => Ok(true),
        Err(error) if error.reason() == Reason::LaneTaken || error.is_retryable() => {
            note(&format!("warning: {error}"));
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

/// Runs a shell command with a message as its standard input.
async fn run_shell(command: &OsStr, delivery: &Delivery) -> anyhow::Result<ExitStatus> {
    let message = &delivery.message;
    let mut child = Command::new("sh")
        .arg("-c")
        .arg(command)
        .env("EBLA_MESSAGE_KEY", variable(&message.routing_key))
        .env("EBLA_MESSAGE_OFFSET", message.offset.to_string())
        .env("EBLA_MESSAGE_TRIES", delivery.tries.to_string())
        .stdin(Stdio::piped())
        .spawn()
        .context("cannot run the command of --exec with `sh`")?;
    if let Some(mut input) = child.stdin.take() {
        // A command may end without reading its message.
        let _ = input.write_all(&message.value).await;
    }
    child.wait().await.context("cannot wait for the command of --exec")
}

/// Bytes as the value of a variable, which has no zero byte: one that has is written in hexadecimal digits.
fn variable(bytes: &[u8]) -> OsString {
    if bytes.contains(&0) { to_hex(bytes).into() } else { OsStr::from_bytes(bytes).to_owned() }
}
