//! Ebla as a library: a database inside your process.
