//! A future that Python polls in its own thread. Dropping it cancels the work.

use crate::process::{Local, lock};
use crate::values::row;
use crate::wakeups::Wakeups;
use crate::{Result, bad_request};
use ebla_client::Error;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// How often a waiting thread lets Python handle signals.
const SIGNALS_EVERY: Duration = Duration::from_millis(50);

pyo3::import_exception!(ebla._types, EblaError);

pub(crate) fn raise(error: Error) -> PyErr {
    let fact = |name| error.fact(name).map(str::to_owned);
    EblaError::new_err((
        error.message().to_owned(),
        error.reason().as_str(),
        error.is_definite(),
        fact("sqlstate"),
        fact("ticket"),
        error.found().cloned().map(row),
    ))
}

type Conversion = dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send;

/// A result that becomes an object once its thread has the GIL.
pub(crate) struct Output(Box<Conversion>);

impl Output {
    pub(crate) fn new<T: for<'py> IntoPyObject<'py> + Send + 'static>(value: T) -> Self {
        Self::with(|| Ok(value))
    }

    /// For a value that must be made under the GIL.
    pub(crate) fn with<T: for<'py> IntoPyObject<'py>>(
        make: impl FnOnce() -> PyResult<T> + Send + 'static,
    ) -> Self {
        Self(Box::new(|py| make()?.into_py_any(py)))
    }
}

impl<'py> IntoPyObject<'py> for Output {
    type Target = PyAny;
    type Output = Bound<'py, PyAny>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        Ok(self.0(py)?.into_bound(py))
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[pyclass(frozen)]
pub(crate) struct Call(Local<Mutex<Option<BoxFuture<'static, Result<Output>>>>>);

impl Call {
    pub(crate) fn new<T>(work: impl Future<Output = Result<T>> + Send + 'static) -> PyResult<Self>
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        Ok(Self(Local::new(Mutex::new(Some(work.map_ok(Output::new).boxed())))?))
    }

    fn step(&self, waker: &Waker) -> Poll<Result<Output>> {
        let (mut slot, _entered) = (lock(self.0.get()?), self.0.runtime.enter());
        let mut work = slot.take().ok_or_else(|| bad_request("the call has ended: make a new one"))?;
        let polled = work.poll_unpin(&mut Context::from_waker(waker));
        *slot = polled.is_pending().then_some(work);
        polled
    }

    fn step_until(&self, waker: &Waker, until: Instant) -> Poll<Result<Output>> {
        loop {
            match (self.step(waker), until.checked_duration_since(Instant::now())) {
                (Poll::Pending, Some(left)) => thread::park_timeout(left),
                (polled, _) => return polled,
            }
        }
    }
}

#[pymethods]
impl Call {
    /// Blocks without the GIL.
    fn wait(&self, py: Python<'_>) -> PyResult<Output> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            if let Poll::Ready(result) = py.detach(|| self.step_until(&waker, Instant::now() + SIGNALS_EVERY))
            {
                return result.map_err(raise);
            }
            py.check_signals().inspect_err(|_| self.cancel())?;
        }
    }

    /// The result in a tuple. Otherwise `wakeups` will give `id` when the next poll is due.
    fn poll(&self, wakeups: &Wakeups, id: u64) -> PyResult<Option<(Output,)>> {
        match self.step(&wakeups.waker(id)) {
            Poll::Ready(result) => Ok(Some((result.map_err(raise)?,))),
            Poll::Pending => Ok(None),
        }
    }

    /// A traceback can keep the object for a long time.
    fn cancel(&self) {
        if let Ok(slot) = self.0.get() {
            let _entered = self.0.runtime.enter();
            *lock(slot) = None;
        }
    }
}
