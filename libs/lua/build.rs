//! Patches Lua 5.1.5 from the crate `lua-src`, and compiles it with `src/sandbox.c`.
//!
//! A patch applies to every occurrence of its text. The build fails if there is none.

use Change::{After, Before, Replace};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

enum Change {
    Before(&'static str),
    After(&'static str),
    Replace(&'static str),
}

/// A file, a text in it, and the change.
type Patch = (&'static str, &'static str, Change);

const POLL: &str = " sandbox_poll(L); ";

/// Where Redis computes otherwise than plain Lua.
const AS_REDIS: &[Patch] = &[
    // The hash of a string covers all of its bytes. It decides the order of `pairs` and `cjson.encode`.
    ("lstring.c", "(l>>5)+1", Replace("1")),
    ("lbaselib.c", "LUA_MULTRET, 0);", After(" if (status != 0) sandbox_unwrap_error(L);")),
];

const SAFETY: &[Patch] = &[
    // Bytecode is not verified, so only text is loaded.
    ("ldo.c", "c == LUA_SIGNATURE[0]", Replace("0")),
    // CVE-2025-49844: the collector must not free the name of a chunk during parsing.
    ("lparser.c", "lexstate.buff = buff;", After(" setsvalue2s(L, L->top, luaS_new(L, name)); incr_top(L);")),
    ("lparser.c", "close_func(&lexstate);", After(" L->top--;")),
    // CVE-2025-46817: the length of the range of `unpack` must not overflow.
    ("lbaselib.c", "n = e - i + 1;", Replace("n = sandbox_unpacked_count(L, i, e);")),
    // `tostring` shows no address.
    ("lbaselib.c", "lua_topointer(L, 1)", Replace("(void *)((size_t)lua_topointer(L, 1) - (size_t)G(L))")),
    // The only light userdata is `cjson.null`. It prints as in Redis on Linux.
    ("lbaselib.c", "\"%s: %p\"", Before("lua_islightuserdata(L, 1) ? \"%s: (nil)\" : ")),
    // A script cannot stop or tune the collector, which later scripts share.
    ("lbaselib.c", "lua_gc(L, optsnum[o], ex)", Before("o < 2 ? 0 : o > 4 ? 200 : ")),
    // mlua needs some slots above the arguments of a call, and keeps its references on an idle stack.
    ("lapi.c", "LUAI_MAXCSTACK", Replace("(L->ci == L->base_ci ? REFERENCES_MAX : SLOTS_MAX)")),
];

const READ_ONLY_TABLES: &[Patch] = &[
    ("lobject.h", "lu_byte lsizenode;", Before("lu_byte is_frozen; ")),
    ("ltable.c", "t->metatable = NULL;", After(" t->is_frozen = 0;")),
    ("lvm.c", "luaH_set(L, h, key)", Replace("luaH_set(L, sandbox_writable(L, h), key)")),
    ("lapi.c", "luaH_set(L, hvalue(t)", Replace("luaH_set(L, sandbox_writable(L, hvalue(t))")),
    ("lapi.c", "luaH_setnum(L, hvalue(o)", Replace("luaH_setnum(L, sandbox_writable(L, hvalue(o))")),
    ("lapi.c", "hvalue(obj)->metatable = mt;", Before("sandbox_writable(L, hvalue(obj)); ")),
];

/// Between two polls, the work is at most linear in the memory of the script.
const TIME: &[Patch] = &[
    ("lvm.c", "ra = RA(i);\n    lua_assert(base ==", Before("sandbox_spend(L, sandbox_cost(i)); ")),
    ("lvm.c", "TValue tempb, tempc;", After(POLL)),
    ("lvm.c", "ptrdiff_t result = savestack(L, res);", After(POLL)),
    ("llex.c", "void luaX_next (LexState *ls) {", After(" sandbox_poll(ls->L);")),
    ("ldebug.c", "void luaG_errormsg (lua_State *L) {", After(POLL)),
    ("ltable.c", "Node *old = nold+i;", After(" if (sandbox_abandons_rehash(i)) break;")),
    ("lauxlib.c", "lua_Number d = lua_tonumber(L, narg);", After(" sandbox_poll_if_string(L, narg);")),
    ("lauxlib.c", "lua_Integer d = lua_tointeger(L, narg);", After(" sandbox_poll_if_string(L, narg);")),
    ("lauxlib.c", "void adjuststack (luaL_Buffer *B) {", After(" sandbox_poll(B->L);")),
    ("lbaselib.c", "lua_rawgeti(", Replace("sandbox_rawgeti(")),
    ("ltablib.c", "lua_rawgeti(", Replace("sandbox_rawgeti(")),
    ("ltablib.c", "while (lua_next(L, 1)) {", After(POLL)),
    ("ltablib.c", "for (i=1; i <= n; i++) {", After(POLL)),
    ("ltablib.c", "sort_comp (lua_State *L, int a, int b) {", After(POLL)),
    ("lstrlib.c", "n-- > 0", Before("l > 0 && ")),
    ("lstrlib.c", "= lmemfind(", Replace("= memmem(")),
    ("lstrlib.c", "  init:", After(" sandbox_spend(ms->L, 1);")),
    ("lstrlib.c", "singlematch(uchar(", Before("sandbox_spend(ms->L, ep - p) && ")),
    ("lstrlib.c", "ep = classend(ms, p);", After(" sandbox_spend(ms->L, ep - p);")),
    ("lstrlib.c", "while (++s < ms->src_end) {", After(" sandbox_spend(ms->L, 1);")),
    ("lstrlib.c", "ms->capture[l].len;", After(" sandbox_poll(ms->L);")),
    ("lstrlib.c", "if (i >= ms->level) {", Before("sandbox_poll(ms->L); ")),
    ("lstrlib.c", "switch (lua_type(L, 3)) {", Before(POLL)),
];

const MEMORY: &[Patch] = &[
    ("lmem.c", "- osize) + nsize;", After(" if (nsize > osize) sandbox_has_grown(g);")),
    ("lvm.c", "buffer = luaZ_openspace(", Before("sandbox_reserve(L, tl); ")),
    ("lgc.h", "luaC_step(L); }", Replace("sandbox_collect(L); }")),
];

/// `lua-src` does not tell where its sources are. A child process runs its build with `echo` as the compiler, which
/// prints their paths whatever compiler and flags the user has chosen. That build then fails for lack of objects.
fn find_sources() -> Result<PathBuf, Box<dyn Error>> {
    let child = Command::new(env::current_exe()?)
        .arg("list-sources")
        // This variable takes precedence over all other forms of `CC`.
        .env(format!("CC_{}", env::var("TARGET")?), "echo")
        .env_remove("RUSTC_WRAPPER")
        .output()?;
    let commands = String::from_utf8_lossy(&child.stdout);
    let folder = commands.lines().find_map(|line| line.rsplit_once(" -c ")?.1.strip_suffix("lapi.c"));
    Ok(PathBuf::from(folder.ok_or_else(|| format!("cannot find the sources of lua-src: {child:?}"))?))
}

fn apply(folder: &Path, (file, old, change): &Patch) -> Result<(), Box<dyn Error>> {
    let text = fs::read_to_string(folder.join(file))?;
    if !text.contains(old) {
        return Err(format!("{file} of Lua lacks `{old}`: update the patch").into());
    }
    let new = match change {
        Before(added) => format!("{added}{old}"),
        After(added) => format!("{old}{added}"),
        Replace(new) => (*new).to_owned(),
    };
    Ok(fs::write(folder.join(file), text.replace(old, &new))?)
}

fn main() -> Result<(), Box<dyn Error>> {
    if env::args().len() > 1 {
        return lua_src::Build::new().try_build(lua_src::Lua51).map(drop);
    }
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let patched = out.join("patched");
    fs::create_dir_all(&patched)?;
    for entry in fs::read_dir(find_sources()?)? {
        let entry = entry?;
        fs::write(patched.join(entry.file_name()), fs::read(entry.path())?)?;
    }
    for patch in [AS_REDIS, SAFETY, READ_ONLY_TABLES, TIME, MEMORY].into_iter().flatten() {
        apply(&patched, patch)?;
    }
    println!("cargo:rerun-if-changed=src/sandbox.c");
    cc::Build::new()
        .file("src/sandbox.c")
        .include(patched)
        .opt_level(if env::var("PROFILE")? == "release" { 2 } else { 1 })
        // Lua's range checks expect signed integers to wrap.
        .flag("-fwrapv")
        // `%` gives the same result on every processor.
        .flag("-ffp-contract=off")
        .warnings(false)
        .link_lib_modifier("+whole-archive")
        .try_compile("ebla_lua")?;
    Ok(())
}
