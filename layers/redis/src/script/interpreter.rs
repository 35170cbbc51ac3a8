//! The sandbox of a thread, its limits, and its compiled scripts.

use super::{bit, json, msgpack, sha1_hex, structs};
use crate::limits::{COMPILER_STACK_BYTES, INTERPRETER_BYTES_KEPT, SCRIPT_MEMORY_MAX, SCRIPT_STACK_BYTES};
use crate::protocol::{Args, Resp};
use mlua::chunk::{ChunkMode, Compiler};
use mlua::{Error, Function, Lua, LuaOptions, LuaString, MultiValue, Result, StdLib, Table, Value, VmState};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

/// The globals that scripts have.
const GLOBALS: &str = "_G _VERSION assert bit cjson cmsgpack error gcinfo getmetatable ipairs math next pairs pcall \
                       rawequal rawget rawset redis select setmetatable string struct table tonumber tostring type \
                       unpack xpcall";

/// Defines `redis`, and gives the function that runs a script. Only Lua can raise a table as an error.
const PRELUDE: &str = r#"
local sha1hex, info, raw_pcall, seed = ..., debug.info, pcall, math.randomseed
local host, resp

local function refuse(text) error({err = 'ERR ' .. text}) end

-- The text of an error of a command or of a library.
local function plain(why)
  if type(why) == 'table' and type(why.err) == 'string' then return why.err end
  if type(why) == 'userdata' then return (tostring(why):gsub('^%a+ error: ', ''):match('[^\n]*')) end
  return why
end

local function caught(ok, ...)
  if ok then return true, ... end
  return false, plain(...)
end

local function reply_of(make)
  return function(...)
    if select('#', ...) == 1 and type(...) == 'string' then return make(...) end
    return {err = 'ERR wrong number or type of arguments'}
  end
end

function pcall(...) return caught(raw_pcall(...)) end

redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = '7.0.15', REDIS_VERSION_NUM = 0x07000f,
  status_reply = reply_of(function(text) return {ok = text} end),
  error_reply = reply_of(function(text) return {err = (text:find(' ') and '' or 'ERR ') .. text:gsub('^%-', '')} end),
}

function redis.pcall(...) return host(resp, ...) end

function redis.call(...)
  local reply = host(resp, ...)
  if type(reply) == 'table' and reply.err then error(reply) end
  return reply
end

function redis.setresp(version)
  version = tonumber(version)
  if version ~= 2 and version ~= 3 then refuse('RESP version must be 2 or 3.') end
  resp = version
end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then refuse('wrong number of arguments') end
  return sha1hex(... or '')
end

function redis.log(...)
  if select('#', ...) < 2 then refuse('redis.log() requires two arguments or more.') end
end

function redis.replicate_commands() return true end

function redis.set_repl(flags)
  if flags ~= redis.REPL_ALL then refuse('Invalid replication flags. Ebla replicates all writes: use REPL_ALL') end
end

setmetatable(_G, table.freeze({__index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end}))
table.freeze(getmetatable(''))

local function describe(why)
  local level = 2
  while (info(level, 's') or 'user_script') ~= 'user_script' do level = level + 1 end
  local line, text = info(level, 'l') or 0, tostring(plain(why))
  if type(why) == 'userdata' then text = 'user_script:' .. line .. ': ' .. text end
  if type(why) ~= 'table' then text = 'ERR ' .. text:gsub('attempt to modify', 'Attempt to modify') end
  return {text, line}
end

return function(script, call, random)
  host, resp = call, 2
  seed(random)
  local ok, result = xpcall(script, describe)
  return ok, result, resp
end
"#;

/// What Luau raises at its limit of memory.
const NO_MEMORY: &str = "not enough memory";

/// How a run has ended.
pub(super) enum Ending {
    /// With the protocol that the script has chosen.
    Returned(Value, Resp),
    /// An error and its line.
    Raised(String, u32),
    OutOfTime,
}

