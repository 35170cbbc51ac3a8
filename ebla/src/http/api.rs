//! The way of a request below `/v1`: may its page call, what does it ask for, and who asks? Then the cluster
//! answers, and each of its servers decides what the caller may do.

use super::accounts::Account;
use super::answers::Answer;
use super::conditions::Conditions;
use super::endpoint::{self, Operation, Parameters};
use super::headers::admit;
use super::listen::{IsPlain, Stalls};
use super::query::Query;
use super::trouble::Trouble;
use super::{
    Site, backups, batch, cluster, consumer, document, events, groups, heat_map, influx, load, messages,
    operate, origin, points, rooms, rows, scan, series, session, tokens,
};
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, Method};
use axum::response::{IntoResponse as _, Response};
use ebla_client::v1::ServerDuty;
use ebla_client::{Admin, Client};
use hyper::upgrade::OnUpgrade;
use std::net::SocketAddr;
use std::sync::Arc;

/// A request whose caller has been let in, without its body.
pub struct Call {
    pub site: Site,
    pub account: Arc<Account>,
    pub parameters: Parameters,
    pub query: Query,
    pub headers: HeaderMap,
    /// The method and the path, with the parameters that the query gave.
    pub target: String,
    /// Whether the connection is not encrypted.
    pub is_plain: bool,
    pub stalls: Stalls,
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

    /// Makes calls of operators in the name of the caller.
    ///
    /// # Errors
    /// When no server answers.
    pub async fn admin(&self) -> Result<Admin, Trouble> {
        Ok(self.client().await?.admin())
    }
}

/// Answers a request that no page has taken.
pub async fn answer(
    State(site): State<Site>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let mut response = match site.origins().judge(request.headers()) {
        Err(trouble) => trouble.into_response(),
        Ok(None) => respond(site, address, request).await,
        Ok(Some(_)) => origin::with_cors(request, |request| respond(site.clone(), address, request)).await,
    };
    guard(response.headers_mut());
    let status = response.status().as_str().to_owned();
    metrics::counter!("ebla_http_requests_total", "status" => status).increment(1);
    response
}

/// Nothing that the cluster keeps is a page: a browser does not guess what an answer is, and runs none.
fn guard(headers: &mut HeaderMap) {
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; sandbox"));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache"));
}

