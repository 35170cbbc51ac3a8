//! Row groups: all rows with one prefix. No boundary of a tablet lies inside a group (e1).
//!
//! The prefix of a key ends with the Nth occurrence of a separator. A key with fewer occurrences is a group of its
//! own. It cannot lie between two keys of another group, because it would then have their prefix.

use crate::definition::{Definition, GROUPS, TABLE};
use crate::limits::{GROUP_SEPARATOR_BYTES_MAX, KEY_BYTES_MAX};
use crate::op::{Action, Op};
use crate::range::KeyRange;
use bytes::Bytes;

/// The rule that gives each key its group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RowGroups<'a> {
    /// With 0, the whole table is one group.
    pub count: u8,
    /// Not empty.
    pub separator: &'a [u8],
}

impl<'a> RowGroups<'a> {
    /// The rule of `--together`: keys that agree up to so many slashes.
    #[must_use]
    pub const fn by_slashes(count: u8) -> Self {
        Self { count, separator: b"/" }
    }

    /// The definition that gives a new table this rule.
    #[must_use]
    pub fn definition(self) -> Definition {
        Definition::new(TABLE, GROUPS, self.encode())
    }

    /// The rule as a definition holds it: the count, then the separator.
    #[must_use]
    pub fn encode(self) -> Bytes {
        [&[self.count], self.separator].concat().into()
    }

    /// Reads a rule back.
    #[must_use]
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (count, separator) = bytes.split_first()?;
        (1..=GROUP_SEPARATOR_BYTES_MAX)
            .contains(&separator.len())
            .then_some(Self { count: *count, separator })
    }

    /// The length of the prefix; none if the key has too few separators.
    #[must_use]
    pub fn prefix_len(self, key: &[u8]) -> Option<usize> {
        (0..self.count).try_fold(0, |from, _| {
            let is_separator = |bytes: &[u8]| bytes[0] == self.separator[0] && bytes == self.separator;
            let at = key[from..].windows(self.separator.len()).position(is_separator)?;
            Some(from + at + self.separator.len())
        })
    }

    /// The name of a key's group, which is also its least key.
    #[must_use]
    pub fn group_of(self, key: &[u8]) -> &[u8] {
        &key[..self.prefix_len(key).unwrap_or(key.len())]
    }

    /// Whether all keys of `range` lie in one group.
    #[must_use]
    pub fn has_range_in_one(self, range: &KeyRange) -> bool {
        match self.prefix_len(range.start()) {
            Some(length) => KeyRange::prefix(range.start().slice(..length)).covers(range),
            None => range.only_key().is_some(),
        }
    }

    /// How often the group changes from one operation to the next, plus one. A range over several groups counts as a
    /// change, unless it is the only operation.
    #[must_use]
    pub fn runs_in(self, ops: &[Op]) -> usize {
        let group = |op: &Op| self.group_of(op.action.route_key()).len();
        let differs = |pair: &&[Op]| {
            pair[0].action.route_key()[..group(&pair[0])] != pair[1].action.route_key()[..group(&pair[1])]
        };
        let spans = ops.len() > 1 && ops.iter().any(|op| self.is_spanned_by(op));
        1 + ops.windows(2).filter(differs).count() + usize::from(spans)
    }

    /// Whether an operation deletes a range over several groups.
    #[must_use]
    pub fn is_spanned_by(self, op: &Op) -> bool {
        let Action::DeleteRange { from, to } = &op.action else { return false };
        KeyRange::new(from.clone(), to.clone()).is_ok_and(|range| !self.has_range_in_one(&range))
    }

    /// A prefix near `key` that is short enough for a boundary. Separators are appended to a key that lacks them.
    pub(super) fn prefix_near(self, key: &Bytes) -> Bytes {
        if let Some(length) = self.prefix_len(key).filter(|length| *length <= KEY_BYTES_MAX) {
            return key.slice(..length);
        }
        let padding = self.separator.repeat(usize::from(self.count));
        let padded = [&key[..key.len().min(KEY_BYTES_MAX - padding.len())], &padding].concat();
        Bytes::copy_from_slice(self.group_of(&padded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::op::Cause;

    const SLASH: RowGroups<'_> = RowGroups { count: 1, separator: b"/" };

    #[test]
    fn a_group_ends_with_the_nth_separator() {
        let two = RowGroups { count: 2, ..SLASH };
        assert_eq!([SLASH.group_of(b"a/b/c"), two.group_of(b"a/b/c")], [&b"a/"[..], b"a/b/"]);
        assert_eq!(two.group_of(b"a/b"), b"a/b", "a key with fewer separators stands alone");
        assert_eq!(RowGroups { count: 0, ..SLASH }.group_of(b"a/b"), b"");
        assert_eq!(RowGroups::decode(&two.encode()), Some(two));
        assert_eq!(RowGroups::decode(&[1]), None);
    }

    #[test]
    fn a_batch_has_one_run_only_within_one_group() {
        let op = |action| Op { condition: None, action };
        let delete = |key: &'static str| op(Action::Delete { key: key.into(), cause: Cause::Deleted });
        let range = |from: &'static str, to: &'static str| {
            op(Action::DeleteRange { from: from.into(), to: Some(to.into()) })
        };
        assert_eq!(SLASH.runs_in(&[delete("a/1"), delete("a/2"), range("a/", "a0")]), 1);
        assert_eq!(SLASH.runs_in(&[delete("a/1"), delete("b/1"), delete("a")]), 3);
        assert_eq!(SLASH.runs_in(&[delete("a/1"), range("a/", "b")]), 2);
        assert_eq!(SLASH.runs_in(&[range("a/", "b")]), 1);
    }

    #[test]
    fn a_prefix_near_a_key_is_short_and_complete() {
        let rule = RowGroups { count: 1, separator: &[0, 1] };
        assert_eq!(rule.prefix_near(&"a".into()), "a\0\x01");
        let long = rule.prefix_near(&[&[b'k'; 9_000][..], &[0, 1]].concat().into());
        assert_eq!((long.len(), rule.prefix_len(&long)), (KEY_BYTES_MAX, Some(KEY_BYTES_MAX)));
    }
}
