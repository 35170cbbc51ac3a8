//! The audit logs of all servers: administrative calls, and calls that were refused.

use crate::client::Client;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{
    AUDIT_AGAIN_EVERY, AUDIT_AGAIN_LINES, AUDIT_MASTERS_TIMEOUT, AUDIT_TIMEOUT, MESSAGE_BYTES_MAX,
    ROUTE_FETCH_TIMEOUT,
};
use crate::routes::{distinct, route_client};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::audit_service_client::AuditServiceClient;
use futures::future::join_all;
use futures::stream::{BoxStream, StreamExt as _, select_all, unfold};
use std::collections::VecDeque;
use tonic::{Status, Streaming};

/// A line of an audit log: a JSON object that begins with its time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AuditLine {
    /// The object.
    pub line: String,
    /// HOST:PORT of the server that wrote it.
    pub server: String,
}

/// What the servers wrote down, as far as they could be asked.
pub struct AuditLog {
    /// The last lines, by time.
    pub lines: Vec<AuditLine>,
    /// Lines that follow, as they come; ends at once unless it was asked for. An error says that a server no
    /// longer sends its lines. It is asked again until it does, and then sends those in between, too, unless
    /// its log is not for this client any more.
    pub further: BoxStream<'static, Result<AuditLine, Error>>,
    /// Servers that did not answer, and why.
    pub unreachable: Vec<(String, Error)>,
}

/// The log of one server.
struct Part {
    server: String,
    lines: Vec<String>,
    further: Streaming<v1::TailAuditResponse>,
}

impl Client {
    /// The last `count` lines of all masters and tablet servers together, and those that follow.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, `PERMISSION_DENIED`; `UNAVAILABLE` when no server answers. One that does not answer
    /// is named in the result.
    pub async fn audit_log(&self, count: u32, follow: bool) -> Result<AuditLog, Error> {
        let servers = self.all_servers().await?;
        let answers = join_all(servers.iter().map(|server| self.audit_log_of(server, count, follow))).await;
        let (mut lines, mut streams, mut unreachable) = (Vec::new(), Vec::new(), Vec::new());
        for (server, answer) in servers.into_iter().zip(answers) {
            match answer {
                Ok(part) => {
                    let last = part.lines.last().cloned();
                    let line = |line| AuditLine { line, server: part.server.clone() };
                    lines.extend(part.lines.into_iter().map(line));
                    let source = if follow { Source::Open(Box::new(part.further)) } else { Source::Ended };
                    let (client, waiting) = (self.clone(), VecDeque::new());
                    let follower = Follower { client, server: part.server, last, waiting, source };
                    streams.push(unfold(follower, Follower::next).boxed());
                }
                Err(error) if error.reason() == Reason::PermissionDenied => return Err(error),
                Err(error) => unreachable.push((server, error)),
            }
        }
        if streams.is_empty()
            && let Some((_, error)) = unreachable.pop()
        {
            return Err(error);
        }
        lines.sort_unstable();
        let last = lines.len().saturating_sub(usize::try_from(count).unwrap_or(usize::MAX));
        Ok(AuditLog { lines: lines.split_off(last), further: select_all(streams).boxed(), unreachable })
    }

    /// Addresses of all masters and tablet servers.
    pub(crate) async fn all_servers(&self) -> Result<Vec<String>, Error> {
        match self.with_timeout(self.timeout.min(AUDIT_MASTERS_TIMEOUT)).admin().status().await {
            Ok(status) => {
                let masters = status.masters.into_iter().map(|master| master.address);
                let servers = status.servers.into_iter().filter_map(|summary| summary.server);
                Ok(distinct(masters.chain(servers.map(|server| server.address))))
            }
            // The servers themselves name the right that a question needs.
            Err(error) if error.is_retryable() || error.reason() == Reason::PermissionDenied => {
                let known = self.maps_of_sources().await.into_iter().flat_map(|map| {
                    let masters = map.masters.into_iter().map(|master| master.address);
                    masters.chain(map.servers.into_iter().map(|server| server.address))
                });
                Ok(distinct(self.router().sources().into_iter().chain(known)))
            }
            Err(error) => Err(error),
        }
    }

