//! Long values in parts, for clients that take no long messages.
//!
//! The first part comes with the timestamp of its version. The client asks for each further part of
//! exactly that version, so it needs no pin, and any copy that has the version can answer. A version
//! that is no longer kept is an error, never a part of another one.

use super::file_reads::from_file;
use crate::heat::Counts;
use crate::request::node::Node;
use crate::request::refusal::store_error;
use crate::store::Unread;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{self, Body};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::ReaderLimit;
use ebla_proto::v1;
use std::sync::Arc;

impl Node {
    /// Reads a row, or as much of it as its reader takes.
    ///
    /// # Errors
    /// As the API says of `Get`.
    pub async fn get_fitting(
        self: &Arc<Self>,
        request: &v1::GetRequest,
    ) -> Result<v1::GetResponse, ApiError> {
        let reader = ReaderLimit::new(request.message_bytes_max)?;
        if is_part(request) {
            let (node, request) = (Arc::clone(self), request.clone());
            return from_file(move || node.get_part(&request, reader)).await?;
        }
        Ok(reader.first(self.get(request).await?))
    }

    /// The same of the newest version of a row, without waiting for anything.
    ///
    /// # Errors
    /// `InFile` if only a file may have it, and what the API says of `Get`.
    pub fn get_fitting_at_once(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, Unread<ApiError>> {
        let reader = ReaderLimit::new(request.message_bytes_max)?;
        if is_part(request) {
            // Long values seldom stay in memory.
            return Err(Unread::InFile);
        }
        Ok(reader.first(self.get_newest_at_once(request)?))
    }

    /// The same of a bounded or session read. None if it needs [`Self::get_fitting`].
    #[must_use]
    pub fn get_fitting_from_replica(&self, request: &v1::GetRequest) -> Option<v1::GetResponse> {
        let reader = ReaderLimit::new(request.message_bytes_max).ok().filter(|_| !is_part(request))?;
        Some(reader.first(self.get_from_replica_at_once(request)?))
    }

    /// Continues a get for which [`Self::get_fitting_at_once`] said `InFile`, without a second look into memory.
    ///
    /// # Errors
    /// As the API says of `Get`.
    pub async fn get_fitting_from_file(
        self: &Arc<Self>,
        request: &v1::GetRequest,
    ) -> Result<v1::GetResponse, ApiError> {
        if !is_part(request) {
            let reader = ReaderLimit::new(request.message_bytes_max)?;
            let (node, asked) = (Arc::clone(self), request.clone());
            match from_file(move || node.get_newest(&asked)).await? {
                Err(error) if self.should_wait(request, &error) => {}
                read => return Ok(reader.first(read?)),
            }
        }
        self.get_fitting(request).await
    }

    /// Reads a value from `part_from` on.
    fn get_part(&self, request: &v1::GetRequest, reader: ReaderLimit) -> Result<v1::GetResponse, ApiError> {
        self.meters.get();
        op::check_key(&request.key)?;
        let table = self.table_of_row(&request.table, &request.key)?;
        let directory = self.directory.load();
        let tablet = directory.table(table.id).and_then(|tablets| tablets.find(&request.key));
        let tablet = tablet.ok_or_else(|| self.elsewhere(&table, &request.key))?;
        let ts = Hlc(request.part_ts);
        let body = if table.shape.is_crdt() {
            self.value_alone(tablet, &request.key, ts)?
        } else {
            let version = self.reader.at(tablet, &request.key, ts).map_err(store_error)?;
            version.filter(|version| version.ts == ts).map(|version| version.body)
        };
        let value = match body.map(|body| self.keys.open(tablet.table, &request.key, body)).transpose()? {
            Some(Body::Value(value)) => value,
            // Its leader may have it.
            _ if tablet.serving().is_none() => return Err(self.elsewhere(&table, &request.key)),
            _ => return Err(gone(ts)),
        };
        let from = usize::try_from(request.part_from).ok().filter(|from| *from < value.len());
        let from = from.ok_or_else(|| beyond(request.part_from, value.len()))?;
        let whole = v1::GetResponse { found: true, value, ts: ts.0, ..v1::GetResponse::default() };
        let part = reader.part(whole, from);
        self.heat.note(tablet, &request.key, Counts::read(part.value.len()));
        Ok(part)
    }
}

fn is_part(request: &v1::GetRequest) -> bool {
    request.part_ts != 0 || request.part_from != 0
}

fn gone(ts: Hlc) -> ApiError {
    let hint = format!(
        "the row has no version with part_ts {}, or it is no longer kept: read the row from its beginning, \
         without part_ts and part_from",
        ts.0
    );
    ApiError::new(Reason::TimestampOutOfRange, hint)
}

fn beyond(from: u64, bytes: usize) -> ApiError {
    let hint =
        format!("part_from {from} is not within the value, which has {bytes} bytes: it has no more parts");
    ApiError::new(Reason::BadRequest, hint)
}
