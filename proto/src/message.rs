//! How large a message may become, and how longer content is cut.
//!
//! A message above the limit of its receiver ends the whole stream. gRPC clients take 4 MiB unless their
//! limit is raised. So every sender fills messages by these rules:
//!
//! ```text
//!   several things            as many as have MESSAGE_BYTES together; the others come next
//!   one longer thing          travels alone
//!   ... whose reader has set  its value comes in parts, each in a message that fits
//!       `message_bytes_max`
//! ```

use crate::error::{ApiError, Reason};
use crate::v1;
use bytes::Bytes;
use prost::Message;

/// What every gRPC client takes, in bytes, unless its own limit is raised.
pub const MESSAGE_BYTES: usize = 4 * 1024 * 1024;

/// Longest frame of HTTP/2 that the clients of Ebla take. The usual 16 KiB would cut a page of a
/// scan into many frames, each with a write of its own at the sender.
pub const WIRE_FRAME_BYTES: u32 = 1024 * 1024;

/// Least `message_bytes_max`: the longest keys, a token made of them, and a part of a value.
pub const MESSAGE_BYTES_MIN: usize = 32 * 1024;

/// Longest request that a tablet server takes: the largest batch, its conditions and its framing.
pub const REQUEST_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Tag and length of one thing within a message.
const FIELD_BYTES: usize = 6;

/// What stands around an answer in a frame, and around the value of a part.
const FRAMING_BYTES: usize = 64;

/// Least part of a value: a token may be long, and each part must bring something.
const PART_BYTES_MIN: usize = 1024;

/// What a reader takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReaderLimit {
    /// Bytes of a message with several things.
    pub together: usize,
    /// Bytes of a message with one thing; none: any.
    pub alone: Option<usize>,
}

impl Default for ReaderLimit {
    fn default() -> Self {
        Self { together: MESSAGE_BYTES, alone: None }
    }
}

impl ReaderLimit {
    /// What `message_bytes_max` of a request means; 0 is a reader who takes any row.
    ///
    /// # Errors
    /// `BAD_REQUEST` when it is too little for a part of a row.
    pub fn new(message_bytes_max: u64) -> Result<Self, ApiError> {
        if message_bytes_max == 0 {
            return Ok(Self::default());
        }
        let bytes = usize::try_from(message_bytes_max).unwrap_or(usize::MAX);
        if bytes < MESSAGE_BYTES_MIN {
            let hint = format!(
                "message_bytes_max {bytes} is too small for a key and a part of its value: give \
                 {MESSAGE_BYTES_MIN} or more, or 0 for no limit"
            );
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        Ok(Self { together: bytes.min(MESSAGE_BYTES), alone: Some(bytes) })
    }

    /// What is left of it for one answer in a frame of answers.
    #[must_use]
    pub fn in_frame(self) -> Self {
        Self { together: self.together - FRAMING_BYTES, alone: self.alone.map(|bytes| bytes - FRAMING_BYTES) }
    }

    /// A thing as its reader takes it: whole, or with its value in parts. `beside` is the length of
    /// what else its message holds.
    pub fn cut<T: Long>(&self, mut whole: T, beside: usize) -> Vec<T> {
        let Some(bytes_max) = self.alone else { return vec![whole] };
        let bytes_max = bytes_max.saturating_sub(beside + FRAMING_BYTES);
        if whole.encoded_len() <= bytes_max || whole.value().is_empty() {
            return vec![whole];
        }
        let value = std::mem::take(whole.value());
        let part_bytes = bytes_max.saturating_sub(whole.encoded_len()).max(PART_BYTES_MIN);
        let part = |from: usize| {
            let to = value.len().min(from + part_bytes);
            let mut part = whole.clone();
            *part.value() = value.slice(from..to);
            *part.value_bytes() = value.len() as u64;
            if to < value.len() {
                part.is_followed();
            }
            part
        };
        (0..value.len()).step_by(part_bytes).map(part).collect()
    }

    /// The answer to a get with as much of `value` from the byte `from` on as its reader takes.
    #[must_use]
    pub fn part(&self, answer: v1::GetResponse, from: usize) -> v1::GetResponse {
        let value_bytes = answer.value.len() as u64;
        let rest = v1::GetResponse { value: answer.value.slice(from..), ..answer };
        let mut part = self.first(rest);
        part.value_bytes = value_bytes;
        part
    }

    /// The answer to a get, with the first part of its value if that does not fit.
    #[must_use]
    pub fn first(&self, answer: v1::GetResponse) -> v1::GetResponse {
        // Most readers take any row, and most answers are one.
        if self.alone.is_none() {
            return answer;
        }
        self.cut(answer, 0).swap_remove(0)
    }
}

/// Something with a value that may come in parts.
pub trait Long: Message + Clone {
    /// The value, or a part of it.
    fn value(&mut self) -> &mut Bytes;

