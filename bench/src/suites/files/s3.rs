//! A blocking S3 client that checks its answers. Releases hardly optimize `aws-sdk-s3`, so that could be the bottleneck.

use super::{BUCKET, content};
use anyhow::{Context as _, Result, bail, ensure};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use std::io::{BufRead as _, BufReader, IoSlice, Write as _};
use std::net::TcpStream;
use std::time::{Duration, SystemTime};

/// The longest silence of a server.
const PATIENCE: Duration = Duration::from_secs(60);

const BUFFER_BYTES: usize = 256 * 1024;

/// What a signed query escapes.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Where a server listens, and its keys.
#[derive(Clone)]
pub struct Endpoint {
    pub address: String,
    pub access_key: &'static str,
    pub secret_key: &'static str,
}

impl Endpoint {
    pub fn connect(&self) -> Result<Connection> {
        let stream =
            TcpStream::connect(&self.address).with_context(|| format!("connect to {}", self.address))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Connection { stream: BufReader::with_capacity(BUFFER_BYTES, stream), endpoint: self.clone() })
    }

    /// The head of a request, with a signature of version 4. The query of `target` is sorted and escaped.
    fn sign(&self, method: &str, target: &str, length: usize) -> String {
        const NAMES: &str = "host;x-amz-content-sha256;x-amz-date";
        let Self { address, access_key, secret_key } = self;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(['-', ':'], "");
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let headers = format!("host:{address}\nx-amz-content-sha256:UNSIGNED-PAYLOAD\nx-amz-date:{time}\n");
        let canonical = format!("{method}\n{path}\n{query}\n{headers}\n{NAMES}\nUNSIGNED-PAYLOAD");
        let hash = hex::encode(digest::digest(&digest::SHA256, canonical.as_bytes()));
        let mac = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let key = scope.split('/').fold(format!("AWS4{secret_key}").into_bytes(), mac);
        let signature = hex::encode(mac(key, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}")));
        format!(
            "{method} {target} HTTP/1.1\n{headers}content-length:{length}\nauthorization:AWS4-HMAC-SHA256 \
             Credential={access_key}/{scope}, SignedHeaders={NAMES}, Signature={signature}\n\n"
        )
        .replace('\n', "\r\n")
    }
}

/// An HTTP connection that stays open.
pub struct Connection {
    stream: BufReader<TcpStream>,
    endpoint: Endpoint,
}

impl Connection {
    pub fn create_bucket(&mut self) -> Result<()> {
        self.call("PUT", &format!("/{BUCKET}"), &[], |_| ())
    }

    pub fn put(&mut self, number: usize, size: usize) -> Result<()> {
        self.call(
            "PUT",
            &format!("/{BUCKET}/{}", content::path(number)),
            content::bytes(number, size),
            |_| (),
        )
    }

    /// Compares every byte.
    pub fn get(&mut self, number: usize, size: usize) -> Result<()> {
        let mut rest = Some(content::bytes(number, size));
        let compare = |piece: &[u8]| rest = rest.and_then(|rest| rest.strip_prefix(piece));
        self.call("GET", &format!("/{BUCKET}/{}", content::path(number)), &[], compare)?;
        ensure!(rest.is_some_and(<[u8]>::is_empty), "file {number} has other bytes than were put");
        Ok(())
    }

    /// Lists the bucket, which must have exactly the first `count` files.
    pub fn list(&mut self, count: usize) -> Result<()> {
        let (mut listed, mut resume) = (0, String::new());
        loop {
            let (target, mut page) = (format!("/{BUCKET}?{resume}list-type=2&max-keys=1000"), Vec::new());
            self.call("GET", &target, &[], |piece| page.extend_from_slice(piece))?;
            let page = String::from_utf8(page)?;
            for path in texts(&page, "<Key>") {
                ensure!(path.parse() == Ok(listed), "the list has {path} in place of file {listed}");
                listed += 1;
            }
            let Some(token) = texts(&page, "<NextContinuationToken>").next() else { break };
            resume = format!("continuation-token={}&", utf8_percent_encode(token, RESERVED));
        }
        ensure!(listed == count, "the list has {listed} of {count} files");
        Ok(())
    }

    /// Gives the body of a successful answer to `take`, piece by piece.
    fn call(&mut self, method: &str, target: &str, body: &[u8], take: impl FnMut(&[u8])) -> Result<()> {
        let head = self.endpoint.sign(method, target, body.len());
        self.send(&mut [IoSlice::new(head.as_bytes()), IoSlice::new(body)])
            .and_then(|()| self.read_answer(take))
            .with_context(|| format!("{method} {target} as {}", self.endpoint.access_key))
    }

    fn send(&mut self, mut rest: &mut [IoSlice<'_>]) -> Result<()> {
        while !rest.is_empty() {
            let sent = self.stream.get_mut().write_vectored(rest)?;
            IoSlice::advance_slices(&mut rest, sent);
        }
        Ok(())
    }

    fn read_answer(&mut self, take: impl FnMut(&[u8])) -> Result<()> {
        let head = self.read_through("\r\n\r\n")?.to_ascii_lowercase();
        if head.starts_with("http/1.1 200") {
            return self.read_body(&head, take);
        }
        let mut error = Vec::new();
        self.read_body(&head, |piece| error.extend_from_slice(piece))?;
        bail!("{head}{}", String::from_utf8_lossy(&error))
    }

    fn read_body(&mut self, head: &str, mut take: impl FnMut(&[u8])) -> Result<()> {
        if let Some(length) = head.lines().find_map(|line| line.strip_prefix("content-length: ")) {
            return self.read_bytes(length.parse()?, take);
        }
        ensure!(head.contains("transfer-encoding: chunked"), "the answer has no length: {head}");
        loop {
            let length = usize::from_str_radix(self.read_through("\r\n")?.trim(), 16)?;
            self.read_bytes(length, &mut take)?;
            self.read_through("\r\n")?;
            if length == 0 {
                return Ok(());
            }
        }
    }

    fn read_bytes(&mut self, mut left: usize, mut take: impl FnMut(&[u8])) -> Result<()> {
        while left > 0 {
            let buffer = self.stream.fill_buf()?;
            let length = buffer.len().min(left);
            ensure!(length > 0, "the answer ends {left} bytes early");
            take(&buffer[..length]);
            self.stream.consume(length);
            left -= length;
        }
        Ok(())
    }

    fn read_through(&mut self, end: &str) -> Result<String> {
        let mut text = String::new();
        while !text.ends_with(end) {
            ensure!(self.stream.read_line(&mut text)? > 0, "the server has closed the connection");
        }
        Ok(text)
    }
}

/// The text behind each such tag.
fn texts<'a>(xml: &'a str, tag: &'a str) -> impl Iterator<Item = &'a str> {
    xml.split(tag).skip(1).filter_map(|rest| rest.split('<').next())
}
