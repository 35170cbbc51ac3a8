//! The header `Range` (RFC 9110, 14). The crate `headers` needs the size first, and drops a suffix that exceeds it.

use ebla_files::ByteRange;

/// The one range that the header names. A server may ignore anything else, and send the whole file.
pub fn parse(header: &str) -> Option<ByteRange> {
    let (_, range) = header.split_once('=').filter(|(unit, _)| unit.eq_ignore_ascii_case("bytes"))?;
    match range.trim().split_once('-')? {
        ("", bytes) => Some(ByteRange::Last(number(bytes)?)),
        (first, "") => Some(ByteRange::Between(number(first)?, u64::MAX)),
        (first, last) => {
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then_some(ByteRange::Between(first, last.saturating_add(1)))
        }
    }
}

/// It may have any number of digits.
fn number(text: &str) -> Option<u64> {
    (!text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| text.parse().unwrap_or(u64::MAX))
}
