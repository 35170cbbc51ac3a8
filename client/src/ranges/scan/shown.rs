//! Keeps a scan of a `crdt` table from showing a part of a batch.
//!
//! Such a scan has no timestamp. A server reads each tablet from a snapshot, which a split, a failover or a long pause
//! ends. The scan then begins again, and compares the first rows with those that it has shown. If they are the same,
//! its caller cannot tell the new scan from the old one. Otherwise it fails with `CONFLICT`.

use crate::calls::{Row, Value};
use crate::error::Error;
use ebla_proto::error::Reason;
use futures::{Stream, TryStreamExt as _};
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::str::FromStr;

/// The rows that a scan has shown: their number, and a digest of their keys and versions.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Shown {
    count: u64,
    digest: u64,
}

impl Shown {
    /// Adds the next row.
    pub fn add(&mut self, row: &Row) {
        let mut hash = DefaultHasher::new();
        (self.digest, &row.key[..], row.ts.0).hash(&mut hash);
        match &row.value {
            Value::Bytes(bytes) => bytes.len().hash(&mut hash),
            Value::Counter(sum) => sum.hash(&mut hash),
        }
        *self = Self { count: self.count + 1, digest: hash.finish() };
    }

    /// The number of rows.
    #[must_use]
    pub fn count(self) -> u64 {
        self.count
    }

    /// Moves a new scan of the same range past these rows.
    ///
    /// # Errors
    /// `CONFLICT` if it begins with other rows, and those of the scan.
    pub async fn skip(
        self,
        rows: &mut (impl Stream<Item = Result<Row, Error>> + Unpin),
    ) -> Result<(), Error> {
        let mut again = Self::default();
        while again.count < self.count {
            again.add(&rows.try_next().await?.ok_or_else(Self::changed)?);
        }
        if again == self { Ok(()) } else { Err(Self::changed()) }
    }

    /// The error of a scan that cannot continue.
    #[must_use]
    pub fn changed() -> Error {
        let hint = "the scan of a crdt table has no snapshot to continue from, and its rows may have changed: discard \
                    them, and scan again, or at a timestamp";
        Error::new(Reason::Conflict, hint)
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}", self.count, self.digest)
    }
}

impl FromStr for Shown {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |(count, digest): (&str, &str)| {
            Some(Self { count: count.parse().ok()?, digest: u64::from_str_radix(digest, 16).ok()? })
        };
        text.split_once('-').and_then(parse).ok_or_else(|| "give it as the page before has".to_owned())
    }
}
