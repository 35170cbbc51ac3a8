//! Cuts a stream into chunks. A file of up to one chunk is a single write, and needs no upload.

use super::call::derived_token;
use super::window::Window;
use super::{Bucket, PutOptions, Stored, dated};
use crate::bug::{Bug, is_seeded};
use crate::file::{Condition, File, Hash, Labels, Part, Upload, UploadId};
use crate::limits::{CHUNK_BYTES, SILENCE_MAX};
use crate::record::{CHUNK, Parts, encode};
use crate::request::{Commit, Request};
use crate::{Result, bad_request};
use bytes::{Buf as _, Bytes, BytesMut};
use ebla_client::{Error, Reason};
use futures::{Stream, TryStreamExt as _};
use sha2::{Digest as _, Sha256};
use std::marker::PhantomData;
use std::pin::pin;

/// Writes a [`File`] or a [`Part`]. Dropping it commits nothing.
pub struct Writer<T = File> {
    bucket: Bucket,
    path: String,
    options: PutOptions,
    /// The present file, if it has these bytes.
    same: Option<File>,
    /// The parts of earlier writers, and their bytes.
    earlier: Parts,
    resumed_at: u64,
    /// The end of the bytes so far.
    offset: u64,
    /// The last chunk, which may still grow.
    tail: BytesMut,
    window: Option<Window>,
    /// A stream has failed or was cancelled (b5).
    is_cut: bool,
    /// The hash of the bytes so far, if the put has a token.
    sent: Sha256,
    /// That of a part.
    number: u32,
    writes: PhantomData<fn() -> T>,
}

impl Writer {
    pub(super) async fn of_file(
        bucket: Bucket,
        path: &str,
        options: PutOptions,
        same: Option<File>,
    ) -> Result<Self> {
        let offset = same.as_ref().map_or(0, |file| file.size);
        let needs_upload =
            same.is_none() && options.size.map_or(options.sha256.is_some(), |size| size > CHUNK);
        let mut writer = Self { same, offset, resumed_at: offset, ..Self::new(bucket, path, options) };
        if needs_upload {
            writer.window = Some(writer.begin().await?);
            writer.offset = writer.resumed_at;
        }
        Ok(writer)
    }

    /// Sets the expected hash. Unlike that of the options, it makes no upload resume, and none that others can resume.
    /// Call it after [`Self::copy`].
    pub fn expect(&mut self, sha256: Hash) {
        self.options.sha256 = Some(sha256);
    }

    /// Shows the file, with further labels in [`Attributes::gateway`](crate::Attributes::gateway).
    ///
    /// # Errors
    /// As [`Bucket::put_file`].
    pub async fn commit(mut self, gateway: Labels) -> Result<Stored> {
        if let Some(file) = self.same {
            return Ok(Stored { file, unchanged: true, sent_bytes: 0 });
        }
        let (&PutOptions { sha256, condition, .. }, sent_bytes) =
            (&self.options, self.offset - self.resumed_at);
        if let Some(token) = &mut self.bucket.token {
            let content = sha256.unwrap_or_else(|| Hash(self.sent.clone().finalize().into()));
            *token = derived_token(*token, &encode(&(content, &self.options.attributes), &[]));
        }
        let file = match self.flush().await? {
            Some(mut window) => {
                self.earlier.push((window.part, sent_bytes));
                let commit =
                    Commit { upload: window.upload, parts: self.earlier, sha256, gateway, condition };
                let file = self.bucket.commit(&self.path, commit).await?;
                // A receipt names the upload of an earlier put.
                window.aborts = file.upload != window.upload;
                file
            }
            None => {
                self.options.attributes.gateway.extend(gateway);
                dated(
                    self.bucket
                        .call(&self.path, Request::Put(self.new_upload(), condition), &self.tail)
                        .await?,
                )
            }
        };
        Ok(Stored { file, unchanged: false, sent_bytes })
    }
}

impl Writer<Part> {
    pub(super) fn of_part(
        bucket: Bucket,
        (path, upload): (&str, UploadId),
        part: Part,
        size: Option<u64>,
    ) -> Self {
        let window = Some(Window::new(bucket.clone(), (path, upload), part.id, false));
        Self {
            window,
            number: part.number,
            ..Self::new(bucket, path, PutOptions { size, ..PutOptions::default() })
        }
    }

    /// Completes the part, with up to 320 bytes of labels.
    ///
    /// # Errors
    /// `BAD_REQUEST` if its stream was cut, `UPLOAD_ENDED`, and those of a write.
    pub async fn close_part(mut self, gateway: Labels) -> Result<Part> {
        let Window { upload, part, .. } = self.flush().await?.expect("a part has a window from its start");
        Ok(self
            .bucket
            .call(&self.path, Request::ClosePart { upload, part, number: self.number, gateway }, &[])
            .await?
            .0)
    }
}

impl<T> Writer<T> {
    fn new(bucket: Bucket, path: &str, options: PutOptions) -> Self {
        let (same, earlier, resumed_at, offset, tail, window, is_cut, number, writes) = Default::default();
        Self {
            bucket,
            path: path.to_owned(),
            options,
            same,
            earlier,
            resumed_at,
            offset,
            tail,
            window,
            is_cut,
            sent: Sha256::new(),
            number,
            writes,
        }
    }

