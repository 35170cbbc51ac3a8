//! Arguments to values. Messages say what to give instead. `time.rs` reads points in time.

mod time;

pub use time::{At, UNIX_TIMES_US, at, time, time_us, unix_us};

use ebla_client::{AckLevel, LostPlace, SessionToken};
use ebla_kernel::access::Grant;
use ebla_kernel::limits::{REPLICAS_MAX, VALUE_BYTES_MAX};
use ebla_tabletserver::ScrubRate;
use ebla_tabletserver::limits::MEMORY_BYTES_MIN;
use encoding_rs::Encoding;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A timestamp, or none for now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AtOrNow(pub Option<At>);

/// Reads `now` or what [`at`] reads.
pub fn at_or_now(text: &str) -> Result<AtOrNow, String> {
    match text {
        "now" => Ok(AtOrNow(None)),
        text => at(text).map(|ts| AtOrNow(Some(ts))),
    }
}

/// Reads a name, which is not empty: a script whose variable is not set means something else.
pub fn name(text: &str) -> Result<String, String> {
    if text.is_empty() {
        Err("the name is empty: give one, or leave the flag out".to_owned())
    } else {
        Ok(text.to_owned())
    }
}

/// Refuses to change the shape of a table.
pub fn other_shape(_: &str) -> Result<String, String> {
    Err("the shape of a table is fixed: create another table with --shape, and load the rows into it (`ebla \
         export`, `ebla load`)"
        .to_owned())
}

/// Reads bytes per second: `50MiB/s`, `50MiB`.
pub fn rate(text: &str) -> Result<u64, String> {
    match bytes(text.strip_suffix("/s").unwrap_or(text))? {
        0 => Err("a rate of 0 never finishes: give bytes per second, such as 50MiB/s".to_owned()),
        rate => Ok(rate),
    }
}

/// Names that Windows has for code pages and the web does not.
const CODE_PAGES: [(&str, &str); 4] =
    [("cp932", "shift_jis"), ("cp936", "gbk"), ("cp949", "euc-kr"), ("cp950", "big5")];

/// An encoding of text, by any of its usual names.
pub fn encoding(text: &str) -> Result<&'static Encoding, String> {
    let name = text.trim().to_ascii_lowercase();
    let name = CODE_PAGES.iter().find(|(page, _)| *page == name).map_or(&name[..], |(_, label)| label);
    Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| {
        "unknown encoding: give one such as utf-8, utf-16le, windows-1252 or shift_jis, or convert the file \
         with iconv"
            .to_owned()
    })
}

/// What stands between cells: one ASCII character, or its name `tab`.
pub fn separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n') => Ok(*byte),
        _ => Err("give one ASCII character, such as ';', or tab".to_owned()),
    }
}

/// Whether the decimal sign is a comma.
pub fn decimal_sign(text: &str) -> Result<bool, String> {
    ["point", "comma"]
        .contains(&text)
        .then_some(text == "comma")
        .ok_or_else(|| "give point or comma".to_owned())
}

/// Whether the day stands before the month.
pub fn date_order(text: &str) -> Result<bool, String> {
    ["dmy", "mdy"].contains(&text).then_some(text == "dmy").ok_or_else(|| "give dmy or mdy".to_owned())
}

/// A right, which is sent as it stands.
pub fn right(text: &str) -> Result<String, String> {
    text.parse::<Grant>().map(|grant| grant.to_string()).map_err(|bad| bad.to_string())
}

/// A duration above zero, in whole milliseconds at least.
pub fn duration(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text)
        .map_err(|error| format!("{error}: give a number with a unit, such as 10s, 500ms or 1h"))?;
    if duration < Duration::from_millis(1) {
        return Err("shorter than a millisecond: give at least 1ms".to_owned());
    }
    if duration > DURATION_MAX {
        return Err("longer than a hundred years: give less".to_owned());
    }
    Ok(duration)
}

/// A duration that may be nothing.
pub fn age(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(age) if age.is_zero() => Ok(age),
        Ok(_) | Err(_) => duration(text),
    }
}

/// Some of the rows.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Share {
    /// Above 0, at most 100.
    pub percent: f64,
}

/// A share such as `10%`.
pub fn share(text: &str) -> Result<Share, String> {
    let number = text.strip_suffix('%').unwrap_or(text).trim().parse::<f64>();
    match number {
        Ok(percent) if percent > 0.0 && percent <= 100.0 => Ok(Share { percent }),
        Ok(_) | Err(_) => Err("give a share of the rows above 0% and up to 100%, such as 10%".to_owned()),
    }
}

