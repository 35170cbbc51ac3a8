//! Frames of WebSockets, the server's side (RFC 6455). It keeps no buffer while nothing is under way, because
//! most sockets wait for most of their time.
//!
//! ```text
//! byte 0: final? 0 0 0 opcode    byte 1: masked? length    then: longer length, mask, payload
//! ```

use bytes::Bytes;

/// Payload of a frame that says how a socket is: at most so long, and never in parts.
const CONTROL_BYTES_MAX: usize = 125;

/// The close code of a socket that has served its purpose.
pub const NORMAL: u16 = 1000;

/// The close code of a page that the browser leaves.
const GOING_AWAY: u16 = 1001;

/// Asks the other side for a sign of life.
pub const PING: Bytes = Bytes::from_static(&[0x89, 0]);

/// Why a socket is closed, in the words of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closing {
    /// The other side has closed it with this code, which the answer repeats.
    Echo(u16),
    /// The other side does not speak the protocol.
    Protocol,
    /// A text is not UTF-8.
    NoText,
    /// The server does not continue with this client.
    Policy,
    /// A message is too long.
    TooLong,
    /// The server has failed.
    Internal,
    /// There is no space for a message now.
    Later,
}

impl Closing {
    fn code(self) -> u16 {
        match self {
            Self::Echo(code) => code,
            Self::Protocol => 1002,
            Self::NoText => 1007,
            Self::Policy => 1008,
            Self::TooLong => 1009,
            Self::Internal => 1011,
            Self::Later => 1013,
        }
    }

    /// Whether the client has failed: it says so, or breaks the protocol.
    pub fn is_failure_of_client(self) -> bool {
        match self {
            Self::Echo(code) => code != NORMAL && code != GOING_AWAY,
            Self::Protocol | Self::NoText | Self::TooLong => true,
            Self::Policy | Self::Internal | Self::Later => false,
        }
    }

