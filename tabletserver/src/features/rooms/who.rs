//! Who is in a room now: every server with a bit or with members of a group says how many it has, and lists them.

use super::Rooms;
use super::fan_out::Leader;
use super::limits::MEMBERS_PER_PAGE;
use super::outbox::is_passing;
use super::presence::members_of;
use crate::limits;
use bytes::Bytes;
use ebla_kernel::ids::ServerId;
use ebla_kernel::room::check_name;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Instant;
use tokio::time::{sleep, timeout};

/// Where a page of members begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Cursor {
    server: u64,
    stream: u64,
    index: u32,
}

impl Cursor {
    /// The place behind the member with this id. An empty id is the beginning.
    fn after(id: &str) -> Option<Self> {
        if id.is_empty() {
            return Some(Self::default());
        }
        let [server, _run, stream, index] = *id.split('.').collect::<Vec<_>>() else { return None };
        Some(Self {
            server: server.parse().ok()?,
            stream: stream.parse().ok()?,
            index: index.parse::<u32>().ok()?.checked_add(1)?,
        })
    }
}

impl Rooms {
    /// Counts the subscribers of a room, and lists a page of its members if that is asked.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `UNAVAILABLE` when the room's row has no leader.
    pub async fn who(&self, request: v1::WhoRequest) -> Result<v1::WhoResponse, ApiError> {
        let v1::WhoRequest { room, list, after, .. } = request;
        check_name(&room)?;
        let count = async |server| {
            (server, self.ask_about(server, v1::RoomCount { room: room.clone(), ..Default::default() }).await)
        };
        let mut who = v1::WhoResponse::default();
        for (server, count) in join_all(self.find_servers(&room).await?.into_iter().map(count)).await {
            match count {
                Some(Reply::Reached(0)) => {}
                Some(Reply::Reached(subscribers)) => {
                    who.subscribers += subscribers;
                    who.server_ids.push(server.0);
                }
                // The subscribers of a server that is down are gone.
                Some(_) | None => who.partial |= self.links.silence(server) < limits::ROOM_SILENCE,
            }
        }
        if list {
            self.finalized_run()?;
            let hint = "`after` is not the place of a page: give `next` of the previous answer";
            let cursor = Cursor::after(&after).ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?;
            self.list_members(&room, cursor, &mut who).await;
        }
        Ok(who)
    }

    /// Asks one server after the other, until the page is full.
    async fn list_members(&self, room: &Bytes, cursor: Cursor, who: &mut v1::WhoResponse) {
        for &server in who.server_ids.iter().filter(|server| **server >= cursor.server) {
            let first = if server == cursor.server { cursor } else { Cursor::default() };
            // The first stream may have no member left.
            let query =
                v1::RoomCount { room: room.clone(), limit: MEMBERS_PER_PAGE + 1, first: first.stream };
            let listed = self.ask_about(ServerId(server), query).await;
            let (Some(Reply::Members(listed)), Some(run)) = (listed, self.servers().run_of(ServerId(server)))
            else {
                who.partial = true;
                continue;
            };
            let index_in =
                |stream: &v1::RoomStream| if stream.number == first.stream { first.index } else { 0 };
            let members = listed.streams.iter().flat_map(|stream| members_of(run, stream, index_in(stream)));
            who.members.extend(members.take(MEMBERS_PER_PAGE as usize - who.members.len()));
            if let Some(last) = who.members.get(MEMBERS_PER_PAGE as usize - 1) {
                return who.next.clone_from(&last.id);
            }
        }
    }

    async fn ask_about(&self, server: ServerId, query: v1::RoomCount) -> Option<Reply> {
        timeout(limits::ROOM_WHO_TIMEOUT, self.links.ask(server, Call::Count(query))).await.ok()?
    }

    /// Answers that question.
    pub(super) fn count_here(&self, query: &v1::RoomCount) -> Reply {
        let members = self.registry.members(&query.room);
        if query.limit == 0 {
            return Reply::Reached(members.count() + self.selections.count(&query.room));
        }
        Reply::Members(v1::RoomMembers {
            streams: members.list(query.first, query.limit as usize),
            ..Default::default()
        })
    }

    /// Asks the present leader of a room for the servers with subscribers.
    pub(super) async fn find_servers(&self, room: &Bytes) -> Result<BTreeSet<ServerId>, ApiError> {
        let deadline = Instant::now() + Self::timeout(0);
        loop {
            let found = match self.leader(room) {
                Ok(Leader::Here) => self.servers_of(room),
                Ok(Leader::At(server)) => self.servers_at(server, room).await,
                Err(error) => Err(error),
            };
            match found {
                Err(error) if is_passing(error.reason) && Instant::now() < deadline => {
                    sleep(limits::ROOM_LEADER_PAUSE).await
                }
                found => return found.map(|ids| ids.into_iter().map(ServerId).collect()),
            }
        }
    }

    async fn servers_at(&self, server: ServerId, room: &Bytes) -> Result<Vec<u64>, ApiError> {
        match self.links.ask(server, Call::Who(v1::RoomWho { room: room.clone() })).await {
            Some(Reply::Who(servers)) => Ok(servers.server_ids),
            Some(Reply::Error(error)) => Err(error.into()),
            Some(_) => Err(ApiError::new(Reason::Internal, "a server answered a different request")),
            None => {
                let hint = format!("the leader of the room's row, {server}, does not answer: try again");
                Err(ApiError::new(Reason::Unavailable, hint))
            }
        }
    }

    /// The servers with members of a room that is led here, or of its groups.
    pub(super) fn servers_of(&self, room: &[u8]) -> Result<Vec<u64>, ApiError> {
        if ebla_kernel::room::ReplyRoom::parse(room).is_some() {
            return Ok(Vec::new());
        }
        let ((row, tablet), servers) = (self.read_row(room)?, self.servers());
        let with_bits = row
            .present(&servers.runs)
            .filter_map(|(ordinal, _)| servers.by_ordinal.get(&ordinal))
            .map(|id| id.0);
        Ok(with_bits
            .chain(self.interests_of(&tablet)?.group_servers(room, None).map(|run| run.server.0))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_begins_behind_a_member() {
        assert_eq!(Cursor::after("3.1.17.0"), Some(Cursor { server: 3, stream: 17, index: 1 }));
        assert_eq!(["3.1.17", "a.b.c.d", "3.1.17.4294967295"].map(Cursor::after), [None; 3]);
    }
}
