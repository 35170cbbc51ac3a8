//! Lines: connections that carry the frames of `KvService.Pipe` without HTTP/2 and gRPC.
//!
//! ```text
//! client   preface · ticket · frame · frame ...        a frame: length of the message in 4 bytes,
//! server                      frame · frame ...                 little endian · the message
//! ```
//!
//! - `KvService.OpenLine` gives the ticket. The first frame of the server is empty, and says that it has
//!   taken it.
//! - With encryption TLS begins behind the preface.
//! - Each side sends a frame at least every [`BEAT_EVERY`], if need be an empty one. So each notices when the other one
//!   is gone or hangs, also while that one takes no calls.
//! - A client that closes its side still gets the answers to its calls. Then the server closes the line.
//! - Tablet servers send each other frames in the same way, behind another preface. `ReplicationService.Replicate`
//!   gives the ticket.
//!
//! Knows nothing of what the messages say.

use bytes::{Buf as _, Bytes, BytesMut};
use prost::Message;
use std::io::{self, ErrorKind, IoSlice};
use std::iter;
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval, sleep_until, timeout};

/// First bytes of a line; no HTTP method begins like it.
pub const PREFACE: [u8; 16] = *b"EBLA-KV-LINES 1\n";

/// Length of a ticket.
pub const TICKET_BYTES: usize = 16;

/// Longest time in which a side sends no frame. Either side waits longer before it gives the other one up.
pub const BEAT_EVERY: Duration = Duration::from_secs(2);

/// Length of the length before each message.
const HEAD_BYTES: usize = 4;

/// Space for what is read: as much as gRPC takes for it. Keys and values that are kept point into this space, and
/// hold all of it.
const READ_BYTES: usize = 8 * 1024;

/// Least space for the next read. With less left, new space is taken.
const READ_BYTES_MIN: usize = 1024;

/// Space that stays after a longer frame, unless the next one needs more. Most frames are shorter.
const SENT_BYTES_KEPT: usize = 64 * 1024;

/// Ticks when an empty frame is due. The first tick comes at once.
#[must_use]
pub fn beat() -> Interval {
    let mut beat = interval(BEAT_EVERY);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    beat
}

/// The frames that come.
pub struct Incoming<R> {
    from: R,
    buffer: BytesMut,
    /// Longest message.
    bytes_max: usize,
    /// How long the other side may say nothing.
    silence_max: Duration,
    /// When it last said something.
    heard: Instant,
    /// Ends when it is time to look at that.
    alarm: Pin<Box<Sleep>>,
}

impl<R: AsyncRead + Unpin> Incoming<R> {
    /// Frames out of `from`. The line ends at a longer message, and after a longer silence. Call it in a
    /// runtime.
    #[must_use]
    pub fn new(from: R, bytes_max: usize, silence_max: Duration) -> Self {
        let heard = Instant::now();
        let alarm = Box::pin(sleep_until(heard + silence_max));
        Self { from, buffer: BytesMut::with_capacity(READ_BYTES), bytes_max, silence_max, heard, alarm }
    }

