//! The settings of a client. Each process connects with them at its first call.

use crate::call::{Call, raise};
use crate::process::{Local, lock};
use crate::stream::Stream;
use crate::{Result, bad_request};
use ebla_client::{Builder, Client, TlsSettings};
use futures::TryFutureExt as _;
use pyo3::prelude::*;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::OnceCell;

#[pyclass(frozen)]
pub(crate) struct Connection {
    builder: Arc<Builder>,
    /// None once it is closed. It is locked only under the GIL.
    client: Mutex<Option<Local<Arc<OnceCell<Client>>>>>,
}

impl Connection {
    fn client(&self) -> PyResult<impl Future<Output = Result<Client>> + use<>> {
        let mut slot = lock(&self.client);
        let local = slot.as_mut().ok_or_else(|| raise(bad_request("the client is closed: connect again")))?;
        if local.get().is_err() {
            *local = Local::new(Arc::default())?;
        }
        let (client, builder) = (Arc::clone(local.get().map_err(raise)?), Arc::clone(&self.builder));
        Ok(
            async move { client.get_or_try_init(|| Box::pin(Builder::clone(&builder).connect())).await.cloned() },
        )
    }

    pub(crate) fn call<F, T>(&self, work: impl FnOnce(Client) -> F + Send + 'static) -> PyResult<Call>
    where
        F: Future<Output = Result<T>> + Send + 'static,
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        Call::new(self.client()?.and_then(work))
    }

    pub(crate) fn stream<F, S, T>(&self, open: impl FnOnce(Client) -> F + Send + 'static) -> PyResult<Stream>
    where
        F: Future<Output = Result<S>> + Send + 'static,
        S: futures::Stream<Item = Result<T>> + Send + 'static,
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        Stream::new(self.client()?.and_then(open))
    }
}

#[pymethods]
impl Connection {
    #[new]
    fn new(
        endpoints: Vec<String>,
        timeout_ms: u32,
        token: Option<String>,
        ca: Option<PathBuf>,
        own: Option<(PathBuf, PathBuf)>,
        zone: Option<String>,
    ) -> PyResult<Self> {
        let tls = ca.map(|ca| {
            own.into_iter()
                .fold(TlsSettings::new(ca), |tls, (certificate, key)| tls.certificate(certificate, key))
        });
        let builder =
            Client::builder().endpoints(endpoints).timeout(Duration::from_millis(timeout_ms.into()));
        let builder = token.into_iter().fold(builder, Builder::token);
        let builder = tls.into_iter().fold(builder, Builder::tls);
        let builder = zone.into_iter().fold(builder, Builder::zone);
        Ok(Self { builder: Arc::new(builder), client: Mutex::new(Some(Local::new(Arc::default())?)) })
    }

    fn open(&self) -> PyResult<Call> {
        self.call(async |_| Ok(()))
    }

    fn close(&self) {
        *lock(&self.client) = None;
    }
}
