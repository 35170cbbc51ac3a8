//! One set of features for the dependencies of all tests. The manifest is all of this crate.
//!
//! Cargo chooses the features of a dependency by the crates that a command selects. So `cargo test -p X` would
//! compile many foreign crates a second time. This crate asks for the features that the whole workspace does, and
//! every crate has it as a development dependency. Programs that depend on Ebla never build it.
//!
//! `cluster-tests/tidy/tests/features.rs` names the line to add when a new dependency needs one.