/// When the running script must end.
#[derive(Clone, Copy)]
enum Deadline {
    /// With the place of the stack at its start.
    At(Instant, usize),
    /// Every loop and call fails from now on, so `pcall` cannot continue.
    Passed,
    None,
}

pub(super) struct Interpreter {
    runner: Function,
    /// By SHA-1, with their code: two scripts can have the same SHA-1.
    compiled: RefCell<HashMap<String, (LuaString, Function)>>,
    deadline: Rc<Cell<Deadline>>,
    lua: Lua,
}

thread_local! {
    static OF_THREAD: RefCell<Option<Rc<Interpreter>>> = const { RefCell::new(None) };
}

impl Interpreter {
    pub(super) fn of_thread() -> Result<Rc<Self>> {
        let interpreter = OF_THREAD.take().map_or_else(|| Self::new().map(Rc::new), Ok)?;
        OF_THREAD.set(Some(Rc::clone(&interpreter)));
        Ok(interpreter)
    }

    fn new() -> Result<Self> {
        let lua =
            Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH | StdLib::DEBUG, LuaOptions::new())?;
        let globals = lua.globals();
        globals.set("bit", bit::library(&lua)?)?;
        globals.set("cjson", json::library(&lua)?)?;
        globals.set("cmsgpack", msgpack::library(&lua)?)?;
        globals.set("struct", structs::library(&lua)?)?;
        replace_random(&lua, &globals.get("math")?)?;
        let sha1hex = lua.create_function(|_, text: LuaString| Ok(sha1_hex(&text.as_bytes())))?;
        let runner = lua.load(PRELUDE).set_name("=redis").call(sha1hex)?;
        for (name, value) in globals.pairs::<String, Value>().collect::<Result<Vec<_>>>()? {
            if !GLOBALS.split(' ').any(|kept| kept == name) {
                globals.raw_set(name, Value::Nil)?;
            } else if let Some(library) = value.as_table().filter(|table| **table != globals) {
                library.set_readonly(true);
            }
        }
        let deadline = Rc::new(Cell::new(Deadline::None));
        let watched = Rc::clone(&deadline);
        lua.set_interrupt(move |_| match watched.get() {
            Deadline::At(_, base) if base.abs_diff(stack_place()) > SCRIPT_STACK_BYTES => {
                Err(Error::MemoryError(NO_MEMORY.to_owned()))
            }
            Deadline::At(end, _) if Instant::now() < end => Ok(VmState::Continue),
            Deadline::None => Ok(VmState::Continue),
            Deadline::At(..) | Deadline::Passed => Err(pass(&watched)),
        });
        lua.set_memory_limit(SCRIPT_MEMORY_MAX)?;
        Ok(Self { runner, compiled: RefCell::default(), deadline, lua })
    }

    pub(super) fn compiled(&self, sha: &str, code: &[u8]) -> Option<Function> {
        self.compiled
            .borrow()
            .get(sha)
            .filter(|(known, _)| *known.as_bytes() == *code)
            .map(|(_, function)| function.clone())
    }

    pub(super) fn compile(&self, sha: &str, code: &[u8]) -> Result<Function> {
        self.retire_if_large();
        let function = self
            .lua
            .load(bytecode(code)?)
            .set_name("@user_script")
            .set_mode(ChunkMode::Binary)
            .into_function()?;
        self.compiled.borrow_mut().insert(sha.to_owned(), (self.lua.create_string(code)?, function.clone()));
        Ok(function)
    }

    /// The thread's next script then gets a new interpreter.
    fn retire_if_large(&self) {
        if self.lua.used_memory() > INTERPRETER_BYTES_KEPT {
            OF_THREAD.take();
        }
    }

    /// The error that ends the running script.
    pub(super) fn abort(&self) -> Error {
        pass(&self.deadline)
    }

    /// `host` runs a command.
    pub(super) fn run(
        &self,
        script: &Function,
        (keys, argv): (Args<'_>, Args<'_>),
        deadline: Instant,
        mut host: impl FnMut(&Lua, Resp, MultiValue) -> Result<Value>,
    ) -> Result<Ending> {
        let resp = |version: u8| if version == 3 { Resp::Three } else { Resp::Two };
        let ran = self.lua.scope(|scope| {
            self.set_inputs([("KEYS", keys), ("ARGV", argv)])?;
            let host = scope.create_function_mut(|lua, (version, args)| host(lua, resp(version), args))?;
            self.deadline.set(Deadline::At(deadline, stack_place()));
            self.runner.call((script, host, crate::store::random_below(1 << 31)))
        });
        self.retire_if_large();
        if matches!(self.deadline.replace(Deadline::None), Deadline::Passed) {
            return Ok(Ending::OutOfTime);
        }
        let (text, line) = match ran? {
            (true, value, version) => return Ok(Ending::Returned(value, resp(version))),
            (false, Value::Table(error), _) => {
                (error.raw_get::<LuaString>(1)?.to_string_lossy(), error.raw_get(2)?)
            }
            // Even the handler of errors has failed.
            (false, ..) => (NO_MEMORY.to_owned(), 0),
        };
        if text.ends_with(NO_MEMORY) { Err(Error::MemoryError(text)) } else { Ok(Ending::Raised(text, line)) }
    }

    fn set_inputs(&self, inputs: [(&str, Args<'_>); 2]) -> Result<()> {
        let globals = self.lua.globals();
        globals.set_readonly(false);
        for (name, words) in inputs {
            globals.raw_set(
                name,
                super::values::sequence(&self.lua, words, |word| {
                    self.lua.create_string(word).map(Value::String)
                })?,
            )?;
        }
        globals.set_readonly(true);
        Ok(())
    }
}

/// The compiler recurses, so it gets a stack of its own.
fn bytecode(code: &[u8]) -> Result<Vec<u8>> {
    let compile = || match Compiler::new().compile(code) {
        Err(Error::SyntaxError { message, .. }) => Err(message),
        compiled => compiled.map_err(|error| error.to_string()),
    };
    let thread = std::thread::Builder::new().stack_size(COMPILER_STACK_BYTES);
    let compiled =
        std::thread::scope(|scope| thread.spawn_scoped(scope, compile).map(|thread| thread.join()))?;
    let malformed =
        |message| Error::SyntaxError { message: format!("user_script:{message}"), incomplete_input: false };
    compiled.map_err(|_| Error::runtime("the compiler has failed"))?.map_err(malformed)
}

/// Luau limits the number of nested native calls, but not their size.
fn stack_place() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(&local).addr()
}

fn pass(deadline: &Cell<Deadline>) -> Error {
    deadline.set(Deadline::Passed);
    Error::runtime("the script was stopped")
}

/// Redis's `math.random` is POSIX's `lrand48`, so a seed gives the same numbers everywhere.
fn replace_random(lua: &Lua, math: &Table) -> Result<()> {
    let state = Rc::new(Cell::new(0_u64));
    let seeded = Rc::clone(&state);
    let seed = move |_: &Lua, seed: f64| {
        seeded.set(u64::from(seed as i64 as u32) << 16 | 0x330e);
        Ok(())
    };
    let random = move |_: &Lua, (first, second): (Option<f64>, Option<f64>)| {
        state.update(|state| state.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48));
        let share = f64::from((state.get() >> 17) as i32 % i32::MAX) / f64::from(i32::MAX);
        let Some(first) = first else { return Ok(share) };
        let [least, most] = second.map_or([1.0, first], |second| [first, second]).map(f64::trunc);
        if least > most {
            Err(Error::runtime("interval is empty"))
        } else {
            Ok((share * (most - least + 1.0)).floor() + least)
        }
    };
    math.set("randomseed", lua.create_function(seed)?)?;
    math.set("random", lua.create_function(random)?)
}
