//! The rows and the receipt that `hello` names, as the caller's token reaches them.

use super::limits::{RECEIPT_RENEWAL_MS, RECEIPT_TTL_MS};
use crate::http::accounts::Account;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{
    AckLevel, Action, Batch, Cell, Client, Condition, Error, Hlc, Reason, WatchStream, WatchToken,
    WriteOptions, v1,
};
use ebla_kernel::ids::TableId;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::watch::{Place, Token};
use ebla_proto::definition::{definitions, oid};
use ebla_replica::protocol::{Hello, Id, Receipt};
use futures::TryStreamExt as _;

pub struct Table {
    pub client: Client,
    pub name: String,
    pub prefix: Bytes,
    /// Differs after a restore, but not after a rewrite.
    pub history: String,
    /// The storage that its watch tokens name.
    pub storage: TableId,
    /// Only then it has hidden rows.
    pub has_groups: bool,
    /// None for a read-only replica.
    pub id: Option<Id>,
    /// Whether this connection has chosen the id.
    pub is_new: bool,
    /// Whether no failover can lose what its watches have shown.
    is_strict: bool,
}

impl Table {
    /// Checks that the table allows this replica. A new replica gets its receipt (o7).
    pub async fn open(account: &Account, name: String, hello: &Hello) -> Result<Self, Error> {
        let (client, prefix) = (account.client().await?, Bytes::from(hello.prefix.0.clone()));
        let described = client.internal().recent_table(&name).await?;
        let is_strict = described.spec.as_ref().is_some_and(|spec| spec.policy() != v1::Policy::Degraded);
        let is_one_group =
            definitions(&described).groups().map(|groups| groups.prefix_len(&prefix).is_some());
        if client.shape(&name).await? != Shape::Rows {
            let hint = format!("table {name:?} has another shape than `rows`: replicate a table of rows");
            return Err(Error::new(Reason::WrongShape, hint));
        }
        if !hello.read_only && is_one_group != Some(true) {
            let advice = match is_one_group {
                None => format!("table {name:?} has no row groups: create a table with --together 1"),
                Some(_) => {
                    "the prefix covers several: give one with as many slashes as --together says".to_owned()
                }
            };
            let hint =
                format!("a replica that writes must lie in one row group, but {advice}, or use --read-only");
            return Err(Error::new(Reason::BadRequest, hint));
        }
        let id = (!hello.read_only).then(|| hello.id.unwrap_or_else(|| Id(rand::random())));
        let is_new = id.is_some() && hello.id.is_none();
        let history =
            client.internal().table_identity(&v1::Table { id: oid(&described), ..Default::default() });
        let (storage, has_groups) = (TableId(described.id), is_one_group.is_some());
        let table = Self { client, name, prefix, history, storage, has_groups, id, is_new, is_strict };
        if is_new {
            // Otherwise each attempt of a replica that cannot watch would leave a receipt behind.
            table.watch(None)?.try_next().await?;
            table.write(table.replace_receipt(None, &Receipt::default())?).await?;
        }
        Ok(table)
    }

    /// The commits behind a token, or from now on.
    pub fn watch(&self, token: Option<WatchToken>) -> Result<WatchStream, Error> {
        self.client.watch_commits(&self.name, KeyRange::prefix(self.prefix.clone()), token)
    }

    /// A token without log positions. It would hide a failover that loses writes, so a `degraded` table has none.
    pub fn token_at(&self, ts: Hlc) -> Option<WatchToken> {
        Token::new(
            self.is_strict.then_some(self.storage)?,
            KeyRange::prefix(self.prefix.clone()),
            Place::Time(ts),
        )
        .to_string()
        .parse()
        .ok()
    }

    pub fn receipt_key(&self) -> Result<Bytes, Error> {
        let read_only =
            || Error::new(Reason::BadRequest, "a read-only replica cannot push: create another one");
        self.id.map(|id| id.key(&self.prefix).into()).ok_or_else(read_only)
    }

    /// The receipt as the leader has it now.
    pub async fn receipt(&self) -> Result<Option<Receipt>, Error> {
        Ok(self.client.get(&self.name, self.receipt_key()?).await?.and_then(decode))
    }

    /// The receipt at the timestamp of an update. An old one gets a new TTL.
    pub async fn receipt_at(&self, at: Hlc) -> Result<Option<Receipt>, Error> {
        let Ok(key) = self.receipt_key() else { return Ok(None) };
        let Some(cell) = self.client.get_at(&self.name, key, at).await? else { return Ok(None) };
        let is_old = cell.ts.ms() + RECEIPT_RENEWAL_MS < at.ms();
        let receipt = decode(cell);
        if let Some(receipt) = receipt.as_ref().filter(|_| is_old) {
            // A replica that cannot write now may still read, and its next connection tries again.
            let _ = self.write(self.replace_receipt(Some(receipt), receipt)?).await;
        }
        Ok(receipt)
    }

    /// Whether a receipt that is missing at `now` may have been lost with history, and not deleted or expired.
    pub async fn has_lost_receipt(&self, since: Hlc, now: Hlc) -> Result<bool, Error> {
        let has_expired = now.ms().saturating_sub(since.ms()) > RECEIPT_TTL_MS - RECEIPT_RENEWAL_MS;
        let Some(key) = self.receipt_key().ok().filter(|_| !has_expired) else { return Ok(false) };
        match self.client.get_at(&self.name, key, since).await {
            Err(error) if error.reason() == Reason::TimestampOutOfRange => Ok(true),
            read => read.map(|cell| cell.is_none()),
        }
    }

    /// A batch whose first operation replaces the receipt, if that is unchanged (o1).
    pub fn replace_receipt(&self, before: Option<&Receipt>, after: &Receipt) -> Result<Batch, Error> {
        let condition = before.map_or(Condition::Absent, |before| Condition::ValueIs(before.encode().into()));
        let set = Action::Set {
            key: self.receipt_key()?,
            value: after.encode().into(),
            ttl_ms: Some(RECEIPT_TTL_MS),
        };
        Ok(Batch::new().op(Some(condition), set))
    }

    /// The level `leader` is enough, because only an update settles a write (o5).
    pub async fn write(&self, batch: Batch) -> Result<(), Error> {
        let options = WriteOptions { ack: Some(AckLevel::Leader) };
        self.client.write(&self.name, batch, options).await?.committed().map(drop)
    }
}

fn decode(cell: Cell) -> Option<Receipt> {
    Receipt::decode(&cell.value.into_bytes())
}
