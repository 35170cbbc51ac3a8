//! The buffers of a connection. Large ones count for the budget of the port.

use crate::limits::{LOOKAHEAD_BYTES_MAX, OWN_BUFFER_BYTES, READ_BYTES, UNREAD_BYTES_MAX};
use crate::order::Turn;
use ebla_gateway::{Budget, Connection, Reservation};
use ebla_redis::protocol::{Parser, Refusal};
use futures::FutureExt as _;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _};

pub(crate) struct Socket {
    pub output: Vec<u8>,
    /// Bytes that the session keeps, such as those of an open transaction.
    pub kept_bytes: usize,
    /// It has not authenticated, and may use little memory.
    pub is_stranger: bool,
    /// Input has come since the parser last ran out of it, as during a flush or a blocked command.
    pub has_input: bool,
    pub turn: Turn,
    connection: Connection,
    /// The bytes of `output` that an unfinished flush has written.
    sent: usize,
    input: Vec<u8>,
    parsed: usize,
    parser: Parser,
    budget: Budget,
    reserved: Reservation,
}

impl Socket {
    pub(crate) fn new(connection: Connection, budget: Budget, turn: Turn) -> Self {
        let (output, input, parser) = Default::default();
        Self {
            output,
            kept_bytes: 0,
            is_stranger: true,
            has_input: false,
            turn,
            connection,
            sent: 0,
            input,
            parsed: 0,
            parser,
            budget,
            reserved: None,
        }
    }

    /// The next command that has arrived.
    pub(crate) fn next_command(&mut self) -> Result<Option<Vec<u8>>, Refusal> {
        let mut rest = &self.input[self.parsed..];
        let command = self.parser.next(&mut rest, self.is_stranger);
        self.parsed = self.input.len() - rest.len();
        self.has_input = !matches!(command, Ok(None));
        command
    }

    /// Reads more input. False at its end. Cancel safe.
    pub(crate) async fn fill(&mut self) -> io::Result<bool> {
        poll_fn(|context| self.poll_fill(context)).await
    }

    /// Whether the client has closed the connection. It does not wait.
    pub(crate) fn has_ended(&mut self) -> bool {
        while self.input.len() - self.parsed < LOOKAHEAD_BYTES_MAX {
            match tokio::task::coop::unconstrained(self.fill()).now_or_never() {
                None => break,
                Some(Ok(true)) => {}
                Some(Ok(false) | Err(_)) => return true,
            }
        }
        false
    }

    /// As [`Self::fill`], after all earlier commands have run. Messages may wait for this input; see [`Turn`].
    pub(crate) async fn await_commands(&mut self) -> io::Result<bool> {
        poll_fn(|context| {
            let Some(waker) = self.turn.waker(context) else { return self.poll_fill(context) };
            let filled = self.poll_fill(&mut Context::from_waker(&waker));
            match filled {
                Poll::Pending => self.turn.idle(),
                Poll::Ready(_) => self.turn.read(self.input.capacity() - self.input.len()),
            }
            filled
        })
        .await
    }

    fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        if 2 * self.parsed > self.input.len() {
            self.input.drain(..std::mem::take(&mut self.parsed));
            self.input.shrink_to(OWN_BUFFER_BYTES);
        }
        self.input.reserve(READ_BYTES.max(self.parser.bytes().min(OWN_BUFFER_BYTES)));
        self.account()?;
        let is_open = ready!(pin!(self.connection.read_buf(&mut self.input)).poll(context))? > 0;
        self.has_input |= is_open;
        self.turn.has_waited = false;
        Poll::Ready(Ok(is_open))
    }

    fn account(&mut self) -> io::Result<()> {
        if self.input.len() - self.parsed > UNREAD_BYTES_MAX {
            return Err(io::Error::other("the client sends commands and reads no replies"));
        }
        let bytes = (self.input.len() + self.parser.bytes() + self.output.len() + self.kept_bytes)
            .saturating_sub(OWN_BUFFER_BYTES);
        if bytes == 0 {
            self.reserved = None;
        }
        self.budget.reserve(&mut self.reserved, bytes).map_err(io::Error::other)
    }

    /// Sends all output. It reads meanwhile, because a client may read only after it has sent its whole pipeline.
    /// Cancel safe, if the output only grows until the next flush.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        let write = |context: &mut Context<'_>| {
            while self.sent < self.output.len() {
                let unsent = &self.output[self.sent..];
                let written = Pin::new(&mut self.connection).poll_write(context, unsent)?;
                if written.is_pending() {
                    // No publisher waits for a slow reader.
                    self.turn.release();
                }
                match written {
                    Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    Poll::Ready(bytes) => self.sent += bytes,
                    Poll::Pending if !self.is_stranger && ready!(self.poll_fill(context))? => {}
                    Poll::Pending => return Poll::Pending,
                }
            }
            Pin::new(&mut self.connection).poll_flush(context)
        };
        poll_fn(write).await?;
        self.sent = 0;
        self.output.clear();
        self.output.shrink_to(OWN_BUFFER_BYTES);
        Ok(())
    }

    pub(crate) async fn close(&mut self) -> io::Result<()> {
        self.flush().await?;
        self.connection.shutdown().await
    }
}
