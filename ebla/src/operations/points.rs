//! Points as JSON objects: what queries and exports print, and files have.
//!
//! Every value comes back from its object bit for bit. JSON has no NaN, so its value is `null`, and a NaN other
//! than the usual one has its bits in a field of their own.

use crate::output::{Marks, Notation, read_bytes};
use crate::parse;
use bytes::Bytes;
use ebla_client::{Points, SeriesPoints};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use std::time::{Duration, UNIX_EPOCH};

/// Words for infinite values, as JavaScript and Protobuf have them.
const INFINITE: &str = "Infinity";
const LEAST: &str = "-Infinity";

/// The bits of the NaN for which `null` alone stands: the quiet one without sign and payload.
const USUAL_NAN: u64 = 0x7FF8_0000_0000_0000;

/// The field with the bits of other NaNs, such as Prometheus' stale marker. It has the form of `value`.
const NAN_BITS: &str = "nan_bits";

/// A time of points as people read it, with as many digits as it needs.
pub fn time_text(time_us: u64) -> String {
    let Some(time) = UNIX_EPOCH.checked_add(Duration::from_micros(time_us)) else {
        return time_us.to_string();
    };
    let text = match time_us {
        _ if time_us.is_multiple_of(1_000_000) => humantime::format_rfc3339_seconds(time),
        _ if time_us.is_multiple_of(1_000) => humantime::format_rfc3339_millis(time),
        _ => humantime::format_rfc3339_micros(time),
    };
    text.to_string()
}

/// A value of a point or an aggregate.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub enum Number {
    Count(u64),
    Finite(f64),
    /// `Infinity` or `-Infinity`.
    Infinite(&'static str),
}

impl Number {
    /// None for a NaN. JSON has no infinite numbers either, so they are strings.
    pub fn of(value: f64) -> Option<Self> {
        match value.is_infinite() {
            true if value > 0.0 => Some(Self::Infinite(INFINITE)),
            true => Some(Self::Infinite(LEAST)),
            false => (!value.is_nan()).then_some(Self::Finite(value)),
        }
    }
}

/// The bits of a NaN for which `null` is not enough.
fn unusual_nan(value: f64) -> Option<u64> {
    Some(value.to_bits()).filter(|bits| value.is_nan() && *bits != USUAL_NAN)
}

/// One value, or a list if the points of the series have several.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum Values<T> {
    One(Option<T>),
    Many(Vec<Option<T>>),
}

impl<T> Values<T> {
    /// Converts each of `values`.
    pub fn of<V>(values: &[V], convert: impl Fn(&V) -> Option<T>) -> Self {
        match values {
            [value] => Self::One(convert(value)),
            values => Self::Many(values.iter().map(convert).collect()),
        }
    }
}

/// A point of a time series.
#[derive(Serialize, JsonSchema)]
pub struct Point {
    series: String,
    time: String,
    /// Null for a NaN.
    value: Values<Number>,
    #[serde(flatten)]
    marks: Marks,
    /// The bits of NaNs other than the usual one, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    nan_bits: Option<Values<String>>,
}

impl Point {
    /// Converts a point of a series.
    pub fn new(notation: &Notation, series: &[u8], time_us: u64, values: &[f64]) -> Self {
        let ([series], marks) = notation.texts([("series", series)]);
        let bits = |value: &f64| unusual_nan(*value).map(|bits| format!("{bits:016x}"));
        let nan_bits = values.iter().any(|value| bits(value).is_some()).then(|| Values::of(values, bits));
        Self {
            series,
            time: time_text(time_us),
            value: Values::of(values, |value| Number::of(*value)),
            marks,
            nan_bits,
        }
    }
}

/// A point on one line: series, time, value, with TABs between.
pub fn point_text(notation: &Notation, series: &[u8], time_us: u64, values: &[f64]) -> String {
    let values = json!(Values::of(values, |value| Number::of(*value))).to_string().replace('"', "");
    format!("{}\t{}\t{values}", notation.text(series), time_text(time_us))
}

