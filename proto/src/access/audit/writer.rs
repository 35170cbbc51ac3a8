//! The thread that writes the audit log: one file after the other, of which the oldest go.

use super::refusals::Refusals;
use super::{Line, note_lost};
use crate::access::limits::{AUDIT_FILE_BYTES_MAX, AUDIT_FILES_MAX, REFUSALS_LOOK_EVERY};
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Instant;

/// What the thread works with.
pub(super) struct Writer {
    dir: PathBuf,
    file: Option<Open>,
    /// Lines that could not be written.
    lost: Arc<AtomicU64>,
    is_failing: bool,
}

/// The present file.
struct Open {
    file: File,
    number: u64,
    bytes: u64,
}

impl Writer {
    pub fn new(dir: PathBuf, lost: Arc<AtomicU64>) -> Self {
        Self { dir, file: None, lost, is_failing: false }
    }

    /// Writes lines until the server has let go of the log, those of repeated refusals among them. Without a
    /// thread every line is lost, and told.
    pub fn start(mut self, lines: Receiver<Line>, refusals: Arc<Refusals>) {
        let run = move || {
            let (mut looked, mut is_end) = (Instant::now(), false);
            while !is_end {
                match lines.recv_timeout(REFUSALS_LOOK_EVERY) {
                    Ok(line) => self.take(&line),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => is_end = true,
                }
                if is_end || looked.elapsed() >= REFUSALS_LOOK_EVERY {
                    looked = Instant::now();
                    refusals.settle(is_end).iter().for_each(|line| self.take(line));
                }
            }
        };
        if let Err(error) = std::thread::Builder::new().name("ebla-audit".to_owned()).spawn(run) {
            tracing::error!(%error, "the audit log has no thread: administrative calls are not recorded");
        }
    }

    fn take(&mut self, line: &Line) {
        match self.write(line) {
            Ok(()) if self.is_failing => {
                self.is_failing = false;
                tracing::info!(dir = %self.dir.display(), "the audit log can be written again");
            }
            Ok(()) => {}
            Err(error) => {
                self.file = None;
                note_lost(&self.lost);
                if !std::mem::replace(&mut self.is_failing, true) {
                    let dir = self.dir.display();
                    tracing::error!(%dir, %error, "cannot write the audit log: its lines are lost");
                }
            }
        }
    }

    fn write(&mut self, line: &Line) -> io::Result<()> {
        let lost = self.lost.load(Ordering::Relaxed);
        if lost > 0 {
            self.append(&json!({ "time": line.time, "lost_lines": lost }).to_string())?;
            self.lost.fetch_sub(lost, Ordering::Relaxed);
        }
        self.append(&line.text)
    }

    fn append(&mut self, line: &str) -> io::Result<()> {
        let mut open = match self.file.take() {
            Some(open) if open.bytes < AUDIT_FILE_BYTES_MAX && path(&self.dir, open.number).exists() => open,
            // It is full, or an administrator has moved it away.
            Some(last) => self.begin(last.number + 1)?,
            None => self.open()?,
        };
        open.file.write_all(format!("{line}\n").as_bytes())?;
        open.bytes += line.len() as u64 + 1;
        self.file = Some(open);
        Ok(())
    }

    /// Continues the last file.
    fn open(&self) -> io::Result<Open> {
        fs::create_dir_all(&self.dir)?;
        let Some(number) = numbers(&self.dir)?.pop() else { return self.begin(1) };
        let mut file = File::options().read(true).append(true).open(path(&self.dir, number))?;
        let bytes = file.seek(SeekFrom::End(0))?;
        if bytes >= AUDIT_FILE_BYTES_MAX {
            return self.begin(number + 1);
        }
        // A crash may have cut the last line off.
        let mut last = *b"\n";
        if bytes > 0 {
            file.seek(SeekFrom::End(-1))?;
            file.read_exact(&mut last)?;
        }
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
        Ok(Open { file, number, bytes })
    }

    fn begin(&self, number: u64) -> io::Result<Open> {
        fs::create_dir_all(&self.dir)?;
        let file = File::options().create(true).append(true).open(path(&self.dir, number))?;
        let old = numbers(&self.dir)?.into_iter().filter(|old| old + AUDIT_FILES_MAX <= number);
        old.into_iter().try_for_each(|old| fs::remove_file(path(&self.dir, old)))?;
        Ok(Open { file, number, bytes: 0 })
    }
}

/// The file of a number.
pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("audit-{number:06}.jsonl"))
}

/// Numbers of the files that there are, rising.
pub(super) fn numbers(dir: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix("audit-")?.strip_suffix(".jsonl"));
        numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(dir: &Path) -> Writer {
        Writer::new(dir.to_owned(), Arc::default())
    }

    fn line(text: &str) -> Line {
        Line { time: "now".to_owned(), text: text.to_owned() }
    }

    #[test]
    fn files_are_bounded_and_the_oldest_go() {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("audit");
        let mut first = writer(&dir);
        first.take(&line("one"));
        first.file.as_mut().unwrap().file.write_all(b"cut o").unwrap();
        drop(first);
        let mut next = writer(&dir);
        next.take(&line("two"));
        assert_eq!(fs::read_to_string(path(&dir, 1)).unwrap(), "one\ncut o\ntwo\n");
        for _ in 0..AUDIT_FILES_MAX + 2 {
            next.file.as_mut().unwrap().bytes = AUDIT_FILE_BYTES_MAX;
            next.take(&line("more"));
        }
        let kept = numbers(&dir).unwrap();
        assert_eq!((kept.len() as u64, kept.last()), (AUDIT_FILES_MAX, Some(&(AUDIT_FILES_MAX + 3))));
    }

    #[test]
    fn a_file_that_is_moved_away_gets_a_successor() {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("audit");
        let mut writer = writer(&dir);
        writer.take(&line("one"));
        fs::rename(&dir, place.path().join("archive")).unwrap();
        writer.take(&line("two"));
        assert_eq!(fs::read_to_string(path(&dir, 2)).unwrap(), "two\n");
    }

    #[test]
    fn a_lost_disk_is_told_and_holds_nothing_up() {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("audit");
        fs::write(&dir, "a file where the directory should be").unwrap();
        let mut writer = writer(&dir);
        writer.take(&line("one"));
        writer.take(&line("two"));
        assert!(writer.is_failing);
        fs::remove_file(&dir).unwrap();
        writer.take(&line("three"));
        assert!(!writer.is_failing);
        assert_eq!(
            fs::read_to_string(path(&dir, 1)).unwrap(),
            "{\"time\":\"now\",\"lost_lines\":2}\nthree\n"
        );
    }
}
