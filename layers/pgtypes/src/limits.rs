//! Every bound of this crate, with its reason.

/// Rows of a moving frame up to which floats are added in order, as PostgreSQL does. That takes this many steps for
/// each row. A wider frame adds partial sums, so the last digits can differ.
pub const FLOAT_FRAME_ROWS_MAX: usize = 256;

/// Bytes of an aggregate's result for one frame. What exceeds it counts as one value for the whole partition,
/// because the results of `array_agg` can be quadratic in the partition.
pub const FRAME_RESULT_BYTES: usize = 1 << 10;

/// Bytes of a computed value. Functions such as `repeat` allocate as much as an argument says.
pub const VALUE_BYTES_MAX: usize = 64 << 20;

/// Dimensions of an array literal, as in PostgreSQL. Its reader is recursive.
pub const ARRAY_DIMENSIONS_MAX: usize = 6;

/// Levels of `json`. PostgreSQL's stack ends at about this depth, and clients parse recursively too.
pub const JSON_DEPTH_MAX: usize = 16_000;

/// Levels of `jsonb`. Its functions are recursive, and run on the small stacks of leaders.
pub const JSONB_DEPTH_MAX: usize = 500;

/// Tokens of a `jsonpath`. Its evaluation recurses for each step and operator.
pub const JSON_PATH_TOKENS_MAX: usize = 500;

/// Nested parentheses, subscripts and signs in a `jsonpath`. Its parser recurses into them.
pub const JSON_PATH_DEPTH_MAX: usize = 32;

/// Parsed paths that a thread keeps. Few statements use more, and the cache is searched in order.
pub const JSON_PATH_CACHE_ENTRIES: usize = 32;

/// Bytes of the source and the numbers of a cached path. No statement is charged for the cache.
pub const JSON_PATH_CACHED_BYTES_MAX: usize = 4 << 10;

/// Size of a regular expression: its bytes plus its nodes, with repetitions written out. Each takes about 50 bytes.
/// The expressions that a thread caches share the same bound.
pub const REGEX_SIZE_MAX: usize = 250_000;

/// Nested parentheses in a regular expression. Parsing and matching recurse into them.
pub const REGEX_DEPTH_MAX: usize = 64;

/// Compiled regular expressions that a thread keeps. Few statements use more, and the cache is searched in order.
pub const REGEX_CACHE_ENTRIES: usize = 32;

/// Bytes of each automaton that `regex-automata` builds for a cached expression. A larger one runs on our own NFA.
pub const REGEX_PREFILTER_BYTES: usize = 128 << 10;

/// To compile a state takes about as long as to match it against so many bytes.
pub const REGEX_COMPILE_STEPS: usize = 1_000;

/// Bytes of text times states, up to which `regex-automata` searches. It cannot be interrupted.
pub const REGEX_PREFILTER_STEPS: usize = 4_000_000;

/// Bytes of a `name`, as in PostgreSQL. A longer one is truncated.
pub const NAME_BYTES_MAX: usize = 63;
