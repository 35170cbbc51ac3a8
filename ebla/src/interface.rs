//! The commands and routes as data. `tests/program/reference.rs` generates the reference from them.

pub use crate::cli::{GROUPS, command};
pub use crate::http::serves_apps;

use crate::operations::ROUTES;
use crate::operations::document::Document;

/// The document at `/v1/openapi.json`.
pub fn openapi() -> serde_json::Value {
    serde_json::json!(Document::new(&ROUTES))
}
