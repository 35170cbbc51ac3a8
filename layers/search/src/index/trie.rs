//! The words of all text fields of a segment as one flat trie. A search for typos rejects thousands of edges, and
//! tantivy's FST has to decode each of them, for each field.

use super::typo::{Distances, Pattern};
use crate::limits::{TRIE_AFTER_WALKS, TRIE_NODES};
use crate::model::Model;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use tantivy::SegmentReader;
use tantivy::termdict::TermMerger;

/// It is built after enough searches to repay the work.
#[derive(Default)]
pub(super) struct Trie {
    walks: AtomicU64,
    levels: OnceLock<Vec<Level>>,
}

/// The nodes of one depth, in order. Siblings share a cache line.
type Level = Vec<Node>;

struct Node {
    letter: char,
    ends_word: bool,
    children: u16,
    /// Its place in the next level.
    first_child: u32,
}

impl Trie {
    /// The words near a pattern, with their edits; none if the caller has to walk the dictionaries.
    pub(super) fn search(
        &self,
        segment: &SegmentReader,
        model: &Model,
        pattern: &Pattern,
    ) -> Option<Vec<(String, u8)>> {
        if self.levels.get().is_none() && self.walks.fetch_add(1, Ordering::Relaxed) == TRIE_AFTER_WALKS {
            self.levels.set(build(segment, model)?).ok();
        }
        let (roots, below) = self.levels.get()?.split_first()?;
        let mut walk = Walk { pattern, word: String::new(), found: Vec::new() };
        walk.visit(roots, below, &pattern.start());
        Some(walk.found)
    }
}

struct Walk<'a> {
    pattern: &'a Pattern,
    word: String,
    found: Vec<(String, u8)>,
}

impl Walk<'_> {
    fn visit(&mut self, siblings: &[Node], below: &[Level], before: &Distances) {
        for node in siblings {
            let Some(after) = self.pattern.step(before, node.letter) else { continue };
            self.word.push(node.letter);
            if node.ends_word
                && let Some(edits) = self.pattern.edits(&after)
            {
                self.found.push((self.word.clone(), edits));
            }
            if let [next, below @ ..] = below {
                self.visit(&next[node.first_child as usize..][..node.children.into()], below, &after);
            }
            self.word.pop();
        }
    }
}

fn build(segment: &SegmentReader, model: &Model) -> Option<Vec<Level>> {
    let slots = (0..model.texts.len()).flat_map(|text| model.slots(text));
    let indexes: Vec<_> =
        slots.map(|slot| segment.inverted_index(slot.field()).ok()).collect::<Option<_>>()?;
    let mut words =
        TermMerger::new(indexes.iter().map(|index| index.terms().stream().ok()).collect::<Option<_>>()?);
    let (mut levels, mut last, mut room) = (Vec::<Level>::new(), Vec::new(), TRIE_NODES);
    while words.advance() {
        let word: Vec<_> = str::from_utf8(words.key()).ok()?.chars().collect();
        let shared = last.iter().zip(&word).take_while(|(a, b)| a == b).count();
        room = room.checked_sub(word.len() - shared)?;
        levels.resize_with(levels.len().max(word.len() + 1), Vec::new);
        for (depth, &letter) in word.iter().enumerate().skip(shared) {
            if let Some(parent) = levels[..depth].last_mut().and_then(|above| above.last_mut()) {
                parent.children = parent.children.checked_add(1)?;
            }
            let first_child = levels[depth + 1].len() as u32;
            levels[depth].push(Node { letter, ends_word: depth + 1 == word.len(), children: 0, first_child });
        }
        last = word;
    }
    levels.iter_mut().for_each(Vec::shrink_to_fit);
    Some(levels)
}
