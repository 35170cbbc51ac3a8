//! Counts the imported keys that a table no longer has. A full cache accepts a write, and evicts another key.

use crate::limits::{IMPORT_BATCH, IMPORT_CLOCK_OFFSET_MS};
use crate::table::RedisTable;
use bytes::Bytes;
use ebla_client::Error;
use ebla_proto::clock::wall_ms;
use ebla_redis::Request;
use ebla_redis::protocol::text;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};

#[derive(Default)]
pub(super) struct Census {
    hasher: RandomState,
    /// When each written key expires, by its database and the hash of its name.
    expiries_ms: BTreeMap<u8, HashMap<u64, u64>>,
}

impl Census {
    pub(super) fn note(&mut self, db: u8, request: &Request) {
        let args = request.args();
        let Some(name) = request.command.keys(&args).next() else { return };
        let expires_ms = match args[..] {
            [b"del", ..] => 0,
            [b"pexpireat", _, ms] => text(ms).parse().unwrap_or(0),
            _ => u64::MAX,
        };
        self.expiries_ms.entry(db).or_default().insert(self.hasher.hash_one(name), expires_ms);
    }

    pub(super) async fn count_lost(&mut self, table: &RedisTable) -> Result<usize, Error> {
        for (db, keys) in &mut self.expiries_ms {
            let mut cursor = Some(Bytes::from_static(b"0"));
            while let Some(from) = cursor.take() {
                let words: [Bytes; 4] =
                    ["scan".into(), from, "count".into(), IMPORT_BATCH.to_string().into()];
                let page = table.call(*db, &words).await?;
                let [next, names] = page.items() else { break };
                for name in names.items() {
                    keys.remove(&self.hasher.hash_one(name.bytes()));
                }
                cursor = (next.bytes() != b"0").then(|| Bytes::copy_from_slice(next.bytes()));
            }
        }
        let expired_ms = wall_ms() + IMPORT_CLOCK_OFFSET_MS;
        Ok(self.expiries_ms.values().flat_map(HashMap::values).filter(|ms| **ms > expired_ms).count())
    }
}