/// The fields of a serialized [`Point`]. Another field, or one that stands twice, would be lost.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<'a> {
    series: Json,
    /// Numbers stay text here: `serde_json` rounds some of them wrongly.
    #[serde(borrow)]
    time: &'a RawValue,
    #[serde(borrow)]
    value: &'a RawValue,
    #[serde(default)]
    nan_bits: Json,
    escaped: Option<bool>,
    hex: Option<bool>,
    encoded: Option<Vec<String>>,
}

/// Reads a serialized [`Point`].
///
/// # Errors
/// Names the field that is wrong.
pub fn read_line(line: &str) -> Result<SeriesPoints, String> {
    if !line.trim_start().starts_with('{') {
        return Err("not a JSON object: give one per line".to_owned());
    }
    let Line { series, time, value, nan_bits, escaped, hex, encoded } =
        serde_json::from_str(line).map_err(|error| {
            format!("not a point ({error}): give one JSON object per line, with series, time and value")
        })?;
    let others = json!({ "series": series, "escaped": escaped, "hex": hex, "encoded": encoded });
    let series = read_bytes(&others, "series")
        .ok_or("the field \"series\" is not a string as `ebla export` prints it")?;
    let time = time.get();
    let time_us = parse::time_us(serde_json::from_str::<String>(time).as_deref().unwrap_or(time))
        .map_err(|why| format!("the field \"time\": {why}"))?;
    let values: Vec<f64> = if value.get().starts_with('[') {
        let list: Vec<&RawValue> = serde_json::from_str(value.get()).map_err(|error| error.to_string())?;
        list.iter()
            .enumerate()
            .map(|(at, value)| read_value(value, &nan_bits[at]))
            .collect::<Result<_, _>>()?
    } else {
        vec![read_value(value, &nan_bits)?]
    };
    if values.is_empty() {
        return Err("the field \"value\" is an empty list: give a number, or null for a NaN".to_owned());
    }
    Ok(SeriesPoints { series: Bytes::from(series), points: Points::one(time_us, &values) })
}

