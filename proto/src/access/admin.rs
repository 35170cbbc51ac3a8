//! Secrets that masters accept from a file, `--admin-token-file`: each allows everything. Operators use them
//! before there is any access token, and masters recognise each other by them.

use super::limits::{ADMIN_SECRET_CHARS_MAX, ADMIN_SECRET_CHARS_MIN};
use super::secret::{Secret, hash};
use ebla_kernel::meta::SecretHash;

/// The secrets of a file.
#[derive(Clone, Default)]
pub struct AdminSecrets {
    first: Option<String>,
    hashes: Vec<SecretHash>,
}

/// The lines of a file with secrets, without empty ones and comments, which begin with `#`.
pub fn secret_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

impl AdminSecrets {
    /// Reads a file with one secret a line. Servers show the first one to each other and accept all, so that
    /// a secret can be replaced without a pause. An access token may stand there, too: it is shown, and
    /// accepted for as long as the cluster knows it.
    ///
    /// # Errors
    /// What is wrong with a line, and what to do.
    pub fn parse(text: &str) -> Result<Self, String> {
        let lines: Vec<&str> = secret_lines(text).collect();
        if lines.is_empty() {
            return Err(
                "has no secret: write one into it, such as the output of `openssl rand -hex 32`".to_owned()
            );
        }
        for (line, number) in lines.iter().zip(1..) {
            // A rule of dashes, or a secret behind the comment mark of another format, must grant nothing.
            let is_comment = [";", "//", "--"].iter().any(|mark| line.starts_with(mark))
                || !line.bytes().any(|byte| byte.is_ascii_alphanumeric());
            if is_comment {
                return Err(format!(
                    "has a secret that looks like a comment (number {number}): begin a comment with #, and a \
                     secret with a letter or digit"
                ));
            }
            let is_sound = (ADMIN_SECRET_CHARS_MIN..=ADMIN_SECRET_CHARS_MAX).contains(&line.len())
                && line.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_sound {
                return Err(format!(
                    "has a bad secret (number {number}): give {ADMIN_SECRET_CHARS_MIN} to {ADMIN_SECRET_CHARS_MAX} \
                     letters and digits without spaces, such as the output of `openssl rand -hex 32`"
                ));
            }
        }
        let own = lines.iter().filter(|line| !Secret::is_meant(line));
        let hashes = own.map(|line| hash(line.as_bytes())).collect();
        Ok(Self { first: lines.first().map(|line| (*line).to_owned()), hashes })
    }

    /// The one that this server shows to others.
    #[must_use]
    pub fn first(&self) -> Option<&str> {
        self.first.as_deref()
    }

    /// The hashes that servers need to accept these secrets.
    #[must_use]
    pub fn hashes(&self) -> &[SecretHash] {
        &self.hashes
    }
}

/// Nothing prints them by mistake.
impl std::fmt::Debug for AdminSecrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AdminSecrets({})", self.hashes.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_one_secret_a_line() {
        let (one, other, token) = ("1".repeat(32), "2".repeat(64), format!("ebla_{}", "0".repeat(40)));
        let secrets = AdminSecrets::parse(&format!("\n{one}\n {other}\r\n{token}\n")).unwrap();
        assert_eq!(secrets.first(), Some(&*one));
        assert_eq!(secrets.hashes(), [hash(one.as_bytes()), hash(other.as_bytes())]);
        for (text, hint) in [("", "openssl"), ("short", "32"), (&format!("{one} {other}")[..], "spaces")] {
            assert!(AdminSecrets::parse(text).unwrap_err().contains(hint), "{text}");
        }
    }

    #[test]
    fn a_comment_is_no_secret() {
        let (new, old) = ("1".repeat(32), "2".repeat(32));
        let secrets =
            AdminSecrets::parse(&format!("#{old}\n{}\n # a note\n{new}\n", "#".repeat(40))).unwrap();
        assert_eq!((secrets.first(), secrets.hashes()), (Some(&*new), &[hash(new.as_bytes())][..]));
        for other in ["=".repeat(40), format!("//{old}"), format!(";{old}")] {
            assert!(
                AdminSecrets::parse(&format!("{new}\n{other}")).unwrap_err().contains("comment"),
                "{other}"
            );
        }
    }
}
