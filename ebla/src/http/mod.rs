//! The HTTP server of a process: the cluster for every browser and every language.
//!
//! ```text
//!   listen.rs ──▶ pages.rs    /health, /metrics: this process
//!             ├─▶ console.rs  /: pages for people
//!             └─▶ api.rs      /v1/...: the cluster
//!                    │ origin.rs    may the web page call?
//!                    │ endpoint.rs  what does the request ask for?
//!                    │ accounts.rs  a client that shows the caller's token
//!                    │ headers.rs   do its headers change its meaning?
//!                    └─▶ flags.rs, then a call in operations/; or rows.rs, scan.rs ...
//! ```
//!
//! - The server is a client of the cluster. So any process answers for every key, and each answer is one that
//!   the servers of the cluster allow to the token of the caller.
//! - Objects have the fields that the command line prints with `-o json`, errors too.
//! - Nothing is read into memory without a bound ([`limits`]).
//!
//! | File | What it holds |
//! |---|---|
//! | `listen.rs`, `limits.rs` | connections; every bound with its reason |
//! | `repeats.rs` | refuses a write that a browser has sent twice |
//! | `pages.rs`, `console.rs`, `markdown.rs` | pages about the process; pages for people; the runbook for them |
//! | `api.rs`, `endpoint.rs` | the way of a request; its route in `operations/` |
//! | `apps.rs` | the port that serves only applications |
//! | `origin.rs`, `session.rs` | web pages that may call; the token of a browser |
//! | `accounts.rs` | connections to the cluster in the name of callers |
//! | `query.rs`, `percent.rs`, `body.rs` | parts of a request |
//! | `headers.rs`, `digest.rs` | headers that change the meaning of a request; checksums of bodies |
//! | `answers.rs`, `lines.rs` | typed answers; answers of any length |
//! | `trouble.rs` | errors as responses |
//! | `cells.rs` | what the routes for rows do on a wide table |
//! | `rows.rs`, `scan.rs` | single rows; rows of a range |
//! | `page_pins.rs`, `crdt_pages.rs` | keeps a scan pinned between its pages; the pages of a `crdt` table |
//! | `files/` | the files of buckets |
//! | `batch.rs`, `load.rs` | batches and transactions; files of rows |
//! | `messages.rs`, `consumer.rs` | topics and messages of logs; one consumer |
//! | `deliveries.rs` | the messages that a consumer has |
//! | `points.rs`, `series.rs` | queries of series; points as InfluxDB and Prometheus send them |
//! | `influx.rs` | what clients of InfluxDB ask before that |
//! | `writes.rs`, `conditions.rs` | what all writes have in common; what must hold of a row |
//! | `events.rs`, `rooms/` | changes, as browsers follow them; rooms |
//! | `watches.rs` | many watches on one socket |
//! | `replica/` | offline replicas |
//! | `websocket/` | the sockets of rooms, consumers and replicas |
//! | `heat_map.rs` | which keys were busy when |
//! | `flags.rs` | requests as the arguments of operations |
//! | `sql.rs`, `graphql/` | statements and views; GraphQL |

mod accounts;
mod answers;
mod api;
mod apps;
mod batch;
mod body;
mod cells;
mod conditions;
mod console;
mod consumer;
mod crdt_pages;
mod deliveries;
mod digest;
mod endpoint;
mod events;
mod files;
mod flags;
mod graphql;
mod headers;
mod heat_map;
mod influx;
mod limits;
mod lines;
mod listen;
mod load;
mod markdown;
mod messages;
mod origin;
mod page_pins;
mod pages;
mod percent;
mod points;
mod query;
mod repeats;
mod replica;
mod rooms;
mod rows;
mod scan;
mod series;
mod session;
mod sql;
mod trouble;
mod watches;
mod websocket;
mod writes;

pub use apps::serves_apps;
pub use listen::Server;
pub use pages::Pages;

use accounts::{Account, Accounts, Cluster};
use anyhow::Context as _;
use axum::extract::FromRef;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::from_fn;
use body::Capacity;
use ebla_client::internal::Endpoints;
use ebla_client::{Builder, Reason, TlsSettings};
use ebla_proto::access::Mode;
use ebla_tls::Transport;
use load::Places;
use origin::Origins;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use trouble::Trouble;

