//! Bounds of a pattern, each with its reason.

/// Greatest count of a repetition, and greatest product of nested counts: RE2's own limit.
pub const REPEAT_MAX: u32 = 1_000;

/// Deepest nesting of groups and operators, as in Go. The compiler of the automaton is recursive.
pub const DEPTH_MAX: usize = 1_000;

/// Deepest nesting that compiles on the caller's stack. Without optimization, each level takes several kilobytes.
pub const SHALLOW_DEPTH_MAX: usize = 64;

/// Stack of the thread that compiles a deeper pattern.
pub const DEEP_STACK_BYTES: usize = 32 << 20;

/// Memory for a compiled pattern unless the caller says otherwise: RE2's default.
pub const MEMORY_BYTES_DEFAULT: usize = 8 << 20;

/// The cache that speeds up matching may take this fraction of the memory in addition.
pub const CACHE_PART: usize = 8;

/// Bytes that the parser counts for a node of the syntax tree. It stops early if the nodes alone exceed the
/// memory of the pattern.
pub const NODE_BYTES: usize = 64;

/// Bytes of input that known transitions pass in one step of work, which is about 50 ns.
pub const INPUT_BYTES_PER_STEP: usize = 16;

/// Bytes of a state that are computed in that time.
pub const STATE_BYTES_PER_STEP: usize = 4;
