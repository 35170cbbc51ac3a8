//! The words of a dictionary as a flat trie. A search for typos rejects thousands of edges, and tantivy's FST has to
//! decode each of them.

use crate::limits::{TRIE_AFTER_WALKS, TRIE_NODES};
use levenshtein_automata::{DFA, Distance, SINK_STATE};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use tantivy::termdict::TermDictionary;

/// It is built when it has become worth its time.
#[derive(Default)]
pub(super) struct Trie {
    walks: AtomicU64,
    levels: OnceLock<Vec<Level>>,
}

/// The nodes of one depth, in order. Siblings share a cache line.
type Level = Vec<Node>;

struct Node {
    byte: u8,
    ends_word: bool,
    children: u16,
    /// Its place in the next level.
    first_child: u32,
}

impl Trie {
    /// The words that an automaton accepts; none if the caller has to walk the dictionary itself.
    pub(super) fn search(&self, dictionary: &TermDictionary, automaton: &DFA) -> Option<Vec<Vec<u8>>> {
        if self.levels.get().is_none() && self.walks.fetch_add(1, Ordering::Relaxed) == TRIE_AFTER_WALKS {
            self.levels.set(build(dictionary)?).ok();
        }
        let (roots, below) = self.levels.get()?.split_first()?;
        let mut walk = Walk { automaton, word: Vec::new(), found: Vec::new() };
        walk.visit(roots, below, automaton.initial_state());
        Some(walk.found)
    }
}

struct Walk<'a> {
    automaton: &'a DFA,
    word: Vec<u8>,
    found: Vec<Vec<u8>>,
}

impl Walk<'_> {
    fn visit(&mut self, siblings: &[Node], below: &[Level], state: u32) {
        for node in siblings {
            let state = self.automaton.transition(state, node.byte);
            if state == SINK_STATE {
                continue;
            }
            self.word.push(node.byte);
            if node.ends_word && matches!(self.automaton.distance(state), Distance::Exact(_)) {
                self.found.push(self.word.clone());
            }
            if let [next, below @ ..] = below {
                self.visit(&next[node.first_child as usize..][..node.children.into()], below, state);
            }
            self.word.pop();
        }
    }
}

fn build(dictionary: &TermDictionary) -> Option<Vec<Level>> {
    let (mut words, mut levels) = (dictionary.stream().ok()?, Vec::<Level>::new());
    let (mut last, mut room) = (Vec::new(), TRIE_NODES);
    while let Some((word, _)) = words.next() {
        let shared = last.iter().zip(word).take_while(|(a, b)| a == b).count();
        room = room.checked_sub(word.len() - shared)?;
        levels.resize_with(levels.len().max(word.len() + 1), Vec::new);
        for (depth, &byte) in word.iter().enumerate().skip(shared) {
            if let Some(parent) = levels[..depth].last_mut().and_then(|above| above.last_mut()) {
                parent.children += 1;
            }
            let first_child = levels[depth + 1].len() as u32;
            levels[depth].push(Node { byte, ends_word: depth + 1 == word.len(), children: 0, first_child });
        }
        word.clone_into(&mut last);
    }
    levels.iter_mut().for_each(Vec::shrink_to_fit);
    Some(levels)
}
