//! Redis's protocol, and how Redis reads and writes values.
//!
//! | File | What it holds |
//! |---|---|
//! | `parser.rs` | commands from the bytes of a client |
//! | `reply.rs` | replies in RESP2 and RESP3 |
//! | `arguments.rs` | options and integers, with Redis's errors |
//! | `double.rs`, `long_double.rs` | scores; the arithmetic of `INCRBYFLOAT` |
//! | `glob.rs` | patterns |
//! | `packed.rs` | lists of byte strings, for edits and rows |

mod arguments;
pub(crate) mod double;
mod glob;
pub(crate) mod long_double;
pub(crate) mod packed;
mod parser;
mod reply;

pub use arguments::{Args, Options, integer, is, text};
pub(crate) use arguments::{at_least, positive, within};
pub use glob::matches;
pub use parser::Parser;
pub use reply::{Refusal, Reply, Resp, err};
