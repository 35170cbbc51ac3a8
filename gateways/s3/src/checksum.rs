//! The algorithms of `x-amz-checksum-*`, and the checksum of a file from those of its parts.

use crate::error::{Result, not_implemented, refusal};
use crate::reply::Reply;
use crate::xml::Xml;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ebla_files::Labels;
use hyper::HeaderMap;
use s3s::crypto::{self, Checksum as _};

pub(crate) const CHECKSUM: &str = "x-amz-checksum-";
pub(crate) const ALGORITHM: &str = "x-amz-checksum-algorithm";
pub(crate) const TYPE: &str = "x-amz-checksum-type";

/// A checksum of the bytes, or one of the parts' checksums.
pub(crate) const FULL_OBJECT: &str = "FULL_OBJECT";
pub(crate) const COMPOSITE: &str = "COMPOSITE";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Checksum {
    pub algorithm: Algorithm,
    /// Base64. A composite one ends with `-` and the number of parts.
    pub value: String,
}

pub(crate) trait Hasher: Send {
    fn add(&mut self, bytes: &[u8]);
    fn finish(self: Box<Self>) -> String;
}

impl<T: crypto::Checksum + Send> Hasher for T {
    fn add(&mut self, bytes: &[u8]) {
        self.update(bytes);
    }

    fn finish(self: Box<Self>) -> String {
        BASE64_STANDARD.encode(self.finalize())
    }
}

impl Algorithm {
    pub const ALL: [Self; 5] = [Self::Crc32, Self::Crc32c, Self::Crc64Nvme, Self::Sha1, Self::Sha256];

    pub fn parse(name: &str) -> Result<Self> {
        let known = Self::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(name));
        known.ok_or_else(|| not_implemented(format_args!("the checksum {name:?}")))
    }

    fn element(self) -> &'static str {
        match self {
            Self::Crc32 => "ChecksumCRC32",
            Self::Crc32c => "ChecksumCRC32C",
            Self::Crc64Nvme => "ChecksumCRC64NVME",
            Self::Sha1 => "ChecksumSHA1",
            Self::Sha256 => "ChecksumSHA256",
        }
    }

    pub fn name(self) -> &'static str {
        &self.element()["Checksum".len()..]
    }

    pub fn hasher(self) -> Box<dyn Hasher> {
        match self {
            Self::Crc32 => Box::new(crypto::Crc32::new()),
            Self::Crc32c => Box::new(crypto::Crc32c::new()),
            Self::Crc64Nvme => Box::new(crypto::Crc64Nvme::new()),
            Self::Sha1 => Box::new(crypto::Sha1::new()),
            Self::Sha256 => Box::new(crypto::Sha256::new()),
        }
    }

    fn crc(self) -> Option<Crc> {
        match self {
            Self::Crc32 => Some(Crc { polynomial: 0xedb8_8320, bits: 32 }),
            Self::Crc32c => Some(Crc { polynomial: 0x82f6_3b78, bits: 32 }),
            Self::Crc64Nvme => Some(Crc { polynomial: 0x9a6c_9329_ac4b_c9b5, bits: 64 }),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    /// The type of checksum that a multipart upload gets.
    pub fn multipart_type(self, wanted: Option<&str>) -> Result<&'static str> {
        match wanted {
            None | Some(COMPOSITE) if self != Self::Crc64Nvme => Ok(COMPOSITE),
            None | Some(FULL_OBJECT) if self.crc().is_some() => Ok(FULL_OBJECT),
            _ => Err(refusal!(InvalidRequest, "{} does not have this type: leave out {TYPE}", self.name())),
        }
    }

    /// The checksum of a file, from the checksum and the size of each part.
    pub fn combine(self, kind: &str, parts: &[(String, u64)]) -> Checksum {
        let sums = parts.iter().map(|(sum, size)| (BASE64_STANDARD.decode(sum).unwrap_or_default(), *size));
        let value = if let Some(crc) = self.crc().filter(|_| kind == FULL_OBJECT) {
            let number = |sum: Vec<u8>| sum.into_iter().fold(0, |number, byte| number << 8 | u64::from(byte));
            let all = sums.fold(0, |all, (sum, size)| crc.shift(all, size) ^ number(sum));
            BASE64_STANDARD.encode(&all.to_be_bytes()[8 - crc.bits / 8..])
        } else {
            let mut hasher = self.hasher();
            sums.for_each(|(sum, _)| hasher.add(&sum));
            format!("{}-{}", hasher.finish(), parts.len())
        };
        Checksum { algorithm: self, value }
    }
}

