//! Bytes as hexadecimal digits in JSON.

pub(crate) use ::hex::{deserialize, serialize};
pub(crate) use ebla_proto::hex::{from_hex, to_hex};

/// The same of bytes that may be none.
pub(crate) mod option {
    use super::{from_hex, to_hex};
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de::Error as _};

    pub(crate) fn serialize<S: Serializer>(
        bytes: &Option<Vec<u8>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        bytes.as_deref().map(to_hex).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Vec<u8>>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        let bytes =
            text.map(|text| from_hex(&text).ok_or_else(|| D::Error::custom("not hexadecimal digits")));
        bytes.transpose()
    }
}
