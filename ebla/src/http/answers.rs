//! Answers of handlers. JSON has the type that the route declares.

use super::trouble::Trouble;
use crate::operations::Returns;
use axum::Json;
use axum::response::{IntoResponse as _, Response};
use serde::Serialize;

/// What a handler gives.
pub type Answer = Result<Response, Trouble>;

/// The answer of a route that returns a `T`.
pub fn json<T: Serialize>(_: Returns<T>, answer: &T) -> Response {
    Json(answer).into_response()
}
