//! Finds the server for a gRPC call that a worker passes on without reading it.

use crate::client::{Client, Internal};
use crate::connections::Lane;
use crate::error::{Error, was_not_sent};
use crate::limits::CREATE_TABLE_TIMEOUT;
use crate::retries::Kind;
use ebla_proto::access::{Call, Line};
use ebla_proto::error::Reason;
use futures::TryFutureExt as _;
use tonic::{Response, Status};

/// Who serves a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Destination {
    /// The leading master.
    Master,
    /// Any tablet server, or the leader that it names.
    AnyServer,
    /// The tablet server with this id.
    Server(u64),
}

impl Internal<&Client> {
    /// Lets `send` make a call until the right server takes it. A tablet server never gets a call again that may have run.
    ///
    /// # Errors
    /// That of the server, or `UNAVAILABLE` if none answers.
    pub async fn forward<T, F>(
        self,
        call: &Call,
        to: Destination,
        send: impl Fn(Line) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        // A stream may stay unread, and a server slows a publisher down by not reading.
        let lane = match (call.streams, call.path.contains("RoomService")) {
            (true, true) => Lane::Rooms,
            (true, false) => Lane::Watches,
            (false, _) => Lane::Calls,
        };
        let failure = |status: Status| {
            let error = Error::from_status(&status);
            if was_not_sent(&status) { error.definite() } else { error }
        };
        let once = |line| send(line).map_ok(Response::into_inner).map_err(failure);
        match to {
            Destination::Master => {
                let mut lost = false;
                let answer = self.at_master(Kind::Order(CREATE_TABLE_TIMEOUT), &mut lost, &send).await;
                answer.map_err(|error| if lost { error.indefinite() } else { error })
            }
            Destination::AnyServer => self.at_any_server(lane, |line, _| once(line)).await,
            Destination::Server(id) => {
                let address =
                    self.map_without_tables().await?.servers.into_iter().find(|server| server.id == id);
                let unknown = || {
                    Error::new(
                        Reason::ServerNotFound,
                        format!("there is no server {id}: see `ebla server list`"),
                    )
                };
                once(self.channels().get(&address.ok_or_else(unknown)?.address, lane)?).await
            }
        }
    }
}
