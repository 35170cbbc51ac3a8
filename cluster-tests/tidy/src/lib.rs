//! The house rules, and the manual beside the sources.
