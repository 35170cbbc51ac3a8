//! Reads commands from the bytes of a client, in whichever pieces they come. It holds only bytes that have arrived.

use super::packed;
use super::reply::{Refusal, err};
use crate::limits::{ARGUMENTS_MAX, COMMAND_BYTES_MAX, INLINE_BYTES_MAX, STRANGER_BYTES_MAX};

/// Redis takes a longer argument for a fault of the protocol.
const BULK_BYTES: i64 = 512 << 20;

/// Arguments that Redis allows before `AUTH`.
const STRANGER_ARGUMENTS: i64 = 10;

/// The first capacity of a command. Most fit.
const USUAL_BYTES: usize = 160;

/// The state between two pieces of input.
#[derive(Default, Debug)]
pub struct Parser {
    /// The arguments so far.
    packed: Vec<u8>,
    /// Arguments whose length has not come.
    arguments_left: usize,
    /// Bytes of the current argument, with its line end, that have not come.
    bytes_left: usize,
    /// The command is too long, and is being skipped.
    is_skipped: bool,
}

impl Parser {
    /// The memory that it holds.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.packed.len()
    }

    /// Takes input up to the end of a command, and gives that for [`crate::Request::new`]; it is empty if it was too long.
    /// A caller that has not authenticated `is_stranger`.
    ///
    /// # Errors
    /// A fault of the protocol. The connection must close.
    pub fn next(&mut self, input: &mut &[u8], is_stranger: bool) -> Result<Option<Vec<u8>>, Refusal> {
        while let Some(&first) = input.first() {
            if self.bytes_left > 0 {
                let (piece, rest) = input.split_at(self.bytes_left.min(input.len()));
                if !self.is_skipped {
                    self.packed
                        .extend_from_slice(&piece[..piece.len().min(self.bytes_left.saturating_sub(2))]);
                }
                (*input, self.bytes_left) = (rest, self.bytes_left - piece.len());
                if self.bytes_left == 0 && self.arguments_left == 0 {
                    return Ok(Some(std::mem::take(&mut self.packed)));
                }
            } else if self.arguments_left > 0 {
                let Some(line) = line(input, b"\r\n", INLINE_BYTES_MAX, "bulk count string")? else { break };
                let digits = line.strip_prefix(b"$");
                let digits =
                    digits.ok_or_else(|| fault(&format!("expected '$', got '{}'", char::from(first))))?;
                self.begin_argument(digits, is_stranger)?;
            } else if first == b'*' {
                let Some(line) = line(input, b"\r\n", INLINE_BYTES_MAX, "mbulk count string")? else { break };
                self.begin_command(&line[1..], is_stranger)?;
            } else {
                let bytes_max = if is_stranger { STRANGER_BYTES_MAX } else { INLINE_BYTES_MAX };
                let Some(line) = line(input, b"\n", bytes_max, "inline request")? else { break };
                let words = words(line).ok_or_else(|| fault("unbalanced quotes in request"))?;
                if !words.is_empty() {
                    return Ok(Some(words));
                }
            }
        }
        Ok(None)
    }

    fn begin_command(&mut self, digits: &[u8], is_stranger: bool) -> Result<(), Refusal> {
        let count = super::integer(digits).ok().filter(|count| *count <= i32::MAX.into());
        let count = count.ok_or_else(|| fault("invalid multibulk length"))?;
        if is_stranger && count > STRANGER_ARGUMENTS {
            return Err(fault("unauthenticated multibulk length"));
        }
        self.arguments_left = count.try_into().unwrap_or(0);
        self.is_skipped = self.arguments_left > ARGUMENTS_MAX;
        self.packed.reserve(USUAL_BYTES);
        Ok(())
    }

    fn begin_argument(&mut self, digits: &[u8], is_stranger: bool) -> Result<(), Refusal> {
        let length = super::integer(digits).ok().filter(|length| (0..=BULK_BYTES).contains(length));
        let length = length.ok_or_else(|| fault("invalid bulk length"))? as usize;
        if is_stranger && self.packed.len() + length > STRANGER_BYTES_MAX {
            return Err(fault("unauthenticated bulk length"));
        }
        self.is_skipped |= self.packed.len() + length > COMMAND_BYTES_MAX;
        if self.is_skipped {
            self.packed = Vec::new();
        } else {
            packed::put_number(&mut self.packed, length as u64);
        }
        (self.arguments_left, self.bytes_left) = (self.arguments_left - 1, length + 2);
        Ok(())
    }
}

fn fault(what: &str) -> Refusal {
    err(format!("Protocol error: {what}"))
}

/// Takes a whole line. As Redis, it looks only at the first byte of the ending.
fn line<'a>(
    input: &mut &'a [u8],
    ending: &[u8],
    bytes_max: usize,
    what: &str,
) -> Result<Option<&'a [u8]>, Refusal> {
    match input.iter().take(bytes_max + 1).position(|byte| *byte == ending[0]) {
        Some(length) => Ok(input.split_off(..length + ending.len()).map(|line| &line[..length])),
        None if input.len() > bytes_max => Err(fault(&format!("too big {what}"))),
        None => Ok(None),
    }
}

/// Splits an inline command as `redis-cli` does.
fn words(line: &[u8]) -> Option<Vec<u8>> {
    let (mut words, mut rest) = (Vec::new(), line.trim_ascii_start());
    while !rest.is_empty() {
        let plain =
            rest.iter().take_while(|byte| !byte.is_ascii_whitespace() && !b"\"'".contains(byte)).count();
        let mut word = rest.split_off(..plain)?.to_vec();
        if let [quote @ (b'"' | b'\''), quoted @ ..] = rest {
            rest = unquote(quoted, *quote, &mut word)?;
        }
        packed::put(&mut words, &word);
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Gives what follows the closing quote.
fn unquote<'a>(mut rest: &'a [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, length) = match (quote, rest) {
            (b'"', [b'\\', b'x', high, low, ..]) if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (hex::decode([*high, *low]).ok()?[0], 4)
            }
            (b'"', [b'\\', letter, ..]) => (
                b"nrtba".iter().position(|known| known == letter).map_or(*letter, |at| b"\n\r\t\x08\x07"[at]),
                2,
            ),
            (b'\'', [b'\\', b'\'', ..]) => (b'\'', 2),
            (_, [byte, after @ ..]) if *byte == quote => {
                return after.first().is_none_or(u8::is_ascii_whitespace).then_some(after);
            }
            (_, [byte, ..]) => (*byte, 1),
            (_, []) => return None,
        };
        word.push(byte);
        rest = &rest[length..];
    }
}
