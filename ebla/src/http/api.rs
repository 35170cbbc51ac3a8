//! The way of a request below `/v1`: may its page call, what does it ask for, and who asks? Then the cluster
//! answers, and each of its servers decides what the caller may do.

use super::accounts::Account;
use super::answers::{Answer, json};
use super::conditions::Conditions;
use super::endpoint::{self, Parameters};
use super::headers::admit;
use super::listen::{IsPlain, Stalls};
use super::query::Query;
use super::trouble::Trouble;
use super::{
    Site, apps, batch, consumer, events, files, flags, graphql, heat_map, influx, load, messages, origin,
    points, replica, rooms, rows, scan, series, session, sql, watches, writes,
};
use crate::operations::document::Document;
use crate::operations::{Handler, ROUTES, Route, Target};
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, Method};
use axum::response::{IntoResponse as _, Response};
use ebla_client::{Client, Error, Reason};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use headers::{Authorization, HeaderMapExt as _};
use hyper::upgrade::OnUpgrade;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

/// A request whose caller has been let in, without its body.
pub struct Call {
    pub site: Site,
    pub account: Arc<Account>,
    /// Where the request comes from.
    pub address: SocketAddr,
    pub parameters: Parameters,
    pub query: Query,
    pub headers: HeaderMap,
    /// The method and the path, with the parameters that the query gave.
    pub target: String,
    /// Whether the connection is not encrypted.
    pub is_plain: bool,
    /// Whether the body of the answer will be left out.
    pub is_head: bool,
    pub stalls: Stalls,
    /// The lease to which it attaches the rows that it sets.
    pub lease: Option<ebla_client::LeaseId>,
    /// The connection, when the client wants to speak another protocol.
    pub upgrade: Option<OnUpgrade>,
}

impl Call {
    /// Makes calls in the name of the caller.
    ///
    /// # Errors
    /// When no server answers.
    pub async fn client(&self) -> Result<Client, Trouble> {
        Ok(self.account.client().await?)
    }

    /// Gives the call the account of this token, or of the one in its headers.
    pub async fn let_in(&mut self, token: Option<&str>) -> Result<(), Trouble> {
        if let Some(token) = token {
            let malformed =
                |_| Error::new(Reason::Unauthenticated, "the token has invalid characters: give another one");
            self.headers.typed_insert(Authorization::bearer(token).map_err(malformed)?);
        }
        self.account = self.site.let_in(&self.headers, self.address).await?;
        Ok(())
    }

    /// Counts the socket for its token's limit of connections. A worker does not know that limit.
    pub async fn count_socket(&self) -> Result<impl Send + use<>, Trouble> {
        let Some(gate) = self.site.0.pages.gate() else { return Ok(None) };
        Ok(Some(gate.caller(&self.headers, self.address).await?.count_socket()?))
    }

    /// Resolves when the caller's token has expired or was revoked. Then its socket must close.
    ///
    /// # Errors
    /// When that has happened already, or no server answers.
    pub async fn token_end(&self) -> Result<BoxFuture<'static, Error>, Trouble> {
        Ok(match self.site.0.pages.gate() {
            Some(gate) => {
                gate.caller(&self.headers, self.address).await?.line_ended().map(Error::from).boxed()
            }
            None => self.account.client.token_end().await?.boxed(),
        })
    }
}

/// Answers a request that no page has taken.
pub async fn answer(
    State(site): State<Site>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let is_from_stranger = site.origins().is_from_stranger(request.headers());
    let mut response = match site.origins().judge(request.headers()) {
        Err(trouble) => trouble.into_response(),
        Ok(None) => respond(site, address, request).await,
        Ok(Some(_)) => origin::with_cors(request, |request| respond(site.clone(), address, request)).await,
    };
    guard(response.headers_mut());
    if is_from_stranger {
        // The browser then keeps the answer from an `<img>` or `<script>` of that page. A link still works.
        response
            .headers_mut()
            .insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    }
    let status = response.status().as_str().to_owned();
    metrics::counter!("ebla_http_requests_total", "status" => status).increment(1);
    response
}

/// Nothing that the cluster keeps is a page: a browser does not guess what an answer is, and runs none.
fn guard(headers: &mut HeaderMap) {
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(HeaderValue::from_static("default-src 'none'; sandbox"));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache"));
}

