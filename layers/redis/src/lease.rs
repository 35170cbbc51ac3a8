//! A hub's side of its lease on patterns. `store/patterns.rs` has the leader's.

use crate::edit::Request;
use crate::protocol::{Refusal, Reply, packed};
use bytes::Bytes;
use sha2::{Digest as _, Sha256};

/// Keeps the patterns of one token at one port in their table. A renewal without an answer may be repeated.
#[derive(Debug)]
pub struct PatternLease {
    token: u64,
    hub: u64,
    version: u64,
    /// The last version that the leader has accepted; 0 for none.
    confirmed: u64,
}

/// How a renewal has ended.
#[derive(PartialEq, Eq, Debug)]
pub enum Renewal {
    /// The leader matches the patterns, and has matched the former ones until now.
    Held,
    /// The table has lost the former patterns, so their subscribers may have missed messages. The next renewal starts anew.
    Lapsed,
}

impl PatternLease {
    /// A lease without patterns.
    #[must_use]
    pub fn new(token: &str, random: u64) -> Self {
        let token = Sha256::digest(token.as_bytes())
            .iter()
            .take(8)
            .fold(0_u64, |id, byte| (id << 8) | u64::from(*byte));
        Self { token, hub: random.max(1), version: 0, confirmed: 0 }
    }

    /// The request that replaces its patterns.
    ///
    /// # Errors
    /// If it is too long.
    pub fn renew(&mut self, patterns: &[Bytes]) -> Result<Request, Refusal> {
        self.version += 1;
        let head = packed::record(&[self.token, self.hub, self.version, self.confirmed], &[]);
        Request::of([Bytes::from("patterns"), Bytes::from(head)].iter().chain(patterns))
    }

    /// Takes the reply to the last request.
    ///
    /// # Errors
    /// The leader's refusal. The former patterns stay.
    pub fn take(&mut self, reply: Reply) -> Result<Renewal, Refusal> {
        let renewal = match reply {
            Reply::Error(refusal) => return Err(refusal),
            Reply::Integer(1) => Renewal::Held,
            _ => Renewal::Lapsed,
        };
        self.confirmed = if renewal == Renewal::Held { self.version } else { 0 };
        Ok(renewal)
    }
}