impl Checksum {
    /// The one that headers or trailers state.
    pub fn stated(headers: &HeaderMap) -> Result<Option<Self>> {
        let sums = headers.iter().filter(|(name, _)| ![ALGORITHM, TYPE].contains(&name.as_str()));
        let mut sums = sums.filter_map(|(name, value)| Some((name.as_str().strip_prefix(CHECKSUM)?, value)));
        let Some((name, value)) = sums.next() else { return Ok(None) };
        if sums.next().is_some() {
            return Err(refusal!(InvalidRequest, "the request has several checksums: send one"));
        }
        Ok(Some(Self {
            algorithm: Algorithm::parse(name)?,
            value: String::from_utf8_lossy(value.as_bytes()).into(),
        }))
    }

    /// That of a file or a part.
    pub fn stored(labels: &Labels) -> Option<Self> {
        Algorithm::ALL
            .into_iter()
            .find_map(|algorithm| Some(Self { algorithm, value: labels.get(algorithm.name())?.clone() }))
    }

    pub fn into_label(self) -> (String, String) {
        (self.algorithm.name().to_owned(), self.value)
    }

    pub fn kind(&self) -> &'static str {
        if self.value.contains('-') { COMPOSITE } else { FULL_OBJECT }
    }

    /// Compares a stated checksum with the computed one. It may lack the number of parts.
    pub fn verify(&self, computed: Option<&Self>) -> Result<()> {
        let has_value =
            |own: &Self| own.value == self.value || own.value.split('-').next() == Some(&self.value);
        if computed.is_some_and(|own| own.algorithm == self.algorithm && has_value(own)) {
            return Ok(());
        }
        Err(refusal!(
            BadDigest,
            "the bytes do not match their {}; nothing was changed: send them again",
            self.algorithm.name()
        ))
    }

    pub fn set_in(&self, reply: &mut Reply) {
        reply.set(&format!("{CHECKSUM}{}", self.algorithm.name()), &self.value);
    }
}

impl Xml {
    pub fn add_checksum(&mut self, checksum: Option<&Checksum>) -> &mut Self {
        match checksum {
            Some(checksum) => self.add(checksum.algorithm.element(), &checksum.value),
            None => self,
        }
    }

    pub fn add_file_checksum(&mut self, labels: &Labels) -> &mut Self {
        let checksum = Checksum::stored(labels);
        self.add_checksum(checksum.as_ref()).add_some("ChecksumType", checksum.as_ref().map(Checksum::kind))
    }
}

/// Arithmetic modulo the polynomial of a reflected CRC. The highest bit stands for x^0.
#[derive(Clone, Copy)]
struct Crc {
    polynomial: u64,
    bits: usize,
}

impl Crc {
    fn multiply(self, left: u64, mut right: u64) -> u64 {
        let mut product = 0;
        for bit in (0..self.bits).rev() {
            product ^= right * (left >> bit & 1);
            right = (right >> 1) ^ (self.polynomial * (right & 1));
        }
        product
    }

    /// Multiplies by x^(8 * bytes).
    fn shift(self, mut sum: u64, mut bytes: u64) -> u64 {
        let mut power = 1 << (self.bits - 9);
        while bytes > 0 {
            if bytes & 1 == 1 {
                sum = self.multiply(sum, power);
            }
            (power, bytes) = (self.multiply(power, power), bytes >> 1);
        }
        sum
    }
}
