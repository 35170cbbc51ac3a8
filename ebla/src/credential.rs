//! The secret that this process shows to servers: out of a file or out of the environment. It is never an
//! argument, which every user of the machine could read. Also where the master keys of encrypted tables are.

use crate::cli::{AuthMode, Global, MasterKeys};
use crate::exit::Failure;
use anyhow::Context as _;
use ebla_embedded::roles::{ADMIN_TOKEN, Directory};
use ebla_keys::KeySource;
use ebla_proto::access::{AdminSecrets, Credential, Mode, secret_lines};
use encoding_rs::UTF_8;
use std::env::VarError;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Name of the variable that may hold a token.
const VARIABLE: &str = "EBLA_TOKEN";

/// File below the directory of `ebla dev` with the secret of its servers.
pub const DEV_FILE: &str = ADMIN_TOKEN;

impl From<AuthMode> for Mode {
    fn from(mode: AuthMode) -> Self {
        match mode {
            AuthMode::Off => Self::Off,
            AuthMode::Optional => Self::Optional,
            AuthMode::Required => Self::Required,
        }
    }
}

/// The token that goes with every call: that of `--token-file`, else that of the environment. Of a file with
/// several, as masters read it, the first one is shown.
pub fn token(global: &Global) -> anyhow::Result<Option<String>> {
    if let Some(path) = &global.token_file {
        let text = read("--token-file", path)?;
        return Ok(Some(secret_lines(&text).next().unwrap_or_default().to_owned()));
    }
    match std::env::var(VARIABLE) {
        Ok(token) => Ok((!token.trim().is_empty()).then_some(token)),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => {
            let hint = format!("{VARIABLE} holds no token: set it to what `ebla token create` printed");
            Err(Failure::usage(hint).into())
        }
    }
}

/// The same, for a server.
pub fn credential(global: &Global) -> anyhow::Result<Credential> {
    token(global)?.map_or_else(|| Ok(Credential::default()), |token| shown(&token))
}

/// Where a server finds the master keys.
pub fn master_keys(flags: &MasterKeys) -> Option<KeySource> {
    if let Some(path) = &flags.key_file {
        tell_open_secret(path);
    }
    flags.source()
}

/// A token as a server shows it.
pub fn shown(token: &str) -> anyhow::Result<Credential> {
    Credential::new(token).map_err(|error| Failure::usage(error.message).into())
}

/// The secrets that servers accept, and the one that they show to each other.
#[derive(Clone, Default, Debug)]
pub struct Secrets {
    pub accepted: AdminSecrets,
    pub shown: Credential,
}

impl Secrets {
    /// Those of a master: of `--admin-token-file`, else it has only the token of this process.
    pub fn of_master(global: &Global, file: Option<&Path>) -> anyhow::Result<Self> {
        match file {
            Some(path) => Self::read("--admin-token-file", path),
            None => Ok(Self { accepted: AdminSecrets::default(), shown: credential(global)? }),
        }
    }

    /// Those of a cluster in one process; none where it does not ask for tokens.
    pub fn of_dev(dir: &Path, auth: AuthMode) -> anyhow::Result<Self> {
        match auth {
            AuthMode::Off => Ok(Self::default()),
            AuthMode::Optional | AuthMode::Required => {
                Self::read("--data-dir", &Directory(dir).admin_token()?)
            }
        }
    }

    fn read(flag: &str, path: &Path) -> anyhow::Result<Self> {
        let accepted = AdminSecrets::parse(&read(flag, path)?);
        let accepted =
            accepted.map_err(|why| Failure::usage(format!("the file {} of {flag} {why}", path.display())))?;
        let shown = accepted.first().map(shown).transpose()?.unwrap_or_default();
        Ok(Self { accepted, shown })
    }
}

/// Makes a file with a secret that only this user can read.
pub fn write_secret(path: &Path, secret: &str) -> anyhow::Result<()> {
    let written = ebla_durable::create_private(path, format!("{secret}\n").as_bytes());
    written.with_context(|| format!("cannot write {}", path.display()))
}

fn tell_open_secret(path: &Path) {
    const OTHERS_READ: u32 = 0o004;
    let is_open = |file: fs::Metadata| file.is_file() && file.permissions().mode() & OTHERS_READ != 0;
    if fs::metadata(path).is_ok_and(is_open) {
        let path = path.display();
        tracing::warn!(%path, "every user of this machine can read this secret: run `chmod 600` on it");
    }
}

