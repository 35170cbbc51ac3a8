//! A data directory records whether its server requires access tokens, and whether it uses TLS. A start without
//! flags follows the records, so that a forgotten flag opens no cluster.
//!
//! ```text
//! DATA_DIR/AUTH := "required\n" | "open\n"
//! DATA_DIR/TLS  := "on\n" | "off\n"
//! ```
//!
//! A file with any other content, or one that cannot be read, counts as `required` or `on`.

use super::gate::Mode;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = "AUTH";
const OPEN: &str = "open\n";
const REQUIRED: &str = "required\n";

const TLS_FILE: &str = "TLS";
const TLS_ON: &str = "on\n";
const TLS_OFF: &str = "off\n";

/// Why a server without `--auth` requires tokens.
pub const STAYS_CLOSED: &str =
    "this data directory requires access tokens until a start with --auth off or --auth optional opens it";

/// The record of a directory: `Required` or `Off`. None if it is new, or a release before 0.3.0 wrote it.
#[must_use]
pub fn recorded_mode(data_dir: &Path) -> Option<Mode> {
    is_on(data_dir, FILE, OPEN).map(|is_required| if is_required { Mode::Required } else { Mode::Off })
}

/// Whether a server has run in a directory, and nothing says that it required tokens. To require them unasked
/// would lock its clients out.
#[must_use]
pub fn ran_open(data_dir: &Path) -> bool {
    recorded_mode(data_dir).map_or_else(|| data_dir.join("IDENTITY").exists(), |mode| mode != Mode::Required)
}

/// Whether the server of a directory uses TLS. None if no start since release 0.6.0 has used it or turned it off.
#[must_use]
pub fn recorded_tls(data_dir: &Path) -> Option<bool> {
    is_on(data_dir, TLS_FILE, TLS_OFF)
}

/// Records durably that the server of a directory uses TLS.
pub fn record_tls(data_dir: &Path) {
    record(&data_dir.join(TLS_FILE), TLS_ON);
}

/// Records that an operator has turned TLS off. A directory without records stays empty.
pub fn end_tls(data_dir: &Path) {
    if [FILE, TLS_FILE].iter().any(|name| data_dir.join(name).exists()) {
        record(&data_dir.join(TLS_FILE), TLS_OFF);
    }
}

fn is_on(data_dir: &Path, name: &str, off: &str) -> Option<bool> {
    match fs::read(data_dir.join(name)) {
        Ok(text) if text == off.as_bytes() => Some(false),
        // Opening the directory fails later, with a better message.
        Err(error) if error.kind() == ErrorKind::NotFound || fs::read_dir(data_dir).is_err() => None,
        Ok(_) | Err(_) => Some(true),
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
    record(&data_dir.join(FILE), text);
}

fn record(path: &Path, text: &str) {
    if fs::read(path).is_ok_and(|recorded| recorded == text.as_bytes()) {
        return;
    }
    if let Err(error) = ebla_durable::replace(path, text.as_bytes()) {
        let path = path.display();
        tracing::error!(%path, %error, "cannot record what protects this server: give the same flags at the next start");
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

    #[test]
    fn tls_is_recorded_until_it_is_turned_off() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        end_tls(dir);
        assert_eq!(recorded_tls(dir), None);
        record_tls(dir);
        assert_eq!(recorded_tls(dir), Some(true));
        end_tls(dir);
        assert_eq!(recorded_tls(dir), Some(false));
    }
}
