//! Scripts: their results against Redis, their limits, and their eviction.

use super::oracle::Redis;
use super::recording::Recording;
use super::world::World;
use crate::Request;
use crate::bug::{Bug, SEEDED};
use crate::limits::{EVALUATED_BYTES_MAX, LOADED_BYTES_MAX, PAGE_BYTES, SCRIPT_BYTES_MAX, SCRIPTS_MAX};
use crate::protocol::{Reply, Resp, packed, text};
use crate::script::cache::{self, Pool};
use crate::store::keys::{SCRIPTS, Slot};
use crate::store::{Context, Cx};
use crate::table::Settings;
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{RowEdit, Rows, Stop};
use ebla_lua::{Halt, Limits};
use mlua::{Function, Lua, LuaOptions, StdLib};
use std::ops::Range;
use std::time::{Duration, Instant};

fn eval(world: &mut World, script: &str) -> String {
    text(&world.send(Request::of(["eval", script, "0"]).unwrap())).into_owned()
}

#[test]
fn scripts_compute_what_the_oracle_computes() {
    let (mut recording, mut differences) = (Recording::open("scripts.txt"), String::new());
    let server = recording.is_live().then(Redis::start);
    let (mut redis, mut world) = (server.as_ref().map(Redis::connect), World::new(PAGE_BYTES));
    for resp in [Resp::Two, Resp::Three] {
        world.pipeline.resp = resp;
        if let Some(redis) = &mut redis {
            redis.send(format!("hello {}\n", resp as u8).as_bytes());
        }
        for script in include_str!("scripts.txt").lines().filter(|line| !line.starts_with("--")) {
            let words = ["eval", script, "0", "a", "2"];
            let own = world.send(Request::of(words).unwrap()).escape_ascii().to_string();
            let command = Reply::array(words).encode(Resp::Two);
            let theirs = redis.as_mut().map(|redis| redis.send(&command).escape_ascii().to_string());
            differences
                .extend(recording.compare(&format!("{resp:?}"), script, &own, theirs.as_deref()).err());
        }
    }
    assert!(differences.is_empty(), "{differences}");
    recording.finish();
}

/// Each case is one call that takes seconds or never ends. No instruction follows it, so it has to poll by itself.
#[test]
fn a_deadline_halts_every_long_call() {
    let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new()).unwrap();
    let inputs = "long = ('0'):rep(1e6) function spin() while true do end end \
                  function many(value, count) local t = {} for n = 1, count do t[n] = value end return t end";
    lua.load(inputs).exec().unwrap();
    for case in [
        "function() while true do pcall(spin) end end",
        "xpcall, spin, spin",
        "function() while true do coroutine.resume(coroutine.create(spin)) end end",
        "function() local function f() return f() end f() end",
        "string.find, long, '.-.-.-1'",
        "string.find, long, '^[' .. ('1'):rep(1e5) .. '0]*'",
        "string.match, long, '%b01'",
        "string.match, long, '(.*)%1x'",
        "string.gsub, long, '', ('%0'):rep(1e5)",
        "long:gmatch(('0'):rep(5e5) .. '1')",
        "table.insert, {}, -2^31 + 1, 1",
        "table.sort, many(('\\0'):rep(1e5), 1e4)",
        "math.max, unpack(many(long, 7000))",
        "loadstring, 'local a return a' .. (' and a'):rep(6e4)",
    ] {
        let (function, args): (Function, mlua::MultiValue) =
            lua.load(format!("return {case}")).call(()).unwrap();
        let deadline = Instant::now() + Duration::from_millis(5);
        let limits = Limits { deadline, memory_bytes: 1 << 30, stack_bytes: 1 << 19 };
        assert_eq!(limits.run(|| function.call::<()>(args).is_ok()), Err(Halt::Time), "{case}");
    }
}

/// If a collection threw, the deepest call would fail, and its caller would return a lesser depth.
#[test]
fn a_collection_throws_nothing_at_the_limit_of_nesting() {
    let lua = Lua::new_with(StdLib::NONE, LuaOptions::new()).unwrap();
    let code = "local garbage, model = ..., newproxy(true) getmetatable(model).__gc = type \
                local function descend(depth) \
                  local ok, deepest = pcall(descend, depth + 1) if ok then return deepest end \
                  for n = 1, garbage do newproxy(model) end return depth \
                end return descend(1)";
    let depth = |garbage: u32| lua.load(code).call::<u32>(garbage).unwrap();
    assert_eq!(depth(20_000), depth(0));
}

