//! A data directory records whether its server requires access tokens. A start without `--auth` follows the
//! record, so that a forgotten flag opens no cluster.
//!
//! ```text
//! DATA_DIR/AUTH := "required\n" | "open\n"
//! ```
//!
//! A file with any other content, or one that cannot be read, counts as `required`.

use super::gate::Mode;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = "AUTH";
const OPEN: &str = "open\n";
const REQUIRED: &str = "required\n";

/// Why a server without `--auth` requires tokens.
pub const STAYS_CLOSED: &str =
    "this data directory requires access tokens until a start with --auth off or --auth optional opens it";

/// The record of a directory: `Required` or `Off`. None if it is new, or a release before 0.3.0 wrote it.
#[must_use]
pub fn recorded_mode(data_dir: &Path) -> Option<Mode> {
    match fs::read(data_dir.join(FILE)) {
        Ok(text) if text == OPEN.as_bytes() => Some(Mode::Off),
        // Opening the directory fails later, with a better message.
        Err(error) if error.kind() == ErrorKind::NotFound || fs::read_dir(data_dir).is_err() => None,
        Ok(_) | Err(_) => Some(Mode::Required),
    }
}

/// The mode of a start: the one that the operator gave, else the recorded one.
#[must_use]
pub fn start_mode(given: Option<Mode>, data_dir: &Path) -> Mode {
    given.or_else(|| recorded_mode(data_dir)).unwrap_or_default()
}

/// Records a mode durably. A failure is logged: the server runs in that mode all the same.
pub fn record_mode(data_dir: &Path, mode: Mode) {
    let text = match mode {
        Mode::Required => REQUIRED,
        Mode::Off | Mode::Optional => OPEN,
    };
    let path = data_dir.join(FILE);
    if fs::read(&path).is_ok_and(|recorded| recorded == text.as_bytes()) {
        return;
    }
    if let Err(error) = ebla_durable::replace(&path, text.as_bytes()) {
        let path = path.display();
        tracing::error!(%path, %error, "cannot record whether tokens are required: give --auth at the next start");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_mode_opens_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        assert_eq!((recorded_mode(dir), start_mode(None, dir)), (None, Mode::Off));
        record_mode(dir, Mode::Required);
        assert_eq!((start_mode(None, dir), start_mode(Some(Mode::Off), dir)), (Mode::Required, Mode::Off));
        record_mode(dir, Mode::Optional);
        assert_eq!(recorded_mode(dir), Some(Mode::Off));
        for damaged in ["", "ope", "open\n\0"] {
            fs::write(dir.join(FILE), damaged).unwrap();
            assert_eq!(start_mode(None, dir), Mode::Required, "{damaged:?}");
        }
    }
}
