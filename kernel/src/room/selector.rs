//! What a subscription selects: one room or all rooms below a prefix, alone or as a member of a group.

use super::{BadRoom, check_name};
use crate::limits::ROOM_GROUP_BYTES_MAX;
use crate::range::KeyRange;
use bytes::Bytes;
use std::sync::Arc;

/// The messages that a subscription gets. A subscriber has at most one subscription with each selector.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Selector {
    /// The name of the room, or the prefix.
    pub name: Bytes,
    /// Whether `name` is a prefix. It then ends with `/`.
    pub is_prefix: bool,
    /// The subscriptions with the same group share the messages: each goes to one of them.
    pub group: Option<Arc<str>>,
}

impl Selector {
    /// All messages of one room.
    #[must_use]
    pub fn room(name: Bytes) -> Self {
        Self { name, is_prefix: false, group: None }
    }

    /// Whether it selects all messages of one room. Only such a subscriber is a *member* of the room, and sets a bit.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        !self.is_prefix && self.group.is_none()
    }

    /// Whether the room is among its rooms.
    #[must_use]
    pub fn matches(&self, room: &[u8]) -> bool {
        if self.is_prefix { room.starts_with(&self.name) } else { self.name == room }
    }

    /// The names of its rooms.
    #[must_use]
    pub fn range(&self) -> KeyRange {
        if self.is_prefix { KeyRange::prefix(self.name.clone()) } else { KeyRange::only(&self.name) }
    }

    /// The bytes of its names.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.name.len() + self.group.as_deref().map_or(0, str::len)
    }

    /// Checks its names.
    ///
    /// # Errors
    /// What is wrong with one of them.
    pub fn check(&self) -> Result<(), BadRoom> {
        if self.is_prefix && !self.name.ends_with(b"/") {
            return Err(BadRoom::PrefixWithoutSlash);
        }
        match self.group.as_deref().map(str::len) {
            Some(bytes) if bytes == 0 || bytes > ROOM_GROUP_BYTES_MAX => Err(BadRoom::GroupName(bytes)),
            Some(_) | None => check_name(&self.name),
        }
    }
}

/// The names that a selector of this room can have: each of its prefixes, and then its own name.
pub fn names_above(room: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends = (1..room.len()).filter(|end| room[end - 1] == b'/');
    ends.map(|end| &room[..end]).chain([room])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(name: &'static str) -> Selector {
        Selector { name: name.into(), is_prefix: true, group: None }
    }

    #[test]
    fn a_room_is_found_by_each_of_its_prefixes_once() {
        let names =
            |room: &'static str| Vec::from_iter(names_above(room.as_bytes()).map(String::from_utf8_lossy));
        assert_eq!(names("a/b/c"), ["a/", "a/b/", "a/b/c"]);
        assert_eq!(names("a//"), ["a/", "a//"]);
        assert!(prefix("a/").matches(b"a/") && !prefix("a/").matches(b"ab/c"));
    }

    #[test]
    fn a_prefix_ends_with_a_slash_and_a_group_has_a_name() {
        let group = |name: &str| Selector { group: Some(name.into()), ..prefix("a/") }.check();
        assert_eq!([prefix("a").check(), prefix("").check()], [Err(BadRoom::PrefixWithoutSlash); 2]);
        assert_eq!([group("g"), group("")], [Ok(()), Err(BadRoom::GroupName(0))]);
    }
}
