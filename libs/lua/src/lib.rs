//! Lua 5.1.5 for untrusted code. `mlua` uses this build wherever the crate is linked.
//!
//! It has read-only tables, and halts at a limit: also within a library function, a pattern or the compiler.
//! `build.rs` lists the patches, and `sandbox.c` has the code that they call. `docs/internals/decisions/libraries.md` gives the reasons.
//!
//! The allocation that exceeds the memory limit succeeds, and the script halts after it.
//! Do not set mlua's own limit: Lua 5.1 exits the process if an allocation fails for an idle coroutine.

use mlua::{Error, FromLuaMulti, Function, IntoLuaMulti, Lua, MultiValue, Result, lua_State};
use std::ffi::c_int;
use std::time::Instant;

// SAFETY: the signatures are those of `sandbox.c`. The safe functions touch only a thread-local struct.
unsafe extern "C-unwind" {
    safe fn ebla_lua_begin(time_ns: u64, memory_bytes: usize, stack_bytes: usize);
    safe fn ebla_lua_end() -> c_int;
    safe fn ebla_lua_halt(why: c_int);
    safe fn ebla_lua_halted() -> c_int;
    fn ebla_lua_native(state: *mut lua_State) -> c_int;
    fn ebla_lua_freeze(state: *mut lua_State) -> c_int;
    fn ebla_lua_place(state: *mut lua_State) -> c_int;
}

/// Why a run has ended early. Lua code cannot catch it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Halt {
    /// The deadline has passed.
    Time = 1,
    /// The heap or the native stack is too large.
    Memory,
    /// The host has ended the run, or one of its functions has failed.
    Abort,
}

impl Halt {
    /// Halts the run of this thread, and returns an error to pass up. The first reason counts.
    pub fn raise(self) -> Error {
        ebla_lua_halt(self as c_int);
        Error::runtime("the script was halted")
    }
}

/// The bounds of one run.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// When it halts.
    pub deadline: Instant,
    /// All memory of the interpreter.
    pub memory_bytes: usize,
    /// Native stack, beyond that of the caller.
    pub stack_bytes: usize,
}

/// Lifts the limits after a panic too.
struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        ebla_lua_end();
    }
}

impl Limits {
    /// Applies them to all Lua code that `work` runs or compiles. Runs do not nest.
    ///
    /// # Errors
    /// If the run has halted.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> std::result::Result<T, Halt> {
        let time = self.deadline.saturating_duration_since(Instant::now());
        ebla_lua_begin(time.as_nanos() as u64, self.memory_bytes, self.stack_bytes);
        let _running = Running;
        let result = work();
        let code = ebla_lua_end();
        let halt = [Halt::Time, Halt::Memory, Halt::Abort].into_iter().find(|halt| *halt as c_int == code);
        halt.map_or(Ok(result), Err)
    }
}

/// Checks the limits. Rust code calls it in every loop over Lua values.
///
/// # Errors
/// If the run has halted.
pub fn poll() -> Result<()> {
    if ebla_lua_halted() == 0 { Ok(()) } else { Err(Halt::Abort.raise()) }
}

/// Three functions for trusted Lua code.
///
/// | Function | What it does |
/// |---|---|
/// | `native(f)` | Wraps `f` as a C function, which keeps its caller's line in a tail call. `f` returns true and its results, or false and the error to raise |
/// | `freeze(table, is_frozen)` | Makes a table read-only, or writable again |
/// | `place(level)` | Returns the source and the line of a stack frame |
///
/// # Errors
/// If Lua has no space for them.
pub fn primitives(lua: &Lua) -> Result<(Function, Function, Function)> {
    // SAFETY: all three accept any arguments, and stay within the stack that a C function is given.
    unsafe {
        Ok((
            lua.create_c_function(ebla_lua_native)?,
            lua.create_c_function(ebla_lua_freeze)?,
            lua.create_c_function(ebla_lua_place)?,
        ))
    }
}

/// As [`Lua::create_function`], but it raises errors as strings. Scripts never see mlua's userdata.
///
/// # Errors
/// If Lua has no space for it.
pub fn function<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    body: impl Fn(&Lua, A) -> Result<R> + 'static,
) -> Result<Function> {
    let inner = lua.create_function(move |lua, args: MultiValue| {
        match A::from_lua_multi(args, lua).and_then(|args| body(lua, args)) {
            Ok(results) => (true, results).into_lua_multi(lua),
            Err(Error::RuntimeError(text)) => (false, text).into_lua_multi(lua),
            Err(error) => (false, error.to_string()).into_lua_multi(lua),
        }
    })?;
    primitives(lua)?.0.call(inner)
}