/// How a process serves HTTP.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Addresses of masters and tablet servers, that of this process first.
    pub endpoints: Endpoints,
    /// The certificates of the process.
    pub tls: Option<TlsSettings>,
    /// Other origins whose web pages may call.
    pub origins: Vec<String>,
    /// The address of a second port, which serves only applications.
    pub apps: Option<String>,
    /// The zone of the process: tables whose every copy takes writes are read and written there.
    pub zone: Option<String>,
}

impl Settings {
    /// Describes a client of this process, with its certificates. `token` is its own, if those are not enough.
    pub fn client(&self, token: Option<String>) -> Builder {
        let builder = self.tls.clone().into_iter().fold(self.endpoints.builder(), Builder::tls);
        token.into_iter().fold(builder, Builder::token)
    }
}

/// What all requests share.
#[derive(Clone)]
pub struct Site(Arc<Shared>);

struct Shared {
    pages: Pages,
    accounts: Accounts,
    origins: Origins,
    /// Whether the servers of the cluster take encrypted connections only.
    needs_tls: bool,
    bodies: Capacity,
    /// Memory for answers that are not sent while they are read.
    answers: Capacity,
    /// Places for streamed answers.
    streams: Arc<Semaphore>,
    open_scans: crdt_pages::OpenScans,
    loads: Places,
    replicas: replica::Places,
    bookmarks: ebla_graphql::Bookmarks,
    request_ids: repeats::RequestIds,
}

impl FromRef<Site> for Pages {
    fn from_ref(site: &Site) -> Self {
        site.0.pages.clone()
    }
}

impl FromRef<Site> for Origins {
    fn from_ref(site: &Site) -> Self {
        site.0.origins.clone()
    }
}

/// Takes the address where HTTP will be served.
///
/// # Errors
/// When it cannot be had.
pub async fn bind(address: &str) -> anyhow::Result<TcpListener> {
    let bound = TcpListener::bind(address).await;
    bound.map_err(|error| {
        let advice = ebla_proto::address::bind_advice(&error, "--http", "--http-advertise");
        anyhow::Error::from(error).context(format!("cannot serve HTTP at {address}: {advice}"))
    })
}

/// Serves HTTP until [`Server::stop`]. Dropping the result leaves the server running.
///
/// # Errors
/// When the certificates cannot be used.
pub async fn start(
    listener: Option<TcpListener>,
    pages: Pages,
    settings: Settings,
) -> anyhow::Result<Server> {
    let Settings { endpoints, tls, origins, apps, zone } = settings;
    let mut server = Server::default();
    if listener.is_none() && apps.is_none() {
        return Ok(server);
    }
    let own = endpoints.given().first().map(String::as_str).unwrap_or_default();
    let transport = Transport::of_server(tls.as_ref(), own)?;
    let site = Site(Arc::new(Shared {
        pages,
        origins: Origins::new(&origins, endpoints.given().iter().map(String::as_str)),
        needs_tls: tls.as_ref().is_some_and(TlsSettings::proves_servers),
        accounts: Accounts::new(Cluster { endpoints, tls, zone }),
        bodies: Capacity::default(),
        answers: Capacity::default(),
        streams: Arc::new(Semaphore::new(limits::STREAMS_MAX)),
        open_scans: crdt_pages::OpenScans::default(),
        loads: Places::default(),
        replicas: replica::Places::default(),
        bookmarks: ebla_graphql::Bookmarks::default(),
        request_ids: repeats::RequestIds::default(),
    }));
    if let Some(address) = apps {
        let listener = TcpListener::bind(&address).await;
        let listener = listener
            .with_context(|| format!("cannot serve HTTP at {address}: choose another --http-apps"))?;
        server.serve(
            listener,
            transport.clone(),
            pages::probes().fallback(api::answer).with_state(site.clone()),
            true,
        );
    }
    if let Some(listener) = listener {
        let routes = pages::routes().merge(console::routes()).route_layer(from_fn(conditions::guard_page));
        server.serve(listener, transport, routes.fallback(api::answer).with_state(site), false);
    }
    Ok(server)
}

/// Checks the head of a request. An error is the message of a 403.
pub type SiteGuard = Arc<dyn Fn(&HeaderMap) -> Result<(), String> + Send + Sync>;

