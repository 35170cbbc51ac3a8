//! Keeps the masters' metadata in the file `METADATA`, for the day on which every master is lost: `ebla
//! masters rebuild` begins with it.
//!
//! The leading master sends the file piece by piece, and this server reads none of it. The file has what a
//! master says before the server acts on that, as long as the pieces come: so what the servers know together
//! can be rebuilt.

use super::Introduction;
use super::masters::{Masters, connect};
use crate::host::durable_file::take_place;
use crate::limits;
use ebla_proto::history::version_to_wire;
use ebla_proto::v1;
use ebla_proto::v1::server_control_service_client::ServerControlServiceClient;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::{Status, Streaming};
use tracing::{debug, warn};

const FILE: &str = "METADATA";

/// The file, and how new it is.
pub struct Journal {
    path: PathBuf,
    standing: watch::Sender<Standing>,
}

/// What the file has of the metadata of a master.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Standing {
    /// Number of the last session whose master was asked; 0 before the first.
    session: u64,
    holds: Holds,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Holds {
    /// The master is asked, and will soon tell.
    #[default]
    Awaited,
    /// Every command up to this index.
    UpTo(u64),
    /// The master does not tell, or the disk does not take it: orders do not wait.
    Nothing,
}

impl Standing {
    /// Whether an order of this session, which follows from the command at `index`, need not wait.
    fn lets_pass(self, session: u64, index: u64) -> bool {
        self.session == session
            && match self.holds {
                Holds::Awaited => false,
                Holds::UpTo(held) => held >= index,
                Holds::Nothing => true,
            }
    }
}

impl Journal {
    /// The file of a data directory, whether it is there yet or not.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self { path: data_dir.join(FILE), standing: watch::Sender::default() }
    }

    /// Where the file is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file has the command at `index` of the log of this session's master.
    pub(super) fn has(&self, session: u64, index: u64) -> bool {
        let standing = *self.standing.borrow();
        standing.holds != Holds::Nothing && standing.lets_pass(session, index)
    }

    /// Waits until the file has that command. If the master does not tell of commands, or the disk is slow,
    /// the server does not wait for it: rows come first.
    pub(super) async fn until_has(&self, session: u64, index: u64) {
        let mut standing = self.standing.subscribe();
        let told = standing.wait_for(|standing| standing.lets_pass(session, index));
        if timeout(limits::JOURNAL_PATIENCE, told).await.is_err() {
            debug!(index, "the server continues before the metadata is on disk");
            // The first file of a session may take long: only one order waits for it.
            self.standing.send_if_modified(|standing| {
                let is_late = standing.session != session || standing.holds == Holds::Awaited;
                if is_late {
                    *standing = Standing { session, holds: Holds::Nothing };
                }
                is_late
            });
        }
    }

    fn stand(&self, session: u64, holds: Holds) {
        self.standing.send_replace(Standing { session, holds });
    }
}

/// The file while it grows.
struct Growing {
    file: File,
    bytes: u64,
    /// Bytes of it when it was whole for the first time.
    bytes_begun: u64,
    /// How new it is; none while it is not whole.
    holds: Option<v1::MetadataVersion>,
}

impl Growing {
    /// Whether most of it is commands that a new file would not need.
    fn is_long(&self) -> bool {
        self.holds.is_some() && self.bytes > 2 * self.bytes_begun + limits::JOURNAL_GROWTH_BYTES
    }
}

/// Keeps the file for as long as the server runs.
pub async fn keep_journal(
    masters: &Masters,
    introduction: &Introduction,
    journal: &Arc<Journal>,
) -> Infallible {
    let mut session = masters.watch_session();
    let mut growing = None;
    loop {
        masters.until_trusted(true).await;
        let master = session.borrow_and_update().clone().unwrap_or_default();
        let number = masters.session_number();
        journal.stand(number, Holds::Awaited);
        let has = growing.as_ref().and_then(|growing: &Growing| growing.holds);
        let following = follow(&master, introduction, has).await;
        if let (Ok(_), Some(has)) = (&following, has) {
            // The master sends what is missing.
            journal.stand(number, Holds::UpTo(has.index));
        }
        let (ended, pause) = match following {
            Ok(mut pieces) => loop {
                let piece = tokio::select! {
                    piece = pieces.message() => piece,
                    _ = session.changed() => {
                        session.mark_changed();
                        break ("the session is with another master".to_owned(), Duration::ZERO);
                    }
                    () = masters.until_trusted(false) => {
                        break ("the masters' metadata is older".to_owned(), Duration::ZERO);
                    }
                };
                growing = match piece {
                    Ok(Some(piece)) => write(journal, growing, piece).await,
                    // The master may be lost. Its last orders wait until the session says so.
                    Ok(None) => break ("the master closed it".to_owned(), limits::MASTER_RETRY_PAUSE),
                    Err(status) => break (status.message().to_owned(), limits::MASTER_RETRY_PAUSE),
                };
                if growing.is_none() {
                    journal.stand(number, Holds::Nothing);
                    break ("the disk failed".to_owned(), limits::JOURNAL_RETRY_PAUSE);
                }
                if growing.as_ref().is_some_and(Growing::is_long) {
                    growing = None;
                    break ("the file is too long and is replaced".to_owned(), Duration::ZERO);
                }
            },
            Err(status) => {
                journal.stand(number, Holds::Nothing);
                (status.message().to_owned(), limits::JOURNAL_RETRY_PAUSE)
            }
        };
        debug!(%master, ended, "no master sends metadata");
        // The next session may be with another master.
        let _ = timeout(pause, session.changed()).await;
    }
}

