//! Reads and writes messages. A message is a tag, its length and a body.

use crate::limits::{BUFFER_BYTES, GRACE};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use ebla_client::{Error, Reason};
use ebla_gateway::{Budget, Connection, Reservation};
use ebla_kernel::meta::QualifiedName;
use ebla_sql::{CONSTRAINT, SQLSTATE, sqlstate};
use std::io;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// The fact of an error after which the connection cannot go on.
pub(crate) const FATAL: &str = "fatal";

pub(crate) fn refusal(state: &str, message: impl Into<String>) -> Error {
    Error::new(Reason::BadRequest, message).with_fact(SQLSTATE, state)
}

pub(crate) fn malformed() -> Error {
    refusal("08P01", "a message is malformed: use a driver for version 3 of the protocol")
}

pub(crate) fn lost(error: io::Error) -> Error {
    refusal("08006", error.to_string()).with_fact(FATAL, true)
}

pub(crate) fn invalid_binary() -> Error {
    refusal("22P03", "a parameter does not have the binary format of its type: send it as text")
}

/// The unread part of a message.
pub(crate) struct Body<'a>(pub(crate) &'a [u8]);

impl<'a> Body<'a> {
    pub(crate) fn take<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.0.split_off(..N).and_then(|bytes| bytes.try_into().ok()).ok_or_else(malformed)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, Error> {
        self.take().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Error> {
        self.take().map(u32::from_be_bytes)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, Error> {
        let (text, rest) = self.0.split_at(self.0.iter().position(|byte| *byte == 0).ok_or_else(malformed)?);
        self.0 = &rest[1..];
        utf8(text)
    }

    /// Bytes behind their length; none for NULL.
    pub(crate) fn value(&mut self) -> Result<Option<&'a [u8]>, Error> {
        match self.u32()? {
            u32::MAX => Ok(None),
            length => self.0.split_off(..length as usize).map(Some).ok_or_else(malformed),
        }
    }

    /// Items behind their count.
    pub(crate) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, Error>) -> Result<Vec<T>, Error> {
        (0..self.u16()?).map(|_| item(self)).collect()
    }
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str, Error> {
    if bytes.contains(&0) {
        return Err(refusal("22021", "text cannot contain a zero byte: send it as bytea"));
    }
    std::str::from_utf8(bytes)
        .map_err(|_| refusal("22021", "the text is not UTF-8: set the client's encoding to UTF8"))
}

/// Writes text that ends with a zero byte, and so cannot contain one.
pub(crate) fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend(text.bytes().filter(|byte| *byte != 0).chain([0]));
}

/// Writes what `content` writes, behind its length plus `extra`.
pub(crate) fn put_sized<T>(out: &mut Vec<u8>, extra: usize, content: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    let start = out.len() + 4;
    out.put_u32(0);
    let result = content(out);
    let length = (out.len() - start + extra) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    result
}

/// One connection, with its buffers.
pub(crate) struct Wire {
    /// A write was interrupted, so no further message can follow.
    pub(crate) is_torn: bool,
    pub(crate) socket: Connection,
    pub(crate) budget: Budget,
    input: BytesMut,
    output: Vec<u8>,
    reservation: Reservation,
}

impl Wire {
    pub(crate) fn new(socket: Connection, budget: Budget) -> Self {
        Self { is_torn: false, socket, budget, input: BytesMut::new(), output: Vec::new(), reservation: None }
    }

    pub(crate) fn reserve(&self, bytes: usize) -> Result<Reservation, Error> {
        let mut reservation = None;
        self.budget.reserve(&mut reservation, bytes).map_err(|error| refusal("53200", error.to_string()))?;
        Ok(reservation)
    }

