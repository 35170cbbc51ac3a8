//! The shape of a table on the wire: what its rows mean.

use crate::error::{ApiError, Reason};
use crate::v1;
use ebla_kernel::limits::{LOG_LANES_DEFAULT, REJOIN_MS_DEFAULT, SERIES_BLOCK_MS_DEFAULT};
use ebla_kernel::shape::{BadShape, KeepChange, Shape};

/// The shapes that this release serves. A table of another one cannot be created.
const SERVED: [v1::TableShape; 5] = [
    v1::TableShape::Rows,
    v1::TableShape::Log,
    v1::TableShape::Series,
    v1::TableShape::Crdt,
    v1::TableShape::Dialect,
];

/// The shape that a new table is to have.
///
/// # Errors
/// `BAD_REQUEST` for a shape that this release does not serve, and for settings of another shape.
pub fn new_shape(wire: &v1::TableSpec) -> Result<Shape, ApiError> {
    let word = word(wire.shape);
    if word.is_none_or(|word| !SERVED.contains(&word)) {
        let name = word.map_or("of this number", name);
        let hint = format!("this release has no tables with the shape {name}: create one of rows");
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    let shape = shape(wire);
    let lanes_fit = wire.lanes == 0 || matches!(shape, Shape::Log { .. });
    let keep = KeepChange { keep_ms: wire.keep_ms, keep_bytes: wire.keep_lane_bytes };
    if !lanes_fit || shape.keeping(keep).is_err() {
        return Err(ApiError::new(Reason::BadRequest, BadShape::NothingToKeep.to_string()));
    }
    shape.check().map_err(|bad| ApiError::new(Reason::BadRequest, bad.to_string()))?;
    if (wire.rejoin_ms > 0 || wire.zones_apart) && !shape.is_crdt() {
        let hint = "--rejoin-within and --spread are for tables with the shape crdt: leave them out";
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    if shape.is_crdt() && wire.encrypted {
        let hint = "values of tables with the shape crdt are not encrypted: leave --encrypt out, or use a \
                    table with the shape rows";
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    Ok(shape)
}

/// The shape of a table that exists. One of a newer release counts as rows.
#[must_use]
pub fn shape(wire: &v1::TableSpec) -> Shape {
    let or = |number: u64, default: u64| if number == 0 { default } else { number };
    let keep_ms = wire.keep_ms.filter(|keep_ms| *keep_ms > 0);
    match word(wire.shape).unwrap_or_default() {
        v1::TableShape::Unspecified | v1::TableShape::Rows => Shape::Rows,
        v1::TableShape::Dialect => Shape::Dialect,
        v1::TableShape::Log => Shape::Log {
            lanes: if wire.lanes == 0 {
                LOG_LANES_DEFAULT
            } else {
                wire.lanes.try_into().unwrap_or(u16::MAX)
            },
            keep_ms,
            keep_bytes: wire.keep_lane_bytes.filter(|keep_bytes| *keep_bytes > 0),
            once_ms: wire.kept_once_ms,
        },
        v1::TableShape::Series => {
            Shape::Series { block_ms: or(wire.block_ms, SERIES_BLOCK_MS_DEFAULT), keep_ms }
        }
        v1::TableShape::Crdt => {
            Shape::Crdt { rejoin_ms: or(wire.rejoin_ms, REJOIN_MS_DEFAULT), apart: wire.zones_apart }
        }
    }
}

/// The promises of a table with its shape, for the wire.
#[must_use]
pub fn with_shape(spec: v1::TableSpec, shape: Shape) -> v1::TableSpec {
    match shape {
        Shape::Rows => v1::TableSpec { shape: v1::TableShape::Rows as i32, ..spec },
        Shape::Dialect => v1::TableSpec { shape: v1::TableShape::Dialect as i32, ..spec },
        Shape::Log { lanes, keep_ms, keep_bytes, once_ms } => v1::TableSpec {
            shape: v1::TableShape::Log as i32,
            lanes: u32::from(lanes),
            keep_ms,
            keep_lane_bytes: keep_bytes,
            kept_once_ms: once_ms,
            ..spec
        },
        Shape::Series { block_ms, keep_ms } => {
            v1::TableSpec { shape: v1::TableShape::Series as i32, block_ms, keep_ms, ..spec }
        }
        Shape::Crdt { rejoin_ms, apart } => {
            v1::TableSpec { shape: v1::TableShape::Crdt as i32, rejoin_ms, zones_apart: apart, ..spec }
        }
    }
}

/// What is to be changed of how long a table keeps what it holds.
#[must_use]
pub fn keep_change(wire: &v1::ChangeTableRequest) -> KeepChange {
    KeepChange { keep_ms: wire.keep_ms, keep_bytes: wire.keep_lane_bytes }
}

fn word(wire: i32) -> Option<v1::TableShape> {
    v1::TableShape::try_from(wire).ok().map(|word| match word {
        v1::TableShape::Unspecified => v1::TableShape::Rows,
        v1::TableShape::Rows
        | v1::TableShape::Log
        | v1::TableShape::Series
        | v1::TableShape::Crdt
        | v1::TableShape::Dialect => word,
    })
}

fn name(word: v1::TableShape) -> &'static str {
    let spec = v1::TableSpec { shape: word as i32, ..v1::TableSpec::default() };
    shape(&spec).name()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shapes_come_back_as_they_were() {
        let kept = KeepChange { keep_ms: Some(5), keep_bytes: None };
        let series = Shape::SERIES.keeping(kept).unwrap();
        let log = Shape::Log { lanes: 3, keep_ms: Some(5), keep_bytes: Some(7), once_ms: Some(2) };
        let crdt = Shape::Crdt { rejoin_ms: 3, apart: true };
        for known in [Shape::Rows, Shape::LOG, log, Shape::SERIES, series, Shape::CRDT, crdt] {
            assert_eq!(shape(&with_shape(v1::TableSpec::default(), known)), known);
        }
        assert_eq!(shape(&v1::TableSpec::default()), Shape::Rows);
    }

    #[test]
    fn a_table_gets_a_shape_that_is_served_and_only_its_settings() {
        assert_eq!(new_shape(&v1::TableSpec::default()), Ok(Shape::Rows));
        let lanes = v1::TableSpec { lanes: 3, ..v1::TableSpec::default() };
        let log = v1::TableSpec { shape: v1::TableShape::Log as i32, ..lanes };
        assert_eq!(
            new_shape(&log),
            Ok(Shape::Log { lanes: 3, keep_ms: None, keep_bytes: None, once_ms: None })
        );
        let limited = v1::TableSpec { keep_lane_bytes: Some(7), ..log };
        assert_eq!(
            new_shape(&limited),
            Ok(Shape::Log { lanes: 3, keep_ms: None, keep_bytes: Some(7), once_ms: None })
        );
        let unknown = v1::TableSpec { shape: 77, ..log };
        let series = v1::TableSpec { shape: v1::TableShape::Series as i32, lanes: 0, ..limited };
        let (word, apart) = (v1::TableShape::Crdt as i32, true);
        let crdt = v1::TableSpec { shape: word, rejoin_ms: 7, zones_apart: apart, ..Default::default() };
        assert_eq!(new_shape(&crdt), Ok(Shape::Crdt { rejoin_ms: 7, apart }));
        let sealed = v1::TableSpec { encrypted: true, ..crdt };
        let ordered = v1::TableSpec { shape: v1::TableShape::Rows as i32, ..crdt };
        for wrong in [lanes, unknown, series, sealed, ordered] {
            assert_eq!(new_shape(&wrong).unwrap_err().reason, Reason::BadRequest);
        }
    }
}
