//! Every address below `/v1`, with what the server does there. The OpenAPI document has the same ones: a test
//! compares them.

use super::percent::{decode, encode};
use super::query::Query;
use super::trouble::Trouble;
use axum::http::header::ALLOW;
use axum::http::{HeaderValue, StatusCode};
use bytes::Bytes;
use ebla_client::Reason;

/// What the server does for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    Document,
    OpenSession,
    CloseSession,
    Status,
    Servers,
    Masters,
    Processes,
    Heat,
    HeatHistory,
    Balancer,
    Tables,
    Table,
    Rows,
    Watch,
    WriteBatch,
    Load,
    Messages,
    AppendMessage,
    Topics,
    Groups,
    SetGroup,
    DeleteGroup,
    Consume,
    Points,
    SeriesNames,
    WriteLines,
    InfluxPing,
    InfluxHealth,
    RemoteWrite,
    RemoteRead,
    Row,
    SetRow,
    DeleteRow,
    AddToRow,
    Tablets,
    Tablet,
    ExplainTablet,
    Jobs,
    Job,
    Outcome,
    Rooms,
    CreateTable,
    ChangeTable,
    DropTable,
    SplitTablet,
    MergeTablets,
    MoveTablet,
    TransferLeader,
    CancelJob,
    Backups,
    CreateBackup,
    RestoreBackup,
    BackupLog,
    BackupSchedules,
    SetSchedule,
    RemoveSchedule,
    DrainServer,
    DecommissionServer,
    ActivateServer,
    ForgetServer,
    DeclareDead,
    PauseBalancer,
    ResumeBalancer,
    Tokens,
    Token,
    CreateToken,
    LimitToken,
    RotateToken,
    RevokeToken,
}

impl Operation {
    /// Whether it needs no token: it tells nothing of the cluster, and changes nothing.
    pub fn is_for_all(self) -> bool {
        matches!(self, Self::Document | Self::CloseSession | Self::InfluxPing | Self::InfluxHealth)
    }
}

/// A method and a path whose parameters stand in braces.
#[derive(Debug)]
pub struct Endpoint {
    pub method: &'static str,
    pub path: &'static str,
    pub operation: Operation,
}

const fn endpoint(method: &'static str, path: &'static str, operation: Operation) -> Endpoint {
    Endpoint { method, path, operation }
}

