//! Points of one series, and the bytes of a run of them.
//!
//! ```text
//! run    := format 01 · points (varint) · values per point (1) · time in the chunk (varint)
//!           · first values (8 BE each) · bits of the further points, if there are any
//! bits   := unit (2) · change of each distance in time · columns
//! unit   := 0 microseconds, 1 milliseconds, 2 seconds: the greatest that all distances are multiples of
//! column := 0 (2) · each value XOR the one before it, as in Gorilla
//!         | 1 (2) · digits (4) · change of each decimal
//!         | 2 (2) · digits (4) · change of the change of each decimal
//! ```
//!
//! Most values that people and machines write are decimals of few digits, whose changes are small whole
//! numbers. As binary fractions they have nothing in common. Source of the first column: Pelkonen et al.,
//! "Gorilla: A Fast, Scalable, In-Memory Time Series Database", VLDB 2015.

use super::bits::{BitReader, BitWriter, bits_of_small};
use crate::limits::POINT_VALUES_MAX;
use std::fmt;
use std::ops::Range;

const FORMAT: u8 = 1;

/// Units of distances in time, in microseconds.
const UNITS: [u64; 3] = [1, 1_000, 1_000_000];

/// Powers of ten with which decimals become whole numbers.
const POWERS: [f64; 10] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];

/// Whole numbers below this have an exact `f64`.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

/// Most zeros at the beginning of a changed value that are told.
const LEADING_MAX: u32 = 31;

/// Points of one series.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Points {
    /// Microseconds since 1970.
    pub times_us: Vec<u64>,
    /// Values of each point.
    pub width: usize,
    /// The values, point by point. A point without one has no number there.
    pub values: Vec<f64>,
}

/// Bytes that are no run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedRun;

impl fmt::Display for MalformedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a run of points is malformed")
    }
}

impl std::error::Error for MalformedRun {}

impl Points {
    /// No points, which are to have `width` values each.
    #[must_use]
    pub fn of_width(width: usize) -> Self {
        Self { width, ..Self::default() }
    }

    /// One point.
    #[must_use]
    pub fn one(time_us: u64, values: &[f64]) -> Self {
        Self { times_us: vec![time_us], width: values.len(), values: values.to_vec() }
    }

    /// How many points there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.times_us.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.times_us.is_empty()
    }

    /// Adds a point. If it has fewer values than the others, the missing ones are no numbers.
    pub fn push(&mut self, time_us: u64, values: &[f64]) {
        self.times_us.push(time_us);
        self.values.extend(values.iter().take(self.width));
        self.values.resize(self.times_us.len() * self.width, f64::NAN);
    }

    /// Each point with its values.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &[f64])> {
        self.times_us.iter().copied().zip(self.values.chunks(self.width.max(1)))
    }

    /// In order of time. Of points with the same time the last one stays.
    #[must_use]
    pub fn sorted(self) -> Self {
        if self.times_us.is_sorted_by(|one, next| one < next) {
            return self;
        }
        let mut order: Vec<(u64, &[f64])> = self.iter().collect();
        order.sort_by_key(|(time_us, _)| *time_us);
        let mut sorted = Self::of_width(self.width);
        for (place, (time_us, values)) in order.iter().enumerate() {
            if order.get(place + 1).is_none_or(|(next_us, _)| next_us != time_us) {
                sorted.push(*time_us, values);
            }
        }
        sorted
    }

    /// The points of several runs in order of time, each time once: that of the last run that has it.
    #[must_use]
    pub fn merged(mut runs: Vec<Self>) -> Self {
        if runs.len() == 1 {
            return runs.remove(0);
        }
        let mut all = Self::of_width(runs.iter().map(|run| run.width).max().unwrap_or_default());
        for run in &runs {
            if run.width == all.width {
                all.times_us.extend_from_slice(&run.times_us);
                all.values.extend_from_slice(&run.values);
            } else {
                run.iter().for_each(|(time_us, values)| all.push(time_us, values));
            }
        }
        all.sorted()
    }

    /// Some of the points, counted from 0.
    #[must_use]
    pub fn part(&self, range: Range<usize>) -> Self {
        let values = self.values[range.start * self.width..range.end * self.width].to_vec();
        Self { times_us: self.times_us[range].to_vec(), width: self.width, values }
    }

    /// The points at the times that `is_first` chooses, and the others.
    #[must_use]
    pub fn parted(&self, is_first: impl Fn(u64) -> bool) -> (Self, Self) {
        let (mut first, mut second) = (Self::of_width(self.width), Self::of_width(self.width));
        for (time_us, values) in self.iter() {
            let part = if is_first(time_us) { &mut first } else { &mut second };
            part.push(time_us, values);
        }
        (first, second)
    }

    /// The bytes of these points, which rise in time from `start_us` on, the start of their chunk.
    #[must_use]
    pub fn encode(&self, start_us: u64) -> Vec<u8> {
        let mut out = vec![FORMAT];
        let Some(first_us) = self.times_us.first() else { return out };
        put_varint(self.len() as u64, &mut out);
        out.push(self.width as u8);
        put_varint(first_us.saturating_sub(start_us), &mut out);
        out.extend(self.values.iter().take(self.width).flat_map(|value| value.to_be_bytes()));
        if self.len() > 1 {
            let mut bits = BitWriter::default();
            put_times(&self.times_us, &mut bits);
            for column in 0..self.width {
                let column: Vec<f64> = self.values.iter().skip(column).step_by(self.width).copied().collect();
                put_column(&column, &mut bits);
            }
            out.extend(bits.into_bytes());
        }
        out
    }

    /// Reads the bytes of a run in the chunk that begins at `start_us`.
    ///
    /// # Errors
    /// `MalformedRun` for bytes that no version up to this one has written.
    pub fn decode(run: &[u8], start_us: u64) -> Result<Self, MalformedRun> {
        let (head, rest) = Head::read(run, start_us).ok_or(MalformedRun)?;
        read(&head, rest).ok_or(MalformedRun)
    }
}