    /// The next message, not decoded; none at the end. Nothing is lost when the future is dropped.
    ///
    /// # Errors
    /// When a message is too long, or the line has broken.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let bytes = self.frame_bytes()?;
            if let Some(bytes) = bytes.filter(|bytes| *bytes <= self.buffer.len()) {
                return Ok(Some(self.take(bytes)));
            }
            let missing = bytes.map_or(0, |bytes| bytes - self.buffer.len());
            if !self.read_more(missing).await? {
                return Ok(None);
            }
        }
    }

    /// The length of the next message; none at the end. It takes no space for the message yet.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn next_length(&mut self) -> io::Result<Option<usize>> {
        while self.buffer.len() < HEAD_BYTES && self.read_more(0).await? {}
        Ok(self.frame_bytes()?.map(|bytes| bytes - HEAD_BYTES))
    }

    /// Bytes that were read and are in no message yet.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Reads something, into space for the `missing` bytes of a frame. False at the end.
    async fn read_more(&mut self, missing: usize) -> io::Result<bool> {
        self.buffer.reserve(missing.max(READ_BYTES_MIN));
        let has_read = self.read().await? > 0;
        if has_read || self.buffer.is_empty() {
            return Ok(has_read);
        }
        Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection closed in the middle of a frame"))
    }

    /// Length of the frame that comes next; none as long as its head is not there.
    fn frame_bytes(&self) -> io::Result<Option<usize>> {
        let Some(head) = self.buffer.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let bytes = u32::from_le_bytes(*head) as usize;
        if bytes > self.bytes_max {
            let hint = format!("a frame of {bytes} bytes is above the limit of {}", self.bytes_max);
            return Err(io::Error::new(ErrorKind::InvalidData, hint));
        }
        Ok(Some(HEAD_BYTES + bytes))
    }

    /// Takes the next frame out of the buffer, which has all of it.
    fn take(&mut self, bytes: usize) -> Bytes {
        let mut frame = self.buffer.split_to(bytes);
        if bytes > READ_BYTES && self.buffer.is_empty() {
            // The space for a long frame goes with it.
            self.buffer = BytesMut::with_capacity(READ_BYTES);
        }
        frame.advance(HEAD_BYTES);
        frame.freeze()
    }

    /// Reads something; 0 bytes at the end.
    async fn read(&mut self) -> io::Result<usize> {
        loop {
            tokio::select! {
                biased;
                read = self.from.read_buf(&mut self.buffer) => {
                    self.heard = Instant::now();
                    return read;
                }
                () = &mut self.alarm => {}
            }
            let until = self.heard + self.silence_max;
            if until <= Instant::now() {
                let hint = format!("nothing was received for {} s", self.silence_max.as_secs());
                return Err(io::Error::new(ErrorKind::TimedOut, hint));
            }
            self.alarm.as_mut().reset(until);
        }
    }
}

/// The frames that leave.
pub struct Outgoing<W> {
    to: W,
    buffer: Vec<u8>,
    /// How long the other side may take nothing of a frame.
    patience: Duration,
}

impl<W: AsyncWrite + Unpin> Outgoing<W> {
    /// Frames into `to`. The line ends when nothing of a frame leaves for longer than `patience`.
    #[must_use]
    pub fn new(to: W, patience: Duration) -> Self {
        Self { to, buffer: Vec::new(), patience }
    }

    /// Sends a message; gives the length of its frame.
    ///
    /// # Errors
    /// When the line has broken.
    pub async fn send(&mut self, message: &impl Message) -> io::Result<usize> {
        let bytes = message.encoded_len();
        let head = u32::try_from(bytes).map_err(io::Error::other)?;
        self.buffer.clear();
        self.buffer.shrink_to(SENT_BYTES_KEPT.max(HEAD_BYTES + bytes));
        self.buffer.reserve(HEAD_BYTES + bytes);
        self.buffer.extend_from_slice(&head.to_le_bytes());
        message.encode(&mut self.buffer)?;
        write_all(&mut self.to, self.patience, &mut [IoSlice::new(&self.buffer)]).await?;
        Ok(self.buffer.len())
    }

    /// Sends a message whose bytes are there already, in several pieces; gives the length of its frame.
    ///
    /// # Errors
    /// When the line has broken.
    pub async fn send_pieces(&mut self, pieces: &[Bytes]) -> io::Result<usize> {
        let bytes = pieces.iter().map(Bytes::len).sum::<usize>();
        let head = u32::try_from(bytes).map_err(io::Error::other)?.to_le_bytes();
        let pieces = pieces.iter().map(|piece| IoSlice::new(piece));
        let mut slices: Vec<IoSlice<'_>> = iter::once(IoSlice::new(&head)).chain(pieces).collect();
        write_all(&mut self.to, self.patience, &mut slices).await?;
        Ok(HEAD_BYTES + bytes)
    }

    /// Says that no further frame follows.
    ///
    /// # Errors
    /// When the line has broken.
    pub async fn close(&mut self) -> io::Result<()> {
        self.to.shutdown().await
    }
}

