//! Secret keys: how people write them, what names them, and which other keys come of them.

use crate::error::KeyError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ebla_proto::hex::{from_hex, to_hex};
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, hkdf};
use std::fmt;

/// Bytes of a key.
pub(crate) const KEY_BYTES: usize = 32;

/// Set before the key where its id is made, so that the digest is of use for nothing else. The first
/// release had keys for backups only.
const ID_LABEL: &[u8] = b"ebla backup key id";

/// Bytes of the digest that an id has.
const ID_BYTES: usize = 8;

/// How a key is written.
pub const KEY_FORM: &str =
    "64 hexadecimal digits or base64 of 32 bytes, such as `openssl rand -hex 32` prints";

/// A secret of 32 bytes, never shown.
#[derive(Clone)]
pub struct Key([u8; KEY_BYTES]);

impl Key {
    /// A new key.
    ///
    /// # Errors
    /// `NoRandomness`.
    pub fn random() -> Result<Self, KeyError> {
        let mut key = [0; KEY_BYTES];
        fill_random(&mut key)?;
        Ok(Self(key))
    }

    /// Reads 64 hexadecimal digits, or base64 of 32 bytes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let bytes = from_hex(text).or_else(|| STANDARD.decode(text).ok())?;
        Self::of_bytes(&bytes)
    }

    /// The key of exactly these bytes.
    #[must_use]
    pub(crate) fn of_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    pub(crate) fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// Tells it from other keys; says nothing of it.
    #[must_use]
    pub fn id(&self) -> String {
        to_hex(&self.id_bytes())
    }

    /// The same as bytes.
    #[must_use]
    pub fn id_bytes(&self) -> [u8; ID_BYTES] {
        let mut sum = digest::Context::new(&digest::SHA256);
        sum.update(ID_LABEL);
        sum.update(&self.0);
        let sum = sum.finish();
        *sum.as_ref().first_chunk().expect("a digest of SHA-256 has 32 bytes")
    }

    /// The key for one purpose and one `salt`. If no salt is used twice, nonces may count from 0 for each.
    #[must_use]
    pub fn derive(&self, salt: &[u8], label: &[u8]) -> [u8; KEY_BYTES] {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0);
        let mut key = [0; KEY_BYTES];
        let info = [label];
        let expanded = extracted.expand(&info, hkdf::HKDF_SHA256).and_then(|okm| okm.fill(&mut key));
        expanded.expect("32 bytes are the length of one digest");
        key
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

pub(crate) fn fill_random(bytes: &mut [u8]) -> Result<(), KeyError> {
    SystemRandom::new().fill(bytes).map_err(|_| KeyError::NoRandomness)
}

/// The text of a file, also as Windows saves it: with a byte order mark, in UTF-8 or UTF-16.
pub(crate) fn text_of(bytes: &[u8]) -> Option<String> {
    if let Some(pairs) = bytes.strip_prefix(b"\xff\xfe") {
        let units: Vec<_> = pairs.as_chunks().0.iter().copied().map(u16::from_le_bytes).collect();
        return String::from_utf16(&units).ok();
    }
    let text = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    String::from_utf8(text.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_are_one_key() {
        let hex = "00".repeat(31) + "ff";
        let base64 = STANDARD.encode([&[0; 31][..], &[0xFF]].concat());
        let ids = [hex, base64 + "\n"].map(|text| Key::parse(&text).unwrap().id());
        assert_eq!(ids[0], ids[1]);
        assert_eq!(ids[0].len(), 16);
        let hex = "00".repeat(31) + "ff\r\n";
        let utf16: Vec<_> = format!("\u{feff}{hex}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [utf16, format!("\u{feff}{hex}").into_bytes(), [&[0; 31][..], &[0xFF]].concat()] {
            assert_eq!(crate::MasterKeys::read(&file).unwrap().first_id(), ids[0]);
        }
        for wrong in ["", "00", "zz", &"0".repeat(63), &"0".repeat(66)] {
            assert!(Key::parse(wrong).is_none(), "{wrong}");
        }
    }

    #[test]
    fn a_key_is_not_shown() {
        let key = Key::parse(&"ab".repeat(32)).unwrap();
        assert!(!format!("{key:?}").contains("abab"));
    }
}