/// Gives the points of the runs of a chunk in order of time, each time once. The runs come oldest first. What
/// overlaps in time comes together, so that a long chunk is never in memory as a whole.
///
/// # Errors
/// `MalformedRun`.
pub fn in_order<'a>(
    runs: impl Iterator<Item = &'a [u8]>,
    start_us: u64,
    mut take: impl FnMut(&Points),
) -> Result<(), MalformedRun> {
    let first = |run: &'a [u8]| Head::read(run, start_us).map(|(head, _)| (head.first_us, run));
    let mut runs: Vec<(usize, (u64, &[u8]))> =
        runs.map(first).collect::<Option<Vec<_>>>().ok_or(MalformedRun)?.into_iter().enumerate().collect();
    runs.sort_by_key(|(_, (first_us, _))| *first_us);
    let (mut open, mut last_us): (Vec<(usize, Points)>, u64) = (Vec::new(), 0);
    for (age, (first_us, run)) in runs {
        if first_us > last_us {
            give(&mut open, &mut take);
        }
        let points = Points::decode(run, start_us)?;
        last_us = last_us.max(points.times_us.last().copied().unwrap_or_default());
        open.push((age, points));
    }
    give(&mut open, &mut take);
    Ok(())
}

fn give(open: &mut Vec<(usize, Points)>, take: &mut impl FnMut(&Points)) {
    if open.is_empty() {
        return;
    }
    open.sort_by_key(|(age, _)| *age);
    take(&Points::merged(open.drain(..).map(|(_, points)| points).collect()));
}

/// What stands before the bits of a run.
struct Head {
    count: usize,
    width: usize,
    first_us: u64,
}

impl Head {
    fn read(run: &[u8], start_us: u64) -> Option<(Self, &[u8])> {
        let (format, mut rest) = run.split_first()?;
        let count = usize::try_from(take_varint(&mut rest)?).ok()?;
        let (width, mut rest) = rest.split_first()?;
        let width = usize::from(*width);
        let first_us = start_us.checked_add(take_varint(&mut rest)?)?;
        // Each further point has at least a bit for its time and one for each value.
        let bits = rest.len().checked_sub(width * size_of::<f64>())?.checked_mul(8)?;
        let fits = count > 0 && (count - 1).checked_mul(width + 1)? <= bits;
        let is_known = *format == FORMAT && (1..=POINT_VALUES_MAX).contains(&width);
        (is_known && fits).then_some((Self { count, width, first_us }, rest))
    }
}

