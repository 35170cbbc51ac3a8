//! `ebla lock`: runs a command while it holds a lock.
//!
//! The command has a process group of its own, so that a signal reaches all that it has started. On a terminal it stays in the
//! group of `ebla`, because only that group may read the terminal.

use super::{connect, note};
use crate::cli::{Global, Lock};
use crate::output::argument_bytes;
use crate::signals::Signals;
use anyhow::Context as _;
use ebla_client::LockOptions;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::io::IsTerminal as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitCode, Stdio};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};

/// The variable in which the command finds the fencing token.
const FENCE_VARIABLE: &str = "EBLA_FENCE";

/// Waits for the lock, runs the command, and ends as the command has.
pub async fn run(global: &Global, args: Lock) -> anyhow::Result<ExitCode> {
    let (client, options) =
        (connect(global, args.row.wait).await?, LockOptions { ttl: args.ttl.ttl, wait: args.max_wait });
    let lock = client.lock_with(&args.row.table, argument_bytes(&args.row.key, global.hex), options).await?;
    let ended = supervise(&args, &lock).await;
    if lock.is_held()
        && let Err(error) = lock.unlock().await
    {
        note(&format!("warning: the lock was not released: {error}"));
    }
    ended
}

async fn supervise(args: &Lock, lock: &ebla_client::Lock) -> anyhow::Result<ExitCode> {
    let (program, arguments) = args.command.split_first().expect("the command is required");
    let (mut command, has_group) = (Command::new(program), !std::io::stdin().is_terminal());
    command.args(arguments).env(FENCE_VARIABLE, lock.fence().token.to_string());
    if has_group {
        command.process_group(0);
    }
    let (mut signals, mut watchdog) = (Signals::listen()?, start_watchdog()?);
    let mut child =
        command.spawn().with_context(|| format!("cannot run {}: check its name", program.display()))?;
    let pid =
        child.id().and_then(|id| Pid::from_raw(id.cast_signed())).context("the command has no process id")?;
    let mut leash = watchdog.stdin.take().expect("it is a pipe");
    leash.write_all(format!("{}{pid}\n", if has_group { "-" } else { "" }).as_bytes()).await?;
    // It fails only if the processes have ended.
    let send =
        |signal| _ = if has_group { kill_process_group(pid, signal) } else { kill_process(pid, signal) };
    let loss = loop {
        tokio::select! {
            status = child.wait() => {
                watchdog.kill().await?;
                let status = status?;
                let code = status.code().or(status.signal().map(|signal| 128 + signal));
                return Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from));
            }
            () = signals.next() => send(Signal::TERM),
            loss = lock.lost() => break loss,
        }
    };
    // The lock lasts for another quarter of its time to live.
    send(Signal::TERM);
    if tokio::time::timeout(args.ttl.ttl / 8, child.wait()).await.is_err() || has_group {
        send(Signal::KILL);
    }
    child.wait().await?;
    watchdog.kill().await?;
    Err(loss.context("the command was stopped").into())
}

/// A process that kills the command if this one dies, because nothing renews the lock then. It reads the command's id, and waits
/// for the end of its input.
fn start_watchdog() -> anyhow::Result<Child> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "read id && ! read end && kill -9 $id"]).process_group(0);
    shell
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot run /bin/sh: install a shell")
}
