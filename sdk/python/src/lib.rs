//! The native half of the Python package. Its functions give a call or a stream, which Python runs in a thread or in
//! an event loop. Results are plain tuples; `python/ebla` gives them their types.
//!
//! No thread of the runtime takes the GIL. So none can block an interpreter that exits or forks.
//!
//! | File | What it holds |
//! |---|---|
//! | `process.rs` | the runtime of this process, and values that a forked child must not touch |
//! | `call.rs`, `stream.rs`, `wakeups.rs` | a future; a stream; how they wake an event loop |
//! | `connection.rs` | a client for each process |
//! | `rows.rs`, `transactions.rs`, `watches.rs`, `rooms.rs`, `logs.rs`, `files.rs`, `queries.rs` | the calls |
//! | `leases.rs`, `holds.rs`, `tenants.rs` | leases and locks; snapshots and named watches; usage and quotas |
//! | `values.rs`, `tuples.rs` | rows as Python gets them; keys made of several values |
//! | `gaps.rs` | which messages of rooms report a gap |

mod call;
mod connection;
mod files;
mod gaps;
mod holds;
mod leases;
mod logs;
mod process;
mod queries;
mod rooms;
mod rows;
mod stream;
mod tenants;
mod transactions;
mod tuples;
mod values;
mod wakeups;
mod watches;

use ebla_client::{Error, Reason};

type Result<T, E = Error> = std::result::Result<T, E>;

fn bad_request(hint: impl ToString) -> Error {
    Error::new(Reason::BadRequest, hint.to_string())
}

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        call::Call,
        connection::Connection,
        files::{delete_file, describe_file, get_file, list_files, put_file, read_file},
        holds::{drop_hold, holds, snapshot},
        leases::{Holder, acquire_lock, lease},
        logs::{Receipt, append, consume, read_log},
        queries::{search, sql},
        rooms::{Subscriber, members, publish, request, subscribe, who},
        rows::{create_table, get, get_from_copy, get_many, outcome, revert, scan, write},
        stream::Stream,
        tenants::{quotas, set_quota, usage},
        transactions::{Run, transact},
        tuples::{pack, unpack},
        wakeups::Wakeups,
        watches::watch,
    };
}
