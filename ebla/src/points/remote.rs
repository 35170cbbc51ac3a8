//! The remote storage of Prometheus: the samples that it writes (version 1.0 of its protocol), its questions,
//! and the answers. All of it is protobuf, compressed with Snappy.
//!
//! Prometheus counts time in milliseconds. Its marks for series that have ended are kept: they are values
//! that are no number.

use super::labels::{Labels, name_of};
use crate::parse::UNIX_TIMES_US;
use ebla_client::{Points, SeriesPoints};
use prost::Message;
use std::collections::BTreeMap;

/// Samples that are written.
#[derive(Clone, PartialEq, Message)]
pub struct WriteRequest {
    /// By series.
    #[prost(message, repeated, tag = "1")]
    pub series: Vec<TimeSeries>,
}

/// Samples of one series.
#[derive(Clone, PartialEq, Message)]
pub struct TimeSeries {
    /// The metric among them.
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<Label>,
    /// In order of time.
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
    /// Refused.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub exemplars: Vec<Vec<u8>>,
    /// Refused.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub histograms: Vec<Vec<u8>>,
}

/// A label of a series.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Label {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its value.
    #[prost(string, tag = "2")]
    pub value: String,
}

/// One value.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Sample {
    /// The value. It is always sent: as a default, -0.0 would be left out and arrive as 0.0.
    #[prost(double, required, tag = "1")]
    pub value: f64,
    /// Milliseconds since 1970.
    #[prost(int64, tag = "2")]
    pub time_ms: i64,
}

/// Questions for samples.
#[derive(Clone, PartialEq, Message)]
pub struct ReadRequest {
    /// Each has an answer of its own.
    #[prost(message, repeated, tag = "1")]
    pub queries: Vec<Query>,
}

/// Which samples are wanted.
#[derive(Clone, PartialEq, Message)]
pub struct Query {
    /// First time, milliseconds since 1970.
    #[prost(int64, tag = "1")]
    pub start_ms: i64,
    /// Last time.
    #[prost(int64, tag = "2")]
    pub end_ms: i64,
    /// All of them must hold for a series.
    #[prost(message, repeated, tag = "3")]
    pub matchers: Vec<Matcher>,
}

/// What must hold for a label.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Matcher {
    /// 0: the value is this, 1: is not, 2: fits this expression, 3: does not.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    /// The label.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The value or the expression.
    #[prost(string, tag = "3")]
    pub value: String,
}

/// The answers to a request.
#[derive(Clone, PartialEq, Message)]
pub struct ReadResponse {
    /// One per query.
    #[prost(message, repeated, tag = "1")]
    pub results: Vec<QueryResult>,
}

/// The answer to a query.
#[derive(Clone, PartialEq, Message)]
pub struct QueryResult {
    /// By labels.
    #[prost(message, repeated, tag = "1")]
    pub series: Vec<TimeSeries>,
}

/// How long a message is that Prometheus sends.
///
/// # Errors
/// When it does not say so.
pub fn length(compressed: &[u8]) -> Result<usize, String> {
    snap::raw::decompress_len(compressed).map_err(|error| format!("it is not a Snappy block: {error}"))
}

/// Unpacks a message that Prometheus sends. The caller has checked its [`length`].
///
/// # Errors
/// When it cannot be unpacked.
pub fn unpacked(compressed: &[u8]) -> Result<Vec<u8>, String> {
    let message = snap::raw::Decoder::new().decompress_vec(compressed);
    message.map_err(|error| format!("it is not a Snappy block: {error}"))
}

/// Reads a message that is unpacked.
///
/// # Errors
/// What is wrong with it.
pub fn decode<M: Message + Default>(message: &[u8]) -> Result<M, String> {
    M::decode(message).map_err(|error| format!("it is not a Prometheus message: {error}"))
}

/// A message as Prometheus takes it.
///
/// # Errors
/// When it is longer than Snappy blocks can be.
pub fn encode(message: &impl Message) -> Result<Vec<u8>, String> {
    snap::raw::Encoder::new().compress_vec(&message.encode_to_vec()).map_err(|error| error.to_string())
}

/// The points of a request, and why some of its samples are not among them.
pub fn points(request: WriteRequest) -> (Vec<SeriesPoints>, Option<&'static str>) {
    let (mut all, mut left_out) = (BTreeMap::<String, Points>::new(), None);
    for TimeSeries { labels, samples, exemplars, histograms } in request.series {
        if !exemplars.is_empty() {
            left_out = Some("exemplars are not supported: set `send_exemplars: false` at the sender");
        }
        if !histograms.is_empty() {
            left_out =
                Some("native histograms are not supported: configure Prometheus to use classic histograms");
        }
        let count = labels.len();
        let labels: Labels = labels.into_iter().map(|label| (label.name, label.value)).collect();
        if labels.len() < count {
            left_out = Some("a series has a label twice: give each label once");
            continue;
        }
        let points = all.entry(name_of(&labels)).or_insert_with(|| Points::of_width(1));
        for sample in samples {
            match us_of(sample.time_ms) {
                time_us if time_us >= UNIX_TIMES_US.start => points.push(time_us, &[sample.value]),
                _ => {
                    left_out = Some("samples before 1971 are not kept: send times as milliseconds since 1970")
                }
            }
        }
    }
    let all = all.into_iter().filter(|(_, points)| !points.is_empty());
    let points = all.map(|(series, points)| SeriesPoints { series: series.into(), points });
    (points.collect(), left_out)
}

