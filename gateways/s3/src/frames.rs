//! Bounds what `s3s` buffers of a body in the encoding `aws-chunked`. It collects each *frame* in memory, and some SDKs
//! send a whole file as one. So unsigned frames are cut into smaller ones, and signed ones must fit a budget.

use crate::call::text;
use crate::limits::{FRAME_BYTES_MAX, FRAME_LINE_BYTES_MAX};
use crate::reply::streamed;
use crate::signature::PAYLOAD_HASH;
use bytes::Bytes;
use ebla_gateway::{Budget, Reservation};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hyper::HeaderMap;
use s3s::{Body, StdError};

const LINE_END: &[u8] = b"\r\n";
const MALFORMED: &str = "a frame of aws-chunked is malformed";

enum Next {
    Size,
    Bytes(usize),
    LineEnd,
    /// `s3s` bounds them.
    Trailers,
}

struct Frames {
    is_signed: bool,
    next: Next,
    line: Vec<u8>,
    budget: Budget,
    reservation: Reservation,
}

pub(crate) fn bounded(headers: &HeaderMap, body: Body, budget: &Budget) -> Body {
    let Some(kind) = text(headers, PAYLOAD_HASH).and_then(|hash| hash.strip_prefix("STREAMING-")) else {
        return body;
    };
    let is_signed = !kind.starts_with("UNSIGNED-");
    let mut frames =
        Frames { is_signed, next: Next::Size, line: Vec::new(), budget: budget.clone(), reservation: None };
    streamed(
        body.map(move |bytes| frames.pass(bytes?))
            .map_ok(|passed| stream::iter(passed).map(Ok))
            .try_flatten(),
    )
}

impl Frames {
    fn pass(&mut self, received: Bytes) -> Result<Vec<Bytes>, StdError> {
        let (mut rest, mut cut) = (received.clone(), Vec::new());
        while !rest.is_empty() {
            match self.next {
                Next::Size => {
                    let Some(line) = self.take_line(&mut rest)? else { break };
                    self.next = match self.admit(&line)? {
                        0 => {
                            cut.push(line.into());
                            Next::Trailers
                        }
                        size => Next::Bytes(size),
                    };
                }
                Next::Bytes(left) => {
                    let size = left.min(rest.len());
                    cut.extend([format!("{size:x}\r\n").into(), rest.split_to(size), LINE_END.into()]);
                    self.next = if size == left { Next::LineEnd } else { Next::Bytes(left - size) };
                }
                Next::LineEnd => match self.take_line(&mut rest)? {
                    Some(line) if line == LINE_END => self.next = Next::Size,
                    Some(_) => return Err(MALFORMED.into()),
                    None => break,
                },
                Next::Trailers => cut.push(std::mem::take(&mut rest)),
            }
        }
        Ok(if self.is_signed { vec![received] } else { cut })
    }

    /// None until the line is complete.
    fn take_line(&mut self, bytes: &mut Bytes) -> Result<Option<Vec<u8>>, StdError> {
        let end = bytes.iter().position(|byte| *byte == b'\n');
        self.line.extend_from_slice(&bytes.split_to(end.map_or(bytes.len(), |end| end + 1)));
        if self.line.len() > FRAME_LINE_BYTES_MAX {
            return Err(MALFORMED.into());
        }
        Ok(end.map(|_| std::mem::take(&mut self.line)))
    }

    /// The size of the frame that begins with this line.
    fn admit(&mut self, line: &[u8]) -> Result<usize, StdError> {
        let (digits, _) = str::from_utf8(line)?.split_once([';', '\r']).ok_or(MALFORMED)?;
        let size = usize::from_str_radix(digits, 16).map_err(|_| MALFORMED)?;
        if self.is_signed {
            // `s3s` reads only 8 digits.
            if size > FRAME_BYTES_MAX || digits.len() > 8 {
                return Err(format!("a signed frame has at most {FRAME_BYTES_MAX} bytes").into());
            }
            self.budget.reserve(&mut self.reservation, size)?;
        }
        Ok(size)
    }
}