/// All of them.
pub static ENDPOINTS: &[Endpoint] = &[
    endpoint("GET", "/v1/openapi.json", Operation::Document),
    endpoint("POST", "/v1/session", Operation::OpenSession),
    endpoint("DELETE", "/v1/session", Operation::CloseSession),
    endpoint("GET", "/v1/status", Operation::Status),
    endpoint("GET", "/v1/servers", Operation::Servers),
    endpoint("GET", "/v1/masters", Operation::Masters),
    endpoint("GET", "/v1/processes", Operation::Processes),
    endpoint("GET", "/v1/heat", Operation::Heat),
    endpoint("GET", "/v1/heat/history", Operation::HeatHistory),
    endpoint("GET", "/v1/balancer", Operation::Balancer),
    endpoint("GET", "/v1/tables", Operation::Tables),
    endpoint("GET", "/v1/tables/{table}", Operation::Table),
    endpoint("POST", "/v1/tables/{table}:write", Operation::WriteBatch),
    endpoint("POST", "/v1/tables/{table}:load", Operation::Load),
    endpoint("GET", "/v1/tables/{table}/messages", Operation::Messages),
    endpoint("POST", "/v1/tables/{table}:append", Operation::AppendMessage),
    endpoint("GET", "/v1/tables/{table}/topics", Operation::Topics),
    endpoint("GET", "/v1/tables/{table}/groups", Operation::Groups),
    endpoint("POST", "/v1/tables/{table}/groups/{group}:set", Operation::SetGroup),
    endpoint("DELETE", "/v1/tables/{table}/groups/{group}", Operation::DeleteGroup),
    endpoint("GET", "/v1/tables/{table}/consume", Operation::Consume),
    endpoint("GET", "/v1/tables/{table}/points", Operation::Points),
    endpoint("GET", "/v1/tables/{table}/series", Operation::SeriesNames),
    endpoint("POST", "/v1/tables/{table}:write-lines", Operation::WriteLines),
    endpoint("POST", "/v1/tables/{table}/write", Operation::WriteLines),
    endpoint("POST", "/v1/tables/{table}/api/v2/write", Operation::WriteLines),
    endpoint("GET", "/v1/tables/{table}/ping", Operation::InfluxPing),
    endpoint("GET", "/v1/tables/{table}/health", Operation::InfluxHealth),
    endpoint("POST", "/v1/tables/{table}:remote-write", Operation::RemoteWrite),
    endpoint("POST", "/v1/tables/{table}:remote-read", Operation::RemoteRead),
    endpoint("GET", "/v1/tables/{table}/rows", Operation::Rows),
    endpoint("GET", "/v1/tables/{table}/watch", Operation::Watch),
    endpoint("GET", "/v1/tables/{table}/rows/{key}", Operation::Row),
    endpoint("PUT", "/v1/tables/{table}/rows/{key}", Operation::SetRow),
    endpoint("DELETE", "/v1/tables/{table}/rows/{key}", Operation::DeleteRow),
    endpoint("POST", "/v1/tables/{table}/rows/{key}:add", Operation::AddToRow),
    endpoint("GET", "/v1/tablets", Operation::Tablets),
    endpoint("GET", "/v1/tablets/{id}", Operation::Tablet),
    endpoint("GET", "/v1/tablets/{id}:explain", Operation::ExplainTablet),
    endpoint("GET", "/v1/jobs", Operation::Jobs),
    endpoint("GET", "/v1/jobs/{id}", Operation::Job),
    endpoint("GET", "/v1/outcomes/{token}", Operation::Outcome),
    endpoint("GET", "/v1/rooms", Operation::Rooms),
    endpoint("POST", "/v1/tables", Operation::CreateTable),
    endpoint("POST", "/v1/tables/{table}:set", Operation::ChangeTable),
    endpoint("DELETE", "/v1/tables/{table}", Operation::DropTable),
    endpoint("POST", "/v1/tablets/{id}:split", Operation::SplitTablet),
    endpoint("POST", "/v1/tablets/{id}:merge", Operation::MergeTablets),
    endpoint("POST", "/v1/tablets/{id}:move", Operation::MoveTablet),
    endpoint("POST", "/v1/tablets/{id}:transfer-leader", Operation::TransferLeader),
    endpoint("POST", "/v1/jobs/{id}:cancel", Operation::CancelJob),
    endpoint("GET", "/v1/backups", Operation::Backups),
    endpoint("POST", "/v1/backups", Operation::CreateBackup),
    endpoint("POST", "/v1/backups:restore", Operation::RestoreBackup),
    endpoint("GET", "/v1/backups/log", Operation::BackupLog),
    endpoint("GET", "/v1/backups/schedules", Operation::BackupSchedules),
    endpoint("POST", "/v1/backups/schedules", Operation::SetSchedule),
    endpoint("DELETE", "/v1/backups/schedules", Operation::RemoveSchedule),
    endpoint("POST", "/v1/servers/{server}:drain", Operation::DrainServer),
    endpoint("POST", "/v1/servers/{server}:decommission", Operation::DecommissionServer),
    endpoint("POST", "/v1/servers/{server}:activate", Operation::ActivateServer),
    endpoint("POST", "/v1/servers/{server}:declare-dead", Operation::DeclareDead),
    endpoint("DELETE", "/v1/servers/{server}", Operation::ForgetServer),
    endpoint("POST", "/v1/balancer:pause", Operation::PauseBalancer),
    endpoint("POST", "/v1/balancer:resume", Operation::ResumeBalancer),
    endpoint("GET", "/v1/tokens", Operation::Tokens),
    endpoint("POST", "/v1/tokens", Operation::CreateToken),
    endpoint("GET", "/v1/tokens/{name}", Operation::Token),
    endpoint("DELETE", "/v1/tokens/{name}", Operation::RevokeToken),
    endpoint("POST", "/v1/tokens/{name}:limit", Operation::LimitToken),
    endpoint("POST", "/v1/tokens/{name}:rotate", Operation::RotateToken),
];

/// The one parameter that may have any byte in it, also `/` and `:`. It goes up to the end of the path.
const KEY: &str = "key";

/// Stands in a path for a parameter that the query gives: `rows/-?key=..`. Browsers remove `.` and `..` from
/// a path, also when they are percent-encoded.
const IN_QUERY: &str = "-";

