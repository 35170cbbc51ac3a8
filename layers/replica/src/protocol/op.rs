//! Operations of a write, and the checks that both sides make.

use super::{Blob, Checksum, Decimal, Value, receipt};
use crate::limits::{KEY_BYTES_MAX, PREFIX_BYTES_MAX, WRITE_BYTES_MAX, WRITE_OPS_MAX};
use crate::{Error, Result};
use serde::{Deserialize, Deserializer, Serialize};

/// A change of one row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", try_from = "Fields")]
pub enum Op {
    Set {
        key: Blob,
        value: Blob,
        #[serde(skip_serializing_if = "Base::is_any")]
        base: Base,
    },
    Delete {
        key: Blob,
        #[serde(skip_serializing_if = "Base::is_any")]
        base: Base,
    },
    Add {
        key: Blob,
        delta: Decimal<i64>,
    },
}

/// What a row must hold for an operation to run (o3).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(untagged)]
pub enum Base {
    #[default]
    Any,
    /// None if the row did not exist.
    Seen(Option<Value>),
}

impl Base {
    fn is_any(&self) -> bool {
        *self == Self::Any
    }
}

impl<'de> Deserialize<'de> for Base {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Option::deserialize(deserializer).map(Self::Seen)
    }
}

impl Op {
    #[must_use]
    pub fn key(&self) -> &[u8] {
        let (Self::Set { key, .. } | Self::Delete { key, .. } | Self::Add { key, .. }) = self;
        &key.0
    }

    pub(crate) fn is_add(&self) -> bool {
        matches!(self, Self::Add { .. })
    }

    /// The value of a set.
    pub(crate) fn value(&self) -> Option<&[u8]> {
        match self {
            Self::Set { value, .. } => Some(&value.0),
            Self::Delete { .. } | Self::Add { .. } => None,
        }
    }

    /// The row that it depends on, unless it overwrites or adds.
    pub(crate) fn seen(&self) -> Option<Option<&Value>> {
        match self {
            Self::Set { base: Base::Seen(seen), .. } | Self::Delete { base: Base::Seen(seen), .. } => {
                Some(seen.as_ref())
            }
            Self::Set { .. } | Self::Delete { .. } | Self::Add { .. } => None,
        }
    }

    /// Whether it is a set or delete with this result.
    pub(crate) fn leaves(&self, row: Option<&Value>) -> bool {
        !self.is_add() && row.map(Value::as_bytes) == self.value().map(Some)
    }

    pub(crate) fn with_base(mut self, base: Base) -> Self {
        self.set_base(base);
        self
    }

    fn set_base(&mut self, new: Base) {
        if let Self::Set { base, .. } | Self::Delete { base, .. } = self {
            *base = new;
        }
    }

    /// Bytes of key and value.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Set { key, value, .. } => key.0.len() + value.0.len(),
            Self::Delete { key, .. } | Self::Add { key, .. } => key.0.len(),
        }
    }
}

/// An operation in a push. Where it has a checksum, `op` has an empty value or no base.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "Fields", into = "Fields")]
pub struct PushedOp {
    pub(crate) op: Op,
    pub(super) value: Option<Checksum>,
    pub(super) base: Option<Checksum>,
}

impl PushedOp {
    pub(super) fn checksums(&self) -> impl Iterator<Item = Checksum> {
        self.value.into_iter().chain(self.base)
    }

    /// Replaces a long base by its checksum, and returns that.
    pub(crate) fn shorten_base(&mut self) -> Option<Checksum> {
        self.base = Some(Checksum::of_long(self.op.seen()??.as_bytes()?)?);
        self.op.set_base(Base::Any);
        self.base
    }

    pub(crate) fn shorten_value(&mut self, checksum: Checksum) {
        if let Op::Set { value, .. } = &mut self.op {
            (*value, self.value) = (Blob::default(), Some(checksum));
        }
    }
}

/// An operation as it is parsed. For a tagged enum, serde would first build a tree of any JSON.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    r#type: String,
    key: Blob,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Blob>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delta: Option<Decimal<i64>>,
    #[serde(default, skip_serializing_if = "Base::is_any")]
    base: Base,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_sha256: Option<Checksum>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base_sha256: Option<Checksum>,
}

impl From<PushedOp> for Fields {
    fn from(PushedOp { op, value: value_sha256, base: base_sha256 }: PushedOp) -> Self {
        let (kind, key, value, delta, base) = match op {
            Op::Set { key, value, base } => ("set", key, value_sha256.is_none().then_some(value), None, base),
            Op::Delete { key, base } => ("delete", key, None, None, base),
            Op::Add { key, delta } => ("add", key, None, Some(delta), Base::Any),
        };
        Self { r#type: kind.to_owned(), key, value, delta, base, value_sha256, base_sha256 }
    }
}

impl TryFrom<Fields> for PushedOp {
    type Error = &'static str;

    fn try_from(mut fields: Fields) -> Result<Self, Self::Error> {
        let (value, base) = (fields.value_sha256, fields.base_sha256);
        if value.is_some() && fields.value.replace(Blob::default()).is_some() {
            return Err("expected either `value` or `value_sha256`");
        }
        if base.is_some() && (!fields.base.is_any() || fields.delta.is_some()) {
            return Err("expected `base_sha256` without `base` and `delta`");
        }
        Ok(Self { op: fields.try_into()?, value, base })
    }
}

impl TryFrom<Fields> for Op {
    type Error = &'static str;

    fn try_from(Fields { r#type, key, value, delta, base, .. }: Fields) -> Result<Self, Self::Error> {
        match (r#type.as_str(), value, delta) {
            ("set", Some(value), None) => Ok(Self::Set { key, value, base }),
            ("delete", None, None) => Ok(Self::Delete { key, base }),
            ("add", None, Some(delta)) if base.is_any() => Ok(Self::Add { key, delta }),
            _ => Err("expected `set` with `value`, `delete`, or `add` with `delta`"),
        }
    }
}

pub(crate) fn check_prefix(prefix: &[u8]) -> Result<()> {
    if prefix.len() > PREFIX_BYTES_MAX {
        return Err(Error::bad_request(format!("the prefix exceeds {PREFIX_BYTES_MAX} bytes: shorten it")));
    }
    Ok(())
}

/// Checks the keys and the size of one write.
pub(crate) fn check_ops<'a>(prefix: &[u8], ops: impl ExactSizeIterator<Item = &'a Op>) -> Result<()> {
    if !(1..=WRITE_OPS_MAX).contains(&ops.len()) {
        let hint = format!("the write has {} operations: give 1 to {WRITE_OPS_MAX}", ops.len());
        return Err(Error::bad_request(hint));
    }
    let bytes = ops.map(|op| check_key(prefix, op.key()).map(|()| op.bytes())).sum::<Result<usize>>()?;
    if bytes > WRITE_BYTES_MAX {
        let hint =
            format!("the write has {bytes} bytes, and the limit is {WRITE_BYTES_MAX}: write less at once");
        return Err(Error::bad_request(hint));
    }
    Ok(())
}

pub(crate) fn check_key(prefix: &[u8], key: &[u8]) -> Result<()> {
    let hint = if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        format!("the key has {} bytes: give 1 to {KEY_BYTES_MAX}", key.len())
    } else if !key.starts_with(prefix) {
        let (key, prefix) = (String::from_utf8_lossy(key), String::from_utf8_lossy(prefix));
        format!("the key {key:?} is outside of the replica: give one with the prefix {prefix:?}")
    } else if receipt::is_reserved(key) {
        "the key is reserved for the receipt of a replica: choose another one".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::bad_request(hint))
}
