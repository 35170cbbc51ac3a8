//! The one binary of Ebla: a whole cluster in one process, each role as a process of its own, and the
//! commands that talk to a cluster. `main.rs` runs it as `ebla`, `chaos.rs` as `ebla-chaos`, whose
//! servers fail where they are told to.
//!
//! Data goes to stdout, everything else to stderr; the exit code says how it ended
//! (`exit.rs`).
//!
//! | File | What it holds |
//! |---|---|
//! | `cli.rs`, `cli/` | commands and flags |
//! | `parse.rs` | arguments to values |
//! | `interface.rs` | commands and routes as data, for the generated reference |
//! | `cmd/` | a file for each command |
//! | `roles/`, `signals.rs` | the commands that run servers; the signals that stop them |
//! | `operations/` | arguments, route, call and answer of each operation; `cmd/` and `http/` build on it |
//! | `load/`, `feed/` | files of rows; watches of logs and series. `cmd/` and `http/` share them |
//! | `transfer/`, `module/` | files between the local disk and a bucket; folders with tables, files and rows |
//! | `credential.rs` | the secret that this process shows to servers |
//! | `s3_keys.rs` | the secrets of tokens for the S3 port |
//! | `again.rs` | a process that starts itself again |
//! | `output.rs`, `exit.rs` | tables and JSON; errors as messages and exit codes |
//! | `hints.rs` | connection flags for the commands that messages suggest |
//! | `http/`, `logging.rs` | the HTTP server; logs |
//! | `stderr.rs` | a stderr that never blocks a server |
//! | `terminal.rs` | keeps stored text from acting on a terminal |
//! | `allocator.rs`, `small_objects.rs` | bounds of the free memory that a server keeps; the allocator of small objects |
//! | `fast_crc.rs` | a faster checksum for RocksDB |
//! | `no_wait.rs` | system calls of RocksDB that fail instead of waiting for the disk |

mod again;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod allocator;
mod cli;
mod cmd;
mod credential;
mod exit;
#[cfg(all(wraps_file_calls, not(test)))]
mod fast_crc;
mod feed;
mod hints;
mod http;
pub mod interface;
mod load;
mod logging;
mod module;
#[cfg(all(wraps_file_calls, not(test)))]
mod no_wait;
mod operations;
mod output;
mod parse;
mod points;
mod roles;
mod s3_keys;
mod signals;
mod small_objects;
mod stderr;
mod terminal;
mod transfer;

use anyhow::Context as _;
use ebla_tabletserver::machine;
use std::process::ExitCode;
use std::time::Duration;

/// Longest wait for tasks of a server that has stopped.
const CLOSE_WITHIN: Duration = Duration::from_secs(5);

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    let cli = match cli::parse(std::env::args_os().collect()) {
        Ok(cli) => cli,
        Err(error) => return exit::report_usage(&error),
    };
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if cli.command.is_server() {
        allocator::bound_free_memory();
    }
    let (format, restarts_max) = (cli.global.output, cli.command.restarts_max());
    if cli.command.is_server() {
        // What a server writes is private also in a directory that it may not make so.
        rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
        stderr::start_queue();
    } else {
        hints::start(cli.global.connection_flags());
    }
    logging::start(&cli);
    let code = match run(cli) {
        Ok(code) => code,
        Err(error) => {
            again::start_again(&error, restarts_max);
            exit::report(&error, format)
        }
    };
    stderr::drain();
    code
}

fn run(cli: cli::Cli) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let is_server = cli.command.is_server();
    if is_server {
        if ebla_failpoints::IS_ENABLED {
            arm_failpoints()?;
        }
        machine::raise_file_limit();
        ebla_inspect::begin(cli::VERSION);
        ebla_inspect::metrics::collect().context("cannot collect metrics")?;
        runtime.spawn(ebla_inspect::metrics::keep());
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        runtime.spawn(allocator::trim_periodically());
    }
    let code = runtime.block_on(cmd::run(cli));
    if is_server {
        // The stores must be closed before the process unwinds under their threads.
        runtime.shutdown_timeout(CLOSE_WITHIN);
    } else {
        // What still runs belongs to commands that ended; a read of stdin could wait for ever.
        runtime.shutdown_background();
    }
    code
}

/// Says loudly what this build is, and arms what the environment asks for.
fn arm_failpoints() -> anyhow::Result<()> {
    let armed = ebla_failpoints::arm_from_environment();
    let armed = armed.map_err(|error| exit::Failure::usage(error.to_string()))?;
    tracing::warn!(
        ?armed,
        "THIS IS A CHAOS BUILD: it crashes, fails and waits on command; do not use it with real data"
    );
    Ok(())
}