fn read(head: &Head, rest: &[u8]) -> Option<Points> {
    let Head { count, width, first_us } = *head;
    let (first, bits) = rest.split_at_checked(width * size_of::<f64>())?;
    let mut values = vec![0.0; count * width];
    for (value, bytes) in values.iter_mut().zip(first.as_chunks().0) {
        *value = f64::from_be_bytes(*bytes);
    }
    if count == 1 {
        return Some(Points { times_us: vec![first_us], width, values });
    }
    let mut bits = BitReader::new(bits);
    let times_us = take_times(first_us, count, &mut bits)?;
    for column in 0..width {
        take_column(values.chunks_exact_mut(width).map(|point| &mut point[column]), &mut bits)?;
    }
    Some(Points { times_us, width, values })
}

fn put_times(times_us: &[u64], out: &mut BitWriter) {
    let distances =
        || times_us.iter().zip(times_us.iter().skip(1)).map(|(one, next)| next.saturating_sub(*one));
    let suits = |unit: &usize| distances().all(|distance| distance.is_multiple_of(UNITS[*unit]));
    let unit = (0..UNITS.len()).rev().find(suits).unwrap_or_default();
    out.put(unit as u64, 2);
    let mut before = 0;
    for distance in distances() {
        let distance = (distance / UNITS[unit]) as i64;
        out.put_small(distance.wrapping_sub(before));
        before = distance;
    }
}

fn take_times(first_us: u64, count: usize, bits: &mut BitReader<'_>) -> Option<Vec<u64>> {
    let unit = *UNITS.get(bits.take(2)? as usize)?;
    let mut times_us = vec![first_us; count];
    let (mut time_us, mut distance) = (first_us, 0_i64);
    for place in times_us.iter_mut().skip(1) {
        distance = distance.wrapping_add(bits.take_small()?);
        let rise = u64::try_from(distance).ok().filter(|rise| *rise > 0)?;
        time_us = time_us.checked_add(rise.checked_mul(unit)?)?;
        *place = time_us;
    }
    Some(times_us)
}

/// How the values of a column are written.
#[derive(Clone, Copy)]
enum Order {
    Binary = 0,
    Changing = 1,
    Steady = 2,
}

fn put_column(values: &[f64], out: &mut BitWriter) {
    let Some((digits, whole)) = decimals(values) else {
        out.put(Order::Binary as u64, 2);
        return put_binary(values, out);
    };
    let bits = |order| changes(&whole, order).map(bits_of_small).sum::<u64>();
    let order = if bits(Order::Steady) < bits(Order::Changing) { Order::Steady } else { Order::Changing };
    out.put(order as u64, 2);
    out.put(digits as u64, 4);
    changes(&whole, order).for_each(|change| out.put_small(change));
}

fn take_column<'a>(mut values: impl Iterator<Item = &'a mut f64>, bits: &mut BitReader<'_>) -> Option<()> {
    let first = *values.next()?;
    let is_steady = match bits.take(2)? {
        0 => return take_binary(first, values, bits),
        1 => false,
        2 => true,
        _ => return None,
    };
    let digits = bits.take(4)? as usize;
    let power = *POWERS.get(digits)?;
    let (mut whole, mut rise) = (whole_of(first, digits)?, 0_i64);
    for value in values {
        let change = bits.take_small()?;
        rise = if is_steady { rise.wrapping_add(change) } else { change };
        whole = whole.wrapping_add(rise);
        *value = whole as f64 / power;
    }
    Some(())
}

/// The values as whole numbers, and how many digits after the point they have; none if not all are decimals
/// of few digits.
fn decimals(values: &[f64]) -> Option<(usize, Vec<i64>)> {
    let mut digits = 0;
    for value in values {
        while whole_of(*value, digits).is_none() {
            digits += 1;
            if digits == POWERS.len() {
                return None;
            }
        }
    }
    let whole = values.iter().map(|value| whole_of(*value, digits)).collect::<Option<_>>()?;
    Some((digits, whole))
}

/// A decimal as a whole number, if that gives exactly the same value back.
fn whole_of(value: f64, digits: usize) -> Option<i64> {
    let whole = (value * POWERS[digits]).round();
    if whole.is_nan() || whole.abs() >= WHOLE_MAX {
        return None;
    }
    let whole = whole as i64;
    ((whole as f64 / POWERS[digits]).to_bits() == value.to_bits()).then_some(whole)
}

