//! Bytes as lower-case hexadecimal digits, as tickets of writes, backups and the CLI show them.

/// Two digits for each byte.
#[must_use]
pub fn to_hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// The bytes that pairs of digits stand for, in either case; none for any other text.
#[must_use]
pub fn from_hex(text: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_back_and_other_text_is_refused() {
        assert_eq!(to_hex(b"\x00\xffk"), "00ff6b");
        assert_eq!(from_hex("00fF6b").as_deref(), Some(&b"\x00\xffk"[..]));
        for wrong in ["0", "0g", "+1", "ä"] {
            assert_eq!(from_hex(wrong), None, "{wrong}");
        }
    }
}
