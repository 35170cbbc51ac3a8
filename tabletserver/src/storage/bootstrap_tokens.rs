//! The tokens that came with copies: they tell the outcome of writes that the log here does not have.
//!
//! The log of a copy that was built begins with one entry. The writes before it are in its rows, and
//! their tokens came along. They are kept in a file for as long as a client may ask for one of them,
//! so that a start still knows them:
//!
//! ```text
//! tokens/TABLET-EPOCH-SEQ   named by the entry that the log begins with
//!   := 01 · crc32 of the rest (4 LE) · token table
//! ```
//!
//! Without the file, because an earlier release built the copy or the window has passed, the
//! registry says from which time of issue on no such token was in what came before.

use crate::host::durable_file;
use crate::storage::oplog::Oplog;
use crate::storage::registry::Built;
use ebla_kernel::entry::Entry;
use ebla_kernel::ids::{Pos, TabletId};
use ebla_kernel::limits::{TOKEN_CLOCK_SLACK_MS, TOKEN_WINDOW_MS};
use ebla_kernel::tablet::token::TokenTable;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tracing::warn;

/// First byte of a file.
const FORMAT: u8 = 1;

/// After this no client can ask for a token that was issued before.
const KEPT_FOR: Duration = Duration::from_millis(TOKEN_WINDOW_MS + TOKEN_CLOCK_SLACK_MS);

/// The files of a server.
pub struct BootstrapTokens {
    dir: PathBuf,
    /// Since when each is known to this process; no token of it is younger.
    files: Mutex<BTreeMap<PathBuf, Instant>>,
}

/// The past that a start reads: the logs, and the tokens that came with copies.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    /// The logs.
    pub oplog: &'a Oplog,
    /// The tokens.
    pub tokens: &'a BootstrapTokens,
}

impl BootstrapTokens {
    /// The files in `dir`, which is made if there is none.
    ///
    /// # Errors
    /// When the directory cannot be used.
    pub fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let now = Instant::now();
        let files = fs::read_dir(dir)?.map(|file| Ok((file?.path(), now)));
        let files = files.collect::<io::Result<BTreeMap<_, _>>>()?;
        Ok(Self { dir: dir.to_owned(), files: Mutex::new(files) })
    }

    /// Keeps the tokens of a log up to `at`; durable on return.
    ///
    /// # Errors
    /// When they are not.
    pub fn keep(&self, tablet: TabletId, at: Pos, tokens: &TokenTable) -> io::Result<()> {
        let path = self.path(tablet, at);
        durable_file::replace(&path, &durable_file::frame(FORMAT, &tokens.encode(usize::MAX)))?;
        self.lock().insert(path, Instant::now());
        Ok(())
    }

    /// The tokens from before `first`, the first entry that is left of a log.
    #[must_use]
    pub fn before(&self, tablet: TabletId, built: Option<Built>, first: &Entry) -> TokenTable {
        let came = built.filter(|built| built.at == first.pos).and_then(|built| self.read(tablet, built.at));
        came.unwrap_or_else(|| Built::tokens_at(built, first))
    }

    fn read(&self, tablet: TabletId, at: Pos) -> Option<TokenTable> {
        let path = self.path(tablet, at);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => {
                warn!(%tablet, %error, "cannot read the tokens of a copy: they are treated as expired");
                return None;
            }
        };
        let tokens = durable_file::content(FORMAT, &bytes).and_then(TokenTable::decode);
        if tokens.is_none() {
            warn!(%tablet, path = %path.display(), "the tokens of a copy are damaged: treated as expired");
        }
        tokens
    }

    /// Removes the files that no retry can need any more.
    pub fn release(&self) {
        self.release_older(KEPT_FOR);
    }

    fn release_older(&self, age: Duration) {
        let mut files = self.lock();
        let old: Vec<PathBuf> =
            files.iter().filter(|(_, since)| since.elapsed() >= age).map(|(path, _)| path.clone()).collect();
        for path in old {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    warn!(path = %path.display(), %error, "cannot remove old tokens yet");
                }
                Ok(()) | Err(_) => drop(files.remove(&path)),
            }
        }
    }

    fn path(&self, tablet: TabletId, at: Pos) -> PathBuf {
        self.dir.join(format!("{}-{}-{}", tablet.0, at.epoch.0, at.seq.0))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Instant>> {
        // The list is whole after every statement, so a panic elsewhere leaves it right.
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::entry::{LogEnd, Payload};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Seq};
    use ebla_kernel::op::Token;
    use ebla_kernel::tablet::token::{TokenLookup, TokenRecord};

    const TABLET: TabletId = TabletId(5);

    fn token(issued_ms: u64) -> Token {
        Token { issued_ms, client: 1, seq: 1 }
    }

    fn first() -> Entry {
        let before = LogEnd { pos: Pos::new(Epoch(3), Seq(39)), ts: Hlc::new(900, 0), hash: 77 };
        before.follow(Epoch(3), Hlc::new(1_000, 0), Payload::Close)
    }

    #[test]
    fn what_came_with_a_copy_is_known_until_it_is_too_old() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        let mut tokens = TokenTable::complete_from(100);
        tokens.note(token(990), TokenRecord::Fenced { pos: Pos::new(Epoch(3), Seq(38)) });
        let first = first();
        BootstrapTokens::open(&path).unwrap().keep(TABLET, first.pos, &tokens).unwrap();
        let kept = BootstrapTokens::open(&path).unwrap();
        let built = Some(Built { at: first.pos, tokens_from_ms: tokens.unknown_from_ms() });
        let known = kept.before(TABLET, built, &first);
        assert!(matches!(known.look_up(token(990), 1_000), TokenLookup::Known(_)));
        assert_eq!(known.look_up(token(500), 1_000), TokenLookup::New);
        assert_eq!(known.look_up(token(99), 1_000), TokenLookup::TooOld);
        // The log was purged: the entries between are unknown.
        let later = first.end().follow(Epoch(3), Hlc::new(2_000, 0), Payload::Close);
        assert!(kept.before(TABLET, built, &later).is_empty());
        kept.release();
        assert!(matches!(
            kept.before(TABLET, built, &first).look_up(token(990), 1_000),
            TokenLookup::Known(_)
        ));
        kept.release_older(Duration::ZERO);
        let known = kept.before(TABLET, built, &first);
        assert_eq!(known.look_up(token(990), 1_000), TokenLookup::TooOld);
        assert_eq!(known.look_up(token(991), 1_000), TokenLookup::New);
        assert_eq!(fs::read_dir(&path).unwrap().count(), 0);
    }

    #[test]
    fn damaged_tokens_are_too_old_and_never_new() {
        let dir = tempfile::tempdir().unwrap();
        let kept = BootstrapTokens::open(dir.path()).unwrap();
        let mut tokens = TokenTable::default();
        tokens.note(token(990), TokenRecord::Fenced { pos: Pos::new(Epoch(3), Seq(38)) });
        let first = first();
        kept.keep(TABLET, first.pos, &tokens).unwrap();
        let path = kept.path(TABLET, first.pos);
        let whole = fs::read(&path).unwrap();
        let built = Some(Built { at: first.pos, tokens_from_ms: 991 });
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            for bytes in [&flipped[..], &whole[..at]] {
                fs::write(&path, bytes).unwrap();
                let known = kept.before(TABLET, built, &first);
                assert_eq!(known.look_up(token(990), 1_000), TokenLookup::TooOld, "byte {at}");
            }
        }
    }
}
