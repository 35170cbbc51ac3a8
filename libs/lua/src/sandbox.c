/* The functions that the patches of build.rs call, and Lua itself in the same translation unit.
 *
 * A halt is permanent for its run. Every later poll throws again, so no pcall or coroutine can continue.
 * Nothing throws within the allocator or a rehash, because Rust calls them without a protected frame. */

#define _GNU_SOURCE
#define LUA_USE_POSIX
#define LUA_CORE
#define luaall_c

#include <stdint.h>
#include <stdio.h>
#include <time.h>

#include "lauxlib.h"
#include "ldebug.h"
#include "ldo.h"
#include "lgc.h"
#include "lopcodes.h"

/* The coarse clock takes a few nanoseconds to read. It lags, so no script halts early. */
#ifndef CLOCK_MONOTONIC_COARSE
#define CLOCK_MONOTONIC_COARSE CLOCK_MONOTONIC
#endif

enum {
    /* Steps of constant cost between two polls. */
    FUEL = 1024,
    /* What a lookup in a library counts. Colliding keys make it slow. */
    LOOKUP_COST = 32,
    /* Stack slots of a native function. Pseudo-indices begin at -10,000. */
    SLOTS_MAX = 9900,
    /* Arguments of a Rust function. They leave it some slots. */
    ARGUMENTS_MAX = 9000,
    /* Values that Rust holds at once. */
    REFERENCES_MAX = 1000000,
    /* Every table that outlives a script has fewer nodes. */
    SHARED_TABLE_NODES = 1024,
    /* Least growth between two full collections. */
    COLLECTION_GAP_BYTES = 1 << 20,
};

/* As `Halt` in lib.rs. */
enum { HALT_TIME = 1, HALT_MEMORY, HALT_ABORT };

/* The limits of this thread. All fields are zero between runs. */
static _Thread_local struct Run {
    ptrdiff_t fuel;
    int halt;
    uint64_t deadline_ns;
    size_t memory_max;
    size_t collect_at;
    uintptr_t stack_end;
} run;