    /// Length of the whole value, when it comes in parts.
    fn value_bytes(&mut self) -> &mut u64;

    /// Leaves out what only the last part has.
    fn is_followed(&mut self) {}
}

impl Long for v1::GetResponse {
    fn value(&mut self) -> &mut Bytes {
        &mut self.value
    }

    fn value_bytes(&mut self) -> &mut u64 {
        &mut self.value_bytes
    }
}

impl Long for v1::Row {
    fn value(&mut self) -> &mut Bytes {
        &mut self.value
    }

    fn value_bytes(&mut self) -> &mut u64 {
        &mut self.value_bytes
    }
}

impl Long for v1::WatchEvent {
    fn value(&mut self) -> &mut Bytes {
        &mut self.value
    }

    fn value_bytes(&mut self) -> &mut u64 {
        &mut self.value_bytes
    }

    fn is_followed(&mut self) {
        self.token = Bytes::new();
    }
}

/// How full a message is.
#[derive(Clone, Copy, Debug)]
pub struct Filling {
    bytes: usize,
    bytes_max: usize,
}

impl Filling {
    /// An empty message for `bytes_max` bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes: 0, bytes_max }
    }

    /// Adds a thing of `bytes` bytes if it fits. The first always does: it travels alone.
    pub fn takes(&mut self, bytes: usize) -> bool {
        let sum = self.bytes + bytes + FIELD_BYTES;
        let fits = self.bytes == 0 || sum <= self.bytes_max;
        if fits {
            self.bytes = sum;
        }
        fits
    }

    /// From now on it takes nothing that makes it longer than this.
    pub fn limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// Bytes so far.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Things in as many lists as messages are needed, in their order. `beside` is the length of what else
/// each message holds.
pub fn packed<T: Message>(things: Vec<T>, beside: usize) -> Vec<Vec<T>> {
    let empty = Filling::new(MESSAGE_BYTES.saturating_sub(beside));
    let mut lists = Vec::new();
    let mut filling = empty;
    let mut list = Vec::new();
    for thing in things {
        let bytes = thing.encoded_len();
        if !filling.takes(bytes) {
            lists.push(std::mem::take(&mut list));
            filling = empty;
            filling.takes(bytes);
        }
        list.push(thing);
    }
    if !list.is_empty() {
        lists.push(list);
    }
    lists
}

/// The last things of a list, as many as fit into one message.
#[must_use]
pub fn last_that_fit<T: Message>(mut things: Vec<T>) -> Vec<T> {
    let mut filling = Filling::new(MESSAGE_BYTES - FRAMING_BYTES);
    let left_out = things.iter().rposition(|thing| !filling.takes(thing.encoded_len()));
    things.drain(..left_out.map_or(0, |last| last + 1));
    things
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: usize, value: usize) -> v1::Row {
        let value = (0..value).map(|at| (at % 251) as u8).collect::<Vec<_>>();
        v1::Row { key: vec![7; key].into(), value: value.into(), ts: u64::MAX, ..v1::Row::default() }
    }

