//! When keys expire.

use crate::protocol::{Args, Options, Refusal, Reply, err, integer, text};
use crate::store::{Cx, Head, Result};

/// How a command gives a time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Unit {
    /// Its option of `SET`.
    pub word: &'static str,
    ms: i64,
    is_relative: bool,
}

pub(super) const EX: Unit = Unit { word: "ex", ms: 1_000, is_relative: true };
pub(super) const PX: Unit = Unit { word: "px", ms: 1, is_relative: true };
pub(super) const EXAT: Unit = Unit { word: "exat", is_relative: false, ..EX };
pub(super) const PXAT: Unit = Unit { word: "pxat", is_relative: false, ..PX };

impl Unit {
    fn origin_ms(self, cx: Cx) -> u64 {
        if self.is_relative { cx.now_ms } else { 0 }
    }

    /// Milliseconds since 1970, for an argument of `command` that must be at least `least`.
    pub(super) fn time(self, cx: Cx, argument: &[u8], least: i64, command: &[u8]) -> Result<u64> {
        let ms = Some(integer(argument)?)
            .filter(|count| *count >= least)
            .and_then(|count| count.checked_mul(self.ms));
        let ms = ms.and_then(|ms| ms.checked_add_unsigned(self.origin_ms(cx)));
        let invalid = || err(format!("invalid expire time in '{}' command", text(command).to_lowercase()));
        Ok(ms.ok_or_else(invalid)?.try_into().unwrap_or(0))
    }
}

/// Sets or removes the expiry of a key. A time in the past deletes it. Tells whether the key has changed.
pub(super) fn change(cx: Cx, mut head: Head, expires_ms: Option<u64>) -> Result<bool> {
    match (std::mem::replace(&mut head.expires_ms, expires_ms), expires_ms) {
        (None, None) => return Ok(false),
        (_, Some(ms)) if ms <= cx.now_ms => cx.delete(&head.key, b'g', "del")?,
        _ => {
            cx.write(&mut head)?;
            cx.notify(&head.key, b'g', if expires_ms.is_some() { "expire" } else { "persist" })?;
        }
    }
    Ok(true)
}

pub(super) fn expire(cx: Cx, args: Args<'_>, unit: Unit) -> Result<Reply> {
    let mut options = Options(&args[3..]);
    let [nx, xx, gt, lt] = options.flags(["nx", "xx", "gt", "lt"]);
    if let Some(other) = options.0.first() {
        return Err(err(format!("Unsupported option {}", text(other))).into());
    }
    exclude(nx && (xx || gt || lt), "NX and XX, GT or LT")?;
    exclude(gt && lt, "GT and LT")?;
    let ms = unit.time(cx, args[2], i64::MIN, args[0])?;
    let is_kept = |head: &Head| {
        head.expires_ms.map_or(xx || gt, |present| nx || gt && ms <= present || lt && ms >= present)
    };
    let head = cx.find(args[1])?.filter(|head| !is_kept(head));
    head.map_or(Ok(false), |head| change(cx, head, Some(ms))).map(Reply::from)
}

/// Refuses options that contradict each other.
pub(super) fn exclude(are_given: bool, options: &str) -> std::result::Result<(), Refusal> {
    if are_given {
        Err(err(format!("{options} options at the same time are not compatible")))
    } else {
        Ok(())
    }
}

pub(super) fn persist(cx: Cx, args: Args<'_>) -> Result<Reply> {
    cx.find(args[1])?.map_or(Ok(false), |head| change(cx, head, None)).map(Reply::from)
}

pub(super) fn ttl(cx: Cx, args: Args<'_>, unit: Unit) -> Result<Reply> {
    Ok(Reply::Integer(match cx.find(args[1])?.map(|head| head.expires_ms) {
        None => -2,
        Some(None) => -1,
        Some(Some(ms)) => (ms - unit.origin_ms(cx)).cast_signed().wrapping_add(unit.ms / 2) / unit.ms,
    }))
}