fn read(flag: &str, path: &Path) -> anyhow::Result<String> {
    tell_open_secret(path);
    read_text(flag, path)
}

/// The text of the file that a flag names.
pub fn read_text(flag: &str, path: &Path) -> anyhow::Result<String> {
    let cannot =
        |why: &str| Failure::usage(format!("cannot read the file {} of {flag}: {why}", path.display()));
    let bytes = fs::read(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::InvalidFilename if is_secret(path) => Failure::usage(format!(
            "{flag} takes the path of a file, and this is a secret: write it into a file, because every user \
             of this machine can read the arguments of a process"
        )),
        ErrorKind::NotFound => cannot("there is no such file"),
        _ => cannot(&error.to_string()),
    })?;
    // Programs on Windows put a byte order mark in front, or write UTF-16.
    let (text, _, is_damaged) = UTF_8.decode(&bytes);
    if is_damaged {
        return Err(cannot("it holds no text").into());
    }
    Ok(text.into_owned())
}

/// Whether a secret stands where a path belongs.
fn is_secret(path: &Path) -> bool {
    const SECRET_CHARS_MIN: usize = 32;
    let text = path.to_string_lossy();
    let digits = text.strip_prefix("ebla_").unwrap_or(&text);
    let is_jwt = text.starts_with("eyJ");
    digits.len() >= SECRET_CHARS_MIN
        && (is_jwt || digits.chars().all(|it| it.is_ascii_hexdigit() || it == '_'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser as _;

    fn global(flags: &[&str]) -> Global {
        Cli::parse_from([&["ebla", "status"], flags].concat()).global
    }

    #[test]
    fn a_secret_comes_out_of_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = Directory(dir.path()).admin_token().unwrap();
        assert_eq!(Directory(dir.path()).admin_token().unwrap(), path);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let flags = ["--token-file", path.to_str().unwrap()];
        assert_eq!(token(&global(&flags)).unwrap().unwrap().trim().len(), 64);
        let secrets = Secrets::of_master(&global(&[]), Some(&path)).unwrap();
        assert_eq!((secrets.accepted.hashes().len(), secrets.shown.is_none()), (1, false));
        assert!(Secrets::of_dev(dir.path(), AuthMode::Off).unwrap().shown.is_none());
    }

    #[test]
    fn a_server_shows_the_first_secret_of_the_masters_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("admin.token");
        let (first, second) = ("1".repeat(32), "2".repeat(32));
        fs::write(&path, format!("\n#{second}\n{first}\n{second}\n")).unwrap();
        let global = global(&["--token-file", path.to_str().unwrap()]);
        assert_eq!(token(&global).unwrap(), Some(first));
        assert!(!credential(&global).unwrap().is_none());
        assert_eq!(Secrets::of_master(&global, Some(&path)).unwrap().accepted.hashes().len(), 2);
    }

    #[test]
    fn a_file_that_has_no_secret_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("empty");
        let flags = ["--token-file", path.to_str().unwrap()];
        let error = credential(&global(&flags)).unwrap_err().to_string();
        assert!(error.contains("no such file") && error.contains("--token-file"), "{error}");
        fs::write(&path, "").unwrap();
        assert!(credential(&global(&flags)).unwrap_err().is::<Failure>());
        let error = Secrets::of_master(&global(&[]), Some(&path)).unwrap_err().to_string();
        assert!(error.contains("openssl") && error.contains("--admin-token-file"), "{error}");
    }

    #[test]
    fn files_of_windows_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let flags = ["--token", path.to_str().unwrap()];
        let text = "\u{feff}ebla_1\r\n";
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &wide] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(token(&global(&flags)).unwrap().as_deref(), Some("ebla_1"));
        }
        fs::write(&path, b"ebla_\xFF").unwrap();
        assert!(token(&global(&flags)).unwrap_err().to_string().contains("no text"));
    }

    #[test]
    fn a_secret_in_place_of_its_file_is_not_repeated() {
        let secret = "5b".repeat(32);
        for secret in [format!("ebla_6e8ab9b0_1_{secret}"), secret] {
            let error = token(&global(&["--token", &secret])).unwrap_err().to_string();
            assert!(error.contains("takes the path of a file") && !error.contains(&secret), "{error}");
        }
    }
}
