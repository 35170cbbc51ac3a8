//! Rows as clients get them. Their values must be decrypted already.

use crate::storage::store::scan::Row;
use crate::tablet::routes::TableInfo;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::journal::operation::Row as CrdtRow;
use ebla_kernel::op::{Body, Cause, Version};
use ebla_kernel::watch::Event;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;

/// The values of a row in a `crdt` table, from its stored version.
///
/// # Errors
/// `CORRUPT` for a version that says something else.
pub fn crdt_row(version: Option<&Version>) -> Result<CrdtRow, ApiError> {
    CrdtRow::of(version).map_err(|bad| ApiError::new(Reason::Corrupt, format!("a row is damaged: {bad}")))
}

/// A stored version as clients see it at `at`. In a `crdt` table it may have several values, of which they see one.
pub fn shown(table: &TableInfo, version: Option<Version>, at: Hlc) -> Result<Option<Version>, ApiError> {
    if table.shape.is_crdt() { Ok(crdt_row(version.as_ref())?.shown(at)) } else { Ok(version) }
}

/// The same of an event of a watch.
pub fn shown_event(table: &TableInfo, event: Event, at: Hlc) -> Result<Event, ApiError> {
    let Event::Set { key, body, expires_ms } = event else { return Ok(event) };
    Ok(match shown(table, Some(Version { ts: at, body, expires_ms }), at)? {
        Some(Version { body, expires_ms, .. }) => Event::Set { key, body, expires_ms },
        None => Event::Gone { key, cause: Cause::Expired },
    })
}

/// The same of a row of a scan.
pub fn shown_row(table: &TableInfo, row: Row, at: Hlc) -> Result<Row, ApiError> {
    if !table.shape.is_crdt() {
        return Ok(row);
    }
    let Some(body) = row.body else { return Ok(row) };
    let version = shown(table, Some(Version { ts: row.ts, body, expires_ms: row.expires_ms }), at)?;
    let gone = || Version { ts: row.ts, body: Body::Tombstone(Cause::Expired), expires_ms: None };
    let Version { ts, body, expires_ms } = version.unwrap_or_else(gone);
    Ok(Row { key: row.key, ts, body: Some(body), expires_ms })
}

/// The value of a row. A counter has eight bytes.
#[inline]
pub fn body_to_wire(body: Body) -> Bytes {
    match body {
        Body::Tombstone(_) | Body::Sealed(_) => Bytes::new(),
        Body::Value(value) => value,
        Body::Counter(count) => Bytes::copy_from_slice(&count.to_be_bytes()),
    }
}

/// The answer to a get that has found this live row, or none.
#[inline(always)]
pub fn found_to_wire(row: Option<Version>) -> v1::GetResponse {
    let Some(Version { ts, body, expires_ms }) = row else { return v1::GetResponse::default() };
    let (counter, expires_ms) = (matches!(body, Body::Counter(_)), expires_ms.unwrap_or(0));
    v1::GetResponse {
        found: true,
        value: body_to_wire(body),
        ts: ts.0,
        counter,
        expires_ms,
        ..Default::default()
    }
}

/// A row of a scan.
pub fn row_to_wire(Row { key, ts, body, expires_ms }: Row) -> v1::Row {
    let (counter, expires_ms) =
        (matches!(body, Some(Body::Counter(_))), expires_ms.filter(|_| body.is_some()));
    let value = body.map(body_to_wire).unwrap_or_default();
    v1::Row { key, value, ts: ts.0, counter, expires_ms: expires_ms.unwrap_or(0), value_bytes: 0 }
}

/// The same of a live version.
pub fn version_to_wire(key: Bytes, Version { ts, body, expires_ms }: Version) -> v1::Row {
    row_to_wire(Row { key, ts, body: Some(body), expires_ms })
}