/// Answers a request whose page may call.
async fn respond(site: Site, address: SocketAddr, request: Request) -> Response {
    let is_resumed = request.method() == Method::GET && events::last_id(request.headers()).is_some();
    let is_graphql = request.uri().path() == "/v1/graphql";
    match serve(site, address, request).await {
        Ok(response) => response,
        Err(trouble) if is_graphql => graphql::with_errors(trouble).into_response(),
        // The server may just have started: after an error the browser would never come back to its events.
        Err(trouble) if is_resumed && trouble.may_pass() => events::farewell(&trouble),
        Err(trouble) => trouble.into_response(),
    }
}

async fn serve(site: Site, address: SocketAddr, request: Request) -> Answer {
    let (mut parts, body) = request.into_parts();
    let is_plain = parts.extensions.get::<IsPlain>().is_none_or(|line| line.0);
    site.check_line(is_plain, address)?;
    // The body of an answer to HEAD is left out on its way.
    let is_head = parts.method == Method::HEAD;
    let method = if is_head { "GET" } else { parts.method.as_str() };
    let (route, mut parameters) = endpoint::find(method, parts.uri.path())?;
    if apps::is_current() {
        apps::check(route)?;
    }
    let mut query = Query::parse(parts.uri.query().unwrap_or_default())?;
    let (upgrade, stalls) = (parts.extensions.remove(), parts.extensions.remove().unwrap_or_default());
    let target = format!("{method} {}{}", parts.uri.path(), parameters.fill_from(&mut query));
    let mut headers = parts.headers;
    session::translate_scheme(&mut headers);
    session::show_subprotocol(&mut headers);
    session::show_cookie(&mut headers);
    let is_public = route.is_public || graphql::is_socket(route, &headers);
    let account = if is_public { site.stranger() } else { site.let_in(&headers, address).await? };
    if !is_public && !parts.method.is_safe() {
        site.0.request_ids.claim(&headers)?;
    }
    let (body, _verified) = admit((&parts.method, route), &headers, body, site.bodies()).await?;
    // A download evaluates its conditions itself, before its range.
    let is_download = matches!(route.target, Target::Http(Handler::File));
    let conditions = (parts.method.is_safe() && !is_download).then(|| Conditions::of(&headers));
    let call = Call {
        lease: None,
        site,
        account,
        address,
        parameters,
        query,
        headers,
        target,
        is_plain,
        is_head,
        stalls,
        upgrade,
    };
    let response = run(route, call, body).await?;
    match conditions {
        Some(conditions) => conditions.apply_to_read(response),
        None => Ok(response),
    }
}

