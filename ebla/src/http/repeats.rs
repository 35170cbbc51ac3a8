//! `Ebla-Request-Id`: refuses a write that arrives twice.
//!
//! A browser sends a request again, without telling its page, if a reused connection breaks before the answer. The
//! second one would add twice, or be refused because of the first. Unlike `Idempotency-Key` this works on every
//! route, but only this process knows the id, and it keeps no answer.

use super::limits::REQUEST_IDS_MAX;
use axum::http::HeaderMap;
use ebla_client::{Error, Reason};
use ring::digest::{Digest, SHA256, digest};
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// The hashes of the latest ids, oldest first.
#[derive(Default)]
pub struct RequestIds(Mutex<VecDeque<Digest>>);

impl RequestIds {
    /// Remembers the id of a request, if it has one.
    ///
    /// # Errors
    /// An indefinite one if the id is known.
    pub fn claim(&self, headers: &HeaderMap) -> Result<(), Error> {
        let Some(id) = headers.get("ebla-request-id") else { return Ok(()) };
        let id = digest(&SHA256, id.as_bytes());
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.iter().any(|other| other.as_ref() == id.as_ref()) {
            let hint =
                "this request has arrived before, and may have taken effect: check that before you retry";
            return Err(Error::new(Reason::Conflict, hint).indefinite());
        }
        if known.len() == REQUEST_IDS_MAX {
            known.pop_front();
        }
        known.push_back(id);
        Ok(())
    }
}
