//! Bodies of requests in memory: each is bounded, and so are all of them together. A compressed body is
//! decompressed while it is read, so the same bounds apply to it.

use super::limits::{BODIES_BYTES_MAX, BODY_TIMEOUT, GZIP_OVERHEAD_BYTES_MAX};
use super::trouble::Trouble;
use axum::body::{Body, BodyDataStream, HttpBody as _};
use axum::http::StatusCode;
use bytes::{Buf as _, Bytes, BytesMut};
use ebla_client::Reason;
use ebla_gateway::{Budget, BudgetError, Reservation};
use flate2::write::MultiGzDecoder;
use futures::StreamExt as _;
use std::error::Error;
use std::io::{self, ErrorKind, Write as _};
use tokio::time::timeout;

/// The memory for bodies, or that for long answers.
#[derive(Clone)]
pub struct Capacity(Budget);

impl Default for Capacity {
    fn default() -> Self {
        Self(Budget::new(BODIES_BYTES_MAX))
    }
}

/// A body that has come, with its part of the memory.
#[derive(Debug)]
pub struct Taken {
    pub bytes: Bytes,
    part: Reservation,
}

impl Taken {
    /// Makes its part of the memory large enough for what is read out of it.
    ///
    /// # Errors
    /// When there is no space now.
    pub fn grow(&mut self, capacity: &Capacity, bytes: usize) -> Result<(), Trouble> {
        capacity.reserve(&mut self.part, bytes)
    }
}

impl Capacity {
    /// Takes a body of at most `bytes_max` bytes.
    ///
    /// # Errors
    /// When it is longer, is cut off, or there is no space now.
    pub async fn take(&self, body: Body, bytes_max: usize) -> Result<Taken, Trouble> {
        let too_long = || {
            let hint = format!("the request body exceeds the limit of {bytes_max} bytes: send less at once");
            Trouble::new(StatusCode::PAYLOAD_TOO_LARGE, Reason::BadRequest, hint)
        };
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_long());
        }
        let mut chunks = body.into_data_stream();
        let (mut all, mut part) = (BytesMut::new(), None);
        loop {
            let next = timeout(BODY_TIMEOUT, chunks.next()).await.map_err(|_| {
                let hint = "timed out reading the request body: send the request again";
                Trouble::new(StatusCode::REQUEST_TIMEOUT, Reason::TimedOut, hint)
            })?;
            let Some(chunk) = next else { break };
            let chunk = chunk.map_err(|error| {
                let hint = format!("cannot read the request body: {error}");
                Trouble::new(status_of(kind_of(&error)), Reason::BadRequest, hint)
            })?;
            if all.len() + chunk.len() > bytes_max {
                return Err(too_long());
            }
            self.reserve(&mut part, all.len() + chunk.len())?;
            all.extend_from_slice(&chunk);
        }
        Ok(Taken { bytes: all.freeze(), part })
    }

    /// Makes a part of the memory large enough for `bytes` bytes.
    ///
    /// # Errors
    /// When there is no space now, or there never is so much.
    pub fn reserve(&self, part: &mut Reservation, bytes: usize) -> Result<(), Trouble> {
        self.0.reserve(part, bytes).map_err(|error| {
            if error == BudgetError::TooLarge {
                Trouble::new(StatusCode::PAYLOAD_TOO_LARGE, Reason::BadRequest, error.to_string())
            } else {
                Trouble::new(StatusCode::SERVICE_UNAVAILABLE, Reason::Overloaded, error.to_string())
            }
        })
    }
}

/// The kind of an error of a body: `FileTooLarge`, or `InvalidData` for one that is cut off or damaged.
pub fn kind_of(error: &axum::Error) -> ErrorKind {
    let mut causes = std::iter::successors(Some(error as &dyn Error), |error| (*error).source());
    let kind = causes.find_map(|error| error.downcast_ref::<io::Error>().map(io::Error::kind));
    kind.filter(|kind| *kind == ErrorKind::FileTooLarge).unwrap_or(ErrorKind::InvalidData)
}

/// The status for a body that cannot be read.
pub fn status_of(kind: ErrorKind) -> StatusCode {
    match kind {
        ErrorKind::FileTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorKind::TimedOut => StatusCode::REQUEST_TIMEOUT,
        _ => StatusCode::BAD_REQUEST,
    }
}

/// The data of a gzip body, in pieces of some ten KiB. Nothing is decompressed before it is asked for.
pub fn gunzip(body: Body) -> Body {
    let (chunks, decoder) = (body.into_data_stream(), MultiGzDecoder::new(Vec::new()));
    let gunzip = Gunzip { chunks, decoder, rest: Bytes::new(), read: 0, written: 0, is_done: false };
    Body::from_stream(futures::stream::try_unfold(gunzip, |mut gunzip| async move {
        Ok::<_, io::Error>(gunzip.next().await?.map(|data| (data, gunzip)))
    }))
}

