//! What the HTTP server keeps for each access token: a client that presents the token, and the rooms of its
//! WebSockets. [`ebla_gateway::Accounts`] caches them.

use super::page_pins::PagePins;
use super::rooms::Hub;
use ebla_client::internal::Endpoints;
use ebla_client::{Client, Error, TlsSettings};
use ebla_gateway::LazyClient;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Where the cluster is.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// Addresses of masters and tablet servers, that of this process first.
    pub endpoints: Endpoints,
    /// The CAs of the cluster; none: connections are plain.
    pub tls: Option<TlsSettings>,
    /// The zone of this process.
    pub zone: Option<String>,
}

/// The holder of one token, or everybody who shows none.
pub struct Account {
    pub(super) client: LazyClient,
    pub(super) pins: PagePins,
    hub: OnceCell<Arc<Hub>>,
}

impl From<LazyClient> for Account {
    fn from(client: LazyClient) -> Self {
        Self { client, pins: PagePins::default(), hub: OnceCell::new() }
    }
}

impl Account {
    /// Its client, connected once.
    ///
    /// # Errors
    /// `UNAVAILABLE` when no server answers. The next request tries again.
    pub async fn client(&self) -> Result<Client, Error> {
        self.client.get().await
    }

    /// The rooms of its sockets.
    ///
    /// # Errors
    /// `UNAVAILABLE` when no server answers.
    pub async fn hub(&self) -> Result<Arc<Hub>, Error> {
        self.hub.get_or_try_init(|| self.open_hub()).await.cloned()
    }

    async fn open_hub(&self) -> Result<Arc<Hub>, Error> {
        Ok(Arc::new(Hub::start(&self.client().await?)))
    }
}

/// The accounts that were used lately.
pub struct Accounts(ebla_gateway::Accounts<Account>);

impl Accounts {
    /// No account yet.
    pub fn new(Cluster { endpoints, tls, zone }: Cluster) -> Self {
        Self(ebla_gateway::Accounts::new(endpoints, tls, zone))
    }

    /// The account of a token.
    pub fn of(&self, token: Option<String>) -> Arc<Account> {
        self.0.of(token)
    }
}
