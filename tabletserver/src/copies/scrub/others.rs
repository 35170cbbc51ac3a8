//! Other copies, and what their servers answer.

use super::limits;
use crate::copies::replication::connect_peer;
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, ServerId, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_kernel::scrub::{Digest, Said};
use ebla_proto::access::Line;
use ebla_proto::convert::non_empty;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::digest_service_client::DigestServiceClient;
use tokio::time::timeout;

/// A copy on another server, and the way there.
pub(super) struct Other {
    pub replica: ReplicaId,
    pub server: ServerId,
    line: Option<Line>,
}

/// What a copy answers.
pub(super) struct Answer {
    pub replica: ReplicaId,
    pub said: Said,
    /// Where it is damaged.
    pub damaged: Option<KeyRange>,
    /// Why it says nothing, or what is damaged on its server.
    pub detail: String,
}

impl Other {
    pub(super) fn new(replica: ReplicaId, server: ServerId) -> Self {
        Self { replica, server, line: None }
    }

    /// What the copy sees of a range of its tablet at a timestamp.
    pub(super) async fn look(&mut self, node: &Node, tablet: TabletId, range: &KeyRange, at: Hlc) -> Answer {
        let asked = timeout(limits::ANSWER_WITHIN, self.ask(node, tablet, range, at)).await;
        let answer = match asked {
            Ok(answer) => answer,
            Err(_) => Err(ApiError::new(Reason::TimedOut, "its server did not answer in time")),
        };
        match answer {
            Ok(response) => read_answer(self.replica, range, response),
            Err(error) => {
                // The next question goes by a new connection.
                self.line = None;
                Answer { replica: self.replica, said: Said::Nothing, damaged: None, detail: error.message }
            }
        }
    }

    async fn ask(
        &mut self,
        node: &Node,
        tablet: TabletId,
        range: &KeyRange,
        at: Hlc,
    ) -> Result<v1::DigestRangeResponse, ApiError> {
        let (greeting, line) = self.reach(node).await?;
        let request = v1::DigestRangeRequest {
            greeting: Some(greeting),
            tablet_id: tablet.0,
            replica_id: self.replica.0,
            start: range.start().clone(),
            end: range.end().cloned().unwrap_or_default(),
            at_ts: at.0,
        };
        let answered = DigestServiceClient::new(line).digest_range(request).await;
        Ok(answered.map_err(|status| ApiError::from_status(&status))?.into_inner())
    }

    /// Lets the server of the copy compare the tablet as soon as it leads it.
    ///
    /// # Errors
    /// When the server cannot be reached, or does not answer in time.
    pub(super) async fn compare_soon(&mut self, node: &Node, tablet: TabletId) -> Result<(), ApiError> {
        let asking = async {
            let (greeting, line) = self.reach(node).await?;
            let request = v1::CompareSoonRequest { greeting: Some(greeting), tablet_id: tablet.0 };
            let answered = DigestServiceClient::new(line).compare_soon(request).await;
            answered.map(drop).map_err(|status| ApiError::from_status(&status))
        };
        let asked = timeout(limits::HEARD_WITHIN, asking).await;
        asked.map_err(|_| ApiError::new(Reason::TimedOut, "the server did not answer in time"))?
    }

    /// The way to the server, and what it must hear first.
    async fn reach(&mut self, node: &Node) -> Result<(v1::Greeting, Line), ApiError> {
        let own = node.peers.identity();
        let own =
            own.ok_or_else(|| ApiError::new(Reason::Unavailable, "this server has not registered yet"))?;
        let line = match self.line.clone() {
            Some(line) => line,
            None => connect_peer(node, self.server).await.map_err(|status| ApiError::from_status(&status))?,
        };
        self.line = Some(line.clone());
        Ok((own.greeting(self.server), line))
    }
}

fn read_answer(replica: ReplicaId, asked: &KeyRange, response: v1::DigestRangeResponse) -> Answer {
    if let Some(v1::DamagedRange { start, end }) = response.damaged {
        let damaged = KeyRange::new(start, non_empty(end)).unwrap_or_else(|_| asked.clone());
        return Answer { replica, said: Said::Unreadable, damaged: Some(damaged), detail: response.damage };
    }
    match read_hash(&response.hash) {
        Some(hash) => {
            let said = Said::Saw(Digest { rows: response.rows, hash });
            Answer { replica, said, damaged: None, detail: response.damage }
        }
        None => {
            let detail = "its server answered with an invalid digest".to_owned();
            Answer { replica, said: Said::Nothing, damaged: None, detail }
        }
    }
}

fn read_hash(hash: &Bytes) -> Option<u128> {
    <[u8; 16]>::try_from(&hash[..]).ok().map(u128::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(response: v1::DigestRangeResponse) -> (Said, Option<KeyRange>) {
        let answer = read_answer(ReplicaId(4), &KeyRange::all(), response);
        (answer.said, answer.damaged)
    }

    #[test]
    fn an_answer_that_makes_no_sense_counts_for_nothing() {
        let hash = Bytes::copy_from_slice(&7_u128.to_be_bytes());
        let whole = v1::DigestRangeResponse { rows: 3, hash: hash.clone(), ..Default::default() };
        assert_eq!(said(whole), (Said::Saw(Digest { rows: 3, hash: 7 }), None));
        let short = v1::DigestRangeResponse { hash: hash.slice(1..), ..Default::default() };
        assert_eq!(said(short), (Said::Nothing, None));
        assert_eq!(said(v1::DigestRangeResponse::default()), (Said::Nothing, None));
        let range = |start: &'static str, end: &'static str| {
            let damaged = v1::DamagedRange { start: start.into(), end: end.into() };
            v1::DigestRangeResponse { damaged: Some(damaged), ..Default::default() }
        };
        let keys = KeyRange::new("a".into(), Some("c".into())).unwrap();
        assert_eq!(said(range("a", "c")), (Said::Unreadable, Some(keys)));
        assert_eq!(said(range("c", "a")), (Said::Unreadable, Some(KeyRange::all())));
    }
}