struct Gunzip {
    chunks: BodyDataStream,
    decoder: MultiGzDecoder<Vec<u8>>,
    /// What the decoder has not taken of the last chunk.
    rest: Bytes,
    /// Bytes that the decoder has taken, and bytes that it has produced.
    read: u64,
    written: u64,
    is_done: bool,
}

impl Gunzip {
    async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let damaged = |error: io::Error| {
            let hint =
                format!("invalid gzip data ({error}): send the complete stream, or omit Content-Encoding");
            io::Error::new(ErrorKind::InvalidData, hint)
        };
        while self.decoder.get_ref().is_empty() {
            if self.is_done {
                return Ok(None);
            }
            if self.read > 2 * self.written + GZIP_OVERHEAD_BYTES_MAX {
                let hint = "the gzip stream is much larger than its decompressed data: compress it again";
                return Err(io::Error::new(ErrorKind::FileTooLarge, hint));
            }
            if !self.rest.is_empty() {
                let taken = self.decoder.write(&self.rest).map_err(damaged)?;
                if taken == 0 {
                    return Err(damaged(ErrorKind::WriteZero.into()));
                }
                self.rest.advance(taken);
                self.read += taken as u64;
                // One chunk may expand a thousandfold.
                tokio::task::yield_now().await;
            } else if let Some(chunk) = self.chunks.next().await {
                self.rest = chunk.map_err(io::Error::other)?;
            } else {
                self.is_done = true;
                self.decoder.try_finish().map_err(damaged)?;
            }
        }
        let data = std::mem::take(self.decoder.get_mut());
        self.written += data.len() as u64;
        Ok(Some(data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream;
    use std::convert::Infallible;

    fn in_chunks(chunks: usize, bytes: usize) -> Body {
        let chunk = Bytes::from(vec![b'x'; bytes]);
        Body::from_stream(stream::iter((0..chunks).map(move |_| Ok::<_, Infallible>(chunk.clone()))))
    }

    #[tokio::test]
    async fn a_body_is_taken_up_to_its_limit() {
        let capacity = Capacity::default();
        assert_eq!(capacity.take(in_chunks(3, 10), 30).await.unwrap().bytes.len(), 30);
        for body in [in_chunks(4, 10), Body::from("x".repeat(31))] {
            let trouble = capacity.take(body, 30).await.unwrap_err();
            assert_eq!(trouble.status(), StatusCode::PAYLOAD_TOO_LARGE);
        }
        assert!(capacity.reserve(&mut None, BODIES_BYTES_MAX).is_ok(), "all memory is free again");
    }

    fn gzip(data: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }

    /// Takes a gzip body that arrives in chunks of `chunk_bytes`.
    async fn take_gzip(packed: &[u8], chunk_bytes: usize) -> Result<Bytes, StatusCode> {
        let chunks: Vec<_> = packed.chunks(chunk_bytes).map(|it| Ok::<_, Infallible>(it.to_vec())).collect();
        let taken = Capacity::default().take(gunzip(Body::from_stream(stream::iter(chunks))), 100_000).await;
        taken.map(|taken| taken.bytes).map_err(|trouble| trouble.status())
    }

    #[tokio::test]
    async fn a_gzip_body_has_the_limit_of_its_data() {
        let data: Vec<u8> = (0..100_000_u32).map(|at| (at % 251) as u8).collect();
        let two = [gzip(&data[..7]), gzip(&data[7..])].concat();
        for chunk_bytes in [1, 9, 1 << 20] {
            assert_eq!(take_gzip(&two, chunk_bytes).await, Ok(data.clone().into()));
            assert_eq!(take_gzip(&gzip(b""), chunk_bytes).await, Ok(Bytes::new()));
            for damaged in [&two[..two.len() - 1], &two[..40], b"", b"plain text", &[&two[..], b"x"].concat()]
            {
                assert_eq!(take_gzip(damaged, chunk_bytes).await, Err(StatusCode::BAD_REQUEST));
            }
        }
        let empty_blocks = [&gzip(b"")[..10], &b"\0\0\0\xff\xff".repeat(300_000)].concat();
        for too_long in [gzip(&[0; 100_001]), gzip(&vec![0; 1 << 20]).repeat(1_000), empty_blocks] {
            assert_eq!(take_gzip(&too_long, 1 << 16).await, Err(StatusCode::PAYLOAD_TOO_LARGE));
        }
    }

    #[tokio::test]
    async fn all_bodies_share_the_memory() {
        let page = 4_096;
        let capacity = Capacity(Budget::new(3 * page));
        let first = capacity.take(in_chunks(2, page), usize::MAX).await.unwrap();
        assert!(capacity.reserve(&mut None, page).is_ok());
        let refused = capacity.take(in_chunks(2, page), usize::MAX).await.unwrap_err();
        assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
        let never = capacity.reserve(&mut None, 3 * page + 1).unwrap_err();
        assert_eq!(never.status(), StatusCode::PAYLOAD_TOO_LARGE, "the sender must not try again");
        drop(first);
        assert_eq!(capacity.take(in_chunks(3, page), usize::MAX).await.unwrap().bytes.len(), 3 * page);
    }
}
