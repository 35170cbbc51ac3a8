//! The rules of `make quick`. They read the files of the repository, and nothing else.

mod catalog;
mod code;
mod layout;
mod manual;
mod reads;
mod reference;
mod stages;
