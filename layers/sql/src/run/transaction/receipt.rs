//! Receipts make a transaction idempotent, together with its response.
//!
//! A receipt is stored before the commit, and has its ticket. A retry asks for the outcome of that ticket, which also
//! fences a commit that has not arrived. A conditional write replaces only a receipt whose commit was reverted. So at
//! most one attempt commits. Receipts share the tables of redo records, which only workers read.
//!
//! A request whose response is not kept has a claim instead. That makes it run at most once.

use super::changes::resolve;
use super::locks::lacks_transactions;
use crate::error::{Result, SQLSTATE, changed};
use crate::limits::RECEIPT_KEPT;
use crate::run::system_tables::{create_redo_table, request};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Action, Cause, Client, Condition, Error, Outcome, Reason, v1};
use ebla_feed::Feeds;
use ebla_kernel::meta::REDO_TABLES;
use ebla_kernel::op::Op;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::token_to_wire;
use ebla_proto::hex::to_hex;
use sha2::{Digest as _, Sha256};

/// The receipt of one named transaction.
#[derive(Debug)]
pub struct Receipt {
    /// The response of an attempt that has committed. A new attempt sets its own before it commits.
    pub response: Option<String>,
    client: Client,
    key: Bytes,
    is_encrypted: bool,
    /// Holds until another attempt stores its receipt.
    unchanged: Condition,
}

impl Receipt {
    /// Reads it with the worker's own client. The name must cover the caller and the request.
    ///
    /// # Errors
    /// If the outcome of an earlier attempt is unknown.
    pub async fn find(client: &Client, name: &[u8], is_encrypted: bool) -> Result<Self, Error> {
        let key = Bytes::from(format!("receipt.{}", to_hex(name)));
        let new =
            Self { response: None, client: client.clone(), key, is_encrypted, unchanged: Condition::Absent };
        let stored = match client.get(REDO_TABLES[usize::from(is_encrypted)], new.key.clone()).await {
            Err(error) if error.reason() == Reason::TableNotFound => None,
            stored => stored?,
        };
        let Some(stored) = stored else { return Ok(new) };
        let unreadable =
            || Error::new(Reason::Corrupt, "a receipt has an unknown format: upgrade this worker");
        let value = stored.value.into_bytes();
        let (ticket, response) =
            str::from_utf8(&value).ok().and_then(|text| text.split_once('\n')).ok_or_else(unreadable)?;
        // That attempt had nothing to write.
        if ticket.is_empty() {
            return Ok(Self { response: Some(response.to_owned()), ..new });
        }
        let outcome = client.outcome(&ticket.parse().map_err(|_| unreadable())?).await?;
        let response = match resolve(client, outcome).await {
            Outcome::Reverted => None,
            outcome => outcome.committed().map(|_| Some(response.to_owned()))?,
        };
        Ok(Self { response, unchanged: Condition::TsIs(stored.ts), ..new })
    }

    /// Stores a receipt that is only a key, with the worker's own client. It is not encrypted.
    ///
    /// # Errors
    /// Those of a commit.
    pub async fn store_empty(client: &Client, key: String, ttl_ms: u64) -> Result<(), Error> {
        let table = create_redo_table(client, false).await?;
        let action = Action::Set { key: key.into(), value: Bytes::new(), ttl_ms: Some(ttl_ms) };
        client.commit(request(table, [Op { condition: None, action }])).await?.committed().map(drop)
    }

    /// Gives a commit its token, and stores the receipt.
    pub(crate) async fn store(&self, commit: &mut v1::CommitRequest) -> Result<()> {
        let table = create_redo_table(&self.client, self.is_encrypted).await?;
        let writes = commit.parts.iter().any(|part| !part.ops.is_empty());
        let ticket = writes.then(|| self.client.internal().ticket_of(commit)).transpose()?;
        commit.token = ticket.as_ref().map(|ticket| token_to_wire(ticket.token));
        let ticket = ticket.map(|ticket| ticket.to_string()).unwrap_or_default();
        let value = format!("{ticket}\n{}", self.response.as_deref().unwrap_or_default()).into();
        let action = Action::Set { key: self.key.clone(), value, ttl_ms: Some(whole_ms(RECEIPT_KEPT)) };
        let write = request(table, [Op { condition: Some(self.unchanged.clone()), action }]);
        match self.client.commit(write).await {
            Err(error) if error.reason() == Reason::ConditionFailed => Err(changed()),
            stored => Ok(stored?.committed().map(drop)?),
        }
    }
}

/// Proves that no other request with the same id and statement has begun.
pub(crate) struct RequestClaim {
    client: Client,
    table: &'static str,
    key: Bytes,
}

impl RequestClaim {
    /// None without an id, and in a cluster without transactions.
    pub(crate) async fn take(feeds: &Feeds, id: &str, sql: &str) -> Result<Option<Self>> {
        if id.is_empty() {
            return Ok(None);
        }
        let client = feeds.client().await?.clone();
        let name = Sha256::new().chain_update(Sha256::digest(id)).chain_update(sql).finalize();
        let key = Bytes::from(format!("receipt.{}", to_hex(&name)));
        let action =
            Action::Set { key: key.clone(), value: Bytes::new(), ttl_ms: Some(whole_ms(RECEIPT_KEPT)) };
        let stored = async {
            let table = create_redo_table(&client, false).await?;
            let write = request(table, [Op { condition: Some(Condition::Absent), action }]);
            resolve(&client, client.commit(write).await?).await.committed().map(|_| table)
        };
        match stored.await {
            Ok(table) => Ok(Some(Self { client, table, key })),
            Err(error) if lacks_transactions(&error) => Ok(None),
            Err(error) if error.reason() == Reason::ConditionFailed => {
                let hint = "this request has arrived before, and may have taken effect: read the rows before you retry";
                Err(Error::new(Reason::ConditionFailed, hint)
                    .with_fact(SQLSTATE, "40003")
                    .indefinite()
                    .into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Lets the request run again, because it has had no effect. If this fails, a repeat is refused.
    pub(crate) async fn release(self) {
        let delete = Op { condition: None, action: Action::Delete { key: self.key, cause: Cause::Deleted } };
        drop(self.client.commit(request(self.table, [delete])).await);
    }
}
