//! Words of commands that people paste into a POSIX shell.

use std::path::Path;

/// A text as one word. It has quotes only if a shell would change or split it.
#[must_use]
pub fn word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-:,=@+%".contains(letter);
    // zsh expands a word that begins with `=`.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// A path as one word that names the same file in every working directory.
#[must_use]
pub fn path(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    word(&std::path::absolute(path).as_deref().unwrap_or(path).to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn a_shell_reads_each_word_back() {
        let mut texts: Vec<String> = (1..128_u8).map(|byte| format!("{0}a{0}", char::from(byte))).collect();
        texts.extend(["", "~", "$(echo x)", "[::1]:7400", "it's \u{e4}"].map(str::to_owned));
        let words: Vec<String> = texts.iter().map(|text| word(text)).collect();
        let line = format!("printf '%s\\0' {}", words.join(" "));
        let printed = Command::new("sh").args(["-c", &line]).output().unwrap().stdout;
        assert_eq!(String::from_utf8(printed).unwrap(), texts.join("\0") + "\0");
        assert_eq!(word("1=m1.example.net:7401"), "1=m1.example.net:7401");
        assert!(path("-d").trim_start_matches('\'').starts_with('/'));
    }
}
