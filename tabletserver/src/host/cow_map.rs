//! An ordered copy-on-write map, for snapshots that requests read without a lock.
//!
//! The entries are in sorted chunks, which clones share. A change of a shared map copies one chunk and the list of
//! chunks: about 300 items for 10,000 entries. A lookup is two binary searches in arrays, which a request can afford
//! better than the pointers of a persistent tree.

use std::borrow::Borrow;
use std::sync::Arc;

/// A longer chunk is split in halves.
const CHUNK_ENTRIES_MAX: usize = 128;

/// An ordered map whose clone takes constant time.
#[derive(Clone)]
pub struct CowMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    count: usize,
}

#[derive(Clone)]
struct Chunk<K, V> {
    /// Separates its keys from the lower ones of the previous chunk. That of the first chunk is not used.
    start: K,
    /// In key order, and never empty.
    entries: Arc<Vec<(K, V)>>,
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), count: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    /// The number of entries.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// The value of `key`.
    #[must_use]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.search(key);
        at.ok().map(|at| &self.chunks[chunk].entries[at].1)
    }

    /// The value of the greatest key that is at most `key`.
    #[must_use]
    pub fn floor<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.search(key);
        self.before(chunk, at.map_or_else(|above| above, |at| at + 1))
    }

    /// The value of the greatest key below `key`.
    #[must_use]
    pub fn below<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(at) | Err(at)) = self.search(key);
        self.before(chunk, at)
    }

    /// The value of the greatest key.
    #[must_use]
    pub fn last(&self) -> Option<&V> {
        self.before(self.chunks.len(), 0)
    }

    /// The entries from `key` on, in order.
    pub fn entries_from<'a>(&'a self, key: &K) -> impl Iterator<Item = &'a (K, V)> + use<'a, K, V> {
        let (chunk, Ok(at) | Err(at)) = self.search(key);
        self.chunks[chunk..].iter().flat_map(|chunk| chunk.entries.iter()).skip(at)
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter()).map(|(key, _)| key)
    }

    /// All values, in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter()).map(|(_, value)| value)
    }

    /// The value of `key`, to change it.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, Ok(at)) = self.search(key) else { return None };
        Some(&mut self.entries_mut(chunk)[at].1)
    }

    /// The same. It inserts the default value if the key is absent.
    pub fn get_or_default(&mut self, key: &K) -> &mut V
    where
        V: Default,
    {
        if self.get(key).is_none() {
            self.insert(key.clone(), V::default());
        }
        self.get_mut(key).expect("the key is present or was just inserted")
    }

    /// Sets the value of `key`.
    pub fn insert(&mut self, key: K, value: V) {
        let (chunk, at) = self.search(&key);
        if self.chunks.is_empty() {
            Arc::make_mut(&mut self.chunks).push(Chunk { start: key.clone(), entries: Arc::default() });
        }
        self.count += usize::from(at.is_err());
        let entries = self.entries_mut(chunk);
        match at {
            Ok(at) => entries[at] = (key, value),
            Err(at) => entries.insert(at, (key, value)),
        }
        if entries.len() > CHUNK_ENTRIES_MAX {
            let upper = entries.split_off(entries.len() / 2);
            entries.shrink_to_fit();
            let upper = Chunk { start: upper[0].0.clone(), entries: Arc::new(upper) };
            Arc::make_mut(&mut self.chunks).insert(chunk + 1, upper);
        }
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(at)) = self.search(key) else { return None };
        let (_, value) = self.entries_mut(chunk).remove(at);
        self.count -= 1;
        let left = self.chunks[chunk].entries.len();
        let has_space =
            |previous: &usize| self.chunks[*previous].entries.len() + left <= CHUNK_ENTRIES_MAX / 2;
        if left == 0 {
            Arc::make_mut(&mut self.chunks).remove(chunk);
        } else if let Some(previous) = chunk.checked_sub(1).filter(has_space) {
            let merged = Arc::make_mut(&mut self.chunks).remove(chunk);
            self.entries_mut(previous).extend(Arc::unwrap_or_clone(merged.entries));
        }
        Some(value)
    }

    /// The chunk for `key`, and the result of a binary search in it.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let Some((_, later)) = self.chunks.split_first() else { return (0, Err(0)) };
        let chunk = later.partition_point(|chunk| chunk.start.borrow() <= key);
        (chunk, self.chunks[chunk].entries.binary_search_by(|(known, _)| known.borrow().cmp(key)))
    }

    /// The value before entry `at` of a chunk.
    fn before(&self, chunk: usize, at: usize) -> Option<&V> {
        let (_, value) = match at.checked_sub(1) {
            Some(at) => &self.chunks[chunk].entries[at],
            None => self.chunks[..chunk].last()?.entries.last()?,
        };
        Some(value)
    }

    fn entries_mut(&mut self, chunk: usize) -> &mut Vec<(K, V)> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk].entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        /// Each step inserts or removes a run of keys, so that chunks split, merge and disappear.
        #[test]
        fn a_map_and_its_clones_agree_with_plain_maps(
            steps in proptest::collection::vec((any::<bool>(), 0..600_u16, 1..300_u16), 1..12),
        ) {
            let (mut map, mut plain, mut snapshots) = (CowMap::default(), BTreeMap::new(), Vec::new());
            for (step, (inserts, first, count)) in steps.into_iter().enumerate() {
                for key in first..first + count {
                    if inserts {
                        map.insert(key, (key, step));
                        plain.insert(key, (key, step));
                    } else {
                        prop_assert_eq!(map.remove(&key), plain.remove(&key));
                    }
                }
                snapshots.push((map.clone(), plain.clone()));
            }
            for (map, plain) in snapshots {
                prop_assert!(map.values().eq(plain.values()) && map.keys().eq(plain.keys()));
                prop_assert_eq!((map.count(), map.last()), (plain.len(), plain.values().next_back()));
                for key in 0..900_u16 {
                    prop_assert_eq!(map.get(&key), plain.get(&key));
                    prop_assert_eq!(map.floor(&key), plain.range(..=key).next_back().map(|it| it.1));
                    prop_assert_eq!(map.below(&key), plain.range(..key).next_back().map(|it| it.1));
                    let next = map.entries_from(&key).next().map(|it| &it.1);
                    prop_assert_eq!(next, plain.range(key..).next().map(|it| it.1));
                }
            }
        }
    }

    #[test]
    fn a_change_of_a_clone_copies_one_chunk() {
        let (mut map, value) = (CowMap::default(), Arc::new(()));
        (0..10_000).for_each(|key| map.insert(key, Arc::clone(&value)));
        let mut changed = map.clone();
        changed.remove(&5_000);
        assert!(Arc::strong_count(&value) <= 10_001 + CHUNK_ENTRIES_MAX);
        assert!(map.get(&5_000).is_some() && changed.get(&5_000).is_none());
    }
}
