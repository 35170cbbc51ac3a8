//! The account of a load: how many lines were written or rejected, and why.

use super::chunk::{Chunk, KEYS_REMEMBERED_MAX, Said};
use super::shape::ReadAs;
use crate::operations::load::LoadReport;
use crate::output::counted;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::fmt::Display;
use std::io::{self, IsTerminal as _};
use std::time::Instant;

/// Rejected lines whose reason is told, and whose number is kept; all are counted.
const REASONS_TOLD_MAX: u64 = 20;
const NUMBERS_KEPT_MAX: usize = 1_000_000;

/// Lines with a repeated key that are named.
const REPEATED_NAMED_MAX: usize = 20;

/// What has become of every line so far.
pub struct Account {
    pub rows: u64,
    pub rejected: u64,
    /// Whether an error ended the load before the end of the file.
    pub is_cut_short: bool,
    /// Whether some keys are not from the file, so that the load is not idempotent.
    pub has_new_rows: bool,
    /// Whether a line may replace a row, or an earlier line.
    pub replaces: bool,
    rejected_lines: Vec<u64>,
    told: u64,
    /// Lines whose key had come before: the first ones, and how many.
    repeated_lines: Vec<u64>,
    repeated: u64,
    notes: Vec<String>,
    bytes: u64,
    began: Instant,
    progress: ProgressBar,
    /// What people would read meanwhile, for a caller who reads it at the end.
    said: Option<Vec<String>>,
    read_as: Option<ReadAs>,
}

impl Account {
    pub fn new(progress: ProgressBar) -> Self {
        Self {
            rows: 0,
            rejected: 0,
            is_cut_short: false,
            has_new_rows: false,
            replaces: false,
            rejected_lines: Vec::new(),
            told: 0,
            repeated_lines: Vec::new(),
            repeated: 0,
            notes: Vec::new(),
            bytes: 0,
            began: Instant::now(),
            progress,
            said: None,
            read_as: None,
        }
    }

    /// An account without a reader on the terminal. Its object has the lines for people, too, as `messages`.
    pub fn unseen() -> Self {
        Self { said: Some(Vec::new()), ..Self::new(ProgressBar::hidden()) }
    }

    /// Says how the file is read, unless it is as its name says.
    pub fn begin(&mut self, read_as: ReadAs) {
        if !read_as.is_plain() {
            self.tell(&read_as);
        }
        if read_as.has_implied_key {
            let note = "column \"key\" gives the row keys, so no two lines can have the same: to keep both, use COPY";
            self.tell(&format!("note: {note}"));
            self.notes.push(note.to_owned());
        }
        self.read_as = Some(read_as);
    }

    /// Books what is no row of a chunk, and tells what is odd. The rows that remain are to be written.
    pub fn read(&mut self, chunk: &mut Chunk) {
        if !self.replaces {
            chunk.reject_repeated();
        }
        for Said { line, what } in &chunk.oddities {
            let note = format!("line {line}: {what}");
            self.tell(&format!("note: {note}"));
            self.notes.push(note);
        }
        if !self.has_new_rows && chunk.rows.iter().any(|at| at.row.is_new) {
            self.has_new_rows = true;
            let note = "lines without a key get a new one, so a second load does not replace their rows";
            self.tell(&format!("note: {note}"));
            self.notes.push(note.to_owned());
        }
        for Said { line, what } in &chunk.rejected {
            self.reject(*line, what);
        }
        self.repeated += chunk.repeated.len() as u64;
        let left = REPEATED_NAMED_MAX - self.repeated_lines.len();
        self.repeated_lines.extend(chunk.repeated.iter().take(left));
    }

    /// Books a row.
    pub fn take(&mut self, bytes: usize) {
        self.rows += 1;
        self.bytes += bytes as u64;
    }

    /// Books a line that is no row, or one that was refused.
    pub fn reject(&mut self, line: u64, why: &str) {
        self.rejected += 1;
        if self.rejected_lines.len() < NUMBERS_KEPT_MAX {
            self.rejected_lines.push(line);
        }
        if self.told < REASONS_TOLD_MAX {
            self.told += 1;
            self.tell(&format!("line {line}: {why}"));
        }
    }

