//! Calls that begin at any tablet server. One that is not the right server names the leader.

use crate::client::{Client, Internal};
use crate::connections::{Backoff, Deadline, Lane};
use crate::error::Error;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use std::collections::VecDeque;

impl Client {
    /// Tries the tablet servers in turn, until one answers or refuses for good, or the deadline passes. An indefinite error
    /// of `call` ends the tries.
    pub(crate) async fn at_any_server<T, F>(
        &self,
        lane: Lane,
        call: impl Fn(Line, Deadline) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let (deadline, mut backoff) = (Deadline::after(self.timeout), Backoff::new());
        let mut servers = VecDeque::from(self.router().servers());
        loop {
            if servers.is_empty() {
                servers.extend(self.current_servers(deadline).await?);
            }
            let mut last = Error::new(Reason::Unavailable, "no tablet server is known: see `ebla status`");
            let mut tried = Vec::new();
            while let Some(address) = servers.pop_front().filter(|_| !deadline.has_passed()) {
                if tried.contains(&address) {
                    continue;
                }
                last = match call(self.channels().get(&address, lane)?, deadline).await {
                    Err(error)
                        if error.is_definite()
                            && (error.is_worth_a_retry() || deadline.waits_for_copies(&error)) =>
                    {
                        error
                    }
                    answer => return answer,
                };
                tried.push(address);
                if let Some(leader) = last.fact("leader").filter(|hint| hint.contains(':')) {
                    servers.push_front(leader.to_owned());
                }
            }
            if !backoff.pause(deadline, &last).await {
                return Err(Error::timed_out("the request", self.timeout, Some(&last)));
            }
        }
    }

    /// The servers in the masters' map. While no master answers, these are the servers that the client already knows.
    async fn current_servers(&self, deadline: Deadline) -> Result<Vec<String>, Error> {
        let known = self.router().servers();
        let wait = if known.is_empty() { self.timeout } else { deadline.for_one_server().left() };
        match Internal(&self.with_timeout(wait)).map_without_tables().await {
            Ok(map) => Ok(map.servers.into_iter().map(|server| server.address).collect()),
            Err(error) if known.is_empty() => Err(error),
            Err(_) => Ok(known),
        }
    }
}