fn changes(whole: &[i64], order: Order) -> impl Iterator<Item = i64> {
    let rises = whole.iter().zip(whole.iter().skip(1)).map(|(one, next)| next - one);
    let mut before = 0;
    rises.map(move |rise| {
        let change = rise - before;
        if matches!(order, Order::Steady) {
            before = rise;
        }
        change
    })
}

fn put_binary(values: &[f64], out: &mut BitWriter) {
    let bits = values.iter().map(|value| value.to_bits());
    // Zeros at both ends of the last change whose place was told.
    let mut told: Option<(u32, u32)> = None;
    for (before, value) in bits.clone().zip(bits.skip(1)) {
        let change = before ^ value;
        if change == 0 {
            out.put(0, 1);
            continue;
        }
        let (leading, trailing) = (change.leading_zeros().min(LEADING_MAX), change.trailing_zeros());
        match told.filter(|(before, behind)| leading >= *before && trailing >= *behind) {
            Some((before, behind)) => {
                out.put(0b10, 2);
                out.put(change >> behind, 64 - before - behind);
            }
            None => {
                told = Some((leading, trailing));
                let wide = 64 - leading - trailing;
                out.put(0b11, 2);
                out.put(u64::from(leading), 5);
                out.put(u64::from(wide - 1), 6);
                out.put(change >> trailing, wide);
            }
        }
    }
}

fn take_binary<'a>(
    first: f64,
    values: impl Iterator<Item = &'a mut f64>,
    bits: &mut BitReader<'_>,
) -> Option<()> {
    let (mut last, mut trailing, mut wide) = (first.to_bits(), 0, 64);
    for value in values {
        if bits.take(1)? == 1 {
            if bits.take(1)? == 1 {
                let leading = bits.take(5)? as u32;
                wide = bits.take(6)? as u32 + 1;
                trailing = 64_u32.checked_sub(leading + wide)?;
            }
            last ^= bits.take(wide)? << trailing;
        }
        *value = f64::from_bits(last);
    }
    Some(())
}