/// Time between two automatic actions; none: never.
#[derive(Clone, Copy, Debug)]
pub struct Interval(pub Option<Duration>);

/// An interval, or `off`.
pub fn interval(text: &str) -> Result<Interval, String> {
    if text == "off" {
        return Ok(Interval(None));
    }
    duration(text).map(|every| Interval(Some(every))).map_err(|error| format!("{error}, or `off`"))
}

/// A time to live in milliseconds, or `off`.
pub fn ttl_ms(text: &str) -> Result<u64, String> {
    Ok(interval(text)?.0.map_or(ebla_client::NEVER_EXPIRES, ebla_proto::clock::whole_ms))
}

/// A number of bytes per second, `weekly`, or `off`.
pub fn scrub_rate(text: &str) -> Result<ScrubRate, String> {
    match text {
        "weekly" => Ok(ScrubRate::Weekly),
        "off" => Ok(ScrubRate::Off),
        _ => bytes(text).map(ScrubRate::BytesPerS).map_err(|error| format!("{error}, `weekly` or `off`")),
    }
}

/// How long servers watch their requests: what they take.
pub fn window(text: &str) -> Result<Duration, String> {
    let is_taken =
        |window: &Duration| (Duration::from_millis(100)..=Duration::from_secs(60)).contains(window);
    duration(text).ok().filter(is_taken).ok_or_else(|| "give 100ms to 60s, such as 500ms or 5s".to_owned())
}

/// Longest duration that is taken: sums with the present time stay within every clock.
const DURATION_MAX: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

/// A number of bytes above zero, with a unit of 1024 or of 1000: `50MiB`, `2MB`.
pub fn bytes(text: &str) -> Result<u64, String> {
    let wrong = || "not a number of bytes: give one above zero, such as 50MiB, 2MB or 1048576".to_owned();
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let factor: u64 = match unit {
        "" | "B" => 1,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "TiB" => 1 << 40,
        "kB" | "KB" => 1_000,
        "MB" => 1_000_000,
        "GB" => 1_000_000_000,
        "TB" => 1_000_000_000_000,
        _ => return Err(wrong()),
    };
    let number = number.parse::<u64>().ok().filter(|number| *number > 0);
    number.and_then(|number| number.checked_mul(factor)).ok_or_else(wrong)
}

/// Bytes of a lane of a log; 0 for `off`.
pub fn lane_bytes(text: &str) -> Result<u64, String> {
    if text == "off" {
        return Ok(0);
    }
    bytes(text).map_err(|error| format!("{error}, or off for no limit"))
}

/// How much of something one may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limit(pub Option<u64>);

/// A number above zero, or `none`.
pub fn limit(text: &str) -> Result<Limit, String> {
    match text.parse::<u64>() {
        _ if text == "none" => Ok(Limit(None)),
        Ok(number @ 1..) => Ok(Limit(Some(number))),
        Ok(0) | Err(_) => Err("give a number above zero, or none for no limit".to_owned()),
    }
}

/// A number of bytes above zero, or `none`.
pub fn limit_of_bytes(text: &str) -> Result<Limit, String> {
    if text == "none" {
        return Ok(Limit(None));
    }
    let number = text.strip_suffix("/s").unwrap_or(text);
    bytes(number).map(|bytes| Limit(Some(bytes))).map_err(|error| format!("{error}, or none for no limit"))
}

/// The budget of a tablet server for caches and buffers.
pub fn memory(text: &str) -> Result<u64, String> {
    let enough = bytes(text)?;
    if enough < MEMORY_BYTES_MIN {
        return Err(format!("a tablet server needs {}MiB or more: give 128MiB", MEMORY_BYTES_MIN >> 20));
    }
    Ok(enough)
}

/// A number of bytes that a value may have.
pub fn value_size(text: &str) -> Result<usize, String> {
    let size = usize::try_from(bytes(text)?).ok().filter(|size| *size <= VALUE_BYTES_MAX);
    size.ok_or_else(|| format!("a value has at most {VALUE_BYTES_MAX} bytes: give less, such as 4KiB"))
}

