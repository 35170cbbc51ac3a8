//! GraphQL over typed tables, with the names and arguments of pg_graphql.
//!
//! An HTTP port passes each request to a worker, with its caller's token. The worker runs one SQL statement for each
//! collection or relation in the request, whatever the number of rows. A subscription's watch runs at the port, so it
//! outlives any worker.
//!
//! | File | What it holds |
//! |---|---|
//! | `front.rs`, `events.rs` | at the port: calls to a worker; the events of a subscription |
//! | `bookmark.rs`, `expiries.rs` | where a subscription continues with a new token; how other ports learn of that |
//! | `service.rs` | at the worker: the way of a request |
//! | `catalog.rs` | the cached model, and what a token sees of it |
//! | `model.rs`, `names.rs`, `scalar.rs` | tables as types; their names; the types of columns |
//! | `sdl.rs`, `base.graphql` | the schema |
//! | `document.rs`, `input.rs` | a validated request as a tree of fields; the values of arguments |
//! | `widening.rs` | filters of mutations that a missing value would widen |
//! | `statement.rs`, `order.rs` | filters as SQL; orders, cursors and node ids |
//! | `run.rs`, `connection.rs` | queries, rows and their relations; pages |
//! | `mutation.rs`, `subscription.rs` | the other two operations |
//! | `objects.rs` | the JSON of a response |
//! | `limits.rs` | every bound with its reason |

mod bookmark;
mod catalog;
mod connection;
mod document;
mod events;
mod expiries;
mod front;
mod input;
pub mod limits;
mod model;
mod mutation;
mod names;
mod objects;
mod order;
mod run;
mod scalar;
mod sdl;
mod service;
mod statement;
mod subscription;
mod widening;

mod wire {
    tonic::include_proto!("ebla.graphql.v1");
}

pub use bookmark::{Batch, Bookmark, Bookmarks};
pub use front::{Reply, Request, Via};
pub use service::add_service;

use ebla_client::{Error, Reason};

type Result<T, E = Error> = std::result::Result<T, E>;

fn bad_request(hint: impl Into<String>) -> Error {
    Error::new(Reason::BadRequest, hint)
}
