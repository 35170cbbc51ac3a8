//! The interpreter of a thread, and its compiled scripts.

use super::{bit, json, msgpack, sha1_hex, structs, values};
use crate::limits::{INTERPRETER_BYTES_KEPT, SCRIPT_MEMORY_MAX, SCRIPT_STACK_BYTES};
use crate::protocol::{Args, Resp};
use ebla_lua::{Halt, Limits, function};
use mlua::{Error, Function, Lua, LuaOptions, LuaString, MultiValue, Result, StdLib, Table, Value};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

/// The number of states of `math.random`.
const RANDOM_STATES: u64 = 1 << 48;

/// How a run has ended.
pub(super) enum Ending {
    /// With the protocol that the script has chosen.
    Returned(Value, Resp),
    /// An error, and its source and line.
    Raised(String, Option<String>),
}

pub(super) struct Interpreter {
    runner: Function,
    /// By SHA-1, with their code: two scripts can have the same SHA-1.
    compiled: RefCell<HashMap<String, (LuaString, Function)>>,
    json_options: Rc<Cell<json::Options>>,
    random_state: Rc<Cell<u64>>,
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
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
        let (globals, json_options, random_state) = (lua.globals(), Rc::default(), Rc::default());
        globals.set("bit", bit::library(&lua)?)?;
        globals.set("cjson", json::library(&lua, &json_options)?)?;
        globals.set("cmsgpack", msgpack::library(&lua)?)?;
        globals.set("struct", structs::library(&lua)?)?;
        replace_random(&lua, &globals.get("math")?, Rc::clone(&random_state))?;
        let sha1hex = function(&lua, |_, text: LuaString| Ok(sha1_hex(&text.as_bytes())))?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=redis");
        let runner = prelude.call((sha1hex, ebla_lua::primitives(&lua)?))?;
        Ok(Self { runner, compiled: RefCell::default(), json_options, random_state, lua })
    }

    /// Runs `work` within the limits of a script. If much memory remains, the next script gets a new interpreter.
    pub(super) fn limited<T>(
        &self,
        deadline: Instant,
        work: impl FnOnce() -> T,
    ) -> std::result::Result<T, Halt> {
        let limits = Limits { deadline, memory_bytes: SCRIPT_MEMORY_MAX, stack_bytes: SCRIPT_STACK_BYTES };
        let result = limits.run(work);
        if self.lua.used_memory() > INTERPRETER_BYTES_KEPT {
            OF_THREAD.take();
        }
        result
    }

    pub(super) fn compiled(&self, sha: &str, code: &[u8]) -> Option<Function> {
        self.compiled
            .borrow()
            .get(sha)
            .filter(|(known, _)| *known.as_bytes() == *code)
            .map(|(_, function)| function.clone())
    }

    pub(super) fn compile(&self, sha: &str, code: &[u8]) -> Result<Function> {
        let function = self.lua.load(code).set_name("@user_script").into_function()?;
        ebla_lua::poll()?;
        self.compiled.borrow_mut().insert(sha.to_owned(), (self.lua.create_string(code)?, function.clone()));
        Ok(function)
    }

    /// `host` runs a command. If it fails, the script halts.
    pub(super) fn run(
        &self,
        script: &Function,
        (keys, argv): (Args<'_>, Args<'_>),
        mut host: impl FnMut(&Lua, Resp, MultiValue) -> Result<Value>,
    ) -> Result<Ending> {
        let resp = |version: u8| if version == 3 { Resp::Three } else { Resp::Two };
        let list = |words: Args<'_>| {
            values::sequence(&self.lua, words, |word| self.lua.create_string(word).map(Value::String))
        };
        self.json_options.take();
        self.random_state.set(crate::store::random_below(RANDOM_STATES));
        let (is_ok, value, version): (bool, Value, u8) = self.lua.scope(|scope| {
            // mlua would build a traceback for an error.
            let host = scope.create_function_mut(|lua, (version, args)| {
                Ok(host(lua, resp(version), args).map_err(|_| Halt::Abort.raise()).ok())
            })?;
            self.runner.call((script, list(keys)?, list(argv)?, host))
        })?;
        if is_ok {
            return Ok(Ending::Returned(value, resp(version)));
        }
        let error: Table = self.lua.unpack(value)?;
        let part = |index: u8| error.raw_get(index).map(|text: LuaString| text.to_string_lossy());
        Ok(Ending::Raised(part(1)?, part(2).ok()))
    }
}

/// Redis's `math.random` is POSIX's `lrand48`, so a seed gives the same numbers everywhere.
fn replace_random(lua: &Lua, math: &Table, state: Rc<Cell<u64>>) -> Result<()> {
    let seeded = Rc::clone(&state);
    let seed = move |_: &Lua, seed: f64| {
        seeded.set(u64::from(seed as i64 as u32) << 16 | 0x330e);
        Ok(())
    };
    let random = move |_: &Lua, (first, second): (Option<f64>, Option<f64>)| {
        state.update(|state| state.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % RANDOM_STATES);
        let share = f64::from((state.get() >> 17) as i32 % i32::MAX) / f64::from(i32::MAX);
        let Some(first) = first else { return Ok(share) };
        let [least, most] =
            second.map_or([1.0, first], |second| [first, second]).map(|bound| bound as i64 as i32);
        if least > most {
            let argument = 1 + u8::from(second.is_some());
            Err(Error::runtime(format!("bad argument #{argument} to 'random' (interval is empty)")))
        } else {
            Ok((share * f64::from(most.wrapping_sub(least).wrapping_add(1))).floor() + f64::from(least))
        }
    };
    math.set("randomseed", function(lua, seed)?)?;
    math.set("random", function(lua, random)?)
}
