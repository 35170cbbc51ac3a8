//! PostgreSQL's types, casts, operators and functions, value by value. The crate knows no plan, table or Arrow array.
//!
//! Each function gives the value or SQLSTATE of PostgreSQL 15, or refuses with 0A000 or 54000.
//!
//! | Type | Its [`Datum`] |
//! |---|---|
//! | integers, OIDs | `Integer` |
//! | `real`, `double` | `Double`. A `real` is exact in 32 bits |
//! | `Decimal` | `Decimal`. It is a `numeric` whose values all have one scale, and passes for one as an argument |
//! | `Numeric` | `Text`, as PostgreSQL prints it |
//! | strings, enums, `uuid`, `Unknown` | `Text`. A UUID has lower case and hyphens |
//! | `json`, `jsonb` | `Text`, any valid JSON. Each function normalizes the `jsonb` that it reads |
//! | dates, timestamps | `Date`, `Timestamp`. The smallest and the largest number are the infinities |
//! | arrays, records, structs | `List` |
//!
//! | File | What it holds |
//! |---|---|
//! | `types.rs` | names, OIDs and categories of types |
//! | `values.rs` | input, output and sort key of a value of any type |
//! | `casts.rs` | which casts exist, and the common type of several values |
//! | `list.rs`, `signature.rs` | the list of functions and operators; the text that declares one |
//! | `resolve.rs` | chooses among the overloads of a name |
//! | `call.rs`, `context.rs` | the arguments of a call; what it knows of its session |
//! | `comparisons.rs`, `aggregates/` | the comparison operators; aggregate and window functions |
//! | `numbers/`, `time/`, `strings/`, `json/`, `containers/`, `objects/` | one family of types each, with its functions |
//! | `constructs.rs` | subscripts, `ANY`, `GREATEST` and other syntax that is no listed function |
//! | `enums.rs` | enumerated types |
//! | `session.rs` | the functions that read or change the session |
//! | `effects.rs` | sequences, advisory locks and other functions that act outside of their statement |
//! | `error.rs`, `limits.rs` | errors; every bound with its reason |

pub mod aggregates;
mod call;
mod casts;
mod comparisons;
pub mod constructs;
pub mod containers;
mod context;
pub mod effects;
pub mod enums;
mod error;
pub mod json;
pub mod limits;
mod list;
pub mod numbers;
pub mod objects;
mod resolve;
pub mod session;
mod signature;
pub mod strings;
pub mod time;
pub mod types;
mod values;

pub use call::Call;
pub use casts::{Coercion, assign, cast, coercion, common_type, declared_coercion, modify};
pub use context::{Context, Interrupt, Style, Supervisor, depends_on_style};
use ebla_schema::Datum;
pub use error::{Error, Result};
pub use list::{Body, Function, Rows, SettingUse, Volatility, functions, overloads};
pub use resolve::{Argument, Resolved, resolve};
pub use signature::{Parameter, Pattern, Signature};
pub use values::{compare, has_forms, input, is_ordered, output, sort_key};

/// A value that borrows nothing.
pub type Value = Datum<'static>;
