//! Reads several keys and ranges of one tablet in one call. It is tried once: gets and scans can do the same.

use super::position::position_of;
use crate::client::{Client, Internal};
use crate::connections::{Call, Deadline, expect_scan};
use crate::error::Error;
use crate::retries::{ServedBy, TableKey, Tries, Unanswered};
use ebla_kernel::range::KeyRange;
use ebla_proto::v1;
use prost::Message as _;

impl Internal<&Client> {
    /// The runs of spans that begin in one tablet, as far as the client knows.
    #[must_use]
    pub fn spans_by_tablet<'a>(self, table: &str, spans: &'a [KeyRange]) -> Vec<&'a [KeyRange]> {
        let tablet = |span: &KeyRange| self.routes().tablet_id(table, span.start());
        spans.chunk_by(|a, b| tablet(a) == tablet(b)).collect()
    }

    /// None if the first span needs a get or a scan. The `position` of the answer is for `ReadPositions::add`.
    ///
    /// # Errors
    /// `TIMED_OUT`, and what a server says that no other try can change.
    pub async fn read_spans(self, request: &v1::SpansRequest) -> Result<Option<v1::ScanResponse>, Error> {
        let Some(first) = request.spans.first() else { return Ok(None) };
        let (table, deadline) = (&request.table, Deadline::after(self.timeout));
        let route = self.route(table, &first.key).await?;
        let Ok(sent) = self.target_of(table, &route, &mut Tries::new(deadline, ServedBy::Leader)).await
        else {
            return Ok(None);
        };
        let call = Call::Spans(request.encode_to_vec());
        match self.on_pipe(TableKey { table, key: &first.key }, &sent, deadline, call).await.map(expect_scan)
        {
            Ok(Ok(page)) => {
                Ok((page.count > 0).then(|| v1::ScanResponse { position: position_of(&page), ..page }))
            }
            Ok(Err(error)) if !error.is_worth_a_retry() => Err(error),
            Ok(Err(_)) | Err(Unanswered::Moved(_)) => Ok(None),
            Err(Unanswered::TimedOut) => Err(Error::timed_out("the read", self.timeout, None)),
        }
    }
}
