//! What reads of a table whose every copy takes writes wait for: the write of a session, and the writes of other copies.

use crate::limits::REPLICA_READ_PATIENCE;
use crate::request::read::{CacheUse, Files};
use crate::request::{Node, not_open};
use crate::tablet::journal_state::copy::CopyJournal;
use crate::tablet::journal_state::limits;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{OpSeq, ReplicaId, ServerId, Writer};
use ebla_kernel::journal::operation::OpId;
use ebla_kernel::op::Body;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::time::Instant;

impl Node {
    /// The sum of a counter as the copy shows it; 0 for any other row.
    pub(super) fn counter_alone(
        &self,
        tablet: &TabletHandle,
        journal: &CopyJournal,
        key: &[u8],
    ) -> Result<i64, ApiError> {
        debug_assert_eq!(journal.tablet, tablet.id);
        match self
            .local_row(tablet, key, Files::Read, CacheUse::Bypass)?
            .shown(self.time_alone())
            .map(|version| version.body)
        {
            Some(Body::Counter(sum)) => Ok(sum),
            Some(Body::Value(_) | Body::Tombstone(_) | Body::Sealed(_)) | None => Ok(0),
        }
    }

    /// Waits until the copy here has the write of a session, and everything that so many copies have.
    ///
    /// # Errors
    /// `COPY_BEHIND` when that takes too long; `BAD_REQUEST` for a session without a token, or more copies
    /// than the table has.
    pub async fn wait_for(
        &self,
        tablet: &TabletHandle,
        consistency: i32,
        session: Option<v1::SessionToken>,
        merged_copies: u32,
    ) -> Result<(), ApiError> {
        let journal = tablet.journal().ok_or_else(|| not_open(tablet))?;
        if consistency == v1::Consistency::Session as i32 {
            let hint = "a session read needs the session token of a write: give one";
            let session = session.ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?;
            self.wait_for_write(tablet, journal, session).await?;
        }
        if merged_copies <= 1 {
            return Ok(());
        }
        self.check_merged(tablet, merged_copies)?;
        self.merge(tablet, journal, merged_copies).await
    }

    /// Refuses a read that wants more copies than there ever are.
    fn check_merged(&self, tablet: &TabletHandle, merged_copies: u32) -> Result<(), ApiError> {
        let routes = self.routes.now();
        match routes.table_of(tablet.table).map(|table| table.replicas) {
            Some(copies) if copies < merged_copies => {
                let hint = format!(
                    "merged_copies (--merged) is {merged_copies}, and each row has {copies} copies: give 1 \
                     to {copies}"
                );
                Err(ApiError::new(Reason::BadRequest, hint))
            }
            Some(_) | None => Ok(()),
        }
    }

    async fn wait_for_write(
        &self,
        tablet: &TabletHandle,
        journal: &CopyJournal,
        session: v1::SessionToken,
    ) -> Result<(), ApiError> {
        let id = OpId { writer: Writer(session.epoch), seq: OpSeq(session.seq) };
        // The name of so old a write may be forgotten, because every copy has it.
        let written_ms = Hlc(session.ts).ms();
        let is_old =
            u128::from(self.time_alone().ms().saturating_sub(written_ms)) >= limits::NAME_KEPT.as_millis();
        let began = Instant::now();
        loop {
            let heard = journal.heard.notified();
            tokio::pin!(heard);
            heard.as_mut().enable();
            if is_old || journal.with(|open| open.journal.knows(id)).unwrap_or(false) {
                return Ok(());
            }
            if began.elapsed() >= REPLICA_READ_PATIENCE {
                let hint = format!(
                    "this copy of tablet {} has not heard of the session's last write: try again, or read \
                     where it was written",
                    tablet.id.0
                );
                return Err(ApiError::new(Reason::CopyBehind, hint).with("tablet", tablet.id.0));
            }
            let _ = tokio::time::timeout(limits::RETRY_PAUSE, heard).await;
        }
    }

    /// Fetches what other copies have, until so many are heard, this one included.
    async fn merge(&self, tablet: &TabletHandle, journal: &CopyJournal, copies: u32) -> Result<(), ApiError> {
        let mut open: Vec<(ReplicaId, ServerId, Option<u64>)> =
            journal.others(self).into_iter().map(|(copy, server)| (copy, server, None)).collect();
        let (began, mut merged) = (Instant::now(), 1_u32);
        loop {
            let heard = journal.heard.notified();
            tokio::pin!(heard);
            heard.as_mut().enable();
            let mut left = Vec::new();
            for (copy, server, asked) in open {
                let is_answered = asked
                    .is_some_and(|asked| journal.with(|open| open.ways.is_answered(asked)) == Some(true));
                let has_all = journal.with(|open| open.ways.has_all_of(copy, &open.journal)) == Some(true);
                if is_answered && has_all {
                    merged += 1;
                    continue;
                }
                let asked = match asked.filter(|_| !is_answered) {
                    Some(asked) => Some(asked),
                    None => journal.ask(self, (copy, server), |message| message.wants_operations = true),
                };
                left.push((copy, server, asked));
            }
            open = left;
            if merged >= copies {
                return Ok(());
            }
            if began.elapsed() >= REPLICA_READ_PATIENCE || open.is_empty() {
                let hint = format!(
                    "only {merged} of the {copies} copies of tablet {} that the read needs have answered: try \
                     again, or ask for fewer with --merged",
                    tablet.id.0
                );
                return Err(ApiError::new(Reason::CopyBehind, hint).with("copies", merged));
            }
            let _ = tokio::time::timeout(limits::RETRY_PAUSE, heard).await;
        }
    }
}
