//! A lock is a row with a time to live. Its value is the fencing token, in decimal digits.
//!
//! - A transaction finds the row absent at some timestamp, and writes that timestamp as the token. So each token is greater
//!   than the commit of the previous holder, and thereby than that holder's token.
//! - Callers queue for the row lock of the next key, `KEY\0`. Only the first of them reads the row until it is gone.
//! - The row is replicated and the queue is not. So a failover keeps the holder, and may change the order of the waiters.

use super::renewal::{Renewal, in_background};
use crate::calls::{Cell, Outcome};
use crate::client::{Client, Internal};
use crate::error::Error;
use crate::limits::{LOCK_POLL, LOCK_TTL};
use crate::transaction::{Check, LockWait, RowLocks};
use bytes::Bytes;
use ebla_kernel::key::successor;
use ebla_kernel::op::{Action, Cause, Condition, Op, WITH_LEASE, check_key};
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::{check_lease_ttl, op_to_wire};
use ebla_proto::error::Reason;
use ebla_proto::v1::{self, LockMode};
use futures::FutureExt as _;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How a lock is taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LockOptions {
    /// How long it lasts after its last renewal: from 1 second to 24 hours. The default is 10 seconds.
    pub ttl: Duration,
    /// How long to wait for it. The default is none, which waits without a limit.
    pub wait: Option<Duration>,
}

impl Default for LockOptions {
    fn default() -> Self {
        Self { ttl: LOCK_TTL, wait: None }
    }
}

/// Names one holder of a lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fence {
    /// The table of the lock's row.
    pub table: String,
    /// Its key.
    pub key: Bytes,
    /// The fencing token. It is greater than that of every earlier holder.
    pub token: u64,
}

/// A lock that renews itself. Dropping it releases it in the background.
#[derive(Debug)]
#[must_use = "a lock is released when it is dropped"]
pub struct Lock {
    client: Client,
    fence: Fence,
    renewal: Renewal,
    is_released: bool,
}

impl Client {
    /// Waits for a lock, behind the callers that came earlier. It needs the rights to read and write its key.
    ///
    /// ```no_run
    /// # use ebla_client::{Batch, Client, Error};
    /// # async fn f(client: Client) -> Result<(), Error> {
    /// let lock = client.lock("locks", "nightly").await?;
    /// let mut tx = client.begin();
    /// tx.check("locks", lock.fence().check());
    /// tx.write("reports", Batch::new().set("today", "done"));
    /// tx.commit().await?.committed()?;
    /// lock.unlock().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Self::commit`]; `BAD_REQUEST` if the key has a row that does not expire.
    pub async fn lock(&self, table: &str, key: impl Into<Bytes>) -> Result<Lock, Error> {
        self.lock_with(table, key, LockOptions::default()).await
    }

    /// The same with another time to live, or with a limit on the wait.
    ///
    /// # Errors
    /// As [`Self::lock`]; `LOCKED` at the end of the wait.
    pub async fn lock_with(
        &self,
        table: &str,
        key: impl Into<Bytes>,
        options: LockOptions,
    ) -> Result<Lock, Error> {
        let (fence, sent) = Internal(self).acquire_lock(table, key.into(), options).await?;
        let held = (self.with_timeout(options.ttl / 2), fence.clone());
        let renew = move || {
            let (client, fence) = held.clone();
            async move { client.renew_lock(&fence, options.ttl).await }.boxed()
        };
        let renewal = Renewal::start((options.ttl, sent), Reason::LockLost, renew);
        Ok(Lock { client: self.clone(), fence, renewal, is_released: false })
    }

    /// Gives a lock a new time to live. A [`Lock`] does that by itself.
    ///
    /// # Errors
    /// `LOCK_LOST` if the token no longer holds it, or as [`Self::commit`].
    pub async fn renew_lock(&self, fence: &Fence, ttl: Duration) -> Result<(), Error> {
        check_lease_ttl(whole_ms(ttl))?;
        self.as_holder(fence, fence.set(ttl)).await
    }

    /// Releases a lock by its token.
    ///
    /// # Errors
    /// As [`Self::renew_lock`].
    pub async fn release_lock(&self, fence: &Fence) -> Result<(), Error> {
        self.as_holder(fence, Action::Delete { key: fence.key.clone(), cause: Cause::Deleted }).await
    }

    /// A commit waits for enough copies, whatever the level of the table. As a batch, it outlasts the row lock of a dead waiter.
    async fn as_holder(&self, fence: &Fence, action: Action) -> Result<(), Error> {
        let parts = vec![fence.part(Condition::ValueIs(fence.value()), action)];
        match self.commit(v1::CommitRequest { parts, is_batch: true, ..Default::default() }).await {
            Err(error) if error.reason() == Reason::ConditionFailed => {
                let hint = "the lock has expired or was released, and another caller may hold it: stop the work, and take it again";
                Err(Error::new(Reason::LockLost, hint))
            }
            outcome => outcome?.committed().map(drop),
        }
    }
}

