//! InfluxDB line protocol: `measurement,tag=value field=0.5,other=3i 1556813561098000000`.
//!
//! Each field is a series of its own, `measurement_field{tag="value"}`. A field that a series cannot store,
//! such as a text, is refused, and the other fields of its line count. Lines that begin with `#` are comments.
//!
//! - In names, a `\` stands before each blank, comma and equals sign. Everywhere else it is a character like
//!   any other. So no name can end in a `\`.
//! - A text stands in quotes. It may have line ends and, behind a `\`, quotes.

use super::labels::{Labels, METRIC, name_of};
use super::limits::{REJECTED_BYTES, SERIES_BYTES};
use super::value;
use crate::parse::{UNIX_TIMES_US, unix_us};
use ebla_client::{Points, SeriesPoints};
use std::collections::BTreeMap;

/// The start of the year 2000. A number that gives an earlier time in a guessed unit is more likely an uptime.
const GUESSED_MIN_US: u64 = 946_684_800_000_000;

/// Units of timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Precision {
    /// Nanoseconds, unless that gives a time in 1970 and a coarser unit gives one in this century.
    #[default]
    Auto,
    /// Nanoseconds.
    Nanoseconds,
    /// Microseconds.
    Microseconds,
    /// Milliseconds.
    Milliseconds,
    /// Seconds.
    Seconds,
    /// Minutes.
    Minutes,
    /// Hours.
    Hours,
}

impl Precision {
    /// Reads a unit as the versions of InfluxDB name it: `ns`, `us`, `ms`, `s`, `m` or `h`. Some clients
    /// send an empty one.
    ///
    /// # Errors
    /// What to give instead.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "" | "auto" => Ok(Self::Auto),
            "ns" | "n" | "nanosecond" => Ok(Self::Nanoseconds),
            "us" | "u" | "µ" | "µs" | "microsecond" => Ok(Self::Microseconds),
            "ms" | "millisecond" => Ok(Self::Milliseconds),
            "s" | "second" => Ok(Self::Seconds),
            "m" => Ok(Self::Minutes),
            "h" => Ok(Self::Hours),
            _ => Err("give ns, us, ms, s, m or h".to_owned()),
        }
    }

    /// Whether a time has nanoseconds that [`Self::to_us`] cuts off.
    fn is_finer(self, time: u64) -> bool {
        self.to_us(time) < time && !time.is_multiple_of(1_000)
    }

    fn to_us(self, time: u64) -> u64 {
        let unit_us = match self {
            Self::Auto if unix_us(time) >= GUESSED_MIN_US => return unix_us(time),
            Self::Auto | Self::Nanoseconds => return time / 1_000,
            Self::Microseconds => 1,
            Self::Milliseconds => 1_000,
            Self::Seconds => 1_000_000,
            Self::Minutes => 60_000_000,
            Self::Hours => 3_600_000_000,
        };
        time.saturating_mul(unit_us)
    }
}

/// What a text in line protocol says.
#[derive(Default, Debug)]
pub struct Lines {
    /// By series.
    pub points: Vec<SeriesPoints>,
    /// Lines that are refused, wholly or in part, by number from 1, and why.
    pub rejected: Vec<(usize, String)>,
}

