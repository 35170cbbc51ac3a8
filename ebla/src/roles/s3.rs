//! The S3 port of a server. It reads secrets with the rights of its process, and does all else with those of its caller.

use super::role::warn_if_open;
use crate::cli::Web;
use crate::http::{Settings, site_guards};
use crate::s3_keys::{self, ANONYMOUS};
use anyhow::Context as _;
use ebla_client::{Builder, Client, Error, TlsSettings};
use ebla_gateway::{Accounts, ConnectionLimit, Port};
use ebla_s3::Credentials;
use ebla_tls::Transport;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::sync::OnceCell;

/// How long requests in flight may take at a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a secret is cached. A new secret of the same name works after this time.
const SECRET_CACHED: Duration = Duration::from_secs(1);

/// A running port, if one was asked for.
pub struct S3Port(Option<Port>);

impl S3Port {
    /// `token` is that of this process, if its certificate is not enough.
    pub async fn start(web: &Web, settings: &Settings, token: Option<String>) -> anyhow::Result<Self> {
        let Some(address) = &web.s3 else { return Ok(Self(None)) };
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("cannot serve S3 at {address}: give a free address"))?;
        let (bound, Settings { endpoints, tls, zone, .. }) = (listener.local_addr()?, settings.clone());
        if tls.is_none() {
            warn_if_open(bound);
        }
        let secrets = Arc::new(Secrets {
            builder: settings.client(token),
            client: OnceCell::new(),
            cached: Mutex::default(),
        });
        let [guard, host_guard, page_guard] =
            site_guards(&Settings { origins: web.origins(Some(address)), ..settings.clone() }, bound);
        let settings = ebla_s3::Settings {
            transport: Transport::of_server(tls.as_ref(), endpoints.given().first().unwrap_or(address))?,
            needs_tls: tls.as_ref().is_some_and(TlsSettings::proves_servers),
            accounts: Accounts::new(endpoints, tls, zone),
            credentials: Arc::new(move |access_key| Box::pin(Arc::clone(&secrets).look_up(access_key))),
            domains: web.s3_domains.clone(),
            guard,
            host_guard,
            page_guard,
        };
        crate::stderr::print(&format!("S3 at {bound}"));
        Ok(Self(Some(ebla_s3::start(listener, ConnectionLimit::of_process(), settings))))
    }

    /// Closes the port, and lets requests in flight end.
    pub async fn stop(self) {
        if let Some(port) = self.0 {
            port.stop(STOP_TIMEOUT).await;
        }
    }
}

struct Secrets {
    builder: Builder,
    client: OnceCell<Client>,
    /// Only access keys that exist, each with the time of its last read.
    cached: Mutex<HashMap<String, (String, Instant)>>,
}

impl Secrets {
    async fn look_up(self: Arc<Self>, access_key: String) -> Result<Option<Credentials>, Error> {
        if access_key == ANONYMOUS {
            return Ok(Some(Credentials { secret: access_key, token: None }));
        }
        Ok(self.secret(access_key).await?.map(|secret| Credentials { token: Some(secret.clone()), secret }))
    }

    /// The last secret stays in use while the table cannot be read.
    async fn secret(&self, access_key: String) -> Result<Option<String>, Error> {
        let cached = || self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let known = cached().get(&access_key).cloned();
        if let Some((secret, _)) = known.as_ref().filter(|(_, read)| read.elapsed() < SECRET_CACHED) {
            return Ok(Some(secret.clone()));
        }
        let client = self.client.get_or_try_init(|| self.builder.clone().connect()).await?;
        let secret = match known {
            Some((known, _)) => {
                s3_keys::secret(&client.with_timeout(SECRET_CACHED), &access_key).await.unwrap_or(Some(known))
            }
            None => s3_keys::secret(client, &access_key).await?,
        };
        match &secret {
            Some(secret) => cached().insert(access_key, (secret.clone(), Instant::now())),
            None => cached().remove(&access_key),
        };
        Ok(secret)
    }
}
