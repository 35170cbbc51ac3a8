//! The time of the last start with `--accept-loss`. Writes before it may be gone without tombstones. The next
//! registration tells the masters, which only mark the entries of constraints as stale.

use crate::host::durable_file::{content, frame, replace};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::transaction::limits::ACCEPTED_LOSS_RECENT_MS;
use std::path::Path;
use std::{fs, io};

/// Its name in the data directory.
pub(crate) const FILE: &str = "LOSS";

/// An empty file beside it, until the masters know of the loss.
const UNREPORTED: &str = "LOSS.unreported";

const VERSION: u8 = 1;

/// Records a loss now. The registry may have gone back, so its `hlc_bound` alone does not suffice.
pub(crate) fn record(file: &Path, hlc_bound: Hlc) -> io::Result<()> {
    let ts = hlc_bound.max(Hlc::new(ebla_proto::clock::wall_ms(), 0));
    replace(&file.with_file_name(UNREPORTED), &[])?;
    replace(file, &frame(VERSION, &ts.0.to_be_bytes()))
}

pub(crate) fn is_unreported(data_dir: &Path) -> bool {
    data_dir.join(UNREPORTED).exists()
}

/// If the file stays, the loss is only reported again.
pub(crate) fn note_reported(data_dir: &Path) {
    _ = fs::remove_file(data_dir.join(UNREPORTED));
}

/// Whether prepares from before a loss in `data_dir` may still be open (x18).
pub(crate) fn is_recent(data_dir: &Path) -> bool {
    let since_ms = ebla_proto::clock::wall_ms().saturating_sub(ACCEPTED_LOSS_RECENT_MS);
    follows(&data_dir.join(FILE), Hlc::new(since_ms, 0))
}

/// Whether the server may have lost writes that it had at `ts`. An unreadable file counts as a loss.
pub(crate) fn follows(file: &Path, ts: Hlc) -> bool {
    match fs::read(file) {
        Ok(bytes) => content(VERSION, &bytes).is_none_or(|lost| lost >= &ts.0.to_be_bytes()[..]),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}
