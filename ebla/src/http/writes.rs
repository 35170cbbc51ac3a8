//! Shared by all writes: the names that callers give them, and outcomes as responses.

use super::answers::{Answer, json};
use super::api::Call;
use super::conditions::{Conditions, Judge, tag};
use super::limits::CONDITION_LOOKS_MAX;
use super::session::token_of;
use super::trouble::Trouble;
use crate::operations::Returns;
use crate::operations::commit::Commit;
use crate::operations::rows::Written;
use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse as _;
use bytes::Bytes;
use ebla_client::internal::{AsInternal as _, ConditionalRows};
use ebla_client::{
    AckLevel, Action, Batch, Committed, Condition, Hlc, MalformedLeaseId, Outcome, Reason, Token,
    WriteOptions,
};
use ebla_proto::access::claimed_holder;
use ebla_proto::convert::token_to_wire;
use ebla_proto::v1::CommitRequest;
use ring::digest::{Context, SHA256};
use uuid::Uuid;

/// Names a write for ever, so that a retry of it takes effect once.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// No row has a version with this timestamp.
const NO_VERSION: Hlc = Hlc(1);

/// How a caller has named a write. Different requests or callers with the same header have different names: only a
/// retry may be left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Name {
    /// With the time of the first try: servers remember it for some minutes after that.
    Dated(Token),
    /// In any other way.
    Undated(u128),
}

impl Name {
    /// The name of a write to `target`, the method and the path of the request. `said` is what else makes it
    /// another write.
    fn of(headers: &HeaderMap, target: &str, said: &[&[u8]]) -> Option<Self> {
        let key = headers.get(IDEMPOTENCY_KEY)?;
        let id = key.to_str().ok().and_then(|text| Uuid::try_parse(text.trim_matches('"')).ok());
        let request = [target.as_bytes()].into_iter().chain(said.iter().copied());
        if let Some(id) = id.filter(|id| id.get_version_num() == 7) {
            let client = id.as_u128();
            let issued_ms = u64::try_from(client >> 80).unwrap_or(u64::MAX);
            return Some(Self::Dated(Token {
                issued_ms,
                client,
                seq: u64::from_be_bytes(hash_of(headers, request)),
            }));
        }
        Some(Self::Undated(u128::from_be_bytes(hash_of(headers, request.chain([key.as_bytes()])))))
    }
}

/// The first bytes of a hash of the caller and some parts. Each counts with its length, so none runs into the next one.
fn hash_of<'a, const N: usize>(headers: &HeaderMap, parts: impl Iterator<Item = &'a [u8]>) -> [u8; N] {
    let mut hash = Context::new(&SHA256);
    let mut add = |part: &[u8]| {
        hash.update(&(part.len() as u64).to_be_bytes());
        hash.update(part);
    };
    if let Some(token) = token_of(headers) {
        add(claimed_holder(token).as_bytes());
    }
    parts.for_each(add);
    let hash = hash.finish();
    let hash: &[u8] = hash.as_ref();
    *hash.first_chunk::<N>().expect("a hash has 32 bytes")
}

impl Call {
    /// Takes the lease out of the query. The rows that the call then sets are attached to it.
    ///
    /// # Errors
    /// 400 if it is malformed.
    pub fn take_lease(&mut self) -> Result<(), Trouble> {
        self.lease = self
            .query
            .take("lease", |text| text.parse().map_err(|error: MalformedLeaseId| error.to_string()))?;
        Ok(())
    }

    /// The token of a write to a wide table: the hash of its `Idempotency-Key`, its address and what it `said`.
    pub fn idempotency_token(&self, said: &[&[u8]]) -> Option<Bytes> {
        let named = [self.headers.get(IDEMPOTENCY_KEY)?.as_bytes(), self.target.as_bytes()];
        Some(Bytes::copy_from_slice(&hash_of::<16>(
            &self.headers,
            named.into_iter().chain(said.iter().copied()),
        )))
    }

    /// Writes a batch in the name of the caller. `said` is what the request says of the batch behind its
    /// path: a request that says something else is no retry.
    ///
    /// # Errors
    /// A definite error: nothing was written.
    pub async fn write(
        &self,
        table: &str,
        batch: Batch,
        ack: Option<AckLevel>,
        said: &[&[u8]],
    ) -> Result<Outcome, Trouble> {
        let batch = self.lease.into_iter().fold(batch, Batch::lease);
        let batch = match Name::of(&self.headers, &self.target, said) {
            Some(Name::Dated(token)) => batch.token(token),
            Some(Name::Undated(name)) => batch.name(name),
            None => batch,
        };
        Ok(self.client().await?.write(table, batch, WriteOptions { ack }).await?)
    }