/// Answers a request whose page may call.
async fn respond(site: Site, address: SocketAddr, request: Request) -> Response {
    let is_resumed = request.method() == Method::GET && events::last_id(request.headers()).is_some();
    match serve(site, address, request).await {
        Ok(response) => response,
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
    let method = if parts.method == Method::HEAD { "GET" } else { parts.method.as_str() };
    let (operation, mut parameters) = endpoint::find(method, parts.uri.path())?;
    let mut query = Query::parse(parts.uri.query().unwrap_or_default())?;
    let (upgrade, stalls) = (parts.extensions.remove(), parts.extensions.remove().unwrap_or_default());
    let target = format!("{method} {}{}", parts.uri.path(), parameters.fill_from(&mut query));
    let mut headers = parts.headers;
    session::translate_scheme(&mut headers);
    session::show_cookie(&mut headers);
    let account =
        if operation.is_for_all() { site.stranger() } else { site.let_in(&headers, address).await? };
    let (body, _verified) = admit((&parts.method, operation), &headers, body, site.bodies()).await?;
    let conditions = parts.method.is_safe().then(|| Conditions::of(&headers));
    let call = Call { site, account, parameters, query, headers, target, is_plain, stalls, upgrade };
    let response = run(operation, call, body).await?;
    match conditions {
        Some(conditions) => conditions.apply_to_read(response),
        None => Ok(response),
    }
}

async fn run(operation: Operation, call: Call, body: Body) -> Answer {
    match operation {
        Operation::Document => document::answer(call),
        Operation::OpenSession => session::open(call),
        Operation::CloseSession => session::close(call),
        Operation::Status => cluster::status(call).await,
        Operation::Servers => cluster::servers(call).await,
        Operation::Masters => cluster::masters(call).await,
        Operation::Processes => cluster::processes(call).await,
        Operation::Heat => cluster::heat(call).await,
        Operation::HeatHistory => heat_map::history(call).await,
        Operation::Balancer => cluster::balancer(call).await,
        Operation::Tables => cluster::tables(call).await,
        Operation::Table => cluster::table(call).await,
        Operation::Tablets => cluster::tablets(call).await,
        Operation::Tablet => cluster::tablet(call).await,
        Operation::ExplainTablet => cluster::explain_tablet(call).await,
        Operation::Jobs => cluster::jobs(call).await,
        Operation::Job => cluster::job(call).await,
        Operation::Rows => scan::rows(call).await,
        Operation::Watch => events::watch(call).await,
        Operation::WriteBatch => batch::write(call, body).await,
        Operation::Load => load::load(call, body).await,
        Operation::Messages => messages::read(call).await,
        Operation::AppendMessage => messages::append(call, body).await,
        Operation::Topics => groups::topics(call).await,
        Operation::Groups => groups::all(call).await,
        Operation::SetGroup => groups::set(call, body).await,
        Operation::DeleteGroup => groups::delete(call).await,
        Operation::Consume => consumer::open(call).await,
        Operation::Points => points::query(call).await,
        Operation::SeriesNames => points::names(call).await,
        Operation::WriteLines => series::write_lines(call, body).await,
        Operation::InfluxPing => Ok(influx::ping()),
        Operation::InfluxHealth => Ok(influx::health(&call.site.0.pages)),
        Operation::RemoteWrite => series::remote_write(call, body).await,
        Operation::RemoteRead => series::remote_read(call, body).await,
        Operation::Row => rows::get(call).await,
        Operation::SetRow => rows::set(call, body).await,
        Operation::DeleteRow => rows::delete(call).await,
        Operation::AddToRow => rows::add(call, body).await,
        Operation::Outcome => rows::outcome(call).await,
        Operation::Rooms => rooms::open(call).await,
        Operation::CreateTable => operate::create(call, body).await,
        Operation::ChangeTable => operate::change(call, body).await,
        Operation::DropTable => operate::drop_table(call).await,
        Operation::SplitTablet => operate::split(call, body).await,
        Operation::MergeTablets => operate::merge(call, body).await,
        Operation::MoveTablet => operate::move_copy(call, body).await,
        Operation::TransferLeader => operate::transfer(call, body).await,
        Operation::CancelJob => operate::cancel(call).await,
        Operation::Backups => backups::at_target(call).await,
        Operation::CreateBackup => backups::create(call, body).await,
        Operation::RestoreBackup => backups::restore(call, body).await,
        Operation::BackupLog => backups::log(call).await,
        Operation::BackupSchedules => backups::schedules(call).await,
        Operation::SetSchedule => backups::schedule(call, body).await,
        Operation::RemoveSchedule => backups::unschedule(call).await,
        Operation::DrainServer => operate::set_duty(call, ServerDuty::Drained).await,
        Operation::DecommissionServer => operate::set_duty(call, ServerDuty::Leaves).await,
        Operation::ActivateServer => operate::set_duty(call, ServerDuty::Serves).await,
        Operation::ForgetServer => operate::forget(call).await,
        Operation::DeclareDead => operate::declare_dead(call, body).await,
        Operation::PauseBalancer => operate::pause(call, true).await,
        Operation::ResumeBalancer => operate::pause(call, false).await,
        Operation::Tokens => tokens::all(call).await,
        Operation::Token => tokens::describe(call).await,
        Operation::CreateToken => tokens::create(call, body).await,
        Operation::LimitToken => tokens::limit(call, body).await,
        Operation::RotateToken => tokens::rotate(call, body).await,
        Operation::RevokeToken => tokens::revoke(call).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::accounts::{Accounts, Cluster};
    use crate::http::body::Capacity;
    use crate::http::load::Places;
    use crate::http::origin::Origins;
    use crate::http::{Pages, Shared};
    use axum::http::StatusCode;
    use tokio::sync::Semaphore;

    /// How a process answers whose role has not started yet.
    async fn early(path: &str, last_event_id: &str) -> StatusCode {
        let site = Site(Arc::new(Shared {
            pages: Pages::default(),
            accounts: Accounts::new(Cluster { endpoints: Vec::new(), tls: None, zone: None }),
            origins: Origins::default(),
            needs_tls: false,
            bodies: Capacity::default(),
            answers: Capacity::default(),
            streams: Arc::new(Semaphore::new(1)),
            loads: Places::default(),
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
