//! Points in time, as flags, HTTP parameters and files give them.
//!
//! The size of a number tells what it counts. Its unit is the finest one that gives a time from 1971 on:
//!
//! | Number | Counts | Years |
//! |---|---|---|
//! | below 3.2e10 | seconds | up to 2969 |
//! | below 3.2e13 | milliseconds | 1971 to 2969 |
//! | below 3.2e16 | microseconds | 1971 to 2969 |
//! | below 5e17 | the timestamp of a version | 1985 to 2211 |
//! | from 5e17 | nanoseconds | from 1985 |

use chrono::DateTime;
use ebla_client::Hlc;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The first microsecond of 1971.
const YEAR_US: u64 = 365 * 24 * 3_600 * 1_000_000;

/// The times whose unit is clear from their size, in microseconds since 1970.
pub const UNIX_TIMES_US: Range<u64> = YEAR_US..1_000 * YEAR_US;

/// The numbers that are timestamps of versions.
const VERSIONS: Range<u64> = UNIX_TIMES_US.end..500_000_000_000_000_000;

const BEFORE_1970: &str = "before 1970: give a later time, or a duration ago with its unit, such as -5m";

const NO_TIME: &str = "not a time: give one such as 2026-11-21T10:00:00Z, a Unix time such as 1795255200, a \
                       version's timestamp, or a duration ago such as -5m";

/// A point in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct At {
    /// By the clock of this machine. Of a time it is the last timestamp of its millisecond, so that a read sees
    /// all that was written in it.
    pub ts: Hlc,
    /// The same in microseconds since 1970.
    pub time_us: u64,
    /// How long ago that is, if it was given so: the cluster's time says when it was.
    pub ago: Option<Duration>,
}

/// An RFC 3339 time, a Unix time, a version's ts, or `-` and a duration.
pub fn time(text: &str) -> Result<At, String> {
    time_from(text, SystemTime::now()).map_err(str::to_owned)
}

/// A [`time`] to read at. In the API the timestamp 0 means now, so it is refused here.
pub fn at(text: &str) -> Result<At, String> {
    if text == "0" {
        return Err(
            "nothing is that old: give a later time or a version's ts, or leave it out for now".to_owned()
        );
    }
    time(text)
}

/// The [`time`] of a point, in microseconds since 1970. A small number is no Unix time but a count or an uptime.
pub fn time_us(text: &str) -> Result<u64, String> {
    let time_us = time(text)?.time_us;
    if time_us < UNIX_TIMES_US.start && text.parse::<f64>().is_ok() {
        return Err(
            "the number is a time before 1971: give seconds, milliseconds or microseconds since 1970"
                .to_owned(),
        );
    }
    if is_finer(text) {
        return Err("points have whole microseconds: round the time to those".to_owned());
    }
    Ok(time_us)
}

/// Whether a valid time has digits below a microsecond, which [`time`] cuts off.
fn is_finer(text: &str) -> bool {
    let (fraction, places) = match decimal(text) {
        Some((whole, fraction)) if whole >= VERSIONS.end => {
            return whole % 1_000 > 0 || fraction.contains(|digit| digit != '0');
        }
        Some((whole, fraction)) => (fraction, places_of(whole)),
        None if text.starts_with('-') => return false,
        None => (text.split_once(['.', ',']).unwrap_or_default().1, 6),
    };
    fraction.bytes().take_while(u8::is_ascii_digit).skip(places).any(|digit| digit != b'0')
}

/// How many digits after the point of a Unix time are whole microseconds.
fn places_of(whole: u64) -> usize {
    unix_us(whole).checked_div(whole).unwrap_or(1_000_000).checked_ilog10().unwrap_or(0) as usize
}

/// Seconds, milliseconds, microseconds or nanoseconds since 1970, in microseconds.
pub fn unix_us(number: u64) -> u64 {
    let mut in_units = [1_000_000, 1_000, 1].into_iter().map(|unit_us| number.saturating_mul(unit_us));
    in_units.find(|time_us| *time_us < UNIX_TIMES_US.end).unwrap_or(number / 1_000)
}

fn time_from(text: &str, now: SystemTime) -> Result<At, &'static str> {
    let of = |time_us: u64, ago| At { ts: Hlc::new(time_us / 1_000, u16::MAX), time_us, ago };
    if let Some(ago) = text.strip_prefix('-') {
        let hint = if decimal(ago).is_some() { BEFORE_1970 } else { NO_TIME };
        let ago = humantime::parse_duration(ago).map_err(|_| hint)?;
        return Ok(of(since_1970(now.checked_sub(ago))?, Some(ago)));
    }
    match decimal(text) {
        Some((ts, "")) if VERSIONS.contains(&ts) => Ok(At { ts: Hlc(ts), ..of(Hlc(ts).ms() * 1_000, None) }),
        Some((whole, fraction)) => {
            let whole_us = unix_us(whole);
            // Digits below a microsecond are cut off.
            let places = places_of(whole);
            let fraction_us = format!("{fraction:0<places$.places$}").parse().unwrap_or(0);
            Ok(of(whole_us + fraction_us, None))
        }
        None => Ok(of(rfc3339_us(text)?, None)),
    }
}

/// The whole part of an unsigned number, and the digits after its point.
fn decimal(text: &str) -> Option<(u64, &str)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    is_digits.then_some((whole.parse().ok()?, fraction))
}

