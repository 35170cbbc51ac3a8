//! Makes values, cells and rows of the responses of servers.

use crate::error::Error;
pub use crate::row::{Cell, Row, Value};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_proto::error::Reason;
use ebla_proto::v1;

impl Value {
    pub(crate) fn from_wire(bytes: Bytes, counter: bool, keys_only: bool) -> Result<Self, Error> {
        if !counter || keys_only {
            return Ok(Self::Bytes(bytes));
        }
        let eight = <[u8; 8]>::try_from(&bytes[..]).map_err(|_| {
            let hint = format!("the server sent a counter of {} bytes: report this as a bug", bytes.len());
            Error::new(Reason::Internal, hint)
        })?;
        Ok(Self::Counter(i64::from_be_bytes(eight)))
    }
}

impl Cell {
    /// The cell of an answer; none when there is no row.
    pub(crate) fn from_wire(response: v1::GetResponse) -> Result<Option<Self>, Error> {
        if !response.found {
            return Ok(None);
        }
        let value = Value::from_wire(response.value, response.counter, false)?;
        let expires_ms = (response.expires_ms > 0).then_some(response.expires_ms);
        Ok(Some(Self { value, ts: Hlc(response.ts), expires_ms }))
    }
}

impl Row {
    pub(crate) fn from_wire(row: v1::Row, keys_only: bool) -> Result<Self, Error> {
        let value = Value::from_wire(row.value, row.counter, keys_only)?;
        let expires_ms = (row.expires_ms > 0).then_some(row.expires_ms);
        Ok(Self { key: row.key, value, ts: Hlc(row.ts), expires_ms })
    }
}
