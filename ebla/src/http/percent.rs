//! Bytes in addresses: `%` and two hexadecimal digits stand for one byte.
//!
//! Keys are any bytes, so nothing here is guessed: a `%` that begins no byte is an error, and what is decoded
//! need not be UTF-8.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// All but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The bytes of a part of a path; none when a `%` begins no byte.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    // The crate would keep a stray `%` as it is.
    let is_byte = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    text.split('%').skip(1).all(is_byte).then(|| percent_decode_str(text).collect())
}

/// The same for a part of a query, where browsers write a blank as `+`.
pub fn decode_query(text: &str) -> Option<Vec<u8>> {
    decode(&text.replace('+', " "))
}

/// Bytes as a part of a path or a query.
pub fn encode(bytes: &[u8]) -> String {
    percent_encode(bytes, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_bytes_come_back(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let text = encode(&bytes);
            prop_assert!(text.is_ascii() && !text.contains(['/', ':', '?', '&', '=', '+', ' ']));
            prop_assert_eq!(decode(&text), Some(bytes.clone()));
            prop_assert_eq!(decode_query(&text), Some(bytes));
        }
    }

    #[test]
    fn a_blank_is_a_plus_in_queries_only() {
        assert_eq!(decode_query("a+b%2B").as_deref(), Some(&b"a b+"[..]));
        assert_eq!(decode("a+b%2b").as_deref(), Some(&b"a+b+"[..]));
        assert_eq!(encode(b"a-._~ /\xff"), "a-._~%20%2F%FF");
        for wrong in ["%", "%4", "%4g", "100%", "%+1", "%%41", "%4%41", "%é"] {
            assert_eq!(decode(wrong), None, "{wrong}");
        }
    }
}
