//! The backup keys of this process. The first one encrypts new backups, and all of them decrypt.

use crate::error::BackupError;
use ebla_keys::{KEY_FORM, Key, MasterKeys};
use std::ffi::OsStr;

/// Names a file with the keys.
pub const KEY_FILE_VARIABLE: &str = "EBLA_BACKUP_KEY_FILE";

/// Holds the keys themselves.
pub const KEY_VARIABLE: &str = "EBLA_BACKUP_KEY";

/// The keys in the file that `EBLA_BACKUP_KEY_FILE` names, otherwise those in `EBLA_BACKUP_KEY`; none when
/// neither is set.
///
/// # Errors
/// When something there is not a key.
pub(crate) fn keys_of_environment() -> Result<Vec<Key>, BackupError> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(path) = variable(KEY_FILE_VARIABLE) {
        return keys_of_file(&path);
    }
    let Some(text) = variable(KEY_VARIABLE) else { return Ok(Vec::new()) };
    text.to_str().and_then(keys_of_text).ok_or_else(|| {
        BackupError::Key(format!("{KEY_VARIABLE} is not a key: give {KEY_FORM}, with commas between several"))
    })
}

/// One or more keys, separated by commas or white space.
fn keys_of_text(text: &str) -> Option<Vec<Key>> {
    let words = text.split(',').flat_map(str::split_whitespace);
    words.map(Key::parse).collect::<Option<Vec<_>>>().filter(|keys| !keys.is_empty())
}

/// One key per line, or the 32 bytes of a single key.
fn keys_of_file(path: &OsStr) -> Result<Vec<Key>, BackupError> {
    let bytes = std::fs::read(path).map_err(|error| {
        BackupError::Key(format!(
            "the key file {} cannot be read ({error}): set {KEY_FILE_VARIABLE} to a file that this process may read",
            path.display()
        ))
    })?;
    MasterKeys::read(&bytes).map(MasterKeys::into_keys).ok_or_else(|| {
        let place =
            MasterKeys::wrong_line(&bytes).map_or_else(String::new, |line| format!(" in line {line}"));
        BackupError::Key(format!(
            "the file {} holds no key{place}: give {KEY_FORM}, one key per line",
            path.display()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn keys_keep_their_order_and_a_wrong_line_is_named() {
        let (new, old) = ("01".repeat(32), "02".repeat(32));
        let ids = |keys: Vec<Key>| keys.iter().map(Key::id).collect::<Vec<_>>();
        let wanted = [&new, &old].map(|key| Key::parse(key).unwrap().id());
        for text in [format!("{new},{old}"), format!("{new}, {old}\n"), format!("{new}\r\n{old}")] {
            assert_eq!(ids(keys_of_text(&text).unwrap()), wanted);
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("# since May\n{new}\n\n{old}\n")).unwrap();
        assert_eq!(ids(keys_of_file(file.path().as_os_str()).unwrap()), wanted);
        std::fs::write(&file, format!("{new}\n{old}0\n")).unwrap();
        let error = keys_of_file(file.path().as_os_str()).unwrap_err().to_string();
        assert!(error.contains("line 2") && !error.contains(&old), "{error}");
    }

    proptest! {
        #[test]
        fn garbage_is_no_key(text in ".{0,42}") {
            prop_assert!(keys_of_text(&text).is_none());
            let mixed = format!("{},{text}!", "01".repeat(32));
            prop_assert!(keys_of_text(&mixed).is_none());
        }
    }
}
