//! Where a process finds its master keys: in a file, or in what a command prints. A command can ask any
//! key service.

use crate::error::KeyError;
use crate::key::KEY_FORM;
use crate::limits::{KEY_COMMAND_LOOK_EVERY, KEY_COMMAND_TIMEOUT, KEY_FILE_LOOK_EVERY, KEY_SOURCE_BYTES_MAX};
use crate::master::MasterKeys;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

/// Where the master keys are, one a line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeySource {
    /// In this file.
    File(PathBuf),
    /// On the standard output of this command, which a shell runs.
    Command(String),
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "the key file {}", path.display()),
            Self::Command(_) => f.write_str("the command of --key-command"),
        }
    }
}

impl KeySource {
    /// How often to look whether the keys have changed.
    #[must_use]
    pub fn look_every(&self) -> Duration {
        match self {
            Self::File(_) => KEY_FILE_LOOK_EVERY,
            Self::Command(_) => KEY_COMMAND_LOOK_EVERY,
        }
    }

    /// Reads the master keys as they are now.
    ///
    /// # Errors
    /// `Source` with what to do.
    pub async fn read(&self) -> Result<MasterKeys, KeyError> {
        let content = match self {
            Self::File(path) => read_file(path).await,
            Self::Command(command) => match tokio::time::timeout(KEY_COMMAND_TIMEOUT, run(command)).await {
                Ok(content) => content,
                Err(_) => Err(io::ErrorKind::TimedOut.into()),
            },
        };
        let content = content.map_err(|error| {
            KeyError::Source(format!(
                "{self} gives no master keys ({error}): check that this process can use it"
            ))
        })?;
        MasterKeys::read(&content).ok_or_else(|| {
            let what = match MasterKeys::wrong_line(&content) {
                Some(line) => format!("line {line} of {self} is not a key"),
                None => format!("{self} holds no keys"),
            };
            KeyError::Source(format!("{what}: give {KEY_FORM}, one key per line"))
        })
    }
}

async fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path).await?.take(KEY_SOURCE_BYTES_MAX).read_to_end(&mut content).await?;
    Ok(content)
}

/// What a command prints. Its complaints go to the standard error of this process, beside the log.
async fn run(command: &str) -> io::Result<Vec<u8>> {
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let output = child.stdout.take().ok_or_else(|| io::Error::other("it has no output"))?;
    let mut content = Vec::new();
    // The rest of a longer output is not read.
    output.take(KEY_SOURCE_BYTES_MAX).read_to_end(&mut content).await?;
    let status = child.wait().await?;
    if status.success() { Ok(content) } else { Err(io::Error::other(format!("it ended with {status}"))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEX: &str = "0707070707070707070707070707070707070707070707070707070707070707";

    #[tokio::test]
    async fn files_and_commands_give_the_same_keys() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master.key");
        std::fs::write(&path, format!("{HEX}\n")).unwrap();
        let file = KeySource::File(path.clone()).read().await.unwrap();
        let command = KeySource::Command(format!("cat '{}'", path.display())).read().await.unwrap();
        assert_eq!(file.ids(), command.ids());
    }

    #[tokio::test]
    async fn a_source_that_fails_says_what_to_do() {
        let missing = KeySource::File("/nowhere/master.key".into()).read().await.unwrap_err();
        assert!(missing.to_string().contains("/nowhere/master.key"), "{missing}");
        let commands = [("exit 3", "ended with"), ("true", "holds no keys"), ("echo; echo no", "line 2 of")];
        for (command, said) in commands {
            let error = KeySource::Command(command.to_owned()).read().await.unwrap_err();
            assert!(error.to_string().contains(said), "{error}");
        }
    }
}