/// The parameters of a path with their names, in their order.
#[derive(Debug)]
pub struct Parameters(std::vec::IntoIter<(&'static str, Bytes)>);

impl Parameters {
    /// Replaces each `-` with the field of the same name, if the query has it. Returns those fields as text.
    pub fn fill_from(&mut self, query: &mut Query) -> String {
        let open = self.0.as_mut_slice().iter_mut().filter(|(_, value)| *value == IN_QUERY);
        let filled = open.filter_map(|(name, value)| {
            *value = query.take_bytes(name)?;
            Some(format!("?{name}={}", encode(value)))
        });
        filled.collect()
    }

    /// The next one, as bytes.
    pub fn next_bytes(&mut self) -> Bytes {
        self.0.next().map(|(_, value)| value).unwrap_or_default()
    }

    /// The next one, as text.
    ///
    /// # Errors
    /// When it is not UTF-8.
    pub fn next_text(&mut self) -> Result<String, Trouble> {
        let text = String::from_utf8(self.next_bytes().into());
        text.map_err(|_| {
            Trouble::bad_request("a name in the address is not UTF-8: only keys may be any bytes")
        })
    }

    /// The next one, as an id.
    ///
    /// # Errors
    /// When it is no number.
    pub fn next_id(&mut self) -> Result<u64, Trouble> {
        let text = self.next_text()?;
        text.parse().map_err(|_| Trouble::bad_request(format!("{text:?} is no id: give a number")))
    }
}

/// What a request asks for.
///
/// # Errors
/// 404 and 405, and 400 for a `%` that begins no byte.
pub fn find(method: &str, path: &str) -> Result<(Operation, Parameters), Trouble> {
    let mut allowed = Vec::new();
    for endpoint in ENDPOINTS {
        let Some(found) = fit(endpoint.path, path) else { continue };
        if endpoint.method == method {
            return Ok((endpoint.operation, read(&found)?));
        }
        allowed.push(endpoint.method);
    }
    if allowed.is_empty() {
        let hint = format!("there is no {path}: see /v1/openapi.json, or docs/http.md");
        return Err(Trouble::new(StatusCode::NOT_FOUND, Reason::BadRequest, hint));
    }
    if allowed.contains(&"GET") {
        allowed.push("HEAD");
    }
    let allowed = allowed.join(", ");
    let hint = format!("{path} does not take {method}: use {allowed}");
    let allowed = HeaderValue::try_from(allowed).unwrap_or_else(|_| HeaderValue::from_static(""));
    let refused = Trouble::new(StatusCode::METHOD_NOT_ALLOWED, Reason::BadRequest, hint);
    Err(refused.with_header(ALLOW, allowed))
}

fn read(found: &[(&'static str, &str)]) -> Result<Parameters, Trouble> {
    let bytes: Option<Vec<_>> =
        found.iter().map(|(name, text)| Some((*name, decode(text)?.into()))).collect();
    let hint = "a `%` in the address begins no byte: write it as %25";
    bytes.map(|bytes| Parameters(bytes.into_iter())).ok_or_else(|| Trouble::bad_request(hint))
}

/// What stands in `path` in place of the parameters of a template; none when it does not fit.
fn fit<'a>(template: &'static str, path: &'a str) -> Option<Vec<(&'static str, &'a str)>> {
    let (mut template, mut path, mut found) = (template, path, Vec::new());
    while let Some((before, rest)) = template.split_once('{') {
        let (name, after) = rest.split_once('}')?;
        path = path.strip_prefix(before)?;
        let value = match name {
            KEY => path.strip_suffix(after)?,
            _ => path.split(['/', ':']).next()?,
        };
        if value.is_empty() {
            return None;
        }
        found.push((name, value));
        (template, path) = (after, &path[value.len()..]);
    }
    (template == path).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(method: &str, path: &str) -> (Operation, Vec<Bytes>) {
        let (operation, parameters) = find(method, path).unwrap();
        (operation, parameters.0.map(|(_, value)| value).collect())
    }

    fn refused(method: &str, path: &str) -> StatusCode {
        find(method, path).unwrap_err().status()
    }

    #[test]
    fn a_key_is_any_bytes() {
        for (path, key) in [
            ("/v1/tables/t/rows/user%3a7", &b"user:7"[..]),
            ("/v1/tables/t/rows/a/b//c", b"a/b//c"),
            ("/v1/tables/t/rows//", b"/"),
            ("/v1/tables/t/rows/%ff%00+", b"\xff\0+"),
            ("/v1/tables/t/rows/n:add", b"n:add"),
        ] {
            let expected = (Operation::Row, vec![Bytes::from_static(b"t"), Bytes::copy_from_slice(key)]);
            assert_eq!(asked("GET", path), expected);
        }
        let (operation, parameters) = asked("POST", "/v1/tables/t/rows/a:b:add");
        assert_eq!((operation, &parameters[1][..]), (Operation::AddToRow, &b"a:b"[..]));
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        assert_eq!(asked("GET", "/v1/tablets/7:explain").0, Operation::ExplainTablet);
        for path in ["/v1", "/v1/", "/v1/tables/", "/v1/tables/t/rows/", "/v1/statuses", "/v1/tablets/7:why"]
        {
            assert_eq!(refused("GET", path), StatusCode::NOT_FOUND, "{path}");
        }
        assert_eq!(refused("GET", "/v1/tables/%zz"), StatusCode::BAD_REQUEST);
        let trouble = find("POST", "/v1/tables/t/rows/k").unwrap_err();
        assert_eq!(trouble.status(), StatusCode::METHOD_NOT_ALLOWED);
        let hint = trouble.object()["message"].to_string();
        assert!(hint.contains("GET, PUT, DELETE, HEAD"), "{hint}");
    }

    #[test]
    fn each_operation_has_one_address() {
        for endpoint in ENDPOINTS {
            let path = endpoint.path.replace(['{', '}'], "");
            assert_eq!(asked(endpoint.method, &path).0, endpoint.operation, "{path}");
        }
    }
}