    /// The frame that says it.
    pub fn frame(self) -> Bytes {
        frame(Opcode::Close, &self.code().to_be_bytes())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Opcode {
    More,
    Text,
    Binary,
    Close,
    Ping,
    Pong,
}

impl Opcode {
    const ALL: [(Self, u8); 6] = [
        (Self::More, 0),
        (Self::Text, 1),
        (Self::Binary, 2),
        (Self::Close, 8),
        (Self::Ping, 9),
        (Self::Pong, 10),
    ];

    fn read(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|(_, known)| *known == number).map(|(opcode, _)| opcode)
    }

    fn number(self) -> u8 {
        Self::ALL.into_iter().find(|(opcode, _)| *opcode == self).map_or(0, |(_, number)| number)
    }

    fn is_control(self) -> bool {
        match self {
            Self::More | Self::Text | Self::Binary => false,
            Self::Close | Self::Ping | Self::Pong => true,
        }
    }
}

/// A text in a frame.
pub fn text(text: &str) -> Bytes {
    frame(Opcode::Text, text.as_bytes())
}

/// A close frame with a code of a subprotocol. A long reason is cut.
pub fn close(code: u16, reason: &str) -> Bytes {
    frame(
        Opcode::Close,
        &[&code.to_be_bytes(), &reason.as_bytes()[..reason.floor_char_boundary(123)]].concat(),
    )
}

/// The answer to a ping.
pub fn pong(payload: &[u8]) -> Bytes {
    frame(Opcode::Pong, payload)
}

fn frame(opcode: Opcode, payload: &[u8]) -> Bytes {
    let mut frame = Vec::with_capacity(payload.len() + 10);
    frame.push(0x80 | opcode.number());
    match (u8::try_from(payload.len()), u16::try_from(payload.len())) {
        (Ok(short @ ..=125), _) => frame.push(short),
        (_, Ok(middle)) => {
            frame.push(126);
            frame.extend(middle.to_be_bytes());
        }
        (_, Err(_)) => {
            frame.push(127);
            frame.extend((payload.len() as u64).to_be_bytes());
        }
    }
    frame.extend_from_slice(payload);
    frame.into()
}

/// What a client sends.
#[derive(PartialEq, Eq, Debug)]
pub enum Heard {
    Text(String),
    Binary,
    Ping(Vec<u8>),
    Pong,
    /// With its code; [`NORMAL`] if it has none.
    Close(u16),
}

/// Bytes of a client as they come, and the messages in them.
#[derive(Default, Debug)]
pub struct Reader {
    /// What was read and not looked at.
    input: Vec<u8>,
    /// The parts of a message so far, and whether it is a text.
    message: Option<(Vec<u8>, bool)>,
}

/// The beginning of a frame.
struct Head {
    is_final: bool,
    opcode: Opcode,
    mask: [u8; 4],
    /// Where the payload begins and ends.
    begin: usize,
    end: usize,
}

impl Reader {
    /// Takes bytes that have come.
    pub fn put(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Bytes that it holds.
    pub fn held(&self) -> usize {
        self.input.len() + self.message.as_ref().map_or(0, |(message, _)| message.len())
    }

    /// The next message; none while its end has not come.
    ///
    /// # Errors
    /// When the client does not keep to the protocol, or a message is longer than `bytes_max`.
    pub fn next(&mut self, bytes_max: usize) -> Result<Option<Heard>, Closing> {
        while let Some(head) = self.head(bytes_max)? {
            if self.input.len() < head.end {
                return Ok(None);
            }
            // Nothing is kept when nothing is left.
            let rest = self.input.split_off(head.end);
            let mut payload = std::mem::replace(&mut self.input, rest);
            payload.drain(..head.begin);
            payload.iter_mut().zip(head.mask.into_iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
            if let Some(heard) = self.take(&head, payload)? {
                return Ok(Some(heard));
            }
        }
        Ok(None)
    }

    /// Takes a whole frame; gives what it ends.
    fn take(&mut self, head: &Head, payload: Vec<u8>) -> Result<Option<Heard>, Closing> {
        let (mut message, is_text) = match (head.opcode, self.message.take()) {
            (Opcode::Close, _) => return close_code(&payload).map(|code| Some(Heard::Close(code))),
            (Opcode::Ping, message) => {
                self.message = message;
                return Ok(Some(Heard::Ping(payload)));
            }
            (Opcode::Pong, message) => {
                self.message = message;
                return Ok(Some(Heard::Pong));
            }
            (Opcode::More, Some(message)) => message,
            (Opcode::Text | Opcode::Binary, None) => (Vec::new(), head.opcode == Opcode::Text),
            (Opcode::More, None) | (Opcode::Text | Opcode::Binary, Some(_)) => return Err(Closing::Protocol),
        };
        if message.is_empty() {
            message = payload;
        } else {
            message.extend_from_slice(&payload);
        }
        if !head.is_final {
            self.message = Some((message, is_text));
            return Ok(None);
        }
        if !is_text {
            return Ok(Some(Heard::Binary));
        }
        String::from_utf8(message).map(|text| Some(Heard::Text(text))).map_err(|_| Closing::NoText)
    }

    /// The beginning of the next frame; none while it has not come.
    fn head(&self, bytes_max: usize) -> Result<Option<Head>, Closing> {
        let [first, second, rest @ ..] = &self.input[..] else { return Ok(None) };
        let opcode = Opcode::read(first & 0x0f).ok_or(Closing::Protocol)?;
        let (is_final, short) = (first & 0x80 != 0, usize::from(second & 0x7f));
        let has_reserved = first & 0x70 != 0;
        let is_too_much = opcode.is_control() && (!is_final || short > CONTROL_BYTES_MAX);
        // Clients must mask what they send.
        if has_reserved || is_too_much || second & 0x80 == 0 {
            return Err(Closing::Protocol);
        }
        let length_bytes = match short {
            126 => 2,
            127 => 8,
            _ => 0,
        };
        let Some((length, rest)) = rest.split_at_checked(length_bytes) else { return Ok(None) };
        let long = length.iter().fold(0_u64, |sum, byte| (sum << 8) | u64::from(*byte));
        let length = if length_bytes == 0 { short } else { usize::try_from(long).unwrap_or(usize::MAX) };
        if long >> 63 != 0 {
            return Err(Closing::Protocol);
        }
        // A control frame is no part of the message that it interrupts.
        let message = self.message.as_ref().filter(|_| !opcode.is_control());
        let before = message.map_or(0, |(message, _)| message.len());
        if length.saturating_add(before) > bytes_max {
            return Err(Closing::TooLong);
        }
        let Some((mask, _)) = rest.split_first_chunk::<4>() else { return Ok(None) };
        let begin = 2 + length_bytes + mask.len();
        Ok(Some(Head { is_final, opcode, mask: *mask, begin, end: begin + length }))
    }
}

/// Checks the payload of a close frame (sections 5.5.1 and 7.4), and gives its code.
fn close_code(payload: &[u8]) -> Result<u16, Closing> {
    let Some((code, reason)) = payload.split_first_chunk::<2>() else {
        return if payload.is_empty() { Ok(NORMAL) } else { Err(Closing::Protocol) };
    };
    // 1012 to 1014 are in the registry of IANA. The others are reserved, or never stand in a frame.
    let code @ (1000..=1003 | 1007..=1014 | 3000..=4999) = u16::from_be_bytes(*code) else {
        return Err(Closing::Protocol);
    };
    std::str::from_utf8(reason).map(|_| code).map_err(|_| Closing::NoText)
}

/// A frame as clients send it.
#[cfg(test)]
pub fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
    let plain = frame(Opcode::Text, payload);
    let (head, _) = plain.split_at(plain.len() - payload.len());
    let mut sent = head.to_vec();
    (sent[0], sent[1]) = (first, sent[1] | 0x80);
    sent.extend([1, 2, 3, 4]);
    sent.extend(payload.iter().zip([1, 2, 3, 4].into_iter().cycle()).map(|(byte, mask)| byte ^ mask));
    sent
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MAX: usize = 100_000;

    fn heard(bytes: &[u8]) -> Result<Option<Heard>, Closing> {
        let mut reader = Reader::default();
        reader.put(bytes);
        reader.next(MAX)
    }

    proptest! {
        #[test]
        fn a_message_is_the_same_however_it_comes(
            length in prop_oneof![0_usize..9, 120_usize..130, 65_530_usize..65_540],
            cut in 0_usize..200,
        ) {
            let text = "x".repeat(length);
            let (mut reader, sent) = (Reader::default(), masked(0x81, text.as_bytes()));
            let (first, rest) = sent.split_at(cut.min(sent.len()));
            reader.put(first);
            let early = reader.next(MAX).unwrap();
            reader.put(rest);
            prop_assert_eq!(early.or(reader.next(MAX).unwrap()), Some(Heard::Text(text)));
            prop_assert_eq!((reader.held(), reader.input.capacity()), (0, 0));
        }

        #[test]
        fn no_bytes_break_it(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            let mut reader = Reader::default();
            reader.put(&bytes);
            while let Ok(Some(_)) = reader.next(MAX) {}
        }
    }

    #[test]
    fn a_message_may_come_in_parts_with_a_ping_between() {
        let mut reader = Reader::default();
        for frame in [masked(0x01, "ä".as_bytes()).as_slice(), &masked(0x89, b"?"), &masked(0x80, b"!")] {
            reader.put(frame);
        }
        assert_eq!(reader.next(MAX), Ok(Some(Heard::Ping(b"?".to_vec()))));
        assert_eq!(reader.next(MAX), Ok(Some(Heard::Text("ä!".to_owned()))));
        assert_eq!(reader.next(MAX), Ok(None));
    }

    #[test]
    fn a_ping_does_not_count_as_a_part_of_a_message() {
        let sent = [masked(0x01, &vec![b'x'; MAX]), masked(0x89, b"?")].concat();
        assert_eq!(heard(&sent), Ok(Some(Heard::Ping(b"?".to_vec()))));
    }

    #[test]
    fn close_frames_are_checked() {
        let close = |code: u16, reason: &[u8]| heard(&masked(0x88, &[&code.to_be_bytes(), reason].concat()));
        for code in [1000, 1001, 1003, 1007, 1011, 1014, 3000, 4999] {
            assert_eq!(close(code, "tschüs".as_bytes()), Ok(Some(Heard::Close(code))));
        }
        for code in [0, 999, 1004, 1005, 1006, 1015, 1016, 2999, 5000, u16::MAX] {
            assert_eq!(close(code, b""), Err(Closing::Protocol), "{code}");
        }
        assert_eq!(close(NORMAL, b"\xff"), Err(Closing::NoText));
        assert_eq!(close(NORMAL, &[b'x'; 124]), Err(Closing::Protocol));
        assert_eq!(heard(&masked(0x88, &[3])), Err(Closing::Protocol));
        assert_eq!(heard(&masked(0x88, &[])), Ok(Some(Heard::Close(NORMAL))));
    }

    #[test]
    fn what_breaks_the_rules_is_closed_with_the_reason() {
        assert_eq!(heard(&[&[0x81, 0xff, 0x80][..], &[0; 11]].concat()), Err(Closing::Protocol));
        assert_eq!(heard(&masked(0x82, b"\xff")), Ok(Some(Heard::Binary)));
        assert_eq!(heard(&masked(0x81, b"\xff")), Err(Closing::NoText));
        assert_eq!(heard(&masked(0x81, &vec![b'x'; MAX + 1])), Err(Closing::TooLong));
        assert_eq!(heard(&text("not masked")), Err(Closing::Protocol));
        for first in [0x80, 0x83, 0xc1, 0x09] {
            assert_eq!(heard(&masked(first, b"x")), Err(Closing::Protocol), "{first:x}");
        }
        assert_eq!(Closing::Later.frame(), &[0x88, 2, 3, 245][..]);
    }
}
