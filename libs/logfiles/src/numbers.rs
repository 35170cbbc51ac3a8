//! The numbers of the entries in batches of raft-engine. Those of a group follow each other without a gap.
//!
//! A file that was cut where a batch ends looks whole: only a gap in the numbers tells that entries are
//! missing.
//!
//! ```text
//! items := count · item ...                                       numbers as LEB128
//! item  := group · 01 · count · first number · where each ends    entries
//!        | group · 02 · 01                                        the group is forgotten
//!        | group · 02 · 02 · number                               entries below this one are forgotten
//!        | group · 03 · 01 · key · value | group · 03 · 02 · key  bytes behind their length
//! ```

use std::collections::HashMap;

const ENTRIES: u8 = 1;
const COMMAND: u8 = 2;
const VALUE: u8 = 3;
const CLEAN: u8 = 1;
const COMPACT: u8 = 2;
const PUT: u8 = 1;

/// The number that the next entry of each group has.
#[derive(Default)]
pub(crate) struct Numbers {
    next: HashMap<u64, u64>,
}

impl Numbers {
    /// Takes in the items of the next batch. False when entries are missing before it.
    pub(crate) fn take(&mut self, mut items: &[u8]) -> bool {
        // What is not understood is left to the engine.
        self.read(&mut items).unwrap_or(true)
    }

    fn read(&mut self, items: &mut &[u8]) -> Option<bool> {
        for _ in 0..number(items)? {
            let group = number(items)?;
            match byte(items)? {
                ENTRIES => {
                    let count = number(items)?;
                    if count == 0 {
                        continue;
                    }
                    let first = number(items)?;
                    for _ in 0..count {
                        number(items)?;
                    }
                    let before = self.next.insert(group, first.saturating_add(count));
                    if before.is_some_and(|next| first > next) {
                        return Some(false);
                    }
                }
                COMMAND => match byte(items)? {
                    CLEAN => {
                        self.next.remove(&group);
                    }
                    COMPACT => {
                        let stays = number(items)?;
                        // With its last entry gone, a group continues anywhere.
                        if self.next.get(&group).is_some_and(|next| stays >= *next) {
                            self.next.remove(&group);
                        }
                    }
                    _ => return None,
                },
                VALUE => {
                    let is_put = byte(items)? == PUT;
                    skip_bytes(items)?;
                    if is_put {
                        skip_bytes(items)?;
                    }
                }
                _ => return None,
            }
        }
        Some(true)
    }
}

fn byte(bytes: &mut &[u8]) -> Option<u8> {
    let (first, rest) = bytes.split_first()?;
    *bytes = rest;
    Some(*first)
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    prost::encoding::decode_varint(bytes).ok()
}

fn skip_bytes(bytes: &mut &[u8]) -> Option<()> {
    let len = usize::try_from(number(bytes)?).ok()?;
    *bytes = bytes.get(len..)?;
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One entry of group 300.
    fn entry(number: u8) -> Vec<u8> {
        vec![1, 0xAC, 0x02, ENTRIES, 1, number, 9]
    }

    fn command(command: &[u8]) -> Vec<u8> {
        [&[1, 0xAC, 0x02, COMMAND], command].concat()
    }

    fn follow(batches: &[Vec<u8>]) -> Vec<bool> {
        let mut numbers = Numbers::default();
        batches.iter().map(|items| numbers.take(items)).collect()
    }

    #[test]
    fn a_gap_in_the_numbers_of_a_group_shows() {
        let other_group = vec![1, 5, ENTRIES, 2, 40, 9, 18];
        let value = vec![1, 0xAC, 0x02, VALUE, PUT, 1, b'k', 2, b'v', b'v'];
        assert_eq!(
            follow(&[entry(7), other_group, value, entry(8), entry(10)]),
            [true, true, true, true, false]
        );
        assert_eq!(follow(&[entry(7), entry(8), entry(7)]), [true; 3], "a tail that was replaced");
    }

    #[test]
    fn a_group_that_was_forgotten_begins_anywhere() {
        assert_eq!(follow(&[entry(7), command(&[CLEAN]), entry(20)]), [true; 3]);
        assert_eq!(follow(&[entry(7), command(&[COMPACT, 8]), entry(20)]), [true; 3]);
        assert_eq!(follow(&[entry(7), command(&[COMPACT, 7]), entry(20)]), [true, true, false]);
    }

    #[test]
    fn what_is_not_understood_says_nothing() {
        let whole = entry(7);
        for len in 0..whole.len() {
            assert!(Numbers::default().take(&whole[..len]));
        }
        assert!(Numbers::default().take(&[0xFF; 40]));
    }
}
