//! Runs a pattern as a lazy DFA, and counts the work.
//!
//! A known transition takes nanoseconds. A new one takes time in the size of its states, and a pattern such as
//! `[ab]*a[ab]{999}` needs a new one for each byte. Only the count can tell such a match from a long, harmless one.

use crate::limits::{CACHE_PART, STATE_BYTES_PER_STEP};
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind};
use regex_syntax::hir::{Hir, Look};
use std::sync::{Mutex, PoisonError};

const NEVER_GIVES_UP: &str = "the DFA has no quit bytes, and may clear its cache any number of times";

#[derive(Debug)]
pub(crate) struct Automaton {
    dfa: DFA,
    states: Mutex<States>,
}

/// The states that earlier inputs have needed.
#[derive(Debug)]
struct States {
    cache: Cache,
    /// The size of the largest one, without its transitions.
    largest_bytes: usize,
}

impl Automaton {
    /// An automaton for whole inputs. None if it needs more memory.
    pub(crate) fn new(body: Hir, memory_bytes_max: usize) -> Option<Self> {
        let config = NFA::config()
            .utf8(false)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(memory_bytes_max));
        let whole = Hir::concat(vec![Hir::look(Look::Start), body, Hir::look(Look::End)]);
        let nfa = NFA::compiler().configure(config).build_from_hir(&whole).ok()?;
        let config = DFA::config().match_kind(MatchKind::All);
        let cache_bytes = config.get_minimum_cache_capacity(&nfa).ok()? + memory_bytes_max / CACHE_PART;
        let dfa = DFA::builder().configure(config.cache_capacity(cache_bytes)).build_from_nfa(nfa).ok()?;
        Some(Self { states: Mutex::new(States { cache: dfa.create_cache(), largest_bytes: 0 }), dfa })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.dfa.get_nfa().memory_usage()
            + self.states.lock().unwrap_or_else(PoisonError::into_inner).cache.memory_usage()
    }

    /// As [`crate::Pattern::matches_within`], but only new transitions count.
    pub(crate) fn matches(&self, input: &[u8], steps: &mut usize, steps_max: usize) -> Option<bool> {
        let states = &mut *self.states.lock().unwrap_or_else(PoisonError::into_inner);
        let anchored = start::Config::new().anchored(Anchored::Yes);
        let mut state = self.dfa.start_state(&mut states.cache, &anchored).expect(NEVER_GIVES_UP);
        for &byte in input {
            // No other state is tagged: a match needs the end of the input.
            if state.is_dead() {
                return Some(false);
            }
            let mut next = self.dfa.next_state_untagged(&states.cache, state, byte);
            if next.is_unknown() {
                next = self.add_transition(states, state, byte, steps);
                if *steps > steps_max {
                    return None;
                }
            }
            state = next;
        }
        Some(self.dfa.next_eoi_state(&mut states.cache, state).expect(NEVER_GIVES_UP).is_match())
    }

    fn add_transition(
        &self,
        states: &mut States,
        from: LazyStateID,
        byte: u8,
        steps: &mut usize,
    ) -> LazyStateID {
        let before =
            states.cache.memory_usage() + (size_of::<LazyStateID>() << self.dfa.byte_classes().stride2());
        let next = self.dfa.next_state(&mut states.cache, from, byte).expect(NEVER_GIVES_UP);
        states.largest_bytes = states.largest_bytes.max(states.cache.memory_usage().saturating_sub(before));
        *steps += 1 + states.largest_bytes / STATE_BYTES_PER_STEP;
        next
    }
}
