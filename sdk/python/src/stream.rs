//! A stream that Python reads item by item. A cancelled read loses no item.
//!
//! It is polled only for an item that Python has asked for. Named watches rely on that.

use crate::Result;
use crate::call::{Call, Output, raise};
use crate::process::Local;
use futures::future::ready;
use futures::stream::{self, AbortHandle, BoxStream, Fuse};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use pyo3::prelude::*;
use std::sync::Arc;
use tokio::sync::Mutex;

struct Items {
    /// The first item is none, and tells that the stream is open.
    rest: Fuse<BoxStream<'static, Result<Option<Output>>>>,
    is_open: bool,
}

impl Items {
    async fn open(&mut self) -> Result<()> {
        if !self.is_open {
            self.rest.try_next().await?;
            self.is_open = true;
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Output>> {
        self.open().await?;
        Ok(self.rest.try_next().await?.flatten())
    }
}

#[pyclass(frozen)]
pub(crate) struct Stream(Local<(Arc<Mutex<Items>>, AbortHandle)>);

impl Stream {
    pub(crate) fn new<S, T>(opening: impl Future<Output = Result<S>> + Send + 'static) -> PyResult<Self>
    where
        S: futures::Stream<Item = Result<T>> + Send + 'static,
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        let opened = |items: S| stream::once(ready(Ok(None))).chain(items.map_ok(Output::new).map_ok(Some));
        let (rest, abort) = stream::abortable(opening.map_ok(opened).try_flatten_stream());
        Ok(Self(Local::new((
            Arc::new(Mutex::new(Items { rest: rest.boxed().fuse(), is_open: false })),
            abort,
        ))?))
    }

    /// Waits for its turn behind any read.
    pub(crate) fn opening(&self) -> PyResult<impl Future<Output = Result<()>> + use<>> {
        let items = self.items()?;
        Ok(async move { items.lock().await.open().await })
    }

    fn items(&self) -> PyResult<Arc<Mutex<Items>>> {
        Ok(Arc::clone(&self.0.get().map_err(raise)?.0))
    }
}

#[pymethods]
impl Stream {
    fn open(&self) -> PyResult<Call> {
        Call::new(self.opening()?)
    }

    /// Its result is none at the end.
    fn next(&self) -> PyResult<Call> {
        let items = self.items()?;
        Call::new(async move { items.lock().await.next().await })
    }

    /// The next item if it has arrived. This keeps the GIL, which is slow to get back from a busy thread.
    fn buffered(&self) -> PyResult<Option<Output>> {
        let (items, _entered) = (self.items()?, self.0.runtime.enter());
        let next = items.try_lock().ok().and_then(|mut items| items.next().now_or_never());
        next.unwrap_or(Ok(None)).map_err(raise)
    }

    /// Also ends a read in another thread or task.
    fn close(&self) {
        if let Ok((items, abort)) = self.0.get() {
            abort.abort();
            let items = Arc::clone(items);
            self.0.runtime.spawn(async move { items.lock().await.rest = stream::empty().boxed().fuse() });
        }
    }
}
