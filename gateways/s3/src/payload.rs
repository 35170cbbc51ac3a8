//! The body of a request, and its digests.

use crate::call::Call;
use crate::checksum::{ALGORITHM, Algorithm, CHECKSUM, Checksum, Hasher};
use crate::error::{Result, of_body, refusal};
use crate::limits::{HASHED_AT_ONCE_BYTES, XML_BYTES_MAX};
use crate::object::ETAG;
use crate::plain_xml;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use ebla_files::limits::{FILE_BYTES_MAX, SILENCE_MAX};
use ebla_files::{Labels, Writer};
use futures::{Stream, TryStreamExt as _, stream};
use md5::{Digest as _, Md5};
use s3s::TrailingHeaders;
use s3s::xml::{Deserialize, Deserializer};
use std::pin::pin;
use tokio::time::{Instant, timeout_at};

const DECODED_LENGTH: &str = "x-amz-decoded-content-length";
const TRAILER: &str = "x-amz-trailer";

/// Computes the ETag and the checksum of some bytes, and compares them with what the sender states.
#[derive(Default)]
pub(crate) struct Digests {
    md5: Md5,
    hasher: Option<(Algorithm, Box<dyn Hasher>)>,
    stated_md5: Option<Vec<u8>>,
    stated: Option<Checksum>,
    trailers: Option<TrailingHeaders>,
    needs_trailer: bool,
}

impl Digests {
    pub fn new(algorithm: Option<Algorithm>) -> Self {
        Self { hasher: algorithm.map(|algorithm| (algorithm, algorithm.hasher())), ..Self::default() }
    }

    /// For a body that only `Content-MD5` describes.
    pub fn of_md5(call: &Call) -> Result<Self> {
        let parse = |text| {
            let md5 = BASE64_STANDARD.decode(text).ok().filter(|md5| md5.len() == Md5::output_size());
            md5.ok_or_else(|| refusal!(InvalidDigest, "cannot read Content-MD5: give 16 bytes in Base64"))
        };
        Ok(Self { stated_md5: call.header("content-md5").map(parse).transpose()?, ..Self::default() })
    }

    /// For the body of a call. A part must use the algorithm of its upload.
    pub fn of(call: &Call, of_upload: Option<Algorithm>) -> Result<Self> {
        let stated = Checksum::stated(&call.headers)?;
        let trailer = call.header(TRAILER).map(str::to_ascii_lowercase);
        let names = [
            stated.as_ref().map(|stated| stated.algorithm.name()),
            trailer.as_ref().map(|name| name.trim_start_matches(CHECKSUM)),
            call.header(ALGORITHM),
            call.header("x-amz-sdk-checksum-algorithm"),
        ];
        let mut algorithm = of_upload;
        for name in names.into_iter().flatten() {
            let named = Algorithm::parse(name)?;
            if let Some(other) = algorithm.replace(named).filter(|other| *other != named) {
                return Err(refusal!(
                    InvalidRequest,
                    "the upload names both {} and {name}: use one checksum",
                    other.name()
                ));
            }
        }
        let (stated_md5, trailers) = (Self::of_md5(call)?.stated_md5, call.trailers.clone());
        Ok(Self { stated_md5, stated, trailers, needs_trailer: trailer.is_some(), ..Self::new(algorithm) })
    }

    /// Writes a stream, and gives the labels for its commit.
    pub async fn copy<T>(
        mut self,
        body: impl Stream<Item = Result<Bytes, ebla_client::Error>>,
        writer: &mut Writer<T>,
    ) -> Result<Labels> {
        let body = pin!(body);
        let hashed = stream::try_unfold((body, &mut self), |(mut body, digests)| async move {
            let Some(bytes) = body.try_next().await? else { return Ok(None) };
            for slice in bytes.chunks(HASHED_AT_ONCE_BYTES) {
                digests.add(slice);
                if slice.len() == HASHED_AT_ONCE_BYTES {
                    tokio::task::yield_now().await;
                }
            }
            Ok(Some((bytes, (body, digests))))
        });
        writer.copy(hashed, 0, |_| ()).await?;
        self.verify()
    }

    fn add(&mut self, bytes: &[u8]) {
        self.md5.update(bytes);
        if let Some((_, hasher)) = &mut self.hasher {
            hasher.add(bytes);
        }
    }

    fn verify(self) -> Result<Labels> {
        let md5 = self.md5.finalize();
        if self.stated_md5.is_some_and(|stated| stated != md5[..]) {
            return Err(refusal!(
                BadDigest,
                "the body does not match Content-MD5; nothing was changed: send it again"
            ));
        }
        let trailing =
            Checksum::stated(&self.trailers.and_then(|trailers| trailers.take()).unwrap_or_default())?;
        if self.needs_trailer && trailing.is_none() {
            return Err(refusal!(
                IncompleteBody,
                "the body lacks its trailer; nothing was changed: send it again"
            ));
        }
        let computed = self.hasher.map(|(algorithm, hasher)| Checksum { algorithm, value: hasher.finish() });
        self.stated.iter().chain(&trailing).try_for_each(|stated| stated.verify(computed.as_ref()))?;
        Ok(computed
            .map(Checksum::into_label)
            .into_iter()
            .chain([(ETAG.to_owned(), hex::encode(md5))])
            .collect())
    }
}

impl Call {
    /// The stated size of the decoded body.
    pub fn size(&self) -> Result<Option<u64>> {
        if self.trailers.is_none() && self.header(DECODED_LENGTH).or(self.header(TRAILER)).is_some() {
            return Err(refusal!(
                InvalidRequest,
                "cannot decode the body: give aws-chunked a STREAMING value in x-amz-content-sha256"
            ));
        }
        let size =
            self.header_number(if self.trailers.is_some() { DECODED_LENGTH } else { "content-length" })?;
        if size > Some(FILE_BYTES_MAX) {
            return Err(refusal!(EntityTooLarge, "a file has at most {FILE_BYTES_MAX} bytes: split it"));
        }
        if size.is_none() && self.header("transfer-encoding").is_none() {
            return Err(refusal!(MissingContentLength, "the body has no length: give Content-Length"));
        }
        Ok(size)
    }

    /// Reads the body as XML. None if it is empty.
    pub async fn xml<T: for<'x> Deserialize<'x>>(&mut self, mut digests: Digests) -> Result<Option<T>> {
        let (mut text, deadline) = (Vec::new(), Instant::now() + SILENCE_MAX);
        let late = |_| refusal!(RequestTimeout, "the body took more than {SILENCE_MAX:?}: send it again");
        while let Some(bytes) =
            timeout_at(deadline, self.body.try_next()).await.map_err(late)?.map_err(of_body)?
        {
            let size = text.len() + bytes.len();
            if size > XML_BYTES_MAX {
                return Err(refusal!(
                    MaxMessageLengthExceeded,
                    "the XML has more than {XML_BYTES_MAX} bytes: send less at once"
                ));
            }
            self.budget
                .reserve(&mut self.reservation, size)
                .map_err(|error| refusal!(SlowDown, "{error}"))?;
            text.extend_from_slice(&bytes);
        }
        digests.add(&text);
        digests.verify()?;
        if text.is_empty() {
            return Ok(None);
        }
        let malformed = |error| refusal!(MalformedXML, "cannot read the XML ({error}): correct it");
        let text = plain_xml::rewrite(&text).map_err(malformed)?;
        let mut reader = Deserializer::new(text.as_bytes());
        let value = T::deserialize(&mut reader).and_then(|value| reader.expect_eof().map(|()| Some(value)));
        value.map_err(|error| malformed(error.into()))
    }
}
