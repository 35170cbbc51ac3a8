//! Hides the row keys and the definitions in the documents of an encrypted backup.
//!
//! Each such text is replaced by its rank among all of them, in 4 bytes. The texts themselves follow in the field
//! `sealed`, encrypted like a file:
//!
//! ```text
//!   texts := (length (4 BE) · bytes) ...      in order, each once
//! ```
//!
//! Ranks sort as the texts do, and an empty text stays empty. So a process without the key can list a backup, check
//! that its parts cover its tables, and prune it. It must not restore from such a manifest.

use crate::document;
use crate::encryption;
use crate::error::BackupError;
use crate::manifest::{Manifest, Part};
use crate::settings::TableSettings;
use ebla_kernel::definition::{DIALECT, GROUPS, HASHED, OID, TABLE};
use ebla_keys::Key;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A document with texts that only the holder of the key may read.
pub(crate) trait Private {
    /// Visits each of them.
    fn visit(&mut self, visit: &mut dyn FnMut(&mut Vec<u8>));
}

/// The texts of a document.
#[derive(Deserialize)]
struct Sealed {
    key_id: String,
    #[serde(deserialize_with = "crate::hex::deserialize")]
    sealed: Vec<u8>,
}

/// `content` as a document of the kind `name` that lies at `place`. With a key, its texts are hidden.
pub(crate) fn write<T: Private + Serialize>(
    (name, place): (&str, &str),
    mut content: T,
    key: Option<&Key>,
) -> Result<Vec<u8>, BackupError> {
    #[derive(Serialize)]
    struct Both<T> {
        #[serde(flatten)]
        content: T,
        key_id: String,
        sealed: String,
    }

    let Some(key) = key else { return Ok(document::write(name, &content)) };
    let mut texts = BTreeSet::new();
    content.visit(&mut |text| _ = texts.insert(text.clone()));
    let texts = Vec::from_iter(texts);
    content.visit(&mut |text| {
        if !text.is_empty() {
            *text = (texts.partition_point(|other| *other < *text) as u32).to_be_bytes().to_vec();
        }
    });
    let (mut plain, mut sealed) = (Vec::new(), Vec::new());
    for text in &texts {
        plain.extend((text.len() as u32).to_be_bytes());
        plain.extend(text);
    }
    encryption::seal(key, place, &mut &plain[..], &mut sealed)
        .map_err(|error| BackupError::local("encrypt the row keys of a backup", error))?;
    Ok(document::write(name, &Both { content, key_id: key.id(), sealed: crate::hex::to_hex(&sealed) }))
}

/// Puts the hidden texts back into `content`, which was read from these `bytes`. `key` finds a key by its id.
///
/// # Errors
/// `Damaged`, and that of `key`.
pub(crate) fn reveal<'a>(
    (name, place): (&str, &str),
    bytes: &[u8],
    content: &mut impl Private,
    key: impl FnOnce(&str) -> Result<Option<&'a Key>, BackupError>,
) -> Result<(), BackupError> {
    let Sealed { key_id, sealed } = document::read(name, place, bytes)?;
    let damaged = || BackupError::damaged(place, "does not fit its encrypted part");
    let mut plain = Vec::new();
    encryption::open(key(&key_id)?.ok_or_else(damaged)?, place, &mut &sealed[..], &mut plain)?;
    let (mut rest, mut texts) = (&plain[..], Vec::new());
    while let Some((length, more)) = rest.split_first_chunk() {
        let (text, more) = more.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or_else(damaged)?;
        texts.push(text);
        rest = more;
    }
    let mut is_whole = true;
    content.visit(&mut |text| {
        let rank = <[u8; 4]>::try_from(&text[..]).ok().map(u32::from_be_bytes);
        match rank.and_then(|rank| texts.get(rank as usize)) {
            Some(found) => *text = found.to_vec(),
            None => is_whole &= text.is_empty(),
        }
    });
    if is_whole { Ok(()) } else { Err(damaged()) }
}

impl Private for Manifest {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut Vec<u8>)) {
        for table in &mut self.tables {
            table.settings.visit(visit);
            table.parts.iter_mut().for_each(|part| part.visit(visit));
        }
    }
}

impl Private for Part {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut Vec<u8>)) {
        let deleted = self.tombstones.iter_mut().flat_map(|it| [Some(&mut it.from), it.to.as_mut()]);
        let files = self.files.iter_mut().flat_map(|file| [&mut file.min_key, &mut file.max_key]);
        let bounds = [Some(&mut self.start), self.end.as_mut()];
        bounds.into_iter().chain(deleted).flatten().chain(files).for_each(visit);
    }
}

impl Private for TableSettings {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut Vec<u8>)) {
        for definition in &mut self.definitions {
            // These tell what kind of table it is, and where its keys lie.
            if definition.kind != TABLE || ![OID, DIALECT, GROUPS, HASHED].contains(&definition.name.as_str())
            {
                visit(&mut definition.content);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{NEWEST_FORMAT, Tombstone};

    #[test]
    fn only_the_key_reveals_the_row_keys_of_a_part() {
        let key = Key::parse(&"5b".repeat(32)).unwrap();
        let part = Part {
            format: NEWEST_FORMAT,
            name: "1".to_owned(),
            table: 1,
            start: Vec::new(),
            end: Some(b"zoe@example.com".to_vec()),
            tablet: 1,
            server: 1,
            since_ts: 0,
            ts: 9,
            history_ts: 0,
            rows: 0,
            tombstones: vec![Tombstone { from: b"ann@example.com".to_vec(), to: None, ts: 5 }],
            files: Vec::new(),
        };
        let bytes = write(("part", "here"), part.clone(), Some(&key)).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains(&crate::hex::to_hex(b"example")));
        let mut read: Part = document::read("part", "here", &bytes).unwrap();
        assert!(read.start.is_empty() && Some(&read.tombstones[0].from) < read.end.as_ref());

        let other = Key::parse(&"5c".repeat(32)).unwrap();
        assert!(reveal(("part", "here"), &bytes, &mut read, |_| Ok(Some(&other))).is_err());
        assert!(reveal(("part", "elsewhere"), &bytes, &mut read, |_| Ok(Some(&key))).is_err());
        reveal(("part", "here"), &bytes, &mut read, |_| Ok(Some(&key))).unwrap();
        assert_eq!(read, part);
    }
}
