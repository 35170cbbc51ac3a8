//! Scripts. They run in Luau, a dialect of Lua 5.1 for untrusted code.
//!
//! Each thread has one interpreter. All of its tables are read-only, so no run leaves anything for the next one. It has no
//! function that reaches a file, an address or the compiler.
//!
//! | File | What it holds |
//! |---|---|
//! | `interpreter.rs` | the sandbox, its limits, and its compiled scripts |
//! | `values.rs` | replies as Lua values, and back |
//! | `bit.rs`, `json.rs`, `msgpack.rs`, `structs.rs` | the libraries `bit`, `cjson`, `cmsgpack` and `struct` |

mod bit;
mod interpreter;
mod json;
mod msgpack;
mod structs;
mod values;

use crate::commands::{Command, flags};
use crate::limits::{SCRIPT_AT_ONCE_MAX, SCRIPT_BYTES_MAX, SCRIPT_MEMORY_MAX, SCRIPT_TIME_MAX};
use crate::protocol::{Args, Refusal, Reply, Resp, err, text};
use crate::store::{Cx, Fail, Mode, Result, too_slow, undone};
use ebla_kernel::edit::Stop;
use interpreter::{Ending, Interpreter};
use mlua::{Function, Lua, MultiValue};
use sha1::{Digest as _, Sha1};
use std::rc::Rc;
use std::time::Instant;

/// Bytes of a script that the compiler takes in the time of one row.
const COMPILED_PER_ROW: usize = 16;

pub(crate) fn sha1_hex(text: &[u8]) -> String {
    hex::encode(Sha1::digest(text))
}

/// A compiled script.
pub(crate) struct Script<'a> {
    sha: &'a str,
    function: Function,
    /// What its first line declares, if that begins with `#!`.
    writes: Option<bool>,
    interpreter: Rc<Interpreter>,
}

impl<'a> Script<'a> {
    pub(crate) fn compile(cx: Cx, sha: &'a str, text: &[u8]) -> Result<Self> {
        if text.len() > SCRIPT_BYTES_MAX {
            return Err(
                err(format!("a script may have {SCRIPT_BYTES_MAX} bytes: pass data as arguments")).into()
            );
        }
        let ((writes, code), interpreter) = (shebang(text)?, Interpreter::of_thread().map_err(failure)?);
        let function = match interpreter.compiled(sha, code) {
            Some(function) => function,
            None => cx
                .spend(code.len() / COMPILED_PER_ROW)
                .and_then(|()| interpreter.compile(sha, code).map_err(failure))?,
        };
        Ok(Self { sha, function, writes, interpreter })
    }

    /// Runs it with `KEYS` and `ARGV`. After an error its earlier writes stay. Past a limit they are undone.
    pub(crate) fn run(&self, cx: Cx, inputs: (Args<'_>, Args<'_>), is_read_only: bool) -> Result<Reply> {
        if is_read_only && self.writes == Some(true) {
            return Err(err("Can not execute a script with write flag using *_ro command.").into());
        }
        let (may_write, is_last_try) =
            (self.writes.unwrap_or(!is_read_only), cx.rows.may_wait() && !cx.rows.is_warming());
        let time = if is_last_try { SCRIPT_TIME_MAX } else { SCRIPT_AT_ONCE_MAX };
        let deadline = *cx.began.get_or_insert_with(Instant::now) + time;
        let (outer, mut stopped) = ((cx.mode, cx.resp, cx.db), None);
        let host = |lua: &Lua, resp: Resp, args: MultiValue| {
            (cx.mode, cx.resp) = (Mode::Script, resp);
            let reply =
                values::words(&args).and_then(|words| call(cx, &crate::edit::arguments(&words), may_write));
            match reply {
                Ok(reply) => values::to_lua(lua, &reply, resp),
                Err(Fail::Refused(refusal)) => values::to_lua(lua, &Reply::Error(refusal), resp),
                Err(fail) => {
                    stopped.get_or_insert(fail);
                    Err(self.interpreter.abort())
                }
            }
        };
        let ending = self.interpreter.run(&self.function, inputs, deadline, host);
        (cx.mode, cx.resp, cx.db) = outer;
        match stopped.map_or_else(|| ending.map_err(failure), Err)? {
            Ending::Returned(value, resp) => values::to_reply(cx, &value, resp),
            Ending::Raised(error, line) => {
                Err(Refusal(format!("{error} script: {}, on @user_script:{line}.", self.sha).into()).into())
            }
            Ending::OutOfTime if is_last_try => Err(too_slow()),
            Ending::OutOfTime => Err(Stop::WouldWait.into()),
        }
    }
}

/// `redis.call`.
fn call(cx: Cx, args: Args<'_>, may_write: bool) -> Result<Reply> {
    let complaint = match Command::called(args).filter(|command| !command.has(flags::INTERNAL)) {
        None if args.is_empty() => "Please specify at least one argument for this redis lib call",
        None => "Unknown Redis command called from script",
        Some(command) if !command.takes(args.len()) => {
            "Wrong number of args calling Redis command from script"
        }
        Some(command) if command.has(flags::NO_SCRIPT) => "This Redis command is not allowed from script",
        Some(command) if !may_write && !command.is_read() => {
            "Write commands are not allowed from read-only scripts."
        }
        Some(command) => {
            let reply = command.call(cx, args)?;
            return cx.hold(0, reply.size()).map(|()| reply);
        }
    };
    Err(err(complaint).into())
}

fn failure(error: mlua::Error) -> Fail {
    match error {
        mlua::Error::SyntaxError { message, .. } => {
            err(format!("Error compiling script (new function): {message}")).into()
        }
        mlua::Error::MemoryError(_) => undone(format!(
            "the script needed more than {} MiB, and was undone: do less in one call",
            SCRIPT_MEMORY_MAX >> 20
        )),
        error => undone(format!("the script failed, and was undone: {error}")),
    }
}

/// Whether a script declares writes, and its code.
fn shebang(script: &[u8]) -> std::result::Result<(Option<bool>, &[u8]), Refusal> {
    if !script.starts_with(b"#!") {
        return Ok((None, script));
    }
    let end = script.iter().position(|byte| *byte == b'\n').ok_or_else(|| err("Invalid script shebang"))?;
    let (line, mut writes) = (text(&script[..end]), true);
    let mut words = line.split_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(err(format!("Unexpected engine in script shebang: {engine}")));
    }
    for word in words {
        let flags =
            word.strip_prefix("flags=").ok_or_else(|| err(format!("Unknown lua shebang option: {word}")))?;
        for flag in flags.split_terminator(',') {
            match flag {
                "no-writes" => writes = false,
                "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return Err(err(format!("Unexpected flag in script shebang: {flag}"))),
            }
        }
    }
    Ok((Some(writes), &script[end..]))
}