/// Reads lines. The first point of a series without a time has `now_us`, microseconds since 1970, and each further one
/// the next microsecond.
///
/// `make_room` hears how much memory everything takes so far, without the text and its points: some bytes may
/// be a series of their own, and each field of a long line has the name of the line.
///
/// # Errors
/// Those of `make_room`.
pub fn read<E>(
    text: &str,
    precision: Precision,
    now_us: u64,
    mut make_room: impl FnMut(usize) -> Result<(), E>,
) -> Result<Lines, E> {
    let (mut all, mut rejected): (BTreeMap<String, (Points, u64)>, _) = (BTreeMap::new(), Vec::new());
    let mut held = 0;
    let (mut rest, mut number) = (text.strip_prefix('\u{feff}').unwrap_or(text), 1);
    while !rest.is_empty() {
        let mut end = rest.find('\n').unwrap_or(rest.len());
        let begin = rest[..end].trim_start();
        if !begin.is_empty() && !begin.starts_with('#') {
            let whole = line_end(rest);
            let line = rest[..whole].trim();
            make_room(held + weight_of(line))?;
            let refusal = match read_line(line, precision) {
                Ok(Line { series, time_us, left_out }) => {
                    end = whole;
                    for (name, value) in series {
                        let (points, untimed) = all.entry(name).or_insert_with_key(|name| {
                            held += SERIES_BYTES + name.len();
                            (Points::of_width(1), 0)
                        });
                        points.push(time_us.unwrap_or(now_us + *untimed), &[value]);
                        *untimed += u64::from(time_us.is_none());
                    }
                    left_out
                }
                // Its text may lack its end. Then the next line is one of its own.
                Err(why) => Some(why),
            };
            if let Some(why) = refusal {
                held += REJECTED_BYTES + why.len();
                rejected.push((number, why));
            }
        }
        number += rest[..end].matches('\n').count() + 1;
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    let points = all.into_iter().map(|(series, (points, _))| SeriesPoints { series: series.into(), points });
    Ok(Lines { points: points.collect(), rejected })
}

/// Memory that a line takes while it is read. The names of its series begin and end alike, and some
/// characters become two.
fn weight_of(line: &str) -> usize {
    let (name, _) = until(line, " ");
    2 * line.len() + line.matches('=').count() * (2 * name.len() + SERIES_BYTES)
}

/// Where the first line ends: at a line end that stands in no text.
fn line_end(lines: &str) -> usize {
    let (mut is_text, mut is_escaped, mut has_fields, mut before) = (false, false, false, b'\n');
    for (at, byte) in lines.bytes().enumerate() {
        if is_text {
            is_text = byte != b'"' || is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
        } else if byte == b'\n' {
            return at;
        } else {
            is_text = byte == b'"' && before == b'=' && has_fields;
            has_fields |= byte == b' ' && !matches!(before, b' ' | b'\n' | b'\\');
        }
        before = byte;
    }
    lines.len()
}

struct Line {
    series: BTreeMap<String, f64>,
    time_us: Option<u64>,
    /// Why a field is not among the series.
    left_out: Option<String>,
}

fn read_line(line: &str, precision: Precision) -> Result<Line, String> {
    let (measurement, mut rest) = until(line, ", ");
    if measurement.is_empty() {
        return Err("it has no measurement".to_owned());
    }
    let measurement = plain(measurement);
    let (mut labels, mut series, mut left_out) = (Labels::new(), BTreeMap::new(), None);
    while let Some(tag) = rest.strip_prefix(',') {
        let (name, value) = until(tag, "=, ");
        let (value, behind) = until(value.strip_prefix('=').unwrap_or_default(), ", ");
        if name.is_empty() || value.is_empty() {
            return Err(format!("{name:?} is not a tag: write it as NAME=VALUE"));
        }
        if swallows_more(value) {
            return Err(format!(
                "the value of the tag {name:?} ends in a backslash, which escapes the separator after it: remove \
                 the backslash, or write \\ before each = in the value"
            ));
        }
        if name == METRIC {
            return Err(format!("the tag {METRIC} is reserved for the name of the metric: rename it"));
        }
        if labels.insert(plain(name), plain(value)).is_some() {
            return Err(format!("the tag {name:?} appears twice: give it once"));
        }
        rest = behind;
    }
    rest = rest.trim_start();
    if rest.is_empty() {
        return Err("it has no fields".to_owned());
    }
    loop {
        let (name, value) = until(rest, "=, ");
        let value = value.strip_prefix('=').filter(|_| !name.is_empty());
        let value = value.ok_or_else(|| format!("{name:?} is not a field: write it as NAME=VALUE"))?;
        let (value, behind) = value_of(value)?;
        labels.insert(METRIC.to_owned(), format!("{measurement}_{}", plain(name)));
        match value.and_then(|value| Ok((exact_name(&labels)?, value))) {
            Ok((series_name, value)) => {
                if series.insert(series_name, value).is_some() {
                    return Err(format!("the field {name:?} appears twice: give it once"));
                }
            }
            Err(why) => {
                _ = left_out.get_or_insert_with(|| format!("the field {name:?} is not stored, because {why}"))
            }
        }
        match behind.strip_prefix(',') {
            Some(more) => rest = more,
            None => {
                rest = behind.trim_start();
                break;
            }
        }
    }
    let time_us = if rest.is_empty() { None } else { Some(time_of(rest, precision)?) };
    Ok(Line { series, time_us, left_out })
}

/// The name of a series, unless a replacement character stands for bytes that were not UTF-8.
fn exact_name(labels: &Labels) -> Result<String, String> {
    let name = Some(name_of(labels)).filter(|name| !name.contains(char::REPLACEMENT_CHARACTER));
    name.ok_or_else(|| "its name or a tag is not UTF-8: send the lines in UTF-8".to_owned())
}

/// Whether a tag value runs on into the next tag or field: an escaped separator comes before a bare `=`. InfluxDB
/// refuses every bare `=` there. Elsewhere it is unambiguous, as in a URL.
fn swallows_more(value: &str) -> bool {
    value.find([',', ' ']).is_some_and(|at| !until(&value[at..], "=").1.is_empty())
}

/// A timestamp in microseconds. One in 1970, or a thousand years ahead, was meant in another unit.
fn time_of(text: &str, precision: Precision) -> Result<u64, String> {
    match text.parse::<u64>().map(|time| (precision.to_us(time), precision.is_finer(time))) {
        Ok((time_us, false)) if UNIX_TIMES_US.contains(&time_us) => Ok(time_us),
        Ok((time_us, true)) if UNIX_TIMES_US.contains(&time_us) => Err(format!(
            "the time {text} has nanoseconds, and points have whole microseconds: set the sender's precision to us"
        )),
        Ok((time_us, _)) => {
            let place = if time_us < UNIX_TIMES_US.start { "in 1970" } else { "centuries ahead" };
            Err(format!(
                "the time {text} is {place}: give its unit as `precision`, such as precision=s or \
                 precision=ms"
            ))
        }
        Err(_) if text.parse::<i64>().is_ok() => {
            Err(format!("the time {text} is before 1970: send times from 1971 on"))
        }
        Err(_) => {
            Err(format!("{text:?} is not a timestamp: write an integer, and \\ before spaces in names"))
        }
    }
}

/// A valid value, or why a series cannot store it.
type Storable = Result<f64, String>;

/// The value of a field, and what follows.
fn value_of(fields: &str) -> Result<(Storable, &str), String> {
    if let Some(text) = fields.strip_prefix('"') {
        let mut is_escaped = false;
        let end = text.bytes().position(|byte| {
            let is_end = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            is_end
        });
        let is_over = |behind: &&str| behind.is_empty() || behind.starts_with([',', ' ']);
        let behind = end.map(|end| &text[end + 1..]).filter(is_over);
        return Ok((
            Err("it is a string, and a series stores numbers: send it as a tag, or leave it out".to_owned()),
            behind.ok_or("a string is not terminated: write \" after it, and \\ before quotes in it")?,
        ));
    }
    let (value, behind) = until(fields, ", ");
    let number = match value {
        "t" | "T" | "true" | "True" | "TRUE" => Some(Ok(1.0)),
        "f" | "F" | "false" | "False" | "FALSE" => Some(Ok(0.0)),
        _ => match (value.strip_suffix('i'), value.strip_suffix('u')) {
            (Some(whole), _) => whole.parse::<i64>().ok().map(|whole| value::integer(whole.into())),
            (None, Some(whole)) => whole.parse::<u64>().ok().map(|whole| value::integer(whole.into())),
            (None, None) => value.parse::<f64>().is_ok().then(|| value::number(value)),
        },
    };
    let number = number.ok_or_else(|| format!("{value:?} is not a valid field value"))?;
    Ok((number, behind))
}

/// The text up to the first of some characters that has no `\` before it, and the rest from there on.
fn until<'a>(text: &'a str, ends: &str) -> (&'a str, &'a str) {
    let mut before = b' ';
    let end = text.bytes().position(|byte| {
        let is_end = before != b'\\' && ends.as_bytes().contains(&byte);
        before = byte;
        is_end
    });
    text.split_at(end.unwrap_or(text.len()))
}