/// An acknowledgement level; `in_sync` and `copies(N)`, as the gRPC contract and papers spell
/// them, are taken too.
pub fn ack(text: &str) -> Result<AckLevel, String> {
    let in_brackets = || text.strip_prefix("copies(")?.strip_suffix(')');
    let copies = text.strip_prefix("copies=").or_else(in_brackets);
    match (text, copies.map(str::parse::<u8>)) {
        ("leader", _) => Ok(AckLevel::Leader),
        ("in-sync" | "in_sync", _) => Ok(AckLevel::InSync),
        ("local", _) => Ok(AckLevel::Local),
        (_, Some(Ok(copies @ 1..))) => Ok(AckLevel::Copies(copies)),
        _ => Err("give leader, copies=N with N from 1 to 255, in-sync or local".to_owned()),
    }
}

/// Reads a whole number from `least` to `most`.
pub fn number<T>(least: T, most: T) -> impl Fn(&str) -> Result<T, String> + Clone
where
    T: FromStr + PartialOrd + fmt::Display + Copy,
{
    move |text: &str| {
        let number = text.parse::<T>().ok().filter(|number| (least..=most).contains(number));
        number.ok_or_else(|| format!("give a whole number from {least} to {most}"))
    }
}

/// A number of copies.
pub fn copies(text: &str) -> Result<u8, String> {
    match text.parse::<u8>() {
        Ok(copies) if (1..=REPLICAS_MAX).contains(&copies) => Ok(copies),
        Ok(_) | Err(_) => Err(format!("give a number of copies from 1 to {REPLICAS_MAX}")),
    }
}

/// How people name a tablet server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerName {
    /// By its id.
    Id(u64),
    /// By its HOST:PORT.
    Address(String),
}

impl fmt::Display for ServerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Address(address) => address.fmt(f),
        }
    }
}

/// A tablet server: `3`, `s3` or HOST:PORT.
pub fn server(text: &str) -> Result<ServerName, String> {
    if let Ok(id) = text.strip_prefix('s').unwrap_or(text).parse::<u64>() {
        return Ok(ServerName::Id(id));
    }
    address(text).map(ServerName::Address).map_err(|_| {
        "not a server: give its id, such as 3 or s3, or HOST:PORT; `ebla server list` shows them".to_owned()
    })
}

/// A record of lost writes: `SERVER/ID`.
pub fn lost_place(text: &str) -> Result<LostPlace, String> {
    let place = text.split_once('/').and_then(|(server, id)| {
        let server_id = server.strip_prefix('s').unwrap_or(server).parse().ok()?;
        Some(LostPlace { server_id, id: id.parse().ok()? })
    });
    place.ok_or_else(|| "not a record: give its server and its id, such as 3/17".to_owned())
}

/// A session token.
pub fn session(text: &str) -> Result<SessionToken, String> {
    text.parse().map_err(|error: ebla_client::MalformedSession| error.to_string())
}

/// Where a watch begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Begin {
    /// With what is written from now on.
    Now,
    /// With the rows as they are.
    Snapshot,
    /// After the event with this token.
    Token(ebla_client::WatchToken),
    /// After a timestamp.
    At(At),
}

/// Where a watch begins: the token of an event, or a timestamp.
pub fn since(text: &str) -> Result<Begin, String> {
    if text.starts_with('w') {
        return text
            .parse()
            .map(Begin::Token)
            .map_err(|error: ebla_client::MalformedWatchToken| error.to_string());
    }
    time(text).map(Begin::At).map_err(|error| format!("{error}, or the token of an event"))
}

/// The timestamp of a version.
pub fn version_ts(text: &str) -> Result<u64, String> {
    match text.parse::<u64>() {
        Ok(0) | Err(_) => {
            Err("not a timestamp of a version: give the decimal ts that a read or write printed".to_owned())
        }
        Ok(ts) => Ok(ts),
    }
}

/// A floating-point number, rounded correctly. `NaN` and `inf` are numbers too, and an overflow is an error.
pub fn float(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number.is_infinite() && text.contains(|digit: char| digit.is_ascii_digit()) => {
            Err("too large for a 64-bit floating-point number: give at most 1.79e308".to_owned())
        }
        Ok(number) => Ok(number),
        Err(_) => Err("not a number: give one such as 0.5 or -1e3".to_owned()),
    }
}

/// A number of masters.
pub fn masters(text: &str) -> Result<u64, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        _ => Err("a cluster has 1 or 3 masters: give 1 or 3".to_owned()),
    }
}

/// The names and addresses of one machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hosts(pub Vec<String>);