/// Writes all slices, unless none of their bytes leave for longer than `patience`.
async fn write_all<W: AsyncWrite + Unpin>(
    to: &mut W,
    patience: Duration,
    mut slices: &mut [IoSlice<'_>],
) -> io::Result<()> {
    while !slices.is_empty() {
        let written = timeout(patience, write_some(to, slices)).await;
        let written =
            written.unwrap_or_else(|_| Err(io::Error::new(ErrorKind::TimedOut, "it reads nothing")))?;
        IoSlice::advance_slices(&mut slices, written);
    }
    Ok(())
}

/// Writes a part of the slices; gives its length. When it was the last one, all have left.
async fn write_some<W: AsyncWrite + Unpin>(to: &mut W, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    let written = match slices {
        // `send` is cheaper than `writev`, which passes the kernel's file layer.
        [slice] => to.write(slice).await?,
        _ => to.write_vectored(slices).await?,
    };
    if written == 0 {
        return Err(ErrorKind::WriteZero.into());
    }
    if written == slices.iter().map(|slice| slice.len()).sum::<usize>() {
        to.flush().await?;
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::OpenLineResponse;
    use ebla_tiers::DEADLINE;
    use std::task::{Context, Poll};
    use tokio::io::ReadBuf;

    const BYTES_MAX: usize = 100_000;

    struct Random(u64);

    impl Random {
        fn below(&mut self, end: usize) -> usize {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) as usize % end
        }
    }

    /// Gives bytes in pieces of any length.
    struct Pieces {
        bytes: Bytes,
        random: Random,
    }

    impl AsyncRead for Pieces {
        fn poll_read(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            let most = [10, 5_000][self.random.below(2)];
            let bytes = (1 + self.random.below(most)).min(self.bytes.len()).min(buffer.remaining());
            let piece = self.bytes.split_to(bytes);
            buffer.put_slice(&piece);
            Poll::Ready(Ok(()))
        }
    }

    fn incoming<R: AsyncRead + Unpin>(from: R) -> Incoming<R> {
        Incoming::new(from, BYTES_MAX, DEADLINE)
    }

    #[tokio::test]
    async fn frames_arrive_however_their_bytes_are_cut() {
        for seed in 0..100 {
            let mut random = Random(seed);
            let mut outgoing = Outgoing::new(Vec::new(), DEADLINE);
            let mut sent = Vec::new();
            for _ in 0..random.below(30) {
                let most = [2, 200, BYTES_MAX - 10][random.below(3)];
                let bytes = random.below(most);
                let ticket = Bytes::from(vec![random.below(256) as u8; bytes]);
                sent.push(OpenLineResponse { ticket });
                let length = if random.below(2) == 0 {
                    outgoing.send(&sent[sent.len() - 1]).await.unwrap()
                } else {
                    let mut message = Bytes::from(sent[sent.len() - 1].encode_to_vec());
                    let first = message.split_to(random.below(message.len() + 1));
                    outgoing.send_pieces(&[first, Bytes::new(), message]).await.unwrap()
                };
                assert!(length >= HEAD_BYTES + bytes);
            }
            let mut incoming = incoming(Pieces { bytes: outgoing.to.into(), random });
            for message in sent {
                let frame = incoming.next().await.unwrap().unwrap();
                assert_eq!(OpenLineResponse::decode(frame).unwrap(), message, "seed {seed}");
            }
            assert!(incoming.next().await.unwrap().is_none());
        }
    }

    #[tokio::test]
    async fn a_malformed_frame_ends_the_line_and_takes_no_memory() {
        let too_long = u32::try_from(BYTES_MAX).unwrap() + 1;
        for (bytes, kind) in [
            (too_long.to_le_bytes().to_vec(), ErrorKind::InvalidData),
            (u32::MAX.to_le_bytes().to_vec(), ErrorKind::InvalidData),
            (vec![1, 0], ErrorKind::UnexpectedEof),
            (vec![2, 0, 0, 0, 7], ErrorKind::UnexpectedEof),
        ] {
            let mut incoming = incoming(&bytes[..]);
            assert_eq!(incoming.next().await.unwrap_err().kind(), kind, "{bytes:?}");
            assert!(incoming.buffer.capacity() <= READ_BYTES);
        }
    }

    #[tokio::test]
    async fn a_silent_side_is_given_up_and_one_that_speaks_is_not() {
        const SILENCE_MAX: Duration = Duration::from_millis(200);
        let (ours, theirs) = tokio::io::duplex(64);
        let mut incoming = Incoming::new(ours, BYTES_MAX, SILENCE_MAX);
        let mut outgoing = Outgoing::new(theirs, SILENCE_MAX);
        outgoing.send(&OpenLineResponse::default()).await.unwrap();
        tokio::time::sleep(2 * SILENCE_MAX).await;
        assert_eq!(incoming.next().await.unwrap(), Some(Bytes::new()), "it came while nobody looked");
        assert_eq!(incoming.next().await.unwrap_err().kind(), ErrorKind::TimedOut);
        let long = OpenLineResponse { ticket: vec![1; 1_000].into() };
        assert_eq!(outgoing.send(&long).await.unwrap_err().kind(), ErrorKind::TimedOut, "nobody reads");
    }
}