impl Internal<&Client> {
    /// Takes a lock that the caller renews itself. Its time to live began after the returned instant.
    ///
    /// # Errors
    /// As [`Client::lock_with`].
    pub async fn acquire_lock(
        self,
        table: &str,
        key: Bytes,
        options: LockOptions,
    ) -> Result<(Fence, Instant), Error> {
        check_key(&key)?;
        check_lease_ttl(whole_ms(options.ttl))?;
        let began = Instant::now();
        let deadline = options.wait.and_then(|wait| began.checked_add(wait));
        let mut waiter = Waiter { client: self.0, table, key, began, deadline, locks: self.row_locks() };
        loop {
            match Box::pin(waiter.try_once(options.ttl)).await {
                Ok(Some((fence, sent))) if sent.elapsed() < options.ttl / 2 => return Ok((fence, sent)),
                // The commit was so slow that the lock may have passed on.
                Ok(Some((fence, _))) => match self.0.release_lock(&fence).await {
                    Err(error) if error.reason() != Reason::LockLost => return Err(error),
                    _ if deadline.is_some_and(|it| it <= Instant::now()) => return Err(waiter.gives_up()),
                    _ => {}
                },
                Ok(None) => waiter.await_release().await?,
                Err(error) if error.reason() == Reason::Locked => return Err(waiter.gives_up()),
                Err(error)
                    if matches!(
                        error.reason(),
                        Reason::Conflict | Reason::ConditionFailed | Reason::Deadlock | Reason::Reverted
                    ) => {}
                Err(error) => return Err(error),
            }
        }
    }
}

struct Waiter<'a> {
    client: &'a Client,
    table: &'a str,
    key: Bytes,
    began: Instant,
    deadline: Option<Instant>,
    locks: RowLocks,
}

impl Waiter<'_> {
    /// Waits until it is first in the queue, and takes the lock if that is free. Otherwise it stays first.
    async fn try_once(&mut self, ttl: Duration) -> Result<Option<(Fence, Instant)>, Error> {
        let (row, queue) = (KeyRange::only(&self.key), KeyRange::only(&successor(&self.key)));
        let both = vec![queue.clone(), row.clone()];
        let mut locked = match self.locks.lock(self.table, both, LockMode::Update, LockWait::Never).await {
            // A caller must not have the row while it waits in the queue, because the holder writes it.
            Err(error) if error.reason() == Reason::Locked => {
                let wait = LockWait::Until(self.deadline);
                self.locks.lock(self.table, vec![queue], LockMode::Update, wait).await?;
                self.locks.lock(self.table, vec![row.clone()], LockMode::Update, wait).await?
            }
            locked => locked?,
        };
        let cell = match locked.rows.pop() {
            Some(cell) => cell,
            // The server says which right is missing.
            None => self.client.get_at(self.table, self.key.clone(), locked.ts).await?,
        };
        if is_held(cell)? {
            self.locks.unlock(self.table, vec![row], LockMode::Update).await;
            return Ok(None);
        }
        let fence = Fence { table: self.table.to_owned(), key: self.key.clone(), token: locked.ts.0 };
        let part = v1::CommitPart {
            reads: vec![locked.unchanged(&row)],
            ..fence.part(Condition::Absent, fence.set(ttl))
        };
        let (locks, sent) = (std::mem::replace(&mut self.locks, self.client.row_locks()), Instant::now());
        let outcome = locks.commit(v1::CommitRequest { parts: vec![part], ..Default::default() }).await;
        outcome.and_then(Outcome::committed).map(|_| Some((fence, sent)))
    }

    async fn await_release(&self) -> Result<(), Error> {
        loop {
            if self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
                return Err(self.gives_up());
            }
            sleep((self.began.elapsed() / 10).clamp(LOCK_POLL.0, LOCK_POLL.1)).await;
            if !is_held(self.client.get(self.table, self.key.clone()).await?)? {
                return Ok(());
            }
        }
    }

    fn gives_up(&self) -> Error {
        let hint = format!(
            "another caller holds the lock \"{}\": try again later, or wait longer",
            self.key.escape_ascii()
        );
        Error::new(Reason::Locked, hint)
    }
}

fn is_held(row: Option<Cell>) -> Result<bool, Error> {
    if row.as_ref().is_some_and(|row| row.expires_ms.is_none_or(|ms| ms == WITH_LEASE)) {
        return Err(Error::new(
            Reason::BadRequest,
            "the key has a row that is no lock: use another key, or delete the row",
        ));
    }
    Ok(row.is_some())
}

impl Fence {
    /// Lets a transaction commit only while this token holds the lock. Give it to the table of the lock.
    #[must_use]
    pub fn check(&self) -> Check {
        Check::condition(self.key.clone(), Condition::ValueIs(self.value()))
    }

    fn value(&self) -> Bytes {
        self.token.to_string().into()
    }

    fn set(&self, ttl: Duration) -> Action {
        Action::Set { key: self.key.clone(), value: self.value(), ttl_ms: Some(whole_ms(ttl)) }
    }

    fn part(&self, condition: Condition, action: Action) -> v1::CommitPart {
        let ops = vec![op_to_wire(Op { condition: Some(condition), action })];
        v1::CommitPart { table: self.table.clone(), ops, ..Default::default() }
    }
}

impl Lock {
    /// Its row and its fencing token.
    #[must_use]
    pub fn fence(&self) -> &Fence {
        &self.fence
    }

    /// Whether it lasts for at least another quarter of its time to live, unless its row is deleted.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.renewal.is_held()
    }

    /// Resolves with the cause when that is no longer so. It is not renewed after that.
    pub fn lost(&self) -> impl Future<Output = Error> + Send + use<> {
        self.renewal.lost()
    }

    /// Releases it.
    ///
    /// # Errors
    /// As [`Client::release_lock`].
    pub async fn unlock(mut self) -> Result<(), Error> {
        let (client, fence) = (self.client.clone(), self.fence.clone());
        self.is_released = true;
        drop(self);
        client.release_lock(&fence).await
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if !self.is_released {
            let (client, fence) = (self.client.clone(), self.fence.clone());
            in_background(async move { client.release_lock(&fence).await });
        }
    }
}