    fn tell(&mut self, what: &impl Display) {
        if let Some(said) = &mut self.said {
            said.push(what.to_string());
            return;
        }
        self.progress.suspend(|| crate::stderr::print(&what.to_string()));
    }

    /// Shows how far it is.
    pub fn show(&self) {
        let rate = self.rows as f64 / self.seconds().max(0.001);
        self.progress.set_message(format!("{} rows, {rate:.0} rows/s", self.rows));
    }

    /// Notes that a file holds nothing, when it was read to its end.
    pub fn note_if_empty(&mut self) {
        if self.rows + self.rejected > 0 {
            return;
        }
        let note = match self.said {
            Some(_) => "the file has no rows: `curl -d` removes line ends, so send files with --data-binary",
            None => "the file has no rows",
        };
        self.tell(&format!("note: {note}"));
        self.notes.push(note.to_owned());
    }

    /// Ends the account.
    pub fn close(&mut self) {
        self.progress.finish_and_clear();
        self.rejected_lines.sort_unstable();
    }

    fn seconds(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    /// For programs.
    pub fn report(&self) -> LoadReport {
        LoadReport {
            loaded: self.rows,
            rejected: self.rejected,
            rejected_lines: self.rejected_lines.clone(),
            bytes: self.bytes,
            seconds: (self.seconds() * 1_000.0).round() / 1_000.0,
            repeated_keys: self.repeated,
            notes: self.notes.clone(),
            read_as: self.read_as.as_ref().map(ReadAs::report),
            messages: self.said.clone(),
            complete: self.is_cut_short.then_some(false),
        }
    }

    /// For people.
    pub fn summary(&self, verb: &str) -> String {
        let seconds = self.seconds();
        let rate = self.rows as f64 / seconds.max(0.001);
        let mut text = format!(
            "{verb} {} rows, {} bytes, in {seconds:.1} s ({rate:.0} rows/s); rejected {} lines",
            self.rows, self.bytes, self.rejected
        );
        if self.rejected > 0 {
            text.push_str(&format!("\nrejected lines: {}", numbers(&self.rejected_lines, self.rejected)));
        }
        if self.repeated > 0 && self.replaces {
            text.push_str(&format!(
                "\n{} with an earlier key of the file, and the last one counts: lines {}",
                counted(self.repeated, "row", "rows"),
                numbers(&self.repeated_lines, self.repeated)
            ));
        }
        if self.rows > KEYS_REMEMBERED_MAX as u64 && self.replaces {
            text.push_str(&format!("\nonly the first {KEYS_REMEMBERED_MAX} keys are checked for repeats"));
        }
        text
    }
}

/// Numbers of lines, of which there may be more.
fn numbers(lines: &[u64], all: u64) -> String {
    let more = if all > lines.len() as u64 { " and more" } else { "" };
    let lines: Vec<_> = lines.iter().map(u64::to_string).collect();
    lines.join(" ") + more
}

/// A bar on a terminal, nothing anywhere else.
pub fn progress(size: Option<u64>) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let template = match size {
        Some(_) => "{bar:30} {bytes}/{total_bytes} {bytes_per_sec} ETA {eta} {msg}",
        None => "{spinner} {bytes} {bytes_per_sec} {elapsed} {msg}",
    };
    let style = ProgressStyle::with_template(template).expect("the template is well-formed");
    let bar = size.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
    bar.set_draw_target(ProgressDrawTarget::stderr());
    bar.with_style(style)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_file_without_rows_is_noted() {
        let mut account = Account::unseen();
        account.note_if_empty();
        let told = json!(account.report());
        assert!(told["notes"][0].as_str().unwrap().contains("--data-binary"), "{told}");
        assert_eq!(told["messages"].as_array().unwrap().len(), 1);

        let mut account = Account::unseen();
        account.take(1);
        account.note_if_empty();
        assert_eq!(json!(account.report())["notes"], json!([]));
    }
}
