//! The bytes of a sealed value.
//!
//! ```text
//!   sealed := number of the key (2 BE) · salt (12) · count (8 BE) · AES-256-GCM of the content · tag (16)
//!   key    := HKDF-SHA256(salt, key of the table, "ebla value")
//!   nonce  := purpose (1) · 00 00 00 · count (8 BE)
//! ```
//!
//! Each run of a process has its own random salt and counts what it seals, so no key has one nonce twice.
//! The name of what the content belongs to is associated data, and the purpose is part of the nonce: sealed
//! bytes that were moved elsewhere do not open.

use crate::error::KeyError;
use crate::key::{KEY_BYTES, Key, fill_random};
use crate::limits::CIPHERS_MAX;
use arc_swap::ArcSwap;
use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const LABEL: &[u8] = b"ebla value";
const SALT_BYTES: usize = 12;
const COUNT_BYTES: usize = 8;
const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;
const NUMBER_BYTES: usize = 2;
const HEADER_BYTES: usize = NUMBER_BYTES + SALT_BYTES + COUNT_BYTES;

type Salt = [u8; SALT_BYTES];

/// What something was sealed for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// The value of a row, under its key.
    Row = 0,
    /// The sum that a counter returned.
    Sum = 1,
    /// A message that tells of a change, under the name of its room.
    Message = 2,
}

/// A cipher whose key is used with one salt only.
pub(crate) fn cipher(key: [u8; KEY_BYTES]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).expect("the cipher takes keys of 32 bytes"))
}

/// One of the keys of a table, ready for use.
pub struct TableKey {
    number: u16,
    secret: Key,
    /// Of this run.
    salt: Salt,
    cipher: Arc<LessSafeKey>,
    count: AtomicU64,
    /// Ciphers of other runs whose values were opened.
    others: ArcSwap<HashMap<Salt, Arc<LessSafeKey>>>,
}

impl TableKey {
    /// The key of this number.
    ///
    /// # Errors
    /// `NoRandomness`.
    pub fn new(number: u16, secret: Key) -> Result<Self, KeyError> {
        let mut salt = [0; SALT_BYTES];
        fill_random(&mut salt)?;
        let cipher = Arc::new(cipher(secret.derive(&salt, LABEL)));
        let (count, others) = (AtomicU64::new(0), ArcSwap::default());
        Ok(Self { number, secret, salt, cipher, count, others })
    }

    /// Which of the table's keys it is.
    #[must_use]
    pub fn number(&self) -> u16 {
        self.number
    }

    /// Seals `kind` and `content` for `name`.
    pub(crate) fn seal(&self, purpose: Purpose, name: &[u8], kind: &[u8], content: &[u8]) -> Bytes {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        let mut out = Vec::with_capacity(HEADER_BYTES + kind.len() + content.len() + TAG_BYTES);
        out.extend_from_slice(&self.number.to_be_bytes());
        out.extend_from_slice(&self.salt);
        out.extend_from_slice(&count.to_be_bytes());
        out.extend_from_slice(kind);
        out.extend_from_slice(content);
        let (nonce, name) = (nonce(purpose, count), Aad::from(name));
        let tag = self.cipher.seal_in_place_separate_tag(nonce, name, &mut out[HEADER_BYTES..]);
        let tag = tag.expect("a value is far below the 64 GiB that one nonce may have");
        out.extend_from_slice(tag.as_ref());
        out.into()
    }

    /// Opens what this key has sealed for `name`.
    ///
    /// # Errors
    /// `Damaged`.
    pub(crate) fn open(&self, purpose: Purpose, name: &[u8], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let (_, sealed) = sealed.split_at_checked(NUMBER_BYTES).ok_or(KeyError::Damaged)?;
        let (salt, sealed) = sealed.split_first_chunk::<SALT_BYTES>().ok_or(KeyError::Damaged)?;
        let (count, sealed) = sealed.split_first_chunk::<COUNT_BYTES>().ok_or(KeyError::Damaged)?;
        let nonce = nonce(purpose, u64::from_be_bytes(*count));
        let mut content = sealed.to_vec();
        let opened = self.cipher_of(salt).open_in_place(nonce, Aad::from(name), &mut content);
        let bytes = opened.map_err(|_| KeyError::Damaged)?.len();
        content.truncate(bytes);
        Ok(content)
    }

    fn cipher_of(&self, salt: &Salt) -> Arc<LessSafeKey> {
        if *salt == self.salt {
            return Arc::clone(&self.cipher);
        }
        let known = self.others.load();
        if let Some(cipher) = known.get(salt) {
            return Arc::clone(cipher);
        }
        let cipher = Arc::new(cipher(self.secret.derive(salt, LABEL)));
        // One that another thread adds at the same time may be lost; it is made again.
        let mut others = if known.len() < CIPHERS_MAX { (**known).clone() } else { HashMap::new() };
        others.insert(*salt, Arc::clone(&cipher));
        self.others.store(Arc::new(others));
        cipher
    }
}

/// The number of the key that has sealed something.
pub(crate) fn number_of(sealed: &[u8]) -> Result<u16, KeyError> {
    let number = sealed.first_chunk::<NUMBER_BYTES>().ok_or(KeyError::Damaged)?;
    Ok(u16::from_be_bytes(*number))
}

fn nonce(purpose: Purpose, count: u64) -> Nonce {
    let mut nonce = [0; NONCE_BYTES];
    nonce[0] = purpose as u8;
    nonce[NONCE_BYTES - COUNT_BYTES..].copy_from_slice(&count.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ciphers_of_other_runs_are_made_and_kept_within_their_bound() {
        let secret = Key::random().unwrap();
        let own = TableKey::new(1, secret.clone()).unwrap();
        for _ in 0..CIPHERS_MAX + 3 {
            let other = TableKey::new(1, secret.clone()).unwrap();
            let sealed = other.seal(Purpose::Row, b"k", b"", b"v");
            assert_eq!(own.open(Purpose::Row, b"k", &sealed).unwrap(), b"v");
            assert_eq!(own.open(Purpose::Row, b"k", &sealed).unwrap(), b"v", "again, with the kept cipher");
            assert!((1..=CIPHERS_MAX).contains(&own.others.load().len()));
        }
    }

    #[test]
    fn equal_values_look_different() {
        let key = TableKey::new(1, Key::random().unwrap()).unwrap();
        let seal = || key.seal(Purpose::Row, b"k", b"", b"v");
        assert_ne!(seal(), seal());
    }
}
