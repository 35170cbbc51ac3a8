//! Master keys, and keys of tables that they have wrapped.
//!
//! ```text
//!   wrapped := salt (32) · AES-256-GCM of the key of a table · tag (16)
//!   key     := HKDF-SHA256(salt, master key, "ebla table key"), used once, so with nonce 0
//! ```

use crate::error::KeyError;
use crate::key::{Key, fill_random, text_of};
use crate::sealed::cipher;
use ring::aead::{Aad, Nonce};

const LABEL: &[u8] = b"ebla table key";
const SALT_BYTES: usize = 32;
const NONCE_BYTES: usize = 12;

/// The master keys of a process. The first one wraps new keys, each opens what it has wrapped.
#[derive(Clone, Debug)]
pub struct MasterKeys(Vec<Key>);

/// A key of a table, of use only with the master key that has wrapped it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wrapped {
    /// Names the master key.
    pub master: String,
    /// The wrapped key.
    pub bytes: Vec<u8>,
}

impl MasterKeys {
    /// The keys that a file holds: one a line, or the 32 bytes of a single one. Lines that begin with `#` are
    /// for people.
    #[must_use]
    pub fn read(content: &[u8]) -> Option<Self> {
        if let Some(key) = Key::of_bytes(content) {
            return Some(Self(vec![key]));
        }
        let text = text_of(content)?;
        let keys: Vec<Key> = lines(&text).map(|(_, line)| Key::parse(line)).collect::<Option<_>>()?;
        (!keys.is_empty()).then_some(Self(keys))
    }

    /// The first line, from 1, that keeps a file from being read; none when it has no line for a key.
    #[must_use]
    pub fn wrong_line(content: &[u8]) -> Option<usize> {
        let text = text_of(content)?;
        lines(&text).find(|(_, line)| Key::parse(line).is_none()).map(|(number, _)| number)
    }

    /// The name of the one that wraps.
    #[must_use]
    pub fn first_id(&self) -> String {
        self.first().id()
    }

    fn first(&self) -> &Key {
        self.0.first().expect("there is at least one")
    }

    /// The names of all of them; the first one wraps.
    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        self.0.iter().map(Key::id).collect()
    }

    /// The keys in the order of their lines. A file of backup keys has the same form.
    #[must_use]
    pub fn into_keys(self) -> Vec<Key> {
        self.0
    }

    /// Wraps the key of a table.
    ///
    /// # Errors
    /// `NoRandomness`.
    pub fn wrap(&self, key: &Key) -> Result<Wrapped, KeyError> {
        let master = self.first();
        let mut salt = [0; SALT_BYTES];
        fill_random(&mut salt)?;
        let mut bytes = [&salt[..], key.bytes()].concat();
        let nonce = Nonce::assume_unique_for_key([0; NONCE_BYTES]);
        let sealed = cipher(master.derive(&salt, LABEL)).seal_in_place_separate_tag(
            nonce,
            Aad::empty(),
            &mut bytes[SALT_BYTES..],
        );
        let tag = sealed.expect("32 bytes are not too many");
        bytes.extend_from_slice(tag.as_ref());
        Ok(Wrapped { master: master.id(), bytes })
    }

    /// The key of a table that one of these has wrapped.
    ///
    /// # Errors
    /// `NoMaster` when it is missing here, `Damaged`.
    pub fn open(&self, wrapped: &Wrapped) -> Result<Key, KeyError> {
        let master = self.0.iter().find(|key| key.id() == wrapped.master);
        let master = master.ok_or_else(|| KeyError::NoMaster(wrapped.master.clone()))?;
        let (salt, sealed) = wrapped.bytes.split_at_checked(SALT_BYTES).ok_or(KeyError::Damaged)?;
        let mut key = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key([0; NONCE_BYTES]);
        let opened = cipher(master.derive(salt, LABEL)).open_in_place(nonce, Aad::empty(), &mut key);
        let opened = opened.map_err(|_| KeyError::Damaged)?;
        Key::of_bytes(opened).ok_or(KeyError::Damaged)
    }
}

/// The lines that are to hold keys, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let trimmed = (1..).zip(text.lines().map(str::trim));
    trimmed.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn master(byte: u8) -> String {
        format!("{byte:02x}").repeat(32)
    }

    fn masters(bytes: &[u8]) -> MasterKeys {
        let lines: Vec<String> = bytes.iter().copied().map(master).collect();
        MasterKeys::read((lines.join("\n\n") + "\n").as_bytes()).unwrap()
    }

    #[test]
    fn each_master_key_opens_what_it_has_wrapped() {
        let key = Key::random().unwrap();
        let wrapped = masters(&[1]).wrap(&key).unwrap();
        assert_eq!(masters(&[2, 1]).open(&wrapped).unwrap().id(), key.id());
        assert_eq!(
            masters(&[2]).open(&wrapped).unwrap_err(),
            KeyError::NoMaster(masters(&[1]).ids()[0].clone())
        );
        let anew = masters(&[2, 1]).wrap(&key).unwrap();
        assert_eq!(masters(&[2]).open(&anew).unwrap().id(), key.id());
    }

    #[test]
    fn every_changed_byte_of_a_wrapped_key_is_seen() {
        let (masters, key) = (masters(&[1]), Key::random().unwrap());
        let wrapped = masters.wrap(&key).unwrap();
        for at in 0..wrapped.bytes.len() {
            let mut changed = wrapped.clone();
            changed.bytes[at] ^= 1;
            assert_eq!(masters.open(&changed).unwrap_err(), KeyError::Damaged, "byte {at}");
            changed.bytes.truncate(at);
            assert!(masters.open(&changed).is_err(), "{at} bytes");
        }
    }

    #[test]
    fn what_holds_no_keys_is_none() {
        assert!(MasterKeys::read(&[7; 32]).is_some_and(|keys| keys.ids().len() == 1));
        for wrong in ["", "\n", "no key", &format!("{}\nno key", master(1))] {
            assert!(MasterKeys::read(wrong.as_bytes()).is_none(), "{wrong:?}");
        }
        let noted = format!("# since May\r\n\r\n{}\r\n#{}\r\n", master(1), master(2));
        assert_eq!(MasterKeys::read(noted.as_bytes()).unwrap().ids(), masters(&[1]).ids());
        assert_eq!(MasterKeys::wrong_line(format!("{noted}{}0", master(3)).as_bytes()), Some(5));
        assert_eq!(MasterKeys::wrong_line(b"\n# none\n"), None);
    }
}
