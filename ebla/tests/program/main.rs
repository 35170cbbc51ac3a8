//! The binary without a cluster, and the manual.

mod cli;
mod manual;
mod reference;
