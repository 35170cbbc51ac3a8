//! Runs a closure as a transaction until it commits.
//!
//! The first runs are optimistic. Later ones first queue for the rows of the earlier ones, so none starves.
//!
//! Each run consumes a clone of the closure. With `AsyncFn`, rustc cannot prove that a borrowing closure is `Send`.

use super::open::{Footprint, Transaction, is_contention};
use crate::calls::Outcome;
use crate::client::Client;
use crate::connections::{Backoff, Deadline};
use crate::error::Error;
use crate::limits::OPTIMISTIC_RUNS;
use ebla_proto::error::Reason;

impl Client {
    /// Runs `body` in a transaction and commits it. After a conflict, a deadlock or a revert it runs `body` again, until
    /// the client's timeout. Each run uses a clone of `body`, and should have no effect outside of the transaction.
    ///
    /// ```no_run
    /// # use ebla_client::{Batch, Client, Error};
    /// # async fn f(client: Client) -> Result<(), Error> {
    /// client.transact(async |tx| {
    ///     if let Some(draft) = tx.get("drafts", "17").await? {
    ///         tx.write("drafts", Batch::new().delete("17"));
    ///         tx.write("orders", Batch::new().set("17", draft.value.into_bytes()));
    ///     }
    ///     Ok(())
    /// }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// That of `body`, which rolls back, or as [`Self::commit`]. An unknown outcome is never run again: it is an error
    /// that is not definite, as in [`Outcome::committed`].
    pub async fn transact<T>(
        &self,
        body: impl AsyncFnOnce(&mut Transaction) -> Result<T, Error> + Clone,
    ) -> Result<T, Error> {
        self.transact_with(body).await
    }

    /// As [`Self::transact`], with the caller's own type of errors.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn transact_with<T, E: From<Error>>(
        &self,
        body: impl AsyncFnOnce(&mut Transaction) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        let (deadline, mut backoff) = (Deadline::after(self.timeout), Backoff::new());
        let (mut tx, mut footprint, mut runs) = (self.begin(), Footprint::new(), 0);
        loop {
            runs += 1;
            let error = match run(&mut tx, &footprint, body.clone()).await {
                Ok(value) => return Ok(value),
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Transient(error)) => error,
            };
            // Even a slow body gets one run with locks.
            if runs > OPTIMISTIC_RUNS && deadline.has_passed() {
                return Err(error.into());
            }
            if runs >= OPTIMISTIC_RUNS {
                tx.add_to(&mut footprint);
            }
            tx = tx.next_run();
            if runs > OPTIMISTIC_RUNS {
                backoff.pause(deadline, &error).await;
            }
        }
    }
}

/// Why a run has not committed.
enum Failure<E> {
    /// Another run may succeed.
    Transient(Error),
    Final(E),
}

impl<E: From<Error>> From<Error> for Failure<E> {
    fn from(error: Error) -> Self {
        if is_contention(&error) { Self::Transient(error) } else { Self::Final(error.into()) }
    }
}

async fn run<T, E: From<Error>>(
    tx: &mut Transaction,
    footprint: &Footprint,
    body: impl AsyncFnOnce(&mut Transaction) -> Result<T, E>,
) -> Result<T, Failure<E>> {
    if !footprint.is_empty() {
        Box::pin(tx.lock_all(footprint)).await?;
    }
    let result = body(tx).await;
    if let Some(error) = tx.failure.take_if(|error| is_contention(error)) {
        return Err(Failure::Transient(error));
    }
    // A token of the caller stays reverted.
    let has_token = tx.has_token();
    // A failed commit releases the locks, and then the rows of a contended transaction change at once.
    let can_validate = result.is_err() || footprint.is_empty();
    let refusal = match result {
        Ok(value) => match tx.finish().await.and_then(Outcome::committed) {
            Ok(_) => return Ok(value),
            Err(error) => match error.reason() {
                Reason::Reverted if !has_token => return Err(Failure::Transient(error)),
                Reason::ConditionFailed | Reason::NotACounter | Reason::CounterOverflow => error.into(),
                _ => return Err(error.into()),
            },
        },
        Err(own) => own,
    };
    // The refusal may follow from a read that is out of date.
    let validated = if can_validate { Box::pin(tx.validate()).await } else { Ok(()) };
    Err(validated.err().filter(is_contention).map_or(Failure::Final(refusal), Failure::Transient))
}