/// The checks of `Origin`, of `Host` and of the embedding page for another port, which listens at `bound`. A link or an
/// `<img>` passes the first, because it sends no `Origin`. Programs may use any name for a port that is not on loopback.
pub fn site_guards(settings: &Settings, bound: SocketAddr) -> [SiteGuard; 3] {
    let origins = Origins::new(&settings.origins, settings.endpoints.given().iter().map(String::as_str));
    let message = |trouble: Trouble| trouble.object()["message"].as_str().unwrap_or_default().to_owned();
    let names = origins.clone();
    let of_host = move |headers: &HeaderMap| {
        if origin::is_browser(headers) || bound.ip().to_canonical().is_loopback() {
            return names.check_name(headers).map_err(message);
        }
        Ok(())
    };
    let pages = origins.clone();
    let of_page = move |headers: &HeaderMap| {
        if headers.get("sec-fetch-mode").is_some_and(|mode| mode == "no-cors")
            && pages.is_from_stranger(headers)
        {
            return Err(
                "a page of another origin may not embed this file: name it in --http-origins".to_owned()
            );
        }
        Ok(())
    };
    let of_origin = move |headers: &HeaderMap| origins.judge(headers).map(drop).map_err(message);
    [Arc::new(of_origin), Arc::new(of_host), Arc::new(of_page)]
}

impl Site {
    fn origins(&self) -> &Origins {
        &self.0.origins
    }

    fn bodies(&self) -> &Capacity {
        &self.0.bodies
    }

    fn answers(&self) -> &Capacity {
        &self.0.answers
    }

    /// A place for a streamed answer, for as long as it lasts.
    ///
    /// # Errors
    /// 503 when all are taken.
    fn place_for_stream(&self) -> Result<OwnedSemaphorePermit, Trouble> {
        let hint = "too many scans and watches are open on this server: close some, or use another one";
        let full = |_| Trouble::new(StatusCode::SERVICE_UNAVAILABLE, Reason::Overloaded, hint);
        Arc::clone(&self.0.streams).try_acquire_owned().map_err(full)
    }

    fn loads(&self) -> &Places {
        &self.0.loads
    }

    /// Refuses rows and tokens on a connection that others can read, where the cluster encrypts.
    ///
    /// # Errors
    /// 403 for a plain connection from another machine.
    fn check_line(&self, is_plain: bool, address: SocketAddr) -> Result<(), Trouble> {
        if !self.0.needs_tls || !is_plain || address.ip().to_canonical().is_loopback() {
            return Ok(());
        }
        let hint = "this cluster encrypts its connections: use https, with the CA of the cluster";
        Err(Trouble::new(StatusCode::FORBIDDEN, Reason::BadRequest, hint))
    }

    /// The account of a caller whose token is accepted.
    ///
    /// # Errors
    /// 401 for a caller who shows none or another one where the cluster asks for tokens. Elsewhere 421 for
    /// one whose page may have chosen the name of the server.
    async fn let_in(&self, headers: &HeaderMap, address: SocketAddr) -> Result<Arc<Account>, Trouble> {
        if self.0.pages.has_no_gate() {
            // A master checks the token. If it also accepts none, a page of a stranger could call.
            if self.0.origins.check_name(headers).is_err()
                && self.stranger().client().await?.authenticate().await.is_ok()
            {
                self.0.origins.check_name(headers)?;
            }
            let account = self.0.accounts.of(session::token_of(headers).map(str::to_owned));
            account.client().await?.authenticate().await?;
            return Ok(account);
        }
        let hint = "the server has not started yet: try again";
        let starting = || Trouble::new(StatusCode::SERVICE_UNAVAILABLE, Reason::Unavailable, hint);
        let gate = self.0.pages.gate().ok_or_else(starting)?;
        gate.greet(headers, address).await?;
        if gate.mode() != Mode::Required {
            // Any text passes for a token here, so a page of a stranger can send one.
            self.0.origins.check_name(headers)?;
        }
        Ok(self.0.accounts.of(session::token_of(headers).map(str::to_owned)))
    }

    /// The account of a caller of whom nothing is asked.
    fn stranger(&self) -> Arc<Account> {
        self.0.accounts.of(None)
    }
}
