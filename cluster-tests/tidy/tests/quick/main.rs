//! The rules of `make quick`. They read the files of the repository, and nothing else.

mod code;
mod layout;
mod manual;