/// Asks a master for what follows the metadata that the file has.
async fn follow(
    master: &str,
    introduction: &Introduction,
    has: Option<v1::MetadataVersion>,
) -> Result<Streaming<v1::FollowMetadataResponse>, Status> {
    let registered = {
        let dir = introduction.dir.lock().expect("no holder of this lock panics");
        dir.identity().registered.clone()
    };
    let cluster_id = registered.map(|registered| registered.cluster_id).unwrap_or_default();
    let newest = introduction.replicas.newest().map(version_to_wire);
    let opening = async {
        let line = connect(&introduction.node.transport, master).await?;
        let mut client =
            ServerControlServiceClient::new(line).max_decoding_message_size(limits::MASTER_MESSAGE_BYTES_MAX);
        client.follow_metadata(v1::FollowMetadataRequest { cluster_id, newest, has }).await
    };
    let opened = timeout(limits::MAP_WATCH_TIMEOUT, opening).await;
    let opened = opened.map_err(|_| Status::deadline_exceeded("the master does not answer"))?;
    Ok(opened?.into_inner())
}

/// Writes a piece; none when the disk fails: then the file is written again from its beginning.
async fn write(
    journal: &Arc<Journal>,
    growing: Option<Growing>,
    piece: v1::FollowMetadataResponse,
) -> Option<Growing> {
    let to = Arc::clone(journal);
    let written = tokio::task::spawn_blocking(move || to.write(growing, &piece)).await;
    let written = written.unwrap_or_else(|error| Err(io::Error::other(error)));
    written
        .inspect_err(
            |error| warn!(path = %journal.path.display(), %error, "cannot keep the masters' metadata"),
        )
        .ok()
}

impl Journal {
    fn write(&self, growing: Option<Growing>, piece: &v1::FollowMetadataResponse) -> io::Result<Growing> {
        let beside = self.path.with_extension("new");
        let mut growing = match growing {
            _ if piece.begins => {
                // It names access tokens and keys, so other users of the machine must not read it.
                let file =
                    File::options().write(true).create(true).truncate(true).mode(0o600).open(&beside)?;
                Growing { file, bytes: 0, bytes_begun: 0, holds: None }
            }
            Some(growing) => growing,
            None => return Err(ErrorKind::InvalidData.into()),
        };
        growing.file.write_all(&piece.data)?;
        growing.bytes += piece.data.len() as u64;
        let Some(holds) = piece.holds else { return Ok(growing) };
        if growing.holds.replace(holds).is_none() {
            growing.file.sync_all()?;
            take_place(&beside, &self.path)?;
            growing.bytes_begun = growing.bytes;
        }
        // Orders that wait for it continue: the sync is for a power cut that takes the masters, too.
        self.standing.send_modify(|standing| standing.holds = Holds::UpTo(holds.index));
        growing.file.sync_data()?;
        Ok(growing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(begins: bool, data: &'static str, index: u64) -> v1::FollowMetadataResponse {
        let holds = (index > 0).then_some(v1::MetadataVersion { reign: 1, index });
        v1::FollowMetadataResponse { begins, data: data.into(), holds }
    }

    #[tokio::test]
    async fn a_new_file_takes_the_place_of_the_old_one_when_it_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Arc::new(Journal::new(dir.path()));
        let text = || std::fs::read_to_string(journal.path()).unwrap_or_default();
        let mut growing = None;
        for (piece, expected) in [
            (piece(true, "a", 0), ""),
            (piece(false, "b", 3), "ab"),
            (piece(false, "c", 4), "abc"),
            (piece(true, "x", 0), "abc"),
            (piece(false, "", 5), "x"),
            (piece(false, "y", 6), "xy"),
        ] {
            growing = write(&journal, growing, piece).await;
            assert_eq!((growing.is_some(), &*text()), (true, expected));
        }
        assert!(journal.has(0, 6) && !journal.has(0, 7));
        assert!(write(&journal, None, piece(false, "z", 7)).await.is_none(), "a piece of no file");
        assert_eq!(text(), "xy");
    }

    #[tokio::test]
    async fn orders_of_a_session_wait_for_its_metadata_and_not_for_long() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::new(dir.path());
        journal.stand(1, Holds::UpTo(9));
        assert!(journal.has(1, 9) && !journal.has(1, 10) && !journal.has(2, 9), "session 2 has just begun");
        let passes = async |session| timeout(Duration::ZERO, journal.until_has(session, 9)).await.is_ok();
        assert!(passes(1).await && !passes(2).await);
        // Its master needs long to send the first file: one order waits for that, and others do not.
        journal.until_has(2, 9).await;
        assert!(passes(2).await && !journal.has(2, 9));
        journal.stand(2, Holds::UpTo(9));
        assert!(journal.has(2, 9));
    }
}