    #[test]
    fn a_value_comes_whole_or_in_parts_that_fit() {
        let beside = 4_200;
        for limit in [MESSAGE_BYTES_MIN, 100_000, MESSAGE_BYTES] {
            let reader = ReaderLimit::new(limit as u64).unwrap();
            for value in [0, 1, limit - 9_000, limit - 100, limit - 1, limit, limit + 1, 2 * limit + 5] {
                for key in [1, 4_096] {
                    let whole = row(key, value);
                    let parts = reader.cut(whole.clone(), beside);
                    let bytes =
                        |rows: Vec<v1::Row>| v1::ScanResponse { rows, ..Default::default() }.encoded_len();
                    assert!(parts.iter().all(|part| bytes(vec![part.clone()]) + beside <= limit));
                    assert!(parts.iter().all(|part| part.key == whole.key && part.ts == whole.ts));
                    let together: Vec<u8> = parts.iter().flat_map(|part| part.value.clone()).collect();
                    assert_eq!(together, whole.value);
                    let told = if parts.len() > 1 { value as u64 } else { 0 };
                    assert!(parts.iter().all(|part| part.value_bytes == told));
                }
            }
        }
        assert_eq!(
            ReaderLimit::default().cut(row(1, 9 << 20), 0).len(),
            1,
            "whoever takes any row gets it whole"
        );
    }

    #[test]
    fn gets_go_on_where_the_last_part_ended() {
        let reader = ReaderLimit::new(MESSAGE_BYTES as u64).unwrap();
        let value = row(1, 9 << 20).value;
        let answer = v1::GetResponse { found: true, value: value.clone(), ts: 5, ..Default::default() };
        let mut part = reader.first(answer.clone());
        let mut read = part.value.to_vec();
        while (read.len() as u64) < part.value_bytes {
            assert!(part.encoded_len() + FRAMING_BYTES / 2 <= MESSAGE_BYTES);
            part = reader.part(answer.clone(), read.len());
            read.extend_from_slice(&part.value);
        }
        assert_eq!((read.len(), part.value_bytes), (9 << 20, 9 << 20));
        assert_eq!(read, value);
        let small = v1::GetResponse { value: value.slice(..100), ..answer };
        assert_eq!(reader.first(small.clone()), small);
    }

    #[test]
    fn only_the_last_part_of_an_event_has_its_token() {
        let reader = ReaderLimit::new(MESSAGE_BYTES_MIN as u64).unwrap();
        let event =
            v1::WatchEvent { value: vec![1; 70_000].into(), token: vec![2; 9].into(), ..Default::default() };
        let tokens: Vec<_> = reader.cut(event, 0).into_iter().map(|part| part.token.len()).collect();
        assert_eq!(tokens, [0, 0, 9]);
    }

    #[test]
    fn too_little_is_refused() {
        for bytes in [1, MESSAGE_BYTES_MIN as u64 - 1] {
            let error = ReaderLimit::new(bytes).unwrap_err();
            assert_eq!(error.reason, Reason::BadRequest);
            assert!(error.message.contains("32768"), "{error}");
        }
        assert_eq!(ReaderLimit::new(u64::MAX).unwrap().together, MESSAGE_BYTES);
    }

    #[test]
    fn lists_are_packed_by_bytes_and_a_long_thing_travels_alone() {
        let sizes = [1 << 20, 3 << 20, 100, 8 << 20, 5, 6];
        let lists = packed(sizes.iter().map(|bytes| row(1, *bytes)).collect(), FRAMING_BYTES);
        let sizes: Vec<Vec<usize>> =
            lists.iter().map(|list| list.iter().map(|row| row.value.len()).collect()).collect();
        assert_eq!(sizes, [vec![1 << 20], vec![3 << 20, 100], vec![8 << 20], vec![5, 6]]);
        let last = last_that_fit((0..9).map(|key| row(key + 1, 1 << 20)).collect());
        assert_eq!(last.iter().map(|row| row.key.len()).collect::<Vec<_>>(), [7, 8, 9]);
        assert_eq!(last_that_fit(vec![row(1, 1), row(2, 1)]).len(), 2);
    }
}
