//! `ebla series`: points of measurements.
//!
//! | File | What it holds |
//! |---|---|
//! | `write.rs` | `ebla series write` |
//! | `query.rs` | `ebla series query` and `list`, the points of `ebla export` |

mod query;
mod write;

pub use query::export;

use super::{connect, of_shape};
use crate::cli::{Global, Series};
use std::process::ExitCode;

/// Runs one of the commands about series.
pub async fn run(global: &Global, command: Series) -> anyhow::Result<ExitCode> {
    let table = command.table().to_owned();
    let done = match command {
        Series::Write(args) => write::run(global, args).await,
        Series::Query(args) => query::run(global, args).await,
        Series::List(args) => query::list(global, args).await,
    };
    done.map(|()| ExitCode::SUCCESS).map_err(|error| of_shape(error, "series", &table))
}
