//! `LISTEN` and `NOTIFY`. A channel is the room of its name. Requests take effect after their transaction commits.
//! Their rights are checked at once, because a commit cannot be undone.

pub(crate) use crate::parse::ChannelRequest as Request;

use super::announcements::{Announcement, Expected};
use crate::error::{Cause, Result, bad_query, failure};
use crate::governor::lock;
use crate::limits::{ALLOWED_CHANNELS_MAX, NOTIFICATIONS_MAX, PAYLOAD_BYTES_MAX};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Reason, RoomEvent, RoomSubscriber};
use ebla_feed::Feeds;
use ebla_kernel::range::KeyRange;
use ebla_kernel::room::ROOMS_TABLE;
use ebla_pgtypes::objects::names::truncated;
use std::collections::{BTreeSet, HashSet};
use std::sync::{Mutex, OnceLock};

impl Request {
    /// Checks its size, and the caller's right to its room.
    pub(crate) async fn check(&self, client: &Client, channels: &Channels) -> Result<()> {
        match self {
            Self::Notify(channel, payload)
                if channel.is_empty()
                    || truncated(channel) != channel
                    || payload.len() > PAYLOAD_BYTES_MAX =>
            {
                let hint = format!(
                    "a channel has 1 to 63 bytes, and a payload at most {PAYLOAD_BYTES_MAX}: shorten them"
                );
                return Err(bad_query("22023", hint));
            }
            // The room of a published row also needs the right to read that row. Only a join checks both.
            Self::Listen(channel) if channel.contains('/') => {
                client.subscriber().await?.join([channels.room(channel)]).await?
            }
            // The right to a room includes reading its name. The client caches this answer.
            Self::Listen(channel) | Self::Notify(channel, _) => {
                let room = channels.room(channel);
                client.internal().check_read(ROOMS_TABLE, &KeyRange::only(room.as_bytes()), false).await?;
                channels.check_room(client, room, matches!(self, Self::Notify(..))).await?;
            }
            Self::Unlisten(_) => {}
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Channels {
    /// How the names of their rooms begin, outside of the default database.
    pub(super) prefix: OnceLock<String>,
    /// Those of the open transaction.
    pub(super) pending: Mutex<Vec<Request>>,
    committed: Mutex<Vec<Request>>,
    /// The channels that have passed `check_room`, each with whether that was for `NOTIFY`.
    allowed: Mutex<HashSet<(String, bool)>>,
    /// Those of the commits whose notifications are yet to be published.
    announced: Mutex<Vec<Announcement>>,
    listener: tokio::sync::Mutex<Option<Listener>>,
}

#[derive(Debug)]
struct Listener {
    subscriber: RoomSubscriber,
    expected: Expected,
    channels: BTreeSet<String>,
}

impl Channels {
    fn prefix(&self) -> &str {
        self.prefix.get().map_or("", String::as_str)
    }

    fn room(&self, channel: &str) -> String {
        [self.prefix(), channel].concat()
    }

    /// A token may read the name of a room without the right to use it. `who` needs that right, and changes nothing.
    async fn check_room(&self, client: &Client, room: String, is_notified: bool) -> Result<()> {
        let usage = (room.clone(), is_notified);
        if lock(&self.allowed).contains(&usage) {
            return Ok(());
        }
        let checked = if is_notified {
            Box::pin(client.internal().check_publish(room)).await
        } else {
            Box::pin(client.who(room)).await.map(drop)
        };
        match checked {
            Ok(()) => {
                let mut allowed = lock(&self.allowed);
                if allowed.len() >= ALLOWED_CHANNELS_MAX {
                    allowed.clear();
                }
                allowed.insert(usage);
            }
            Err(error) if error.reason() == Reason::PermissionDenied => return Err(error.into()),
            // An outage of rooms may have ended by the commit.
            Err(_) => {}
        }
        Ok(())
    }

    pub(crate) fn request(&self, request: Request) -> Result<()> {
        let mut pending = lock(&self.pending);
        if pending.len() >= NOTIFICATIONS_MAX {
            let hint = format!("a transaction has at most {NOTIFICATIONS_MAX} notifications: divide it");
            return Err(failure(Reason::LimitReached, "54000", hint));
        }
        pending.push(request);
        Ok(())
    }

    /// As in PostgreSQL, a transaction sends equal notifications once, and hears its own.
    pub(super) fn end(&self, commits: bool) {
        let (mut requests, mut seen) = (std::mem::take(&mut *lock(&self.pending)), HashSet::new());
        requests.retain(|request| {
            commits && (!matches!(request, Request::Notify(..)) || seen.insert(request.clone()))
        });
        requests.sort_by_key(|request| matches!(request, Request::Notify(..)));
        lock(&self.committed).extend(requests);
    }

    /// Runs the commit of a transaction that writes. Listeners expect its notifications from then on.
    pub(crate) async fn announce(
        &self,
        feeds: &Feeds,
        commit: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let room = |request: &Request| match request {
            Request::Notify(channel, _) => Some(self.room(channel)),
            Request::Listen(_) | Request::Unlisten(_) => None,
        };
        let rooms: BTreeSet<_> = lock(&self.pending).iter().filter_map(room).collect();
        if rooms.is_empty() {
            return commit.await;
        }
        let opened = Box::pin(Announcement::open(feeds.client().await?, &Vec::from_iter(rooms))).await;
        let announcement = opened.map_err(|why| {
            let hint = format!(
                "notifications cannot be sent, and nothing was written ({}): try again",
                why.error.message()
            );
            failure(Reason::Unavailable, "58000", hint)
        })?;
        let result = commit.await;
        match &result {
            Ok(()) => lock(&self.announced).push(announcement),
            Err(why) if why.error.is_definite() && !why.is(Cause::OutcomeUnknown) => announcement.close(),
            Err(_) => {}
        }
        result
    }

    /// Carries out the committed requests.
    pub(crate) async fn flush(&self, client: &Client, feeds: &Feeds) -> Result<()> {
        let requests = std::mem::take(&mut *lock(&self.committed));
        let announced = std::mem::take(&mut *lock(&self.announced));
        for request in requests {
            Box::pin(self.run(client, feeds, request)).await?;
        }
        announced.into_iter().for_each(Announcement::close);
        Ok(())
    }

    async fn run(&self, client: &Client, feeds: &Feeds, request: Request) -> Result<()> {
        let mut listener = self.listener.lock().await;
        if listener.is_none() && matches!(request, Request::Listen(_)) {
            let (subscriber, expected) =
                (client.subscriber().await?, Expected::new(feeds.client().await?).await?);
            *listener = Some(Listener { subscriber, expected, channels: BTreeSet::new() });
        }
        match (request, &mut *listener) {
            (Request::Notify(channel, payload), _) => {
                client.publish(self.room(&channel), payload).await.map(drop)?
            }
            (Request::Listen(channel), Some(Listener { subscriber, expected, channels })) => {
                subscriber.join([self.room(&channel)]).await?;
                expected.join(&self.room(&channel)).await?;
                channels.insert(channel);
            }
            (Request::Unlisten(Some(channel)), Some(Listener { subscriber, expected, channels })) => {
                if channels.remove(&channel) {
                    subscriber.leave([self.room(&channel)]).await?;
                    expected.leave(&self.room(&channel)).await?;
                }
            }
            (Request::Listen(_) | Request::Unlisten(_), _) => *listener = None,
        }
        Ok(())
    }

    pub(crate) fn are_heard(&self) -> bool {
        self.listener.try_lock().is_ok_and(|listener| listener.is_some())
    }

    /// The next channel and payload. It fails if it may have missed one.
    pub(crate) async fn next(&self) -> Result<[String; 2]> {
        let Some(Listener { subscriber, expected, channels }) = &mut *self.listener.lock().await else {
            return std::future::pending().await;
        };
        loop {
            let event = tokio::select! {
                event = subscriber.next() => event?,
                () = expected.loss() => break,
            };
            let RoomEvent::Message(heard) = event else { break };
            let channel = heard.room.get(self.prefix().len()..).unwrap_or_default();
            let texts =
                [channel, &heard.message[..]].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
            if channels.contains(&texts[0]) {
                return Ok(texts);
            }
        }
        let hint = "notifications may have been lost with their server or worker: connect and listen again";
        Err(failure(Reason::Unavailable, "57P01", hint))
    }
}
