//! Which backup keys the rounds of a timeline use. Its head says so before the first round uses a key.

use super::{Head, Heads};
use crate::inventory::Inventory;
use ebla_kernel::hlc::Hlc;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The rounds that may need a key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct KeyUse {
    key_id: String,
    /// The first of them begins here.
    from_ts: u64,
    /// The last of them ends here. None while the key is in use.
    until_ts: Option<u64>,
}

impl Head {
    /// Records the key of all further rounds, empty for none. The target has the rounds up to `stored`, and the servers
    /// have written the files up to `committed`. True if the head has changed.
    pub fn use_key(&mut self, key_id: &str, stored: Hlc, committed: Hlc) -> bool {
        let mut uses = self.key_uses();
        if !key_id.is_empty() && uses.iter().all(|it| it.key_id != key_id) {
            uses.push(KeyUse { key_id: key_id.to_owned(), from_ts: stored.0, until_ts: None });
        }
        for it in &mut uses {
            it.until_ts = (it.key_id != key_id).then(|| it.until_ts.unwrap_or(committed.0));
        }
        std::mem::replace(&mut self.round_keys, uses) != self.round_keys
    }

    /// Release 0.5.0 records none, and uses the key of the schedule.
    fn key_uses(&self) -> Vec<KeyUse> {
        let key_id = self.schedule.key_id.clone();
        if self.round_keys.is_empty() && !key_id.is_empty() && self.checkpoint_ts > self.began_ts {
            return vec![KeyUse { key_id, from_ts: self.began_ts, until_ts: None }];
        }
        self.round_keys.clone()
    }
}

impl Heads {
    /// By backup, the keys of the rounds that restores apply on top of it. The newest backup of a timeline does not list
    /// the `current` key, which the next backup will have.
    #[must_use]
    pub fn round_keys(&self, inventory: &Inventory, current: &str) -> BTreeMap<String, BTreeSet<String>> {
        let mut keys = BTreeMap::<String, BTreeSet<String>>::new();
        for head in self.all() {
            let bases = inventory.bases(&head.id);
            let mut ancestors = self.ancestry(&head.id).skip(1).filter(|_| head.inherited.is_some());
            let inherited = ancestors
                .find_map(|it| inventory.bases(&it.id).into_iter().rfind(|base| base.ts <= head.began_ts));
            let own = bases.iter().map(|base| (*base, base.timeline.as_ref().map_or(0, |of| of.since_ts)));
            let starts: Vec<_> = inherited.map(|base| (base, head.began_ts)).into_iter().chain(own).collect();
            let uses = head.key_uses();
            for (place, (base, since_ts)) in starts.iter().enumerate() {
                let next_ts = starts.get(place + 1).map(|(next, _)| next.ts);
                let needed = uses.iter().filter(|it| {
                    it.until_ts.is_none_or(|until_ts| until_ts > *since_ts)
                        && next_ts.map_or(it.key_id != current, |next_ts| it.from_ts < next_ts)
                });
                keys.entry(base.id.clone()).or_default().extend(needed.map(|it| it.key_id.clone()));
            }
        }
        keys
    }
}