/// Milliseconds since 1970 as microseconds; 0 for an earlier time.
fn us_of(time_ms: i64) -> u64 {
    u64::try_from(time_ms).unwrap_or(0).saturating_mul(1_000)
}

impl Query {
    /// The time of the query in microseconds since 1970: the first one, and the first one behind.
    pub fn time_us(&self) -> (u64, u64) {
        (us_of(self.start_ms), us_of(self.end_ms.saturating_add(1)))
    }
}

/// A series as Prometheus takes it.
pub fn answer(labels: Labels, points: &Points) -> TimeSeries {
    let label = |(name, value)| Label { name, value };
    let samples = points.iter().map(|(time_us, values)| Sample {
        value: values.first().copied().unwrap_or(f64::NAN),
        time_ms: i64::try_from(time_us / 1_000).unwrap_or(i64::MAX),
    });
    let labels = labels.into_iter().map(label).collect();
    TimeSeries { labels, samples: samples.collect(), exemplars: Vec::new(), histograms: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::super::labels::{METRIC, labels_of};
    use super::*;

    const NOW_MS: i64 = 1_796_119_200_000;

    fn up() -> TimeSeries {
        let label = |(name, value): (&str, &str)| Label { name: name.to_owned(), value: value.to_owned() };
        TimeSeries {
            labels: [(METRIC, "up"), ("instance", "a:9100"), ("job", "node")].map(label).to_vec(),
            samples: vec![Sample { value: 1.0, time_ms: NOW_MS }, Sample { value: 0.0, time_ms: NOW_MS + 1 }],
            exemplars: Vec::new(),
            histograms: Vec::new(),
        }
    }

    fn read<M: Message + Default>(compressed: &[u8]) -> Result<M, String> {
        decode(&unpacked(compressed)?)
    }

    #[test]
    fn samples_come_back_as_they_were_written() {
        let request = encode(&WriteRequest { series: vec![up()] }).unwrap();
        let (points, left_out) = points(read(&request).unwrap());
        let [SeriesPoints { series, points }] = &points[..] else { panic!("{points:?}") };
        assert_eq!((&series[..], left_out), (&br#"up{instance="a:9100",job="node"}"#[..], None));
        assert_eq!(points.times_us, [1_796_119_200_000_000, 1_796_119_200_001_000]);
        assert_eq!(answer(labels_of(std::str::from_utf8(series).unwrap()), points), up());
    }

    /// Prometheus ends a series with a NaN of its own.
    #[test]
    fn stale_markers_and_negative_zeros_stay_as_they_are() {
        for bits in [0x7FF0_0000_0000_0002, (-0.0_f64).to_bits()] {
            let mut ended = up();
            ended.samples[1].value = f64::from_bits(bits);
            let request = encode(&WriteRequest { series: vec![ended] }).unwrap();
            let (points, _) = points(read(&request).unwrap());
            let stored = Points::decode(&points[0].points.encode(0), 0).unwrap();
            let answered: TimeSeries = read(&encode(&answer(labels_of("up"), &stored)).unwrap()).unwrap();
            assert_eq!(answered.samples[1].value.to_bits(), bits);
        }
    }

    #[test]
    fn a_sample_in_seconds_or_before_1970_is_left_out() {
        for time_ms in [NOW_MS / 1_000, -5] {
            let mut early = up();
            early.samples[0].time_ms = time_ms;
            let (points, left_out) = points(WriteRequest { series: vec![early] });
            assert!(points[0].points.len() == 1 && left_out.is_some_and(|why| why.contains("milliseconds")));
        }
        assert_eq!(Query { start_ms: -5, end_ms: 7, matchers: Vec::new() }.time_us(), (0, 8_000));
    }

    #[test]
    fn what_is_no_message_is_an_error() {
        let request = encode(&WriteRequest { series: vec![up()] }).unwrap();
        for bytes in [&request[..9], b""] {
            assert!(read::<WriteRequest>(bytes).unwrap_err().contains("Snappy"), "{bytes:?}");
        }
        let text = snap::raw::Encoder::new().compress_vec(b"\xffno message").unwrap();
        assert!(read::<WriteRequest>(&text).unwrap_err().contains("not a Prometheus message"));
    }
}