    /// The first page of the map of each source that answers. It has all masters and tablet servers.
    pub(super) async fn maps_of_sources(&self) -> Vec<v1::RouteMap> {
        let ask = |source: String| async move {
            let mut routes = route_client(self.channels(), &source).ok()?;
            let request = v1::GetRoutesRequest { paged: true, reads_old_ms: true, ..Default::default() };
            let answer = tokio::time::timeout(ROUTE_FETCH_TIMEOUT, routes.get_routes(request)).await;
            answer.ok()?.ok()?.into_inner().routes
        };
        join_all(self.router().sources().into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    async fn audit_log_of(&self, server: &str, lines: u32, follow: bool) -> Result<Part, Error> {
        let log = AuditServiceClient::new(self.channels().get(server, Lane::Watches)?);
        let mut log = log.max_decoding_message_size(MESSAGE_BYTES_MAX);
        let read = async {
            // At least one, so that those that follow are known from it.
            let request = v1::TailAuditRequest { lines: lines.max(1), follow };
            let mut further = log.tail_audit(request).await?.into_inner();
            let mut lines = Vec::new();
            while let Some(message) = further.message().await? {
                if message.lines.is_empty() {
                    break;
                }
                lines.extend(message.lines);
            }
            Ok::<_, Status>(Part { server: server.to_owned(), lines, further })
        };
        match tokio::time::timeout(AUDIT_TIMEOUT.min(self.timeout), read).await {
            Ok(part) => part.map_err(Error::from),
            Err(_) => Err(Error::new(Reason::TimedOut, format!("no answer within {AUDIT_TIMEOUT:?}"))),
        }
    }
}

/// Gives the lines of a server that follow, each once.
struct Follower {
    client: Client,
    server: String,
    /// The last line that was given.
    last: Option<String>,
    /// Lines that came and were not given yet.
    waiting: VecDeque<String>,
    source: Source,
}

/// From where further lines come.
enum Source {
    Open(Box<Streaming<v1::TailAuditResponse>>),
    /// The connection to the server broke. The client asks again.
    Lost,
    /// No more lines come.
    Ended,
}

impl Follower {
    async fn next(mut self) -> Option<(Result<AuditLine, Error>, Self)> {
        loop {
            if let Some(line) = self.waiting.pop_front() {
                self.last = Some(line.clone());
                return Some((Ok(AuditLine { line, server: self.server.clone() }), self));
            }
            let error = match &mut self.source {
                Source::Open(messages) => match messages.message().await {
                    Ok(Some(message)) => {
                        self.waiting.extend(message.lines);
                        continue;
                    }
                    Ok(None) => Error::new(Reason::Unavailable, "the server ended the stream"),
                    Err(status) => Error::from(status),
                },
                Source::Lost => {
                    tokio::time::sleep(AUDIT_AGAIN_EVERY).await;
                    match self.client.audit_log_of(&self.server, AUDIT_AGAIN_LINES, true).await {
                        Ok(part) => {
                            self.waiting.extend(behind(part.lines, self.last.as_deref()));
                            self.source = Source::Open(Box::new(part.further));
                            continue;
                        }
                        Err(error) if is_passing(&error) => continue,
                        Err(error) => error,
                    }
                }
                Source::Ended => return None,
            };
            self.source = if is_passing(&error) { Source::Lost } else { Source::Ended };
            return Some((Err(error.context(&self.server)), self));
        }
    }
}

/// Whether a server that answers so may send its lines later.
fn is_passing(error: &Error) -> bool {
    error.is_retryable() || !error.is_definite()
}

/// The lines behind the last one that is known; all of them if it is not there any more.
fn behind(mut lines: Vec<String>, last: Option<&str>) -> Vec<String> {
    let known = lines.iter().rposition(|line| Some(line.as_str()) == last);
    lines.split_off(known.map_or(0, |at| at + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_is_back_gives_only_what_is_new() {
        let lines = || ["a", "b", "b", "c"].map(str::to_owned).to_vec();
        assert_eq!(behind(lines(), Some("b")), ["c"]);
        assert!(behind(lines(), Some("c")).is_empty());
        // The file with the last line is gone, or there was none.
        assert_eq!(behind(lines(), Some("0")), lines());
        assert_eq!(behind(lines(), None), lines());
    }
}
