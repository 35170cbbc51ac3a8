//! Wire values as fields of answers. Protobuf has no null, so zero and the empty string stand for it.

use ebla_proto::convert;

/// None for 0.
pub fn nonzero(number: u64) -> Option<u64> {
    (number > 0).then_some(number)
}

/// None for the empty string.
pub fn nonempty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// Milliseconds since 1970 for people; none for never.
pub fn time_text(ms: u64) -> Option<String> {
    let text = (ms > 0).then(|| convert::time_text(ms))?;
    text.split_once('.').map(|(seconds, _)| format!("{seconds}Z"))
}
