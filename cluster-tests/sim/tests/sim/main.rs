//! Runs of the simulator that are short enough for `make test`.

mod scenarios;
mod seeds;