static uint64_t clock_ns(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

void ebla_lua_begin(uint64_t time_ns, size_t memory_bytes, size_t stack_bytes) {
    run = (struct Run){
        .deadline_ns = clock_ns(CLOCK_MONOTONIC) + time_ns,
        .memory_max = memory_bytes,
        .collect_at = memory_bytes / 2,
        .stack_end = (uintptr_t)__builtin_frame_address(0) - stack_bytes,
    };
}

int ebla_lua_end(void) {
    int halt = run.halt;
    run = (struct Run){0};
    return halt;
}

void ebla_lua_halt(int why) {
    if (run.deadline_ns && !run.halt) run.halt = why;
    run.fuel = 0;
}

int ebla_lua_halted(void) {
    if (clock_ns(CLOCK_MONOTONIC_COARSE) > run.deadline_ns) ebla_lua_halt(HALT_TIME);
    return run.halt;
}

/* Throws if the run has halted. An error of memory calls no handler, and allocates nothing. */
__attribute__((noinline)) static void sandbox_poll(lua_State *L) {
    if ((uintptr_t)__builtin_frame_address(0) < run.stack_end) ebla_lua_halt(HALT_MEMORY);
    if (ebla_lua_halted()) luaD_throw(L, LUA_ERRMEM);
    run.fuel = FUEL;
}

/* Returns true, so that it fits into a condition. */
static inline int sandbox_spend(lua_State *L, ptrdiff_t steps) {
    if ((run.fuel -= steps) <= 0) sandbox_poll(L);
    return 1;
}

/* An instruction polls unless it takes constant time. Arithmetic polls where it converts a string. */
static inline int sandbox_cost(Instruction instruction) {
    static const char is_constant[NUM_OPCODES] = {
        [OP_MOVE] = 1, [OP_LOADK] = 1, [OP_LOADBOOL] = 1, [OP_LOADNIL] = 1, [OP_GETUPVAL] = 1, [OP_SETUPVAL] = 1,
        [OP_ADD] = 1,  [OP_SUB] = 1,   [OP_MUL] = 1,      [OP_DIV] = 1,     [OP_MOD] = 1,      [OP_NOT] = 1,
        [OP_JMP] = 1,  [OP_TEST] = 1,  [OP_TESTSET] = 1,  [OP_FORLOOP] = 1,
    };
    return is_constant[GET_OPCODE(instruction)] ? 1 : FUEL;
}

static void sandbox_poll_if_string(lua_State *L, int index) {
    if (lua_type(L, index) == LUA_TSTRING) sandbox_poll(L);
}

static void sandbox_rawgeti(lua_State *L, int table, int key) {
    sandbox_spend(L, LOOKUP_COST);
    lua_rawgeti(L, table, key);
}

/* Colliding keys make a rehash quadratic. A halted script loses the remaining entries of its table. */
static int sandbox_abandons_rehash(int nodes_left) {
    return nodes_left >= SHARED_TABLE_NODES && ebla_lua_halted();
}

static void sandbox_has_grown(global_State *g) {
    if (!run.memory_max || g->totalbytes <= run.collect_at) return;
    if (g->GCthreshold > g->totalbytes) g->GCthreshold = g->totalbytes;
    if (g->totalbytes > run.memory_max) ebla_lua_halt(HALT_MEMORY);
}

/* One `..` can join many long strings, so it is checked before it allocates. */
static void sandbox_reserve(lua_State *L, size_t bytes) {
    if (run.memory_max && isLua(L->ci) && G(L)->totalbytes + bytes > run.memory_max) {
        ebla_lua_halt(HALT_MEMORY);
        sandbox_poll(L);
    }
}

/* A collection calls finalizers. At the limit of nesting, such a call would throw through the frames of Rust. */
static int can_call_finalizer(lua_State *L) {
    return L->nCcalls + 1 < LUAI_MAXCCALLS && (L->ci < L->end_ci || 2 * L->size_ci <= LUAI_MAXCALLS);
}

/* Incremental steps fall behind large strings, so a full collection runs halfway to the limit.
 * None runs after a halt: the parser may still use a string that an abandoned rehash has dropped. */
static void sandbox_collect(lua_State *L) {
    if (run.halt || !can_call_finalizer(L)) return;
    if (!run.memory_max || G(L)->totalbytes <= run.collect_at) {
        luaC_step(L);
        return;
    }
    run.collect_at = run.memory_max;
    luaC_fullgc(L);
    size_t next = (G(L)->totalbytes + run.memory_max) / 2;
    if (next > G(L)->totalbytes + COLLECTION_GAP_BYTES) run.collect_at = next;
}

static Table *sandbox_writable(lua_State *L, Table *table) {
    if (table->is_frozen) luaG_runerror(L, "Attempt to modify a readonly table");
    return table;
}

/* Zero if the range has too many values. */
static int sandbox_unpacked_count(lua_State *L, int64_t first, int64_t last) {
    int64_t count = last - first + 1;
    return count + lua_gettop(L) > LUAI_MAXCSTACK ? 0 : count;
}

/* pcall returns the text of an error such as {err = 'text'}. */
static void sandbox_unwrap_error(lua_State *L) {
    if (!lua_istable(L, -1)) return;
    lua_getfield(L, -1, "err");
    if (lua_isstring(L, -1)) lua_remove(L, -2);
}

static int call_native(lua_State *L) {
    int count = lua_gettop(L);
    if (count > ARGUMENTS_MAX) return luaL_error(L, "too many arguments");
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    if (lua_pcall(L, count, LUA_MULTRET, 0) != 0) ebla_lua_halt(HALT_ABORT);
    sandbox_spend(L, 1);
    if (lua_toboolean(L, 1)) return lua_gettop(L) - 1;
    lua_settop(L, 2);
    return lua_isstring(L, 2) ? luaL_error(L, "%s", lua_tostring(L, 2)) : lua_error(L);
}

/* `primitives` in lib.rs describes the next three. */

int ebla_lua_native(lua_State *L) {
    lua_settop(L, 1);
    lua_pushcclosure(L, call_native, 1);
    return 1;
}

int ebla_lua_freeze(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    hvalue(L->base)->is_frozen = lua_toboolean(L, 2);
    return 0;
}

int ebla_lua_place(lua_State *L) {
    lua_Debug frame;
    if (!lua_getstack(L, luaL_checkint(L, 1), &frame)) return 0;
    lua_getinfo(L, "Sl", &frame);
    lua_pushstring(L, frame.source);
    lua_pushinteger(L, frame.currentline);
    return 2;
}

/* mlua refers to these libraries. They are not compiled. */
void luaL_openlibs(lua_State *L) {}
int luaopen_debug(lua_State *L) { return 0; }
int luaopen_io(lua_State *L) { return 0; }
int luaopen_os(lua_State *L) { return 0; }
int luaopen_package(lua_State *L) { return 0; }

#include "lapi.c"
#include "lcode.c"
#include "ldebug.c"
#include "ldo.c"
#include "ldump.c"
#include "lfunc.c"
#include "lgc.c"
#include "llex.c"
#include "lmem.c"
#include "lobject.c"
#include "lopcodes.c"
#include "lparser.c"
#include "lstate.c"
#include "lstring.c"
#include "ltable.c"
#include "ltm.c"
#include "lundump.c"
#include "lvm.c"
#include "lzio.c"
#include "lauxlib.c"
#include "lbaselib.c"
#include "lmathlib.c"
#include "lstrlib.c"
#include "ltablib.c"
