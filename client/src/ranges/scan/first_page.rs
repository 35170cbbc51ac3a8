//! The first page of a scan, by one call in a frame.
//!
//! Most scans end with their first page. Streams with their tasks and channels would cost more than its
//! rows, so they bring only what is left (`readers.rs`).
//!
//! | The page | What the caller gets |
//! |---|---|
//! | ends the scan | the page, and nothing follows |
//! | does not, and its time is that of the scan | the page, then streams continue behind its last row |
//! | does not, and other servers lead what follows | streams read everything, at a time that all of them have reached |
//! | does not, in a `crdt` table without a timestamp | streams read everything, because only a stream keeps a snapshot |
//!
//! A call that fails is not repeated here: streams read everything, and they try again.

use super::job::{Page, Pages, Rest, ScanJob, Wanted, beyond};
use crate::calls::{ReadPosition, Row, position_of};
use crate::connections::{Call, Deadline, expect_scan};
use crate::error::Error;
use crate::limits::SHORT_SCAN_ROWS;
use crate::retries::{TableKey, Target, Unanswered};
use crate::routes::RangeCut;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_proto::v1;
use std::pin::pin;

/// The first page of a scan, and what brings the others.
pub(crate) struct First {
    pub(crate) page: Page,
    pub(crate) more: Option<Pages>,
}

impl ScanJob {
    /// Reads the first page of `range`, if the scan may end with it, and lets streams read what is left.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, and what a server says that no other try can change.
    pub(crate) async fn first_page(self, range: KeyRange) -> Result<First, Error> {
        let mut deadline = Deadline::after(self.client.timeout);
        let route = self.route(&range, deadline).await?;
        let RangeCut { inside: clip, beyond: after } = route.cut(&range, self.scan.reverse);
        let is_short = after.is_none() || self.scan.limit.is_some_and(|limit| limit <= SHORT_SCAN_ROWS);
        let mut tries = self.tries(deadline);
        let found =
            if is_short { self.client.target_of(&self.table, &route, &mut tries).await.ok() } else { None };
        let Some(sent) = found else {
            return Ok(self.by_streams(range, None));
        };
        match self.ask_for_page(&sent, &clip, &mut deadline).await? {
            Some(answer) => self.take_first(answer, range, after),
            None => Ok(self.by_streams(range, Some(deadline))),
        }
    }

    /// Asks a server for the first page of `clip`; none when only a stream can bring it.
    async fn ask_for_page(
        &self,
        sent: &Target,
        clip: &KeyRange,
        deadline: &mut Deadline,
    ) -> Result<Option<v1::ScanResponse>, Error> {
        let request = self.request(clip, self.scan.limit, self.scan.at);
        let client = &self.client;
        let call = pin!(async {
            expect_scan(client.shared.call(&sent.address, Call::scan(&request))?.answer().await)
        });
        match client
            .while_leading(TableKey { table: &self.table, key: clip.start() }, sent, *deadline, call)
            .await
        {
            Ok(Ok(answer)) => Ok(Some(answer)),
            Ok(Err(error)) if !error.is_worth_a_retry() => Err(error),
            Ok(Err(error)) => {
                if client.outwaits(&error) {
                    *deadline = Deadline::after(client.timeout);
                }
                Ok(None)
            }
            Err(Unanswered::Moved(_)) => {
                if sent.silence.is_some() {
                    client.router().distances.lose(&sent.address);
                }
                Ok(None)
            }
            Err(Unanswered::TimedOut) => Err(Error::timed_out("the scan", client.timeout, None)),
        }
    }

    /// Gives the caller what of a page counts. `after` is what of `range` lies in other tablets.
    fn take_first(
        self,
        answer: v1::ScanResponse,
        range: KeyRange,
        after: Option<KeyRange>,
    ) -> Result<First, Error> {
        let is_cut = !answer.resume.is_empty();
        let (ts, schema_version) = (Hlc(answer.ts), Some(answer.schema_version));
        let (position, ends_tablet) = (position_of(&answer), answer.tablet_done);
        let keys_only = self.scan.keys_only;
        let rows = answer.rows.into_iter().map(|row| Row::from_wire(row, keys_only));
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        let count = if self.wanted == Wanted::Count { answer.count } else { rows.len() as u64 };
        let left = self.scan.limit.map(|limit| limit.saturating_sub(count));
        let rest = match rows.last() {
            _ if left == Some(0) => None,
            Some(last) if is_cut => beyond(&range, &last.key, self.scan.reverse),
            Some(_) => after,
            // Counted rows have no last key, nor have rows that are gone: streams begin again.
            None if is_cut || after.is_some() => return Ok(self.by_streams(range, None)),
            None => None,
        };
        let page = Page { rows, count, ts, schema_version, position, ends_tablet, last: rest.is_none() };
        let Some(rest) = rest else {
            return Ok(First { page, more: None });
        };
        if self.scan.at.is_none() && (ts == Hlc::MIN || self.key_per_leader(&range).len() != 1) {
            return Ok(self.by_streams(range, None));
        }
        let last = page.rows.last().filter(|_| is_cut);
        let position = last.map(|row| ReadPosition::new(&row.key, answer.position)).unwrap_or_default();
        let more = self.stream(Rest { range: rest, left, at: Some(ts), deadline: None, position });
        Ok(First { page, more: Some(more) })
    }

    /// Lets streams read all of `range`.
    fn by_streams(self, range: KeyRange, deadline: Option<Deadline>) -> First {
        let (left, at, position) = (self.scan.limit, self.scan.at, ReadPosition::default());
        First { page: Page::default(), more: Some(self.stream(Rest { range, left, at, deadline, position })) }
    }
}