/// Reads a serialized [`Number`]. `nan_bits` counts only if it is `null`.
fn read_value(value: &RawValue, nan_bits: &Json) -> Result<f64, String> {
    match value.get() {
        "null" if nan_bits.is_null() => Ok(f64::from_bits(USUAL_NAN)),
        "null" => {
            let bits = nan_bits.as_str().and_then(|bits| u64::from_str_radix(bits, 16).ok());
            bits.map(f64::from_bits).filter(|value| value.is_nan()).ok_or_else(|| {
                format!(
                    "the field {NAN_BITS:?} is not a NaN: give its 16 hexadecimal digits, or leave it out"
                )
            })
        }
        text if text.trim_matches('"') == INFINITE => Ok(f64::INFINITY),
        text if text.trim_matches('"') == LEAST => Ok(f64::NEG_INFINITY),
        number => crate::points::value::number(number).map_err(|why| format!("the field \"value\": {why}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Any bits, with more of the rare kinds: NaNs, infinities, subnormals, zeros and the extremes.
    fn bits() -> impl Strategy<Value = u64> {
        let exponent = prop_oneof![0_u64..0x800, Just(0), Just(0x3FF), Just(0x7FE), Just(0x7FF)];
        let fraction = prop_oneof![0_u64..1 << 52, 0_u64..3, Just(1 << 51), Just((1 << 52) - 1)];
        (0_u64..2, exponent, fraction)
            .prop_map(|(sign, exponent, fraction)| sign << 63 | exponent << 52 | fraction)
    }

    proptest! {
        #[test]
        fn every_value_comes_back_bit_for_bit(
            bits in proptest::collection::vec(bits(), 1..=16),
            series in proptest::collection::vec(1_u8.., 1..8),
            time_us in 0_u64..4_000_000_000_000_000,
        ) {
            for bits in [&bits[..], &bits[..1]] {
                let values: Vec<f64> = bits.iter().copied().map(f64::from_bits).collect();
                let line = json!(Point::new(&Notation::default(), &series, time_us, &values)).to_string();
                let read = read_line(&line).unwrap();
                let back: Vec<u64> = read.points.values.iter().map(|value| value.to_bits()).collect();
                prop_assert_eq!((&read.series[..], read.points.times_us[0], &back[..]), (&series[..], time_us, bits));
            }
        }
    }

    #[test]
    fn a_nan_is_null_and_only_an_unusual_one_has_its_bits() {
        let line = |values: &[f64]| json!(Point::new(&Notation::default(), b"up", 0, values)).to_string();
        let [usual, stale] = [USUAL_NAN, 0x7FF0_0000_0000_0002].map(f64::from_bits);
        assert!(line(&[usual]).ends_with(r#""value":null}"#));
        assert!(line(&[stale]).ends_with(r#""value":null,"nan_bits":"7ff0000000000002"}"#));
        assert!(line(&[1.0, stale]).ends_with(r#""value":[1.0,null],"nan_bits":[null,"7ff0000000000002"]}"#));
    }

    #[test]
    fn points_come_back_from_their_lines() {
        for (series, time_us, values, text) in [
            (
                &b"cpu/host-1"[..],
                1_796_119_200_000_000,
                &[0.5][..],
                r#""time":"2026-12-01T10:00:00Z","value":0.5"#,
            ),
            (b"a\\b", 1_500, &[1.0, -2.5], r#""time":"1970-01-01T00:00:00.001500Z","value":[1.0,-2.5]"#),
            (b"\xff\\", 5_000, &[3.0], r#""time":"1970-01-01T00:00:00.005Z","value":3.0"#),
            (b"up", 0, &[f64::INFINITY], r#""value":"Infinity""#),
            (b"up", 0, &[f64::NEG_INFINITY, 0.0], r#""value":["-Infinity",0.0]"#),
        ] {
            let line = json!(Point::new(&Notation::default(), series, time_us, values)).to_string();
            assert!(line.contains(text), "{line}");
            let points = Points::one(time_us, values);
            assert_eq!(read_line(&line), Ok(SeriesPoints { series: Bytes::copy_from_slice(series), points }));
        }
    }

    #[test]
    fn lines_that_are_no_points_are_named() {
        for (line, hint) in [
            ("cpu 5", "JSON"),
            (r#"{"time":"2026-12-01T10:00:00Z","value":1}"#, "series"),
            (r#"{"series":"cpu","time":"noon","value":1}"#, "time"),
            (r#"{"series":"cpu","value":1}"#, "missing field `time`"),
            (r#"{"series":"cpu","time":"2026-12-01T10:00:00Z","value":"1"}"#, "value"),
            (r#"{"series":"cpu","time":"2026-12-01T10:00:00Z","valeu":1}"#, "unknown field `valeu`"),
            (r#"{"series":"cpu","time":1796119200}"#, "missing field `value`"),
            (r#"{"series":"cpu","time":1796119200,"value":[]}"#, "empty list"),
            (r#"{"series":"cpu","time":1796119200,"value":1,"host":"a"}"#, "unknown field `host`"),
            (r#"{"series":"cpu","time":1796119200,"value":1,"value":2}"#, "duplicate field `value`"),
            (r#"{"series":"cpu","time":86400,"value":1}"#, "1971"),
            (r#"{"series":"cpu","time":-86400,"value":1}"#, "1970"),
            (r#"{"series":"cpu","time":1796119200,"value":9007199254740993}"#, "cannot hold"),
            (r#"{"series":"cpu","time":1796119200,"value":1e999}"#, "too large"),
            (r#"{"series":"cpu","time":1796119200,"value":[1,[2]]}"#, "not a number"),
            (r#"{"series":"cpu","time":1796119200,"value":null,"nan_bits":"3ff0000000000000"}"#, "nan_bits"),
            (r#"[{"series":"cpu","time":"2026-12-01T10:00:00Z","value":1}]"#, "one per line"),
        ] {
            assert!(read_line(line).unwrap_err().contains(hint), "{line}");
        }
    }
}
