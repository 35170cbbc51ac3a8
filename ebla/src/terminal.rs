//! Keeps stored text from acting on a terminal. Whatever a command prints passes a [`Printer`], unless the user has asked
//! for exact bytes.
//!
//! A terminal gets control characters and bytes that are not UTF-8 as `\xNN`. It gets those control characters that
//! JSON leaves in its strings as `\u00NN`, so that JSON stays valid. TABs and line ends stay. Pipes and files get all
//! bytes as they are.

use std::io::{self, IsTerminal, Stdout, Write};

/// A writer that escapes what it writes to a terminal.
pub struct Printer<W: Write> {
    to: W,
    is_terminal: bool,
    /// The beginning of a character, or the CR of a line end, whose rest may come with the next write.
    unfinished: Vec<u8>,
}

/// The stdout of a command.
pub fn stdout() -> Printer<Stdout> {
    Printer::new(&io::stdout(), io::stdout())
}

impl<W: Write> Printer<W> {
    /// Prints by `to`, which writes to `file`.
    pub fn new(file: &impl IsTerminal, to: W) -> Self {
        Self { to, is_terminal: file.is_terminal(), unfinished: Vec::new() }
    }

    /// The writer that escapes nothing.
    pub fn exact(&mut self) -> &mut W {
        &mut self.to
    }
}

impl<W: Write> Write for Printer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.to.write(bytes);
        }
        let mut text = [&self.unfinished, bytes].concat();
        let invalid = text.utf8_chunks().last().map_or(0, |last| last.invalid().len());
        self.unfinished = text.split_off(text.len() - invalid.max(usize::from(text.ends_with(b"\r"))));
        self.to.write_all(escaped(&text).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

impl<W: Write> Drop for Printer<W> {
    fn drop(&mut self) {
        if !self.unfinished.is_empty() {
            // Nothing to be done when the terminal is gone.
            let _ = self.to.write_all(escaped(&self.unfinished).as_bytes());
        }
    }
}

/// Bytes as a terminal may get them.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(character) = characters.next() {
            match character {
                '\t' | '\n' => text.push(character),
                '\r' if characters.peek() == Some(&'\n') => text.push(character),
                ..' ' => text += &format!("\\x{:02x}", u32::from(character)),
                _ if character.is_control() => text += &format!("\\u{:04x}", u32::from(character)),
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_terminal_gets_escapes_however_the_text_is_cut() {
        let text = ["ä\t\u{1b}]0;x\u{7}\r\n\u{9b}a\rb".as_bytes(), b"\x9b\xc3"].concat();
        let shown = "ä\t\\x1b]0;x\\x07\r\n\\u009ba\\x0db\\x9b\\xc3".as_bytes();
        for bytes in 1..=text.len() {
            for (is_terminal, expected) in [(true, shown), (false, &text[..])] {
                let mut printed = Vec::new();
                let mut printer = Printer { to: &mut printed, is_terminal, unfinished: Vec::new() };
                text.chunks(bytes).for_each(|part| printer.write_all(part).unwrap());
                drop(printer);
                assert_eq!(printed, expected, "in parts of {bytes}");
            }
        }
    }
}
