//! Limits log lines: about clients and servers that try again several times a second, and about files.

use crate::limits::{SAID_ABOUT_MAX, SAID_EVERY};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// Addresses that were logged lately, some with what was said of them.
#[derive(Default, Debug)]
pub(crate) struct Said {
    last: Mutex<HashMap<String, Instant>>,
}

impl Said {
    /// Whether a line about `whom` is due. If so, it counts as logged.
    pub fn is_due(&self, whom: &str) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.get(whom).is_some_and(|said| said.elapsed() < SAID_EVERY) {
            return false;
        }
        if last.len() >= SAID_ABOUT_MAX {
            last.clear();
        }
        last.insert(whom.to_owned(), Instant::now());
        true
    }
}

/// A fault of files, which is logged once. The first look may find them half-written, so that only a
/// fault counts that the next look finds again.
#[derive(Default, Debug)]
pub(crate) struct Complaint {
    /// The fault, and how many looks in a row have found it.
    last: Mutex<Option<(String, u32)>>,
}

impl Complaint {
    /// Notes the fault that a look has found, or none. Whether a line about it is due.
    pub fn is_due(&self, fault: Option<&str>) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let before = last.take().filter(|(known, _)| Some(known.as_str()) == fault);
        let looks = before.map_or(1, |(_, looks)| looks.saturating_add(1));
        *last = fault.map(|fault| (fault.to_owned(), looks));
        looks == 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_told_once_and_only_if_it_lasts() {
        let complaint = Complaint::default();
        let looks = [None, Some("a"), None, Some("a"), Some("b"), Some("b"), Some("b"), None, Some("b")];
        let told: Vec<bool> = looks.into_iter().map(|fault| complaint.is_due(fault)).collect();
        assert_eq!(told, [false, false, false, false, false, true, false, false, false]);
    }

    #[test]
    fn the_same_is_not_said_again_at_once_and_memory_is_bounded() {
        let said = Said::default();
        assert!(said.is_due("a") && said.is_due("b") && !said.is_due("a"));
        (0..3 * SAID_ABOUT_MAX).for_each(|number| assert!(said.is_due(&number.to_string())));
        assert!(said.last.lock().unwrap().len() <= SAID_ABOUT_MAX);
    }
}
