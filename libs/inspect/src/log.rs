//! The last lines of the log of this process, in memory: a log on stderr may be gone when it is needed.

use crate::limits::LOG_BYTES_MAX;
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

static LINES: Mutex<Lines> = Mutex::new(Lines { lines: VecDeque::new(), bytes: 0 });

/// Lines, the oldest first, and their bytes.
struct Lines {
    lines: VecDeque<String>,
    bytes: usize,
}

impl Lines {
    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push_back(line);
        while self.bytes > LOG_BYTES_MAX
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }
}

/// The log writes the lines to keep here, each with one call.
#[derive(Clone, Copy, Debug)]
pub struct LastLines;

impl LastLines {
    /// Everything that is kept.
    #[must_use]
    pub fn text(self) -> String {
        let lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
        lines.lines.iter().map(String::as_str).collect()
    }
}

impl Write for LastLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line).into_owned();
        LINES.lock().unwrap_or_else(PoisonError::into_inner).push(text);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_lines_go_first() {
        let mut lines = Lines { lines: VecDeque::new(), bytes: 0 };
        let line = |number: usize| format!("{number:01023}\n");
        (0..2_000).for_each(|number| lines.push(line(number)));
        assert_eq!((lines.lines.len(), lines.bytes), (1_024, LOG_BYTES_MAX));
        assert_eq!(lines.lines.front(), Some(&line(976)));
    }
}
