//! `Ebla-Request-Id`: refuses a write that arrives twice.
//!
//! A browser sends a request again, without telling its page, if a reused connection breaks before the answer. The
//! second one would add twice, or be refused because of the first. Unlike `Idempotency-Key` this works on every
//! route, but only this process knows the id, and it keeps no answer.

use super::limits::REQUEST_IDS_MAX;
use axum::http::HeaderMap;
use ebla_client::{Error, Reason};
use ring::digest::{SHA256, digest};
use std::collections::{HashSet, VecDeque};
use std::sync::{Mutex, PoisonError};

/// The hashes of the latest ids.
#[derive(Default)]
pub struct RequestIds(Mutex<Known>);

#[derive(Default)]
struct Known {
    hashes: HashSet<Hash>,
    /// The same hashes, oldest first.
    order: VecDeque<Hash>,
}

type Hash = [u8; 32];

impl RequestIds {
    /// Remembers the id of a request, if it has one.
    ///
    /// # Errors
    /// An indefinite one if the id is known.
    pub fn claim(&self, headers: &HeaderMap) -> Result<(), Error> {
        let Some(id) = headers.get("ebla-request-id") else { return Ok(()) };
        let hash: Hash = digest(&SHA256, id.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes");
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !known.hashes.insert(hash) {
            let hint =
                "this request has arrived before, and may have taken effect: check that before you retry";
            return Err(Error::new(Reason::Conflict, hint).indefinite());
        }
        known.order.push_back(hash);
        if known.order.len() > REQUEST_IDS_MAX
            && let Some(oldest) = known.order.pop_front()
        {
            known.hashes.remove(&oldest);
        }
        Ok(())
    }
}
