//! Leases and locks. The runtime renews them, so they last while Python is busy.

use crate::Result;
use crate::call::{Call, Output, raise};
use crate::connection::Connection;
use crate::process::{Local, lock};
use ebla_client::{Error, Fence, Lease, Lock, LockOptions};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use pyo3::prelude::*;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::timeout;

#[pyfunction]
pub(crate) fn lease(db: &Connection, ttl_ms: u64) -> PyResult<Call> {
    db.call(async move |client| {
        let lease = Box::pin(client.lease(Duration::from_millis(ttl_ms))).await?;
        let id = lease.id().to_string();
        Ok((Holder::output(Held::Lease(lease)), id))
    })
}

#[pyfunction]
pub(crate) fn acquire_lock(
    db: &Connection,
    table: String,
    key: Vec<u8>,
    ttl_ms: u64,
    wait_ms: Option<u64>,
) -> PyResult<Call> {
    let options =
        LockOptions { ttl: Duration::from_millis(ttl_ms), wait: wait_ms.map(Duration::from_millis) };
    db.call(async move |client| {
        let lock = Box::pin(client.lock_with(&table, key, options)).await?;
        let Fence { table, key, token } = lock.fence().clone();
        Ok((Holder::output(Held::Lock(lock)), table, key, token))
    })
}

enum Held {
    Lease(Lease),
    Lock(Lock),
}

impl Held {
    fn is_held(&self) -> bool {
        match self {
            Self::Lease(lease) => lease.is_held(),
            Self::Lock(lock) => lock.is_held(),
        }
    }

    fn lost(&self) -> BoxFuture<'static, Error> {
        match self {
            Self::Lease(lease) => lease.lost().boxed(),
            Self::Lock(lock) => lock.lost().boxed(),
        }
    }

    fn release(self) -> BoxFuture<'static, Result<()>> {
        match self {
            Self::Lease(lease) => lease.revoke().boxed(),
            Self::Lock(lock) => lock.unlock().boxed(),
        }
    }
}

struct State {
    /// None once it is released. It is locked only under the GIL.
    held: Mutex<Option<Held>>,
    loss: Shared<BoxFuture<'static, Error>>,
}

/// Owns a lease or a lock. Dropping it releases that in the background.
#[pyclass(frozen)]
pub(crate) struct Holder(Local<State>);

impl Holder {
    fn output(held: Held) -> Output {
        let state = State { loss: held.lost().shared(), held: Mutex::new(Some(held)) };
        Output::with(|| Ok(Self(Local::new(state)?)))
    }
}

#[pymethods]
impl Holder {
    /// A forked child holds nothing.
    fn is_held(&self) -> bool {
        self.0.get().is_ok_and(|state| lock(&state.held).as_ref().is_some_and(Held::is_held))
    }

    /// Its result is the cause as an exception, or none at the timeout.
    fn lost(&self, timeout_ms: Option<u64>) -> PyResult<Call> {
        let loss = self.0.get().map_err(raise)?.loss.clone();
        let patience = timeout_ms.map_or(Duration::MAX, Duration::from_millis);
        Call::new(async move { Ok(timeout(patience, loss).await.ok().map(raise)) })
    }

    /// Only the first call has an effect.
    fn release(&self) -> PyResult<Call> {
        let held = lock(&self.0.get().map_err(raise)?.held).take();
        Call::new(async move {
            match held {
                Some(held) => held.release().await,
                None => Ok(()),
            }
        })
    }
}
