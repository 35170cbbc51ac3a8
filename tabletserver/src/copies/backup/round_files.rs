//! The files of a round on their way to the target. A round without versions touches neither disk nor target.

use super::work::{Answers, Stop};
use ebla_backup::limits::ROUND_FILE_BYTES;
use ebla_backup::timeline::{RoundWriter, file_name};
use ebla_backup::{Moved, Repository, Scratch, Unpaced};
use ebla_failpoints::failpoint;
use ebla_kernel::backup::round::Stamped;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_proto::v1::{self, ExportRoundRequest, ExportRoundResponse};
use std::path::PathBuf;
use tokio::runtime::Handle;

/// Versions between two looks at the caller.
const LOOK_EVERY: u64 = 1_024;

/// For a thread that may block.
pub(super) struct RoundFiles<'a> {
    runtime: Handle,
    repository: &'a Repository,
    request: &'a ExportRoundRequest,
    dir: PathBuf,
    moved: Moved,
    answers: Answers<ExportRoundResponse>,
    open: Option<(RoundWriter, Scratch)>,
    done: Vec<v1::RoundFile>,
    steps: u64,
}

impl<'a> RoundFiles<'a> {
    pub(super) fn new(
        runtime: Handle,
        (repository, request): (&'a Repository, &'a ExportRoundRequest),
        dir: PathBuf,
        moved: Moved,
        answers: Answers<ExportRoundResponse>,
    ) -> Self {
        Self { runtime, repository, request, dir, moved, answers, open: None, done: Vec::new(), steps: 0 }
    }

    /// Adds a version, if there is one.
    pub(super) fn add(&mut self, table: TableId, version: Option<Stamped>) -> Result<(), Stop> {
        self.steps += 1;
        if self.steps.is_multiple_of(LOOK_EVERY) && self.answers.is_closed() {
            return Err(Stop::GivenUp);
        }
        let Some(version) = version else { return Ok(()) };
        let (writer, _) = match &mut self.open {
            Some(open) => open,
            none => {
                let dir = super::work::scratch(self.dir.clone())?;
                none.insert((RoundWriter::create(dir.0.join("round"))?, dir))
            }
        };
        self.moved.add(version.1.bytes() as u64);
        writer.add(table, version)?;
        if writer.bytes() >= ROUND_FILE_BYTES { self.send() } else { Ok(()) }
    }

    fn send(&mut self) -> Result<(), Stop> {
        let Some((writer, _dir)) = self.open.take() else { return Ok(()) };
        let ExportRoundRequest { timeline, key_id, since_ts, .. } = self.request;
        let (path, file) = writer.finish(file_name(Hlc(*since_ts)))?;
        failpoint!("round.file");
        let file = self.runtime.block_on(async {
            tokio::select! {
                put = self.repository.put_round_file(timeline, (&path, file), key_id, &Unpaced) => Ok(put?),
                () = self.answers.closed() => Err(Stop::GivenUp),
            }
        })?;
        metrics::counter!("ebla_backup_round_bytes_total").increment(file.stored_bytes);
        self.done.push(file.into());
        Ok(())
    }

    /// Sends the last file, and gives all of them.
    pub(super) fn finish(mut self) -> Result<Vec<v1::RoundFile>, Stop> {
        self.send().map(|()| self.done)
    }
}