#[test]
fn a_script_cannot_catch_its_limits_or_leave_anything_behind() {
    let mut world = World::new(PAGE_BYTES);
    for script in [
        "local t = {} for n = 1, 1e9 do t[n] = n end",
        &format!("local s = ('x'):rep(1e6) return s{}", " .. s".repeat(99)),
        "string.find(('a'):rep(1e5), ('a?'):rep(1e5))",
        "local function f() string.gsub('a', 'a', f) end f()",
        "xpcall(error, string.gsub)",
    ] {
        let reply = eval(&mut world, &format!("redis.call('set', 'a', 1) pcall(function() {script} end)"));
        assert!(reply.contains("was undone"), "{script}: {reply}");
    }
    for (script, wanted) in [
        ("return redis.call('exists', 'a')", ":0"),
        ("return unpack({}, -2^31, 2^31 - 1)", "too many results"),
        ("error({})", "unknown error"),
        ("getmetatable('').__index = nil", "readonly"),
        ("collectgarbage('stop') return cjson.encode_number_precision(1)", ":1"),
        ("return cjson.encode(0.25)", "0.25"),
        ("return ('0'):rep(2e6):find(('0'):rep(1e6) .. '1', 1, true)", "$-1"),
        ("local s = ('x'):rep(2e6) for n = 1, 40 do s = s .. 'x' end return #s", ":2000040"),
    ] {
        let reply = eval(&mut world, script);
        assert!(reply.contains(wanted), "{script}: {reply}");
    }
}

/// Stores a script with a number in place of its SHA-1, which is slow to compute in a test.
struct Store {
    table: Settings,
    key: Bytes,
    script: (u64, usize, Pool),
}

impl RowEdit for Store {
    fn key(&self) -> &Bytes {
        &self.key
    }

    fn is_read(&self) -> bool {
        false
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        Vec::new()
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let (number, bytes, pool) = self.script;
        let cx: Cx = &mut Context::new(rows, self.table, Slot(0));
        assert!(cache::store(cx, &format!("{number:040}"), &vec![b' '; bytes], pool).unwrap());
        Ok(Bytes::new())
    }
}

fn store(world: &mut World, caller: u64, numbers: Range<u64>, (bytes, pool): (usize, Pool)) {
    world.store.caller = caller;
    for number in numbers {
        world.now_ms += 1;
        world.commit(&[Box::new(Store { table: world.table, key: SCRIPTS, script: (number, bytes, pool) })]);
    }
}

fn exists(world: &mut World, number: u64) -> bool {
    world.call(&format!("script exists {number:040}")).items() == [Reply::Integer(1)]
}

#[test]
fn a_token_that_floods_the_scripts_evicts_only_its_own() {
    for bug in [None, Some(Bug::ScriptsEvictedByAge)] {
        SEEDED.set(bug);
        let world = &mut World::new(PAGE_BYTES);
        // The flooder has stored scripts 0 and 1 first, and has loaded script 1. The other token uses 0, 2 and 3.
        store(world, 1, 0..2, (9, Pool::Evaluated));
        store(world, 1, 1..2, (9, Pool::Loaded));
        store(world, 2, 0..1, (9, Pool::Evaluated));
        store(world, 2, 2..3, (9, Pool::Evaluated));
        store(world, 2, 3..4, (9, Pool::Loaded));
        store(world, 1, 10..20, (SCRIPT_BYTES_MAX, Pool::Evaluated));
        assert!(exists(world, 1) && exists(world, 19) && !exists(world, 10));
        store(world, 1, 20..90, (SCRIPT_BYTES_MAX, Pool::Loaded));
        assert!(exists(world, 89) && !exists(world, 20));
        assert_eq!([0, 2, 3].map(|number| exists(world, number)), [bug.is_none(); 3]);
        let bytes: usize = world.store.rows.values().map(Bytes::len).sum();
        assert!(bytes as u64 <= LOADED_BYTES_MAX + EVALUATED_BYTES_MAX);
    }
    SEEDED.set(None);
}

#[test]
fn scripts_leave_a_table_in_memory_to_its_keys() {
    let world = &mut World::new(PAGE_BYTES);
    world.store.memory_limit_bytes = Some(8 << 20);
    store(world, 2, 0..1, (9, Pool::Loaded));
    store(world, 1, 10..30, (100_000, Pool::Loaded));
    store(world, 1, 30..50, (100_000, Pool::Evaluated));
    let long = format!("return 1{}", " ".repeat(140_000));
    assert_eq!(eval(world, &long), ":1\r\n");
    let reply = world.send(Request::of(["script", "load", long.as_str()]).unwrap());
    assert!(text(&reply).starts_with("$40"));
    assert!(exists(world, 10) && exists(world, 49) && !exists(world, 30));
    store(world, 1, 50..60, (SCRIPT_BYTES_MAX, Pool::Loaded));
    assert!(exists(world, 0) && exists(world, 59));
    assert!(world.store.rows.values().map(Bytes::len).sum::<usize>() <= 5 << 20);
}

#[test]
fn scripts_of_an_earlier_release_make_room() {
    let mut world = World::new(PAGE_BYTES);
    let scripts = (0..SCRIPTS_MAX).map(|number| (format!("\0s{number:040}").into(), Bytes::from("return 1")));
    world.store.rows.extend(scripts);
    world.store.rows.insert(SCRIPTS, packed::record(&[SCRIPTS_MAX, 8 * SCRIPTS_MAX], &[]).into());
    for number in 2..5 {
        let sha = world.call(&format!("script load 'return {number}'"));
        assert_eq!(world.call(&format!("evalsha {} 0", text(sha.bytes()))), Reply::Integer(number));
    }
    let scripts = world.store.rows.values().filter(|value| value.starts_with(b"return")).count() as u64;
    assert!(scripts < SCRIPTS_MAX);
    assert_eq!(packed::read_record(&world.store.rows[&SCRIPTS]).unwrap().0, [scripts, 8 * scripts]);
}
