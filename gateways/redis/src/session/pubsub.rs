//! The subscriptions of a connection.

use super::connection::NO_AUTH;
use super::{Answer, Session};
use crate::hub::Rooms;
use crate::table::refusal;
use bytes::Bytes;
use ebla_redis::Topic;
use ebla_redis::protocol::{Args, Refusal, Reply, Resp, matches};
use futures::future::{join_all, try_join_all};
use std::sync::Arc;

impl Session {
    /// In RESP2, a subscriber could not tell replies from messages.
    pub(super) fn only_listens(&self) -> bool {
        self.rooms.is_some() && self.pipeline.resp == Resp::Two && self.peer.state().is_subscriber()
    }

    pub(super) fn leave_all(&mut self) {
        let Some(rooms) = self.rooms.take() else { return };
        for topic in [Topic::Channel, Topic::Pattern, Topic::Shard] {
            let names = std::mem::take(self.peer.state().names(topic));
            names.iter().for_each(|name| rooms.leave(&self.peer, topic, name));
        }
        // No message follows the reply to `RESET`.
        self.peer.state().take_mail(&mut self.socket.output);
    }

    async fn rooms(&mut self) -> Result<Arc<Rooms>, Refusal> {
        let (table, account) = (self.table().await?, self.account.as_ref().ok_or(NO_AUTH)?);
        let token = self.peer.state().token.clone().unwrap_or_default();
        Ok(Arc::clone(self.rooms.get_or_insert_with(|| Arc::clone(&account.hub(&table, &token).rooms))))
    }

    /// Runs `SUBSCRIBE`, `UNSUBSCRIBE` or one of their kin, which reply once for each name.
    pub(super) async fn change_subscriptions(&mut self, command: &str, names: Args<'_>) {
        let (topic, joins) = match command {
            "subscribe" | "unsubscribe" => (Topic::Channel, command == "subscribe"),
            "psubscribe" | "punsubscribe" => (Topic::Pattern, command == "psubscribe"),
            _ => (Topic::Shard, command == "ssubscribe"),
        };
        let (changed, replies) = self.note_change(command, (topic, joins), names);
        let outcome = if joins { self.join(topic, &changed).await } else { Ok(()) };
        if !joins || outcome.is_err() {
            self.leave(topic, &changed).await;
        }
        match outcome {
            Ok(()) => replies.into_iter().for_each(|reply| self.reply(Ok(reply))),
            Err(refusal) => self.reply(Err(refusal)),
        }
    }

    /// Changes the names of the peer. Gives those that came or went, and the replies.
    fn note_change(
        &self,
        command: &str,
        (topic, joins): (Topic, bool),
        names: Args<'_>,
    ) -> (Vec<Bytes>, Vec<Reply>) {
        let (mut state, mut changed, mut replies) = (self.peer.state(), Vec::new(), Vec::new());
        let mut names: Vec<_> = names.iter().map(|name| Some(Bytes::copy_from_slice(name))).collect();
        if names.is_empty() {
            names.extend(state.names(topic).iter().cloned().map(Some));
            names.resize(names.len().max(1), None);
        }
        for name in names {
            let own = state.names(topic);
            changed.extend(
                name.clone().filter(|name| if joins { own.insert(name.clone()) } else { own.remove(name) }),
            );
            let [channels, patterns, shards] = &state.topics;
            let count = if topic == Topic::Shard { shards.len() } else { channels.len() + patterns.len() };
            replies.push(Reply::Push(vec![command.into(), name.into(), count.into()]));
        }
        (changed, replies)
    }

    async fn join(&mut self, topic: Topic, names: &[Bytes]) -> Result<(), Refusal> {
        let rooms = self.rooms().await?;
        if names.is_empty() {
            return Ok(());
        }
        rooms.barrier().await?;
        try_join_all(names.iter().map(|name| rooms.join(&self.peer, topic, name))).await?;
        if topic == Topic::Pattern { rooms.enter_patterns(names).await } else { Ok(()) }
    }

    async fn leave(&mut self, topic: Topic, names: &[Bytes]) {
        names.iter().for_each(|name| _ = self.peer.state().names(topic).remove(name));
        if let Some(rooms) = &self.rooms {
            names.iter().for_each(|name| rooms.leave(&self.peer, topic, name));
            join_all(names.iter().map(|name| rooms.confirmed(topic, name))).await;
        }
        // No message follows the reply.
        self.exchange_state();
    }

    pub(super) async fn pubsub(&mut self, action: &str, args: Args<'_>) -> Answer {
        let (rooms, topic) =
            (self.rooms().await?, if action.starts_with("shard") { Topic::Shard } else { Topic::Channel });
        match (action.trim_start_matches("shard"), &args[2..]) {
            ("numpat", _) => Ok(rooms.names(Topic::Pattern).len().into()),
            ("numsub", channels) => {
                let (table, mut counts) = (self.table().await?, Vec::new());
                for channel in channels {
                    let who = table.client.who(rooms.room(topic, channel)?).await.map_err(refusal)?;
                    counts.extend([Reply::from(*channel), who.subscribers.into()]);
                }
                Ok(Reply::Array(counts))
            }
            (_, []) => Ok(Reply::array(rooms.names(topic))),
            (_, [pattern]) => Topic::Pattern
                .room(pattern)
                .map(|_| Reply::array(rooms.names(topic).into_iter().filter(|name| matches(pattern, name)))),
            _ => Err(Refusal::SYNTAX),
        }
    }
}
