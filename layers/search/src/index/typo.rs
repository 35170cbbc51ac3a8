//! Edit distances up to two with the bit-parallel automaton of Wu and Manber. Swapping two letters is one edit.
//! Unlike a DFA it needs no construction, which would take longer than the walk through a trie.

use tantivy_fst::Automaton;

/// A typed word. Bit `i` stands for its first `i` letters.
pub(super) struct Pattern {
    /// For each letter, the prefixes that end with it.
    ascii: [u64; 128],
    others: Vec<(char, u64)>,
    whole: u64,
    /// `whole` if any letters may follow.
    sticky: u64,
    edits_max: u8,
}

/// The state after some letters.
#[derive(Clone, Copy)]
pub(super) struct Distances {
    /// The prefixes that are reached with two edits to spare, with one, and with none.
    reached: [u64; 3],
    /// Those that are reached if the next letter completes a swap.
    swapping: [u64; 3],
}

impl Pattern {
    /// None without edits, or if the word has more than 62 letters.
    pub(super) fn new(word: &str, edits_max: u8, is_prefix: bool) -> Option<Self> {
        let (mut ascii, mut others, mut whole) = ([0; 128], Vec::new(), 1_u64);
        for letter in word.chars() {
            whole = whole.checked_mul(4)? / 2;
            match ascii.get_mut(letter as usize) {
                Some(ends) => *ends |= whole,
                None => others.push((letter, whole)),
            }
        }
        (edits_max > 0).then_some(Self {
            ascii,
            others,
            whole,
            sticky: if is_prefix { whole } else { 0 },
            edits_max,
        })
    }

    pub(super) fn start(&self) -> Distances {
        Distances { reached: [0b1, 0b11, 0b111].map(|bits| bits >> (2 - self.edits_max)), swapping: [0; 3] }
    }

    /// None if no word that continues with this letter is near.
    #[inline]
    pub(super) fn step(&self, before: &Distances, letter: char) -> Option<Distances> {
        let other = || self.others.iter().filter(|(own, _)| *own == letter).map(|(_, end)| end).sum();
        let ends = self.ascii.get(letter as usize).copied().unwrap_or_else(other);
        let without_edit = |level: usize| {
            let reached = before.reached[level];
            (reached << 1 & ends) | (before.swapping[level] & ends << 1) | (reached & self.sticky)
        };
        if before.reached[1] | without_edit(2) == 0 {
            return None;
        }
        let mut after = Distances { reached: [without_edit(0), 0, 0], swapping: [0; 3] };
        for level in 1..3 {
            let (old, new) = (before.reached[level - 1], after.reached[level - 1]);
            // An insertion, a substitution or a deletion.
            after.reached[level] = (without_edit(level) | old | old << 1 | new << 1) & (2 * self.whole - 1);
            after.swapping[level] = old << 2 & ends;
        }
        Some(after)
    }

    /// The distance of a whole word, if it is near.
    pub(super) fn edits_of(&self, word: &[u8]) -> Option<u8> {
        let (state, ..) =
            word.iter().fold(Automaton::start(self), |state, byte| self.accept(&state, *byte))?;
        self.edits(&state)
    }

    /// The distance of the letters so far, if they are near.
    pub(super) fn edits(&self, state: &Distances) -> Option<u8> {
        let level = state.reached.iter().position(|reached| reached & self.whole != 0)?;
        Some(level as u8 + self.edits_max - 2)
    }
}

impl Automaton for Pattern {
    /// With the bits of an unfinished letter, and the number of its missing bytes.
    type State = Option<(Distances, u32, u32)>;

    fn start(&self) -> Self::State {
        Some((self.start(), 0, 0))
    }

    fn is_match(&self, state: &Self::State) -> bool {
        state.as_ref().is_some_and(|(distances, ..)| self.edits(distances).is_some())
    }

    fn can_match(&self, state: &Self::State) -> bool {
        state.is_some()
    }

    fn accept(&self, state: &Self::State, byte: u8) -> Self::State {
        let ((distances, before, missing), ones) = ((*state)?, byte.leading_ones());
        let (bits, missing) =
            (before << 6 | u32::from(byte) & 0x7f >> ones, missing.max(ones).saturating_sub(1));
        if missing > 0 {
            Some((distances, bits, missing))
        } else {
            Some((self.step(&distances, char::from_u32(bits)?)?, 0, 0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt as _, SeedableRng as _};

    fn is_near(typed: &[char], stored: &[char], edits: u8, is_prefix: bool) -> bool {
        let rest = |(a, b): (usize, usize), edits| {
            typed.get(a..).zip(stored.get(b..)).is_some_and(|(a, b)| is_near(a, b, edits, is_prefix))
        };
        let is_swapped = matches!((typed, stored), ([a, b, ..], [c, d, ..]) if (a, b) == (d, c));
        typed.is_empty() && (is_prefix || stored.is_empty())
            || typed.first() == stored.first() && rest((1, 1), edits)
            || edits > 0
                && [(0, 1), (1, 0), (1, 1)]
                    .into_iter()
                    .chain(is_swapped.then_some((2, 2)))
                    .any(|skip| rest(skip, edits - 1))
    }

    #[test]
    fn distances_follow_their_definition() {
        let mut random = rand::rngs::SmallRng::seed_from_u64(1);
        let mut word = |least| -> Vec<char> {
            (0..random.random_range(least..9)).map(|_| ['a', 'я', '𐐨'][random.random_range(0..3)]).collect()
        };
        for (edits, is_prefix) in [(1, false), (2, false), (1, true), (2, true)].repeat(5_000) {
            let (typed, stored) = (word(5), word(1));
            let found = Pattern::new(&String::from_iter(&typed), edits, is_prefix)
                .unwrap()
                .edits_of(String::from_iter(&stored).as_bytes());
            assert_eq!(
                found,
                (0..=edits).find(|edits| is_near(&typed, &stored, *edits, is_prefix)),
                "{typed:?} {stored:?}"
            );
        }
    }
}
