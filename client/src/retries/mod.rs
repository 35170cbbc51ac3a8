//! `silence`.

pub(crate) mod silence;