/// HOST,HOST and so on.
pub fn hosts(text: &str) -> Result<Hosts, String> {
    let hosts: Vec<String> = text.split(',').map(|host| host.trim().to_owned()).collect();
    if hosts.iter().any(String::is_empty) {
        return Err("give host names and IP addresses, such as m1.example.net,10.0.0.1".to_owned());
    }
    Ok(Hosts(hosts))
}

/// HOST:PORT.
pub fn address(text: &str) -> Result<String, String> {
    let hint = || "give HOST:PORT, such as 127.0.0.1:7400".to_owned();
    let (host, port) = text.rsplit_once(':').ok_or_else(hint)?;
    if host.is_empty() || port.parse::<u16>().is_err() || host.contains(['/', ' ']) {
        return Err(hint());
    }
    Ok(text.to_owned())
}

/// HOST:PORT at which a master is reached by others.
pub fn reachable_address(text: &str) -> Result<String, String> {
    let hint = "others cannot connect to this address: give the HOST:PORT at which clients, tablet servers \
                and other masters reach it, such as m1.example.net:7401";
    address(text).and_then(|address| match ebla_master::is_reachable(&address) {
        true => Ok(address),
        false => Err(hint.to_owned()),
    })
}

/// The origin of a web page: SCHEME://HOST, with a port unless it is the usual one.
pub fn origin(text: &str) -> Result<String, String> {
    // Native shells and browser extensions have their own schemes.
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    let host = text.split_once("://").filter(|(scheme, _)| is_scheme(scheme)).map(|(_, host)| host);
    let is_host = |letter: char| letter.is_ascii_alphanumeric() || "-._:[]".contains(letter);
    match host {
        Some(host) if !host.is_empty() && host.chars().all(is_host) => Ok(text.to_ascii_lowercase()),
        Some(_) | None => {
            Err("give an origin (scheme, host and optional port), such as https://app.example.net".to_owned())
        }
    }
}

/// ID=HOST:PORT.
pub fn peer(text: &str) -> Result<(u64, String), String> {
    let hint = || "give ID=HOST:PORT, such as 1=127.0.0.1:7400".to_owned();
    let (id, peer) = text.split_once('=').ok_or_else(hint)?;
    match id.parse::<u64>() {
        Ok(id @ 1..) => Ok((id, address(peer)?)),
        _ => Err(hint()),
    }
}