async fn run(route: &Route, call: Call, body: Body) -> Answer {
    static DOCUMENT: LazyLock<Document> = LazyLock::new(|| Document::new(&ROUTES));
    let handler = match &route.target {
        Target::Call(operation) => return flags::run(route, operation, call, body).await,
        Target::Http(handler) => *handler,
    };
    match handler {
        Handler::Document(returns) => call.query.end().map(|()| json(returns, &DOCUMENT)),
        Handler::OpenSession => session::open(call),
        Handler::CloseSession => session::close(call),
        Handler::HeatHistory(returns) => Ok(json(returns, &heat_map::history(call).await?)),
        Handler::Row => rows::get(call).await,
        Handler::SetRow(returns) => rows::set(returns, call, body).await,
        Handler::DeleteRow(returns) => rows::delete(returns, call).await,
        Handler::AddToRow(returns) => rows::add(returns, call, body).await,
        Handler::Outcome(returns) => writes::answer(returns, rows::outcome(call).await?),
        Handler::Rows(returns) => scan::rows(returns, call).await,
        Handler::Watch => events::watch(call).await,
        Handler::Watches => watches::open(call).await,
        Handler::WriteBatch(returns) => writes::answer(returns, batch::write(call, body).await?),
        Handler::Commit(returns) => writes::answer(returns, batch::commit(call, body).await?),
        Handler::Load(returns) => Ok(json(returns, &load::load(call, body).await?)),
        Handler::File => Ok(files::guard(files::get(call).await)),
        Handler::PutFile(returns) => Ok(files::guard(files::put(returns, call, body).await)),
        Handler::DeleteFile(returns) => Ok(files::guard(files::delete(returns, call).await)),
        Handler::Files(returns) => Ok(files::guard(files::list(returns, call).await)),
        Handler::Uploads(returns) => Ok(files::guard(files::uploads(returns, call).await)),
        Handler::AbortUpload => Ok(files::guard(files::abort(call).await)),
        Handler::Messages(returns) => messages::read(returns, call).await,
        Handler::AppendMessage(returns) => Ok(json(returns, &messages::append(call, body).await?)),
        Handler::Topics(returns) => Ok(json(returns, &messages::topics(call).await?)),
        Handler::Consume => consumer::open(call).await,
        Handler::Points(returns) => Ok(json(returns, &points::query(call).await?)),
        Handler::SeriesNames(returns) => Ok(json(returns, &points::names(call).await?)),
        Handler::WriteLines => series::write_lines(call, body).await,
        Handler::InfluxPing => Ok(influx::ping()),
        Handler::InfluxHealth(returns) => {
            let (status, health) = influx::health(&call.site.0.pages);
            Ok((status, json(returns, &health)).into_response())
        }
        Handler::RemoteWrite => series::remote_write(call, body).await,
        Handler::RemoteRead => series::remote_read(call, body).await,
        Handler::Sql(returns) => Ok(json(returns, &sql::statement(call, body).await?)),
        Handler::View(returns) => Ok(json(returns, &sql::view(call).await?)),
        Handler::Graphql => graphql::post(call, body).await,
        Handler::GraphqlQuery => graphql::get(call).await,
        Handler::Rooms => rooms::open(call).await,
        Handler::PublishMessage(returns) => Ok(json(returns, &rooms::publish(call, body).await?)),
        Handler::RequestReply(returns) => Ok(json(returns, &rooms::request(call, body).await?)),
        Handler::RoomMembers(returns) => Ok(json(returns, &rooms::who(call).await?)),
        Handler::Replica => replica::open(call),
        Handler::ReplicaModule => replica::module(),
        Handler::ReplicaDeclarations => replica::declarations(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::accounts::{Accounts, Cluster};
    use crate::http::body::Capacity;
    use crate::http::load::Places;
    use crate::http::origin::Origins;
    use crate::http::{Pages, Shared, replica};
    use axum::http::StatusCode;
    use tokio::sync::Semaphore;

    /// How a process answers whose role has not started yet.
    async fn early(path: &str, last_event_id: &str) -> StatusCode {
        let site = Site(Arc::new(Shared {
            pages: Pages::default(),
            accounts: Accounts::new(Cluster { endpoints: Vec::new().into(), tls: None, zone: None }),
            origins: Origins::default(),
            needs_tls: false,
            bodies: Capacity::default(),
            answers: Capacity::default(),
            streams: Arc::new(Semaphore::new(1)),
            open_scans: crate::http::crdt_pages::OpenScans::default(),
            loads: Places::default(),
            replicas: replica::Places::default(),
            bookmarks: ebla_graphql::Bookmarks::default(),
            request_ids: crate::http::repeats::RequestIds::default(),
        }));
        let request = axum::http::Request::get(path)
            .header("last-event-id", last_event_id)
            .body(Body::empty())
            .unwrap();
        answer(State(site), ConnectInfo(SocketAddr::from(([127, 0, 0, 1], 1))), request).await.status()
    }

    #[tokio::test]
    async fn a_browser_comes_back_to_its_events_after_a_restart() {
        let watch = "/v1/tables/t/watch";
        assert_eq!(early(watch, "w01").await, StatusCode::OK);
        assert_eq!(early(watch, "").await, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(early("/v1/nothing", "w01").await, StatusCode::NOT_FOUND);
    }

    #[tokio::test]
    async fn clients_of_influxdb_find_the_server_without_a_token() {
        assert_eq!(early("/v1/tables/t/ping?wait_for_leader=5s", "").await, StatusCode::NO_CONTENT);
        assert_eq!(early("/v1/tables/t/health", "").await, StatusCode::SERVICE_UNAVAILABLE);
    }
}