fn put_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(byte & 0x7F) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// What a run says, where numbers that are none are equal, too.
    fn bits(points: &Points) -> (Vec<u64>, usize, Vec<u64>) {
        let values = points.values.iter().map(|value| value.to_bits()).collect();
        (points.times_us.clone(), points.width, values)
    }

    fn regular(points: u64, value: impl Fn(u64) -> f64) -> Points {
        let mut all = Points::of_width(1);
        (0..points).for_each(|point| all.push(5_000_000 + point * 10_000_000, &[value(point)]));
        all
    }

    #[test]
    fn worked_bytes_of_the_documentation() {
        let run = Points::one(7_200_000_000, &[0.5]).encode(7_200_000_000);
        assert_eq!(run, [1, 1, 1, 0, 0x3F, 0xE0, 0, 0, 0, 0, 0, 0]);
        let mut three = Points::of_width(1);
        for (time_us, value) in [(1_000_000, 0.5), (11_000_000, 0.75), (21_000_000, 0.5)] {
            three.push(time_us, &[value]);
        }
        let run = three.encode(0);
        assert_eq!(run[..14], [1, 3, 1, 0xC0, 0x84, 0x3D, 0x3F, 0xE0, 0, 0, 0, 0, 0, 0]);
        // Seconds, 10 more, 0 more; changing decimals of 2 digits, 25 more, 25 less.
        let bits = "10 110 00010100 0 01 0010 110 00110010 110 00110001".replace(' ', "");
        let bits = format!("{bits:0<48}");
        let packed = (0..bits.len()).step_by(8).map(|at| u8::from_str_radix(&bits[at..at + 8], 2).unwrap());
        assert_eq!(run[14..], packed.collect::<Vec<u8>>());
    }

    #[test]
    fn a_regular_point_takes_less_than_two_bytes() {
        let walk = |point: u64| (5_000 + (point * 7_919) % 61) as f64 / 100.0;
        let counter = |point: u64| (1_000_000 + point * 1_200 + point % 7) as f64;
        for (points, bytes_max) in [(regular(720, walk), 1_440), (regular(720, counter), 1_440)] {
            let run = points.encode(0);
            assert!(run.len() <= bytes_max, "{} bytes", run.len());
            assert_eq!(Points::decode(&run, 0), Ok(points));
        }
        assert!(regular(720, |_| 1.5).encode(0).len() < 210);
    }

    #[test]
    fn points_are_parted_by_their_times() {
        let mut points = Points::of_width(2);
        (1..=4_u32).for_each(|at| points.push(u64::from(at), &[f64::from(at), 0.5]));
        let (even, odd) = points.parted(|time_us| time_us.is_multiple_of(2));
        assert_eq!((even.times_us, odd.times_us), (vec![2, 4], vec![1, 3]));
        assert_eq!((even.width, even.values), (2, vec![2.0, 0.5, 4.0, 0.5]));
    }

    #[test]
    fn the_youngest_run_wins_whatever_the_order_in_time() {
        let run = |times: &[u64], value: f64| {
            let mut run = Points::of_width(1);
            times.iter().for_each(|time_us| run.push(*time_us, &[value]));
            run
        };
        let runs = [run(&[10, 20, 30], 1.0), run(&[20], 2.0), run(&[5, 30], 3.0), run(&[40], 4.0)];
        let expected: [(u64, f64); 5] = [(5, 3.0), (10, 1.0), (20, 2.0), (30, 3.0), (40, 4.0)];
        let merged = Points::merged(runs.to_vec());
        assert_eq!(merged.iter().map(|(time, values)| (time, values[0])).collect::<Vec<_>>(), expected);
        let bytes: Vec<Vec<u8>> = runs.iter().map(|run| run.encode(0)).collect();
        let (mut seen, mut parts) = (Vec::new(), 0);
        let take = |points: &Points| {
            seen.extend(points.iter().map(|(time, values)| (time, values[0])));
            parts += 1;
        };
        in_order(bytes.iter().map(|run| &run[..]), 0, take).unwrap();
        assert_eq!((&seen[..], parts), (&expected[..], 2));
    }

    #[test]
    fn points_with_fewer_values_have_no_number_there() {
        let merged = Points::merged(vec![Points::one(1, &[1.0]), Points::one(2, &[1.0, 2.0])]);
        assert_eq!((merged.width, merged.len()), (2, 2));
        assert!(merged.values[1].is_nan());
    }

    fn value() -> impl Strategy<Value = f64> {
        prop_oneof![
            any::<f64>(),
            any::<i32>().prop_map(f64::from),
            any::<i16>().prop_map(|value| f64::from(value) / 100.0),
            Just(-0.0),
            Just(f64::NAN),
            Just(f64::INFINITY),
        ]
    }

    fn points() -> impl Strategy<Value = Points> {
        let unit = prop_oneof![Just(1_u64), Just(1_000), Just(1_000_000)];
        (1_usize..4, 0_u64..1_000_000, unit).prop_flat_map(|(width, first_us, unit)| {
            let point = (1_u64..50, proptest::collection::vec(value(), width));
            proptest::collection::vec(point, 1..40).prop_map(move |given| {
                let (mut points, mut time_us) = (Points::of_width(width), first_us);
                for (distance, values) in given {
                    points.push(time_us, &values);
                    time_us += distance * unit;
                }
                points
            })
        })
    }

    proptest! {
        #[test]
        fn points_come_back(points in points(), start_us in 0_u64..1_000) {
            let start_us = start_us.min(points.times_us[0]);
            let run = points.encode(start_us);
            prop_assert_eq!(bits(&Points::decode(&run, start_us).unwrap()), bits(&points));
        }

        #[test]
        fn garbage_is_an_error_and_no_panic(
            mut run in proptest::collection::vec(any::<u8>(), 0..60),
            points in points(),
            (at, change) in any::<(usize, u8)>(),
        ) {
            let _ = Points::decode(&run, 7);
            if let Some(format) = run.first_mut() {
                *format = FORMAT;
            }
            let _ = Points::decode(&run, u64::MAX);
            let mut damaged = points.encode(0);
            let at = at % damaged.len();
            damaged[at] ^= change;
            if let Ok(read) = Points::decode(&damaged, 0) {
                prop_assert!(read.times_us.is_sorted_by(|one, next| one < next));
            }
        }
    }
}