/// A duration as [`duration`] reads it, in the largest unit that fits without a rest: `90d`.
pub fn duration_text(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let fitting = units.into_iter().find(|(unit, _)| ms > 0 && ms.is_multiple_of(*unit));
    let (unit, name) = fitting.unwrap_or((1, "ms"));
    format!("{}{name}", ms / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_back_as_they_are_shown() {
        for text in ["90d", "25h", "3m", "61s", "1500ms"] {
            let ms = duration(text).unwrap().as_millis();
            assert_eq!(duration_text(u64::try_from(ms).unwrap()), text);
        }
        assert_eq!(duration_text(604_800_000), "7d");
    }

    #[test]
    fn bytes_have_units_of_1024() {
        assert_eq!(bytes("50MiB"), Ok(50 << 20));
        assert_eq!(bytes("7"), Ok(7));
        assert_eq!((bytes("2MB"), bytes("1KB")), (Ok(2_000_000), Ok(1_000)));
        for wrong in ["", "0", "MiB", "1M", "1mb", "-1", "99999999999GiB"] {
            assert!(bytes(wrong).is_err(), "{wrong}");
        }
        assert_eq!(memory("1GiB"), Ok(1 << 30));
        assert!(memory("31MiB").is_err_and(|error| error.contains("32MiB")));
        assert_eq!(value_size("8MiB"), Ok(VALUE_BYTES_MAX));
        assert!(value_size("8388609").is_err_and(|error| error.contains("8388608")));
    }

    #[test]
    fn a_number_lies_between_its_limits() {
        let read = number(1_u32, 500);
        assert_eq!((read("1"), read("500")), (Ok(1), Ok(500)));
        for wrong in ["", "0", "501", "-1", "1k", "1.5", "99999999999"] {
            assert_eq!(read(wrong), Err("give a whole number from 1 to 500".to_owned()), "{wrong}");
        }
    }

    #[test]
    fn copies_are_compared_at_a_rate_weekly_or_not_at_all() {
        assert_eq!(scrub_rate("2MiB"), Ok(ScrubRate::BytesPerS(2 << 20)));
        assert_eq!((scrub_rate("weekly"), scrub_rate("off")), (Ok(ScrubRate::Weekly), Ok(ScrubRate::Off)));
        assert!(scrub_rate("0").is_err_and(|error| error.contains("`off`")));
    }

    #[test]
    fn a_limit_is_a_number_or_none() {
        assert_eq!((limit("7"), limit("none")), (Ok(Limit(Some(7))), Ok(Limit(None))));
        assert_eq!(limit_of_bytes("2KiB/s"), Ok(Limit(Some(2_048))));
        assert_eq!(limit_of_bytes("none"), Ok(Limit(None)));
        for wrong in ["", "0", "-1", "1.5", "None", "off"] {
            assert!(limit(wrong).is_err_and(|error| error.contains("none")), "{wrong}");
            assert!(limit_of_bytes(wrong).is_err_and(|error| error.contains("none")), "{wrong}");
        }
    }

    #[test]
    fn shares_are_percent() {
        for (text, percent) in [("10%", 10.0), ("0.5%", 0.5), ("100%", 100.0), ("7", 7.0)] {
            assert_eq!(share(text), Ok(Share { percent }));
        }
        for wrong in ["", "%", "0%", "101%", "-1%", "x", "NaN%"] {
            assert!(share(wrong).is_err(), "{wrong}");
        }
        assert_eq!((age("0s"), age("1h")), (Ok(Duration::ZERO), Ok(Duration::from_secs(3600))));
    }

    #[test]
    fn encodings_and_separators_have_the_names_that_people_use() {
        let named = |name: &str| encoding(name).map(|encoding| encoding.name());
        assert_eq!((named("cp1252"), named("Latin1")), (Ok("windows-1252"), Ok("windows-1252")));
        assert_eq!((named("cp932"), named("UTF-16")), (Ok("Shift_JIS"), Ok("UTF-16LE")));
        assert!(named("cp850").is_err_and(|error| error.contains("iconv")));
        assert_eq!((separator(";"), separator("tab"), separator("\\t")), (Ok(b';'), Ok(b'\t'), Ok(b'\t')));
        for wrong in ["", "\"", ",,", "§"] {
            assert!(separator(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn servers_have_ids_and_addresses() {
        assert_eq!((server("3"), server("s3")), (Ok(ServerName::Id(3)), Ok(ServerName::Id(3))));
        assert_eq!(server("h:7401"), Ok(ServerName::Address("h:7401".to_owned())));
        for bad in ["", "s", "x3", "-3", "h", "h:x"] {
            assert!(server(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_watch_begins_at_a_time_or_a_token() {
        assert!(matches!(since("17"), Ok(Begin::At(At { time_us: 17_000_000, .. }))));
        assert!(since("w00").unwrap_err().contains("token"));
        assert!(since("soon").unwrap_err().contains("token"));
    }

    #[test]
    fn a_time_to_live_needs_a_unit_and_more_than_nothing() {
        assert_eq!(duration("10s"), Ok(Duration::from_secs(10)));
        for bad in ["", "10", "0s", "1us", "-1s", "1000y", "x"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn levels_addresses_origins_and_peers() {
        for copies in ["copies=2", "copies(2)"] {
            assert_eq!(ack(copies), Ok(AckLevel::Copies(2)));
        }
        assert_eq!((ack("in-sync"), ack("in_sync")), (Ok(AckLevel::InSync), Ok(AckLevel::InSync)));
        for bad in ["", "copies=0", "copies=256", "all"] {
            assert!(ack(bad).is_err(), "{bad}");
        }
        assert_eq!(origin("https://App.example.net:8443"), Ok("https://app.example.net:8443".to_owned()));
        for bad in
            ["", "*", "null", "app.example.net", "https://", "https://a/", "https://a b", "://a", "file://"]
        {
            assert!(origin(bad).is_err(), "{bad}");
        }
        assert_eq!(reachable_address("h:1"), Ok("h:1".to_owned()));
        assert!(reachable_address("0.0.0.0:1").is_err_and(|error| error.contains("others cannot connect")));
        assert_eq!(peer("2=h:1"), Ok((2, "h:1".to_owned())));
        for bad in ["h:1", "0=h:1", "x=h:1", "1=h", "1=h:99999"] {
            assert!(peer(bad).is_err(), "{bad}");
        }
    }
}
