//! Keys, values and rows, and their JSON.

use crate::bug::Bug;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// JavaScript adds two numbers below this exactly.
const HASH_MODULUS: u64 = 1 << 52;

/// What a row holds.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Value {
    /// Bytes, as they were set.
    Bytes(Vec<u8>),
    /// A counter.
    Counter(i64),
}

impl Value {
    /// The bytes, unless it is a counter.
    #[must_use]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Counter(_) => None,
        }
    }

    /// The number, if it is a counter.
    #[must_use]
    pub fn as_counter(&self) -> Option<i64> {
        match self {
            Self::Bytes(_) => None,
            Self::Counter(count) => Some(*count),
        }
    }

    /// The bytes. A counter gives eight, big-endian.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Counter(count) => count.to_be_bytes().into(),
        }
    }
}

/// A key, or a value that is no counter.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Blob(pub Vec<u8>);

/// Key, value, and the hash of both.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Row(pub Blob, pub Value, pub u64);

impl Row {
    /// Computes the hash.
    #[must_use]
    pub fn new(key: Vec<u8>, value: Value) -> Self {
        let seed = xxh3_64(&key);
        let hash = match &value {
            _ if Bug::ResyncByKeys.is_seeded() => seed,
            Value::Bytes(bytes) => xxh3_64_with_seed(bytes, seed),
            Value::Counter(count) => xxh3_64_with_seed(&count.to_be_bytes(), !seed),
        };
        Self(Blob(key), value, hash % HASH_MODULUS)
    }

    /// What it takes in a message, about.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let Self(Blob(key), value, _) = self;
        key.len() + value.as_bytes().map_or(0, <[u8]>::len) + crate::limits::ROW_OVERHEAD_BYTES
    }
}

pub(crate) fn add_hashes(sum: u64, hash: u64) -> u64 {
    sum.wrapping_add(hash) % HASH_MODULUS
}

/// An integer of 64 bits. It is a string in JSON, because JavaScript would round it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Decimal<T>(pub T);

impl<T: fmt::Display> Serialize for Decimal<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de, T: FromStr<Err: fmt::Display>> Deserialize<'de> for Decimal<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map(Self).map_err(de::Error::custom)
    }
}

/// The JSON of a value that is no text.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Tagged {
    Base64(String),
    Counter(Decimal<i64>),
}

fn serialize_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    match std::str::from_utf8(bytes) {
        Ok(text) => serializer.serialize_str(text),
        Err(_) => Tagged::Base64(BASE64_STANDARD.encode(bytes)).serialize(serializer),
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize_bytes(&self.0, serializer)
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Bytes(bytes) => serialize_bytes(bytes, serializer),
            Self::Counter(count) => Tagged::Counter(Decimal(*count)).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::Bytes(bytes) => Ok(Self(bytes)),
            Value::Counter(_) => Err(de::Error::custom("a counter is not allowed here")),
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, or an object with `base64` or `counter`")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Bytes(text.into()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
        match Tagged::deserialize(MapAccessDeserializer::new(map))? {
            Tagged::Base64(text) => BASE64_STANDARD.decode(text).map(Value::Bytes).map_err(de::Error::custom),
            Tagged::Counter(Decimal(count)) => Ok(Value::Counter(count)),
        }
    }
}