    async fn fill(&mut self, bytes: usize) -> Result<(), Error> {
        while self.input.len() < bytes {
            self.input.reserve(BUFFER_BYTES / 16);
            if self.socket.read_buf(&mut self.input).await.map_err(lost)? == 0 {
                return Err(lost(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok(())
    }

    /// The next message. Answers go out before it waits, so those to a pipeline share one write.
    pub(crate) async fn receive(&mut self, bytes_max: usize) -> Result<(u8, Bytes), Error> {
        if self.reservation.take().is_some() {
            self.input = BytesMut::from(&self.input[..]);
        }
        if self.input.is_empty() || self.is_full() {
            self.flush().await?;
        }
        self.fill(1).await?;
        Ok((self.input.get_u8(), self.receive_untagged(bytes_max).await?))
    }

    /// That of the next message, if it has arrived.
    pub(crate) fn next_tag(&self) -> Option<u8> {
        self.input.first().copied()
    }

    /// Waits for the start of a message. Unlike [`Self::receive`], it can be cancelled.
    pub(crate) async fn readable(&mut self) -> Result<(), Error> {
        self.fill(1).await
    }

    pub(crate) async fn receive_untagged(&mut self, bytes_max: usize) -> Result<Bytes, Error> {
        self.fill(4).await?;
        let length = (self.input.get_u32() as usize).checked_sub(4).filter(|length| *length <= bytes_max);
        let length = length.ok_or_else(|| {
            refusal("08P01", format!("a message has at most {bytes_max} bytes: send less at once"))
        })?;
        if length > BUFFER_BYTES {
            self.reservation = self.reserve(length)?;
        }
        if self.input.len() < length {
            self.flush().await?;
        }
        self.fill(length).await?;
        Ok(self.input.split_to(length).freeze())
    }

    /// Runs `work` unless the client leaves. It reads ahead to notice that.
    pub(crate) async fn attend<T>(
        &mut self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut work = std::pin::pin!(work);
        let error = tokio::select! {
            biased;
            done = &mut work => return done,
            Err(error) = self.fill(BUFFER_BYTES) => error,
        };
        // A client may send a write and say goodbye without waiting for the answer.
        tokio::time::timeout(GRACE, work).await.map_err(|_| error)?
    }

    pub(crate) fn send(&mut self, tag: u8, body: impl FnOnce(&mut Vec<u8>)) {
        self.output.push(tag);
        put_sized(&mut self.output, 4, body);
    }

    /// Sends nothing if `body` fails.
    pub(crate) fn try_send(
        &mut self,
        tag: u8,
        body: impl FnOnce(&mut Vec<u8>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let start = self.output.len();
        self.output.push(tag);
        put_sized(&mut self.output, 4, body).inspect_err(|_| self.output.truncate(start))
    }

    pub(crate) fn report(&mut self, severity: &str, error: &Error) {
        let detail =
            (severity != "WARNING").then(|| (b'D', error.fact("detail").unwrap_or(error.reason().as_str())));
        let facts = [(b'P', "position"), (b'n', CONSTRAINT), (b'c', "field"), (b'R', "routine")];
        let table = error.fact("table").map(QualifiedName::of);
        let primary =
            |hint| Some((error.message().strip_suffix(hint)?.strip_suffix(": ")?, Some((b'H', hint))));
        let (message, hint) = error.fact("hint").and_then(primary).unwrap_or((error.message(), None));
        let fields = [(b'S', severity), (b'V', severity), (b'C', sqlstate(error)), (b'M', message)];
        self.send(if detail.is_some() { b'E' } else { b'N' }, |out| {
            for (code, text) in fields
                .into_iter()
                .chain(detail)
                .chain(hint)
                .chain(table.iter().flat_map(|table| [(b's', &*table.schema), (b't', &*table.name)]))
                .chain(facts.into_iter().filter_map(|(code, name)| Some((code, error.fact(name)?))))
            {
                out.push(code);
                put_text(out, text);
            }
            out.push(0);
        });
    }

    pub(crate) fn is_full(&self) -> bool {
        self.output.len() >= BUFFER_BYTES
    }

    pub(crate) async fn flush(&mut self) -> Result<(), Error> {
        self.is_torn = true;
        self.socket.write_all(&std::mem::take(&mut self.output)).await.map_err(lost)?;
        self.is_torn = false;
        self.socket.flush().await.map_err(lost)
    }
}
