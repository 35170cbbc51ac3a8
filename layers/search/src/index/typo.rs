//! Edit distances up to two with the bit-parallel automaton of Wu and Manber. Swapping two letters is one edit.
//! Unlike a DFA it needs no construction, which would take longer than the walk through a trie.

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
pub(super) struct Distances {
    /// The prefixes that are reached with two edits to spare, with one, and with none.
    reached: [u64; 3],
    /// Those that are reached if the next letter completes a swap.
    swapping: [u64; 3],
}

impl Pattern {
    /// None if the word has more than 62 letters.
    pub(super) fn new(word: &str, edits_max: u8, is_prefix: bool) -> Option<Self> {
        let (mut ascii, mut others, mut whole) = ([0; 128], Vec::new(), 1_u64);
        for letter in word.chars() {
            whole = whole.checked_mul(4)? / 2;
            match ascii.get_mut(letter as usize) {
                Some(ends) => *ends |= whole,
                None => others.push((letter, whole)),
            }
        }
        Some(Self { ascii, others, whole, sticky: if is_prefix { whole } else { 0 }, edits_max })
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

    /// The distance of the letters so far, if they are near.
    pub(super) fn edits(&self, state: &Distances) -> Option<u8> {
        let level = state.reached.iter().position(|reached| reached & self.whole != 0)?;
        Some(level as u8 + self.edits_max - 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levenshtein_automata::LevenshteinAutomatonBuilder;
    use rand::{Rng as _, SeedableRng as _};

    #[test]
    fn distances_equal_those_of_the_dfa() {
        let mut random = rand::rngs::SmallRng::seed_from_u64(1);
        let mut word = |least| -> String {
            (0..random.random_range(least..9)).map(|_| ['a', 'b', 'я'][random.random_range(0..3)]).collect()
        };
        for (edits, is_prefix) in [(1, false), (2, false), (1, true), (2, true)] {
            let builder = LevenshteinAutomatonBuilder::new(edits, true);
            for _ in 0..50 {
                let typed = word(5);
                let dfa =
                    if is_prefix { builder.build_prefix_dfa(&typed) } else { builder.build_dfa(&typed) };
                let pattern = Pattern::new(&typed, edits, is_prefix).unwrap();
                for stored in (0..300).map(|_| word(1)) {
                    let state = stored
                        .chars()
                        .try_fold(pattern.start(), |state, letter| pattern.step(&state, letter));
                    let expected = Some(dfa.eval(&stored).to_u8()).filter(|found| *found <= edits);
                    assert_eq!(
                        state.and_then(|state| pattern.edits(&state)),
                        expected,
                        "{typed} {stored} {is_prefix}"
                    );
                }
            }
        }
    }
}
