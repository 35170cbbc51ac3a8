//! One set of features for the dependencies of all tests.