/// A name without the `\` before its blanks, commas and equals signs.
fn plain(name: &str) -> String {
    let mut plain = String::with_capacity(name.len());
    let mut characters = name.chars().peekable();
    while let Some(character) = characters.next() {
        let is_escape = character == '\\' && characters.peek().is_some_and(|next| " ,=".contains(*next));
        plain.extend(if is_escape { characters.next() } else { Some(character) });
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::convert::Infallible;

    fn read(text: &str, precision: Precision) -> Lines {
        let Ok(lines) = super::read(text, precision, 7, |_| Ok::<(), Infallible>(()));
        lines
    }

    fn points(text: &str) -> Vec<(String, u64, f64)> {
        let lines = read(text, Precision::Nanoseconds);
        assert!(lines.rejected.is_empty(), "{:?}", lines.rejected);
        let points = lines.points.iter().flat_map(|points| {
            let name = String::from_utf8(points.series.to_vec()).unwrap();
            let all: Vec<_> =
                points.points.iter().map(|(time, values)| (name.clone(), time, values[0])).collect();
            all
        });
        points.collect()
    }

    fn names(text: &str) -> Vec<String> {
        points(text).into_iter().map(|(name, ..)| name).collect()
    }

    #[test]
    fn each_field_is_a_series() {
        let text = "\u{feff}# a comment\n\n  \r\n\
            cpu,host=a,cpu=cpu0 usage_idle=98.5,procs=3i,on=t 1556813561098000000\n\
            my\\ room,place=a\\,b\\=c temp=-1e2\r\n";
        assert_eq!(
            points(text),
            [
                ("cpu_on{cpu=\"cpu0\",host=\"a\"}".to_owned(), 1_556_813_561_098_000, 1.0),
                ("cpu_procs{cpu=\"cpu0\",host=\"a\"}".to_owned(), 1_556_813_561_098_000, 3.0),
                ("cpu_usage_idle{cpu=\"cpu0\",host=\"a\"}".to_owned(), 1_556_813_561_098_000, 98.5),
                ("my room_temp{place=\"a,b=c\"}".to_owned(), 7, -100.0),
            ]
        );
    }

    #[test]
    fn quotes_and_backslashes_in_names_are_characters_like_any_other() {
        assert_eq!(
            names(r#"disk,path=C:\Windows,size=3" free=1"#),
            [r#"disk_free{path="C:\\Windows",size="3\""}"#]
        );
        assert_eq!(names(r#"disk,path=a\\ b free=1"#), [r#"disk_free{path="a\\ b"}"#]);
    }

    #[test]
    fn a_text_may_have_line_ends_and_one_without_an_end_spoils_its_line_only() {
        let text = "log,host=a text=\"first\nsecond \\\"third\\\", v=2\",n=1i\nlog,host=b n=2i\n";
        let lines = read(text, Precision::default());
        assert_eq!((lines.points.len(), lines.rejected.len()), (2, 1));
        let text = "a text=\"no end,n=1\nb text=\"x\",n=2\nc n=x\nd text=\"no end\ne n=4";
        let lines = read(text, Precision::default());
        assert_eq!(lines.rejected.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [1, 2, 3, 4]);
        let names: Vec<&[u8]> = lines.points.iter().map(|points| &points.series[..]).collect();
        assert_eq!(names, [b"b_n", b"e_n"]);
    }

    #[test]
    fn lines_that_are_none_are_named_and_the_others_count() {
        let text = "cpu value=1\ncpu\ncpu,host value=1\ncpu value=x\ncpu value=1 noon\ncpu value=1 5 6\n\
            cpu =1\n,host=a value=1\ncpu value=1.5i\ncpu value=1,\ncpu,host= value=1";
        let lines = read(text, Precision::Seconds);
        let rejected: Vec<usize> = lines.rejected.iter().map(|(line, _)| *line).collect();
        assert_eq!(rejected, (2..=11).collect::<Vec<_>>());
        assert_eq!(lines.points.len(), 1);
    }

    /// The most memory for which a text asks.
    fn memory_for(text: &str) -> usize {
        let mut most = 0;
        let weigh = |bytes: usize| {
            most = most.max(bytes);
            if bytes < 1_000_000 { Ok(()) } else { Err(()) }
        };
        let _ = super::read(text, Precision::default(), 7, weigh);
        most
    }

    #[test]
    fn short_lines_with_long_results_ask_for_memory() {
        let series: String = (0..1_000).map(|number| format!("{number} v=1\n")).collect();
        assert!(memory_for(&series) > 500_000);
        assert!(memory_for(&"a v=1 1700000000\n".repeat(1_000)) < 2_000, "it is one series");
        assert!(memory_for(&"a\n".repeat(1_000)) > 100_000);
        let fields = format!("a,b={} {}v=1", "x".repeat(1_000), "v=1,".repeat(500));
        assert!(memory_for(&fields) > 1_000_000);
    }

    #[test]
    fn times_have_the_units_of_all_agents() {
        let to_us = |unit: &str| Precision::parse(unit).unwrap().to_us(5_000);
        assert_eq!(["ns", "us", "ms", "s"].map(to_us), [5, 5_000, 5_000_000, 5_000_000_000]);
        assert_eq!(["n", "u", "m", "h"].map(to_us), [5, 5_000, 300_000_000_000, 18_000_000_000_000]);
        assert!(Precision::parse("day").is_err());
    }

    /// Why the only line of a text is rejected.
    fn rejection(text: &str, precision: Precision) -> String {
        let Lines { points, mut rejected } = read(text, precision);
        assert!(points.is_empty() && rejected.len() == 1, "{text}");
        rejected.remove(0).1
    }

    #[test]
    fn no_time_lands_in_1970() {
        for zeros in ["", "000", "000000", "000000000"] {
            let lines = read(&format!("a v=1 1700000000{zeros}"), Precision::parse("").unwrap());
            assert_eq!(lines.points[0].points.times_us, [1_700_000_000_000_000]);
        }
        for (time, precision, hint) in [
            ("1700000000000000", Precision::Nanoseconds, "precision"),
            ("1700000000", Precision::Milliseconds, "precision"),
            ("1700000000000", Precision::Seconds, "precision"),
            ("18446744073709551615", Precision::Hours, "precision"),
            ("0", Precision::Auto, "precision"),
            ("86400000000000", Precision::Auto, "precision"),
            ("-157766400", Precision::Seconds, "before 1970"),
        ] {
            assert!(rejection(&format!("a v=1 {time}"), precision).contains(hint), "{time}");
        }
    }

    #[test]
    fn no_tag_is_swallowed_or_dropped() {
        for line in [r"a,drive=D:\,host=a v=1", r"a,drive=D:\\,host=a v=1", r"a,drive=D:\ v=1 1700000000"] {
            assert!(rejection(line, Precision::Auto).contains("backslash"), "{line}");
        }
        assert!(rejection("a,host=a,host=b v=1", Precision::Auto).contains("twice"));
        assert!(rejection("a v=1e999", Precision::Auto).contains("too large"));
        assert_eq!(names(r"a,url=/?b=c,x=a\,b\=c v=1"), [r#"a_v{url="/?b=c",x="a,b=c"}"#]);
    }

    #[test]
    fn what_would_not_read_back_is_refused() {
        for (line, hint) in [
            (r#"door state="a b,c=d""#, "string"),
            ("a v=9007199254740993i", "cannot hold"),
            ("a v=18446744073709551615u", "cannot hold"),
            ("a v=1 1700000000000000100", "nanoseconds"),
            ("a v=1,v=2", "twice"),
            ("a,__name__=b v=1", "reserved"),
            ("a,city=z\u{fffd}rich v=1", "UTF-8"),
        ] {
            assert!(rejection(line, Precision::Auto).contains(hint), "{line}");
        }
        assert_eq!(points("a v=1\na v=2"), [("a_v".to_owned(), 7, 1.0), ("a_v".to_owned(), 8, 2.0)]);
    }

    proptest! {
        #[test]
        fn names_come_back_whatever_is_in_them(
            measurement in "[a-z ,=\"]{1,8}",
            tag in "[a-z ,=\"]{1,8}",
            value in "[a-z ,=\"é]{1,8}",
        ) {
            let escaped = |name: &str| name.replace(',', "\\,").replace(' ', "\\ ").replace('=', "\\=");
            let [name, key, text] = [&measurement, &tag, &value].map(|name| escaped(name));
            let line = format!("{name},{key}={text} v=1");
            let labels = Labels::from([(METRIC.to_owned(), format!("{measurement}_v")), (tag, value)]);
            prop_assert_eq!(names(&line), [name_of(&labels)]);
        }

        #[test]
        fn any_text_is_read(text in "([a-z\\\\\"=, \r\n#0-9]|é){0,60}") {
            let lines = read(&text, Precision::default());
            let last = text.matches('\n').count() + 1;
            prop_assert!(lines.rejected.iter().all(|(number, _)| (1..=last).contains(number)));
        }
    }
}
