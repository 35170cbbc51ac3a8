//! How much memory a message of Prometheus takes, known before it is read. A field of two bytes may become an
//! object of some hundred.
//!
//! The weight is a number of bytes that is not too low by much. Texts count as long as they are, with the
//! message itself.

use super::limits::SERIES_BYTES;
use super::remote::{ReadRequest, WriteRequest};
use prost::Message;

/// A field that is a message of its own.
#[derive(Debug)]
pub struct Part {
    tag: usize,
    /// What it takes until the request is done. Lists have space for twice as many, and for four at least.
    bytes: usize,
    parts: &'static [Self],
}

const LABEL: Part = Part { tag: 1, bytes: 160, parts: &[] };
const SAMPLE: Part = Part { tag: 2, bytes: 80, parts: &[] };
const EXEMPLAR: Part = Part { tag: 3, bytes: 96, parts: &[] };
const HISTOGRAM: Part = Part { tag: 4, bytes: 96, parts: &[] };
const MATCHER: Part = Part { tag: 3, bytes: 512, parts: &[] };

/// A message whose weight can be told.
pub trait Weighed: Message + Default {
    /// Its fields that are messages.
    const PARTS: &'static [Part];
}

impl Weighed for WriteRequest {
    /// Series.
    const PARTS: &'static [Part] =
        &[Part { tag: 1, bytes: SERIES_BYTES, parts: &[LABEL, SAMPLE, EXEMPLAR, HISTOGRAM] }];
}

impl Weighed for ReadRequest {
    /// Queries.
    const PARTS: &'static [Part] = &[Part { tag: 1, bytes: 256, parts: &[MATCHER] }];
}

/// The weight of a message that is not read yet. What comes behind an error is not read, so it has none.
pub fn weight_of<M: Weighed>(message: &[u8]) -> usize {
    message.len() + weight(message, M::PARTS)
}

fn weight(message: &[u8], parts: &[Part]) -> usize {
    let (mut rest, mut sum) = (message, 0);
    while let Some((tag, inside)) = next_field(&mut rest) {
        if let Some(part) = parts.iter().find(|part| part.tag == tag) {
            sum += part.bytes + weight(inside, part.parts);
        }
    }
    sum
}

/// The tag of the next field, and its bytes if it may be a message.
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(usize, &'a [u8])> {
    let key = next_number(rest)?;
    let length = match key & 7 {
        0 => next_number(rest).map(|_| 0)?,
        1 => 8,
        2 => next_number(rest)?,
        // The ends of a group. What is in it counts as if it were outside.
        3 | 4 => 0,
        5 => 4,
        _ => return None,
    };
    let (inside, behind) = rest.split_at_checked(length)?;
    *rest = behind;
    Some((key >> 3, inside))
}

fn next_number(rest: &mut &[u8]) -> Option<usize> {
    prost::decode_length_delimiter(rest).ok()
}

#[cfg(test)]
mod tests {
    use super::super::remote::{Label, Matcher, Query, Sample, TimeSeries};
    use super::*;
    use std::mem::size_of;

    /// Memory of a list with its items.
    fn list<T>(items: &Vec<T>) -> usize {
        items.capacity() * size_of::<T>()
    }

    fn taken(request: &WriteRequest) -> usize {
        let text = |text: &String| text.capacity();
        let of_series = |series: &TimeSeries| {
            let labels: usize =
                series.labels.iter().map(|label| text(&label.name) + text(&label.value)).sum();
            labels + list(&series.labels) + list(&series.samples) + list(&series.histograms)
        };
        list(&request.series) + request.series.iter().map(of_series).sum::<usize>()
    }

    fn series(labels: usize, samples: usize, histograms: usize) -> TimeSeries {
        TimeSeries {
            labels: vec![Label::default(); labels],
            samples: vec![Sample::default(); samples],
            exemplars: Vec::new(),
            histograms: vec![Vec::new(); histograms],
        }
    }

    #[test]
    fn no_message_takes_more_memory_than_its_weight() {
        for request in [
            WriteRequest { series: vec![series(0, 0, 0); 1_000] },
            WriteRequest { series: vec![series(1, 1, 1); 1_000] },
            WriteRequest { series: vec![series(1_025, 0, 0)] },
            WriteRequest { series: vec![series(0, 1_025, 1_025)] },
        ] {
            let message = request.encode_to_vec();
            let read = WriteRequest::decode(&message[..]).unwrap();
            let (weight, taken) = (weight_of::<WriteRequest>(&message), taken(&read));
            assert!(weight >= taken && taken > 5 * message.len(), "{weight} {taken} {}", message.len());
        }
    }

    #[test]
    fn fields_that_are_no_messages_weigh_nothing() {
        let matcher = Matcher { kind: 1, name: "job".to_owned(), value: "node".to_owned() };
        let query = Query { start_ms: -1, end_ms: i64::MAX, matchers: vec![matcher] };
        let mut message = ReadRequest { queries: vec![query] }.encode_to_vec();
        let weight = weight_of::<ReadRequest>(&message);
        assert_eq!(weight, message.len() + 256 + 512);
        // Unknown fields of four and eight bytes, and a query in a group.
        message.extend([0x7d, 1, 2, 3, 4, 0x79, 1, 2, 3, 4, 5, 6, 7, 8, 0x7b, 0x0a, 0, 0x7c]);
        assert_eq!(weight_of::<ReadRequest>(&message), weight + 18 + 256);
        message.extend([0x0a, 100]);
        assert_eq!(weight_of::<ReadRequest>(&message), weight + 20 + 256);
    }
}
