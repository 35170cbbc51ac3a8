//! The receipt: the only state that the cluster keeps of a replica.

use serde::{Deserialize, Serialize};

/// Stands between the prefix and the id. Tables with row groups hide such keys.
const INFIX: &[u8] = b"\xffreplica";

/// The first byte of a stored receipt. JSON follows.
const FORMAT: u8 = 1;

/// Names a replica's receipt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Id(#[serde(with = "hex")] pub [u8; 16]);

impl Id {
    /// The key of the receipt.
    #[must_use]
    pub fn key(&self, prefix: &[u8]) -> Vec<u8> {
        [prefix, INFIX, &self.0].concat()
    }
}

pub(super) fn is_reserved(key: &[u8]) -> bool {
    key.split_last_chunk::<16>().is_some_and(|(head, _)| head.ends_with(INFIX))
}

/// The last write that the table has handled, and the refusals that the replica may not know yet.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Receipt {
    pub number: u64,
    pub name: String,
    pub refused: Vec<Refusal>,
    /// The last refusal that left the list. A copy of the replica may still have that write pending.
    #[serde(default)]
    pub pruned: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Refusal {
    pub number: u64,
    pub reason: String,
    pub message: String,
}

impl Receipt {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        serde_json::to_writer(&mut bytes, self).expect("a receipt is JSON");
        bytes
    }

    /// None for bytes that [`Self::encode`] does not give, because no condition would match them.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes.get(1..)?).ok().filter(|receipt: &Self| receipt.encode() == bytes)
    }
}