    /// The offset of the next byte that it needs. At first that is 0, unless the upload resumes or the file is unchanged.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Writes a stream that begins at the offset `from` of the file. It skips the bytes below [`Self::offset`], and reads
    /// nothing of an unchanged file. `progress` gets each offset that has become safe.
    ///
    /// # Errors
    /// Those of the stream and of a write. The writer commits nothing afterwards.
    pub async fn copy(
        &mut self,
        body: impl Stream<Item = Result<Bytes>>,
        from: u64,
        mut progress: impl FnMut(u64),
    ) -> Result<()> {
        if self.same.is_some() {
            return Ok(());
        }
        let was_cut = std::mem::replace(&mut self.is_cut, true);
        let gap = format!("the upload has {} bytes: continue from that offset", self.offset);
        let mut skipped =
            self.offset.checked_sub(from).ok_or_else(|| bad_request(gap).with_fact("offset", self.offset))?;
        let (mut body, mut bytes, is_timed) = (pin!(body), Bytes::new(), self.bucket.admitted.is_some());
        loop {
            let in_flight = self.window.as_ref().map_or(0, Window::in_flight);
            if !bytes.is_empty() && in_flight < self.bucket.window {
                self.take(&mut bytes).await?;
                continue;
            }
            tokio::select! {
                biased;
                Some(safe) = advance(self.window.as_mut()), if in_flight > 0 => progress(self.resumed_at + safe?),
                next = body.try_next(), if bytes.is_empty() => {
                    let next = next.or_else(|error| if is_seeded(Bug::CutStreamCommits) { Ok(None) } else { Err(error) });
                    let Some(next) = next? else { break };
                    let known = skipped.min(next.len() as u64);
                    (bytes, skipped) = (next.slice(known as usize..), skipped - known);
                }
                error = silence(), if is_timed && in_flight == 0 => return Err(error),
            }
        }
        self.is_cut = was_cut;
        Ok(())
    }

    /// Moves the first bytes into the last chunk, and sends that when it is full.
    async fn take(&mut self, bytes: &mut Bytes) -> Result<()> {
        let taken = bytes.len().min(CHUNK_BYTES - self.tail.len());
        let expected = self.options.size.unwrap_or(u64::MAX).saturating_sub(self.offset);
        if bytes.len() as u64 > expected {
            return Err(bad_request(
                "the file is longer than its stated size; nothing was stored: send it again",
            ));
        }
        self.offset += taken as u64;
        if self.bucket.token.is_some() {
            self.sent.update(&bytes[..taken]);
        }
        if let Some(window) = self.window.as_mut().filter(|_| taken == CHUNK_BYTES) {
            window.push(bytes.split_to(taken));
            return Ok(());
        }
        self.tail.reserve(expected.min((CHUNK_BYTES - self.tail.len()) as u64) as usize);
        self.tail.extend_from_slice(&bytes[..taken]);
        bytes.advance(taken);
        if self.window.is_none() && !bytes.is_empty() {
            self.window = Some(self.begin().await?);
        }
        if let Some(window) = self.window.as_mut().filter(|_| self.tail.len() == CHUNK_BYTES) {
            window.push(std::mem::take(&mut self.tail).freeze());
        }
        Ok(())
    }

    fn new_upload(&self) -> Upload {
        Upload {
            id: UploadId::new(),
            sha256: self.options.sha256,
            attributes: self.options.attributes.clone(),
            ..Upload::default()
        }
    }

    async fn begin(&mut self) -> Result<Window> {
        let upload = Upload { sha256: self.options.sha256.filter(|_| self.offset == 0), ..self.new_upload() };
        let aborts = upload.sha256.is_none();
        // Only the commit knows whether a put with a token is a repetition, which passes any condition.
        let condition = if self.bucket.token.is_some() { Condition::Always } else { self.options.condition };
        let ((id, parts), _) = self.bucket.call(&self.path, Request::Begin(upload, condition), &[]).await?;
        self.earlier = parts;
        let (part, _) = self.earlier.pop().unwrap_or_default();
        self.resumed_at = self.earlier.iter().map(|(_, size)| size).sum();
        Ok(Window::new(self.bucket.clone(), (&self.path, id), part, aborts))
    }

    /// Checks that the stream was complete (b5), and waits for all chunks of an upload.
    async fn flush(&mut self) -> Result<Option<Window>> {
        if self.is_cut || self.options.size.is_some_and(|size| self.offset < size) {
            return Err(bad_request(format!(
                "the file has ended early, after {} bytes; nothing was stored: send it again",
                self.offset
            )));
        }
        let Some(mut window) = self.window.take() else { return Ok(None) };
        if !self.tail.is_empty() {
            window.push(self.tail.split().freeze());
        }
        while window.in_flight() > 0 {
            window.advance().await?;
        }
        Ok(Some(window))
    }
}

/// The safe bytes of a part after its next answer.
async fn advance(window: Option<&mut Window>) -> Option<Result<u64>> {
    let window = window?;
    Some(window.advance().await.map(|()| window.safe()))
}

async fn silence() -> Error {
    tokio::time::sleep(SILENCE_MAX).await;
    Error::new(
        Reason::TimedOut,
        format!("the sender was silent for {SILENCE_MAX:?}; the old file stays: send the file again"),
    )
    .with_fact("silent", true)
}