    /// Commits a transaction in the name of the caller. `body` is that of the request.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn commit(&self, Commit { request, indexes }: Commit, body: &[u8]) -> Result<Outcome, Trouble> {
        let client = self.client().await?;
        let request =
            CommitRequest { lease: self.lease.map(|lease| lease.to_string()).unwrap_or_default(), ..request };
        let conditional = ConditionalRows::of_commit(&request);
        let outcome = match Name::of(&self.headers, &self.target, &[body]) {
            Some(Name::Dated(token)) => {
                client.commit(CommitRequest { token: Some(token_to_wire(token)), ..request }).await
            }
            Some(Name::Undated(name)) => client.internal().commit_undated(request, name).await,
            None => client.commit(request).await,
        };
        Ok(conditional.explain(&client, outcome).await.map_err(|error| indexes.locate(error))?)
    }

    /// Writes one row if the headers of the request allow it. `body` is that of the request.
    ///
    /// # Errors
    /// As [`Self::write`]; 412 if they do not.
    pub async fn write_row(
        &self,
        table: &str,
        key: &Bytes,
        action: Action,
        ack: Option<AckLevel>,
        body: &[u8],
    ) -> Result<Outcome, Trouble> {
        let conditions = Conditions::of(&self.headers);
        if let Judge::Server(condition) = conditions.judge() {
            return self.write(table, Batch::new().op(condition, action), ack, &[body]).await;
        }
        let client = self.client().await?;
        for _ in 0..CONDITION_LOOKS_MAX {
            let ts = client.get(table, key.clone()).await?.map(|cell| cell.ts);
            let insisted = conditions.insist(ts);
            let may_pass = insisted.is_some();
            // The server refuses what the headers exclude, unless it knows the write from a former try.
            let condition = insisted.unwrap_or(Condition::TsIs(NO_VERSION));
            let batch = Batch::new().op(Some(condition), action.clone());
            match self.write(table, batch, ack, &[body]).await {
                // Another client was faster.
                Err(trouble)
                    if may_pass && trouble.object()["reason"] == Reason::ConditionFailed.as_str() => {}
                written => return written,
            }
        }
        let hint = "other clients write this row all the time: try again";
        Err(Trouble::new(StatusCode::SERVICE_UNAVAILABLE, Reason::Overloaded, hint))
    }
}

/// A committed write as a response, with its timestamp as the `ETag`.
///
/// # Errors
/// As [`committed`].
pub fn answer(returns: Returns<Written>, outcome: Outcome) -> Answer {
    let committed = committed(outcome)?;
    Ok(([(ETAG, tag(committed.ts))], json(returns, &Written::from(&committed))).into_response())
}

/// The write, if it is committed. Any other outcome is an error, which says how the write ended.
///
/// # Errors
/// 409 for a write that was reverted, 504 for one whose outcome is unknown.
pub fn committed(outcome: Outcome) -> Result<Committed, Trouble> {
    let token = match &outcome {
        Outcome::Unknown(ticket) => Some(ticket.to_string()),
        Outcome::Committed(_) | Outcome::Reverted => None,
    };
    outcome.committed().map_err(|error| match token {
        Some(token) => Trouble::from(error).with_field("outcome", "unknown").with_field("token", token),
        None => Trouble::from(error).with_field("outcome", "reverted"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;
    use ebla_client::Ticket;

    #[test]
    fn a_retry_has_the_name_of_the_first_try() {
        let name = |key, target, said: &[&str]| {
            let mut headers = HeaderMap::new();
            headers.insert(IDEMPOTENCY_KEY, HeaderValue::from_static(key));
            let said: Vec<&[u8]> = said.iter().map(|said| said.as_bytes()).collect();
            Name::of(&headers, target, &said)
        };
        let dated = "019a0000-0001-7000-8000-000000000001";
        let Some(Name::Dated(first)) = name(dated, "PUT /a", &["v"]) else { panic!("{dated}") };
        assert_eq!(first.issued_ms, 0x019a_0000_0001);
        let quoted = "\"019a0000-0001-7000-8000-000000000001\"";
        assert_eq!(name(quoted, "PUT /a", &["v"]), Some(Name::Dated(first)));
        for key in [dated, "order 12", "8e03978e-40d5-43e8-bc93-6894a57f9324", ""] {
            let first = name(key, "PUT /a", &["v", "w"]);
            assert_eq!(matches!(first, Some(Name::Undated(_))), key != dated, "{key}");
            assert_eq!(name(key, "PUT /a", &["v", "w"]), first);
            assert_ne!(name("order 13", "PUT /a", &["v", "w"]), first);
            // Another row, another value, and another topic with the same bytes in all.
            for (target, said) in [("PUT /b", ["v", "w"]), ("PUT /a", ["v", "x"]), ("PUT /a", ["vw", ""])] {
                assert_ne!(name(key, target, &said), first, "{target} {said:?}");
            }
        }
        assert_eq!(Name::of(&HeaderMap::new(), "PUT /a", &[]), None);
    }

    #[test]
    fn an_unknown_outcome_says_how_to_ask_for_it() {
        let token = Token { issued_ms: 1, client: 2, seq: 3 };
        let ticket = Ticket { token, table: "t".to_owned(), key: "k".into() };
        let trouble = committed(Outcome::Unknown(ticket.clone())).unwrap_err();
        assert_eq!(trouble.status(), StatusCode::GATEWAY_TIMEOUT);
        let told = trouble.object();
        assert_eq!((&told["definite"], &told["outcome"]), (&false.into(), &"unknown".into()));
        assert_eq!(told["token"], ticket.to_string());
        let trouble = committed(Outcome::Reverted).unwrap_err();
        assert_eq!((trouble.status(), trouble.object().get("token")), (StatusCode::CONFLICT, None));
    }
}
