//! Scripts. They run in Lua 5.1, as in Redis. `ebla_lua` enforces their limits.
//!
//! Each thread has one interpreter. All of its tables are read-only, so no run leaves anything for the next one. It has no
//! function that reaches a file or loads bytecode.
//!
//! | File | What it holds |
//! |---|---|
//! | `interpreter.rs`, `prelude.lua` | the interpreter and its compiled scripts; the globals |
//! | `local.rs` | the commands of the port that a script can call |
//! | `cache.rs` | stored scripts, and their eviction |
//! | `values.rs` | replies as Lua values, and back |
//! | `bit.rs`, `json.rs`, `msgpack.rs`, `structs.rs` | the libraries `bit`, `cjson`, `cmsgpack` and `struct` |

mod bit;
pub(crate) mod cache;
mod interpreter;
mod json;
mod local;
mod msgpack;
mod structs;
mod values;

use crate::commands::{Command, flags};
use crate::limits::{
    SCRIPT_AT_ONCE_MAX, SCRIPT_BYTES_MAX, SCRIPT_ENDS_CALL_AFTER, SCRIPT_MEMORY_MAX, SCRIPT_TIME_MAX,
};
use crate::protocol::{Args, Refusal, Reply, Resp, err, text};
use crate::store::{Cx, Fail, Mode, Result, too_slow, undone};
use ebla_kernel::edit::Stop;
use ebla_lua::Halt;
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
        let first_line = String::from_utf8_lossy(&text[..text.len() - code.len()]);
        cx.may_overfill = first_line.contains("allow-oom");
        let function = match interpreter.compiled(sha, code) {
            Some(function) => function,
            None => {
                cx.spend(code.len() / COMPILED_PER_ROW)?;
                let compiled = interpreter.limited(deadline(cx), || interpreter.compile(sha, code));
                end_call_if_slow(cx);
                compiled.map_err(|halt| halted(cx, halt))?.map_err(failure)?
            }
        };
        Ok(Self { sha, function, writes, interpreter })
    }

    /// Runs it with `KEYS` and `ARGV`. After an error its earlier writes stay. Past a limit they are undone.
    pub(crate) fn run(&self, cx: Cx, inputs: (Args<'_>, Args<'_>), is_read_only: bool) -> Result<Reply> {
        if is_read_only && self.writes == Some(true) {
            return Err(err("Can not execute a script with write flag using *_ro command.").into());
        }
        let (may_write, mut stopped) = (self.writes.unwrap_or(!is_read_only), None);
        let outcome =
            self.interpreter.limited(deadline(cx), || self.execute(cx, inputs, may_write, &mut stopped));
        end_call_if_slow(cx);
        outcome.unwrap_or_else(|halt| Err(stopped.unwrap_or_else(|| halted(cx, halt))))
    }

    /// A command that undoes the edit halts the script, and leaves its reason in `stopped`.
    fn execute(
        &self,
        cx: Cx,
        inputs: (Args<'_>, Args<'_>),
        may_write: bool,
        stopped: &mut Option<Fail>,
    ) -> Result<Reply> {
        let outer = (cx.mode, cx.resp, cx.db);
        let host = |lua: &Lua, resp: Resp, args: MultiValue| {
            (cx.mode, cx.resp) = (Mode::Script, resp);
            let reply =
                values::words(&args).and_then(|words| call(cx, &crate::edit::arguments(&words), may_write));
            match reply {
                Ok(reply) => values::to_lua(lua, &reply, resp),
                Err(Fail::Refused(refusal)) => values::to_lua(lua, &Reply::Error(refusal), resp),
                Err(fail) => {
                    stopped.get_or_insert(fail);
                    Err(Halt::Abort.raise())
                }
            }
        };
        let ending = self.interpreter.run(&self.function, inputs, host);
        (cx.mode, cx.resp, cx.db) = outer;
        match ending.map_err(failure)? {
            Ending::Returned(value, resp) => values::to_reply(cx, &value, resp),
            Ending::Raised(error, Some(place)) => {
                Err(Refusal(format!("{error} script: {}, on {place}.", self.sha).into()).into())
            }
            Ending::Raised(error, None) => Err(Refusal(error.into()).into()),
        }
    }
}

/// Whether the script has its full time. Otherwise a long one starts again on another thread.
fn is_last_try(cx: Cx) -> bool {
    cx.rows.may_wait() && !cx.rows.is_warming()
}

fn deadline(cx: Cx) -> Instant {
    let time = if is_last_try(cx) { SCRIPT_TIME_MAX } else { SCRIPT_AT_ONCE_MAX };
    *cx.began.get_or_insert_with(Instant::now) + time
}

/// Other writers get their turn between the slow scripts of a pipeline.
fn end_call_if_slow(cx: Cx) {
    if is_last_try(cx) && cx.began.is_some_and(|began| began.elapsed() > SCRIPT_ENDS_CALL_AFTER) {
        cx.rows.end_call();
    }
}

fn halted(cx: Cx, halt: Halt) -> Fail {
    match halt {
        Halt::Time if is_last_try(cx) => too_slow(),
        Halt::Time => Stop::WouldWait.into(),
        Halt::Memory => undone(format!(
            "the script needed more than {} MiB or too deep a stack, and was undone: do less in one call",
            SCRIPT_MEMORY_MAX >> 20
        )),
        Halt::Abort => undone("the script failed in a library, and was undone: nest fewer calls"),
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
        Some(command) if command.has(flags::NO_SCRIPT) => return local::call(cx, command.name, args),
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
