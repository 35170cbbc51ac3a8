//! Points on their way into a series table: from what a client sent to appends of runs.
//!
//! All points of one operation are of one series and lie in one slot. They are cut into one run for each
//! chunk. The sequencer names the runs, so a point that is written again needs no reading: the youngest run
//! wins.

use super::node::Node;
use super::refusal::wrong_shape;
use crate::tablet::routes::TableInfo;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::{BATCH_OPS_MAX, POINT_VALUES_MAX, RUN_POINTS_MAX};
use ebla_kernel::op::{self, Action, Op};
use ebla_kernel::shape::run::Points;
use ebla_kernel::shape::series::{BadPoint, Blocks, check_name, route};
use ebla_kernel::shape::spread::{Part, Spreads, can_lie, suffices};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;

impl Node {
    /// The appends that write points, checked against every limit.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `POINT_TIME` or `SERIES_SPREAD` with the number of the operation; `WRONG_SHAPE`.
    pub(super) fn point_ops(&self, wire: Vec<v1::WriteOp>, table: &TableInfo) -> Result<Vec<Op>, ApiError> {
        let blocks = Blocks::of(table.shape).ok_or_else(|| wrong_shape(table))?;
        let now = self.clock.now();
        let mut ops = Vec::with_capacity(wire.len());
        for (place, wire) in wire.into_iter().enumerate() {
            let Some(v1::write_op::Op::Points(points)) = wire.op else { return Err(wrong_shape(table)) };
            if wire.condition.is_some() {
                return Err(op::BadRequest::ConditionOnAppend.into());
            }
            let known_at = Hlc(points.spreads_ts);
            let runs = runs(points, blocks, now).map_err(|error| error.with("op", place))?;
            // The points get timestamps above that as of which their place was chosen.
            self.observe(known_at)?;
            ops.extend(runs);
            // Each run has a copy of the name, so the batch is refused before it grows further.
            if ops.len() > BATCH_OPS_MAX {
                break;
            }
        }
        op::check_batch(&ops)?;
        Ok(ops)
    }
}

fn runs(wire: v1::PointsOp, blocks: Blocks, now: Hlc) -> Result<Vec<Op>, ApiError> {
    let v1::PointsOp { points, slot, spreads_ts } = wire;
    let (series, points) = read(points.unwrap_or_default())?;
    let slot = match slot.map(u8::try_from) {
        None => None,
        Some(Ok(slot)) => Some(slot),
        Some(Err(_)) => {
            return Err(bad("a slot is a number from 0 to 255: leave it out for that of the series"));
        }
    };
    let (Some(first_us), Some(last_us)) = (points.times_us.first(), points.times_us.last()) else {
        return Err(bad("a run has no points: leave it out"));
    };
    blocks.check((*first_us, *last_us), now).map_err(refused)?;
    if !suffices(Hlc(spreads_ts), *last_us) {
        let hint = "spreads_ts is too old to tell where points of this time lie; nothing was written: ask \
                    SeriesService.GetSpreads, and write again";
        return Err(ApiError::new(Reason::SeriesSpread, hint));
    }
    if slot.is_some_and(|slot| !can_lie(&series, &points, slot)) {
        let hint = "the points do not belong to this slot: split them as SeriesService.GetSpreads says, or \
                    leave the slot out if the series is not spread";
        return Err(bad(hint));
    }
    let run = |part: Part| {
        // All runs of a block end at the same time, or a moment later: readers leave the block out by then.
        let ttl_ms = blocks.expiry_ms(part.chunk.block).map(|end_ms| end_ms.saturating_sub(now.ms()).max(1));
        let route = route(slot.unwrap_or(part.slot), &series, part.chunk);
        let value = part.points.encode(blocks.start_of(part.chunk)).into();
        Op { condition: None, action: Action::Append { route, value, ttl_ms } }
    };
    // The sender has cut them by slot, so here the chunks are left.
    Ok(Spreads::default().cut(&series, &points, blocks).into_iter().map(run).collect())
}

/// Points in order of time, with the name of their series.
fn read(wire: v1::SeriesPoints) -> Result<(bytes::Bytes, Points), ApiError> {
    let v1::SeriesPoints { series, times_us, values } = wire;
    check_name(&series).map_err(refused)?;
    if times_us.len() > RUN_POINTS_MAX {
        let points = times_us.len();
        return Err(bad(format!(
            "a run of {points} points is above the limit of {RUN_POINTS_MAX}: split it"
        )));
    }
    let width = values.len() / times_us.len().max(1);
    let is_whole = width * times_us.len() == values.len();
    let is_allowed = times_us.is_empty() || (1..=POINT_VALUES_MAX).contains(&width);
    if !(is_whole && is_allowed) {
        let (points, values) = (times_us.len(), values.len());
        let hint = format!(
            "points: {points}, values: {values}: give each point the same number of values, 1 to \
             {POINT_VALUES_MAX}"
        );
        return Err(bad(hint));
    }
    Ok((series, Points { times_us, width, values }.sorted()))
}