fn since_1970(time: Option<SystemTime>) -> Result<u64, &'static str> {
    let since = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).ok_or(BEFORE_1970)?;
    u64::try_from(since.as_micros()).map_err(|_| NO_TIME)
}

/// A time of RFC 3339, also with the decimal comma and the short offsets of ISO 8601.
fn rfc3339_us(text: &str) -> Result<u64, &'static str> {
    let (date, time) = text.split_once(['T', 't', ' ']).ok_or(NO_TIME)?;
    // `chrono` would take a year of six digits after a sign, and an offset that is cut off.
    if !date.starts_with(|letter: char| letter.is_ascii_digit()) || time.ends_with(':') {
        return Err(NO_TIME);
    }
    let text = match time.rsplit_once(' ') {
        // The `+` of an offset becomes a space in a URL.
        Some((time, zone)) if !zone.starts_with(['+', '-', 'Z', 'z']) => format!("{date}T{time}+{zone}"),
        _ => format!("{date}T{time}"),
    };
    let time = DateTime::parse_from_str(&text.replace(',', "."), "%FT%T%.f%#z").map_err(|_| NO_TIME)?;
    u64::try_from(time.timestamp_micros()).map_err(|_| BEFORE_1970)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// 2026-11-21T10:00:00Z.
    const TEN_US: u64 = 1_795_255_200_000_000;

    fn read(text: &str) -> Result<At, &'static str> {
        time_from(text, UNIX_EPOCH + Duration::from_micros(TEN_US) + Duration::from_secs(300))
    }

    #[test]
    fn every_form_gives_the_same_time() {
        let numbers =
            ["1795255200", "1795255200000", "1795255200000000", "1795255200000000000", "1795255200.0"];
        let zones = [
            "10:00:00Z",
            "11:00:00+01:00",
            "11:00:00+0100",
            "11:00:00+01",
            "08:30:00-0130",
            "11:00:00 01:00",
        ];
        let others = ["-5m", "2026-11-21 11:00:00 +0100", "2026-11-21t10:00:00z"];
        let dates = zones.map(|time| format!("2026-11-21T{time}"));
        for text in numbers.into_iter().chain(others).chain(dates.iter().map(String::as_str)) {
            let at = read(text).map(|at| (at.time_us, at.ts));
            assert_eq!(at, Ok((TEN_US, Hlc::new(TEN_US / 1_000, u16::MAX))), "{text}");
        }
        for text in [
            "1795255200.0005",
            "1795255200.000500999",
            "1795255200000.5",
            "1795255200000500.9",
            "2026-11-21T10:00:00.000500Z",
            "2026-11-21T11:00:00,000500000+01:00",
        ] {
            assert_eq!(read(text).map(|at| at.time_us), Ok(TEN_US + 500), "{text}");
            assert_eq!(time_us(text).is_err(), text.ends_with('9'), "a point has no such time: {text}");
        }
    }

    #[test]
    fn the_time_of_a_point_is_not_rounded() {
        assert_eq!(time_us("1795255200000500000"), Ok(TEN_US + 500));
        assert!(
            ["1795255200000500001", "2026-11-21T10:00:00.0005001Z"].iter().all(|text| time_us(text).is_err())
        );
    }

    #[test]
    fn what_is_no_time_is_refused_with_a_hint() {
        let zones = ["", "+1", "+24:00", "+01:60", "+01:", "++100", "+01é", "Z+01"];
        let dates = zones.map(|zone| format!("2026-11-21T10:00:00{zone}"));
        let others = [
            "",
            "-",
            "5m",
            "+5",
            ".5",
            "1e9",
            "noon",
            "2026-13-01T00:00:00Z",
            "2026-01-01",
            "+99999-01-01T00:00:00Z",
            "99999999999999999999",
        ];
        for text in others.into_iter().chain(dates.iter().map(String::as_str)) {
            assert_eq!(read(text), Err(NO_TIME), "{text}");
        }
        for text in ["-5", "-157766400", "-99999999y", "1965-01-01T00:00:00Z", "1970-01-01T00:30:00+0100"] {
            assert_eq!(read(text), Err(BEFORE_1970), "{text}");
        }
        assert!(time("0").is_ok() && at("0").is_err() && time_us("86400").is_err());
        assert_eq!(time_us("1970-01-02T00:00:00Z"), Ok(86_400_000_000));
    }

    proptest! {
        /// From 1986 to 2200.
        #[test]
        fn units_and_versions_are_never_confused(seconds in 504_921_600_u64..7_258_118_400, counter: u16) {
            for unit in [1, 1_000, 1_000_000, 1_000_000_000] {
                prop_assert_eq!(read(&(seconds * unit).to_string()).unwrap().time_us, seconds * 1_000_000);
            }
            let ts = Hlc::new(seconds * 1_000, counter);
            prop_assert_eq!(read(&ts.0.to_string()), Ok(At { ts, time_us: seconds * 1_000_000, ago: None }));
        }

        #[test]
        fn garbage_is_a_time_or_an_error(text in "(2026-11-21T10:00:00)?[-+0-9:.,TZ mé]{0,22}") {
            if let Ok(at) = read(&text) {
                prop_assert_eq!(at.ts.ms(), at.time_us / 1_000);
            }
        }
    }
}
