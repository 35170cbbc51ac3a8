//! What is wrong with a module. Each problem names its file and line.

use crate::exit::Failure;
use crate::output::{counted, one_line};
use std::fmt::Display;
use std::path::Path;

/// Problems that are named. The others are counted.
const SHOWN: u64 = 20;

pub struct Problem(String);

impl Problem {
    pub fn in_file(file: &Path, what: impl Display) -> Self {
        Self(format!("{}: {what:#}", file.display()))
    }

    pub fn at(file: &Path, line: u64, what: impl Display) -> Self {
        Self::in_file(file, format!("line {line}: {what:#}"))
    }
}

#[derive(Default)]
pub struct Problems {
    lines: String,
    count: u64,
}

impl Problems {
    pub fn add(&mut self, Problem(text): Problem) {
        self.count += 1;
        if self.count <= SHOWN {
            self.lines += &format!("\n{}", one_line(text));
        }
    }

    /// Notes the problem of a result, if it has one.
    pub fn take<T>(&mut self, result: Result<T, Problem>) -> Option<T> {
        result.map_err(|problem| self.add(problem)).ok()
    }

    /// Fails if there is any.
    pub fn end(self) -> Result<(), Failure> {
        if self.count == 0 {
            return Ok(());
        }
        let more =
            if self.count > SHOWN { format!("\nand {} more", self.count - SHOWN) } else { String::new() };
        let count = counted(self.count, "problem", "problems");
        Err(Failure::usage(format!("the module has {count}, and nothing was written:{}{more}", self.lines)))
    }
}