fn bad(hint: impl Into<String>) -> ApiError {
    ApiError::new(Reason::BadRequest, hint)
}

pub(super) fn refused(point: BadPoint) -> ApiError {
    let reason = match point {
        BadPoint::Name(_) => Reason::BadRequest,
        BadPoint::Ahead(_) | BadPoint::Expired => Reason::PointTime,
    };
    ApiError::new(reason, format!("{point}; nothing was written"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::limits::POINT_AHEAD_MS;
    use ebla_kernel::shape::log::{Offset, appended_key};
    use ebla_kernel::shape::series::{RunKey, home_slot};
    use ebla_kernel::shape::{KeepChange, Shape};

    const NOW_MS: u64 = 1_796_119_200_000;
    const KEEP: KeepChange = KeepChange { keep_ms: Some(90 * 24 * 3_600_000), keep_bytes: None };

    fn op(series: &'static str, times_ms: &[u64], values: &[f64]) -> v1::PointsOp {
        let times_us = times_ms.iter().map(|ms| ms * 1_000).collect();
        let points = v1::SeriesPoints { series: series.into(), times_us, values: values.to_vec() };
        v1::PointsOp { points: Some(points), slot: None, spreads_ts: Hlc::new(NOW_MS, 0).0 }
    }

    fn blocks() -> Blocks {
        Blocks::of(Shape::SERIES.keeping(KEEP).unwrap()).unwrap()
    }

    fn written(op: v1::PointsOp) -> Result<Vec<Op>, Reason> {
        runs(op, blocks(), Hlc::new(NOW_MS, 0)).map_err(|error| error.reason)
    }

    #[test]
    fn points_become_one_run_for_each_chunk_in_order() {
        let two_hours = 7_200_000;
        let times = [NOW_MS, NOW_MS - two_hours, NOW_MS + 1];
        let ops = written(op("cpu/host-1", &times, &[1.0, 2.0, 3.0])).unwrap();
        let run = |op: &Op| match &op.action {
            Action::Append { route, value, ttl_ms } => (RunKey::of(route).unwrap(), value.clone(), *ttl_ms),
            other => panic!("{other:?}"),
        };
        let runs: Vec<_> = ops.iter().map(run).collect();
        let [(old, ..), (new, value, ttl_ms)] = &runs[..] else { panic!("{runs:?}") };
        assert_eq!((old.chunk.number, new.chunk.number), (64, 65));
        assert_eq!((old.slot, &new.series[..]), (home_slot(b"cpu/host-1"), &b"cpu/host-1"[..]));
        let mut expected = Points::one(NOW_MS * 1_000, &[1.0]);
        expected.push((NOW_MS + 1) * 1_000, &[3.0]);
        assert_eq!(Points::decode(value, NOW_MS * 1_000), Ok(expected));
        assert!(ttl_ms.is_some_and(|ttl_ms| ttl_ms > 90 * 24 * 3_600_000));
    }

    #[test]
    fn worked_bytes_of_the_documentation() {
        use crate::documented::check;
        let route = route(home_slot(b"cpu/host-1"), b"cpu/host-1", blocks().chunk_of(NOW_MS * 1_000));
        check("run-key", &appended_key(&route, Offset { ts: Hlc::new(NOW_MS, 0), place: 0 }));
        let mut points = Points::one(1_000_000, &[0.5]);
        points.push(11_000_000, &[0.75]);
        points.push(21_000_000, &[0.5]);
        check("run-value", &points.encode(0));
    }

    #[test]
    fn points_out_of_their_time_and_of_no_shape_are_refused() {
        let day = 24 * 3_600_000;
        let reason = |op| written(op).unwrap_err();
        assert_eq!(reason(op("cpu", &[NOW_MS + POINT_AHEAD_MS + 1], &[1.0])), Reason::PointTime);
        assert_eq!(reason(op("cpu", &[NOW_MS - 100 * day], &[1.0])), Reason::PointTime);
        for (series, times, values) in [
            ("", &[NOW_MS][..], &[1.0][..]),
            ("a\0", &[NOW_MS], &[1.0]),
            ("cpu", &[], &[]),
            ("cpu", &[NOW_MS], &[]),
            ("cpu", &[NOW_MS, NOW_MS + 1], &[1.0; 3]),
            ("cpu", &[NOW_MS], &[1.0; POINT_VALUES_MAX + 1]),
        ] {
            assert_eq!(reason(op(series, times, values)), Reason::BadRequest, "{series:?} {times:?}");
        }
        let old = v1::PointsOp { spreads_ts: Hlc::new(NOW_MS - day, 0).0, ..op("cpu", &[NOW_MS], &[1.0]) };
        assert_eq!(reason(old), Reason::SeriesSpread);
        for slot in [u32::from(home_slot(b"cpu").wrapping_add(1)), 256] {
            let elsewhere = v1::PointsOp { slot: Some(slot), ..op("cpu", &[NOW_MS], &[1.0]) };
            assert_eq!(reason(elsewhere), Reason::BadRequest);
        }
    }
}
