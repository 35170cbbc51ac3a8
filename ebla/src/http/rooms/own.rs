//! The subscriptions that a socket cannot share with others in the hub: those with a prefix, a group, a state or presence.
//! The socket gets a subscriber of its own with the first one.

use super::mailbox::Mailbox;
use super::told;
use crate::http::apps;
use crate::http::limits::RELAY_PAUSE;
use crate::http::trouble::Trouble;
use crate::http::websocket::closing_for;
use crate::operations::rooms::missed_names;
use ebla_client::{Client, Error, Reason, RoomSubscriber, RoomUpdate, SubscriberHandle};
use std::sync::Arc;
use tokio::task::JoinSet;

/// The subscriber of one socket. It ends when this is dropped.
pub struct OwnSubscriber {
    pub handle: SubscriberHandle,
    _passing: JoinSet<()>,
}

impl OwnSubscriber {
    pub async fn start(client: &Client, socket: Arc<Mailbox>) -> Result<Self, Error> {
        let (subscriber, mut passing) = (client.subscriber().await?, JoinSet::new());
        let handle = subscriber.handle();
        passing.spawn(apps::scope(true, pass_on(subscriber, socket)));
        Ok(Self { handle, _passing: passing })
    }
}

async fn pass_on(mut subscriber: RoomSubscriber, socket: Arc<Mailbox>) {
    loop {
        match subscriber.next_update().await {
            Ok(RoomUpdate::Message(message)) => socket.put(told::message(&message)),
            Ok(RoomUpdate::Joined(member)) => socket.put(told::presence("joined", &member)),
            Ok(RoomUpdate::Left(member)) => socket.put(told::presence("left", &member)),
            Ok(RoomUpdate::Missed { rooms, prefixes, .. }) => {
                missed_names(rooms, prefixes)
                    .for_each(|(field, name)| socket.put(told::missed(field, &name)));
            }
            Ok(_) => {}
            // It subscribes again, and reports the gap then.
            Err(error)
                if matches!(
                    error.reason(),
                    Reason::SubscriberTooSlow | Reason::Unavailable | Reason::TimedOut
                ) =>
            {
                tokio::time::sleep(RELAY_PAUSE).await;
            }
            Err(error) => {
                let trouble = Trouble::from(error);
                return socket.end(told::error(&trouble, None), closing_for(&trouble));
            }
        }
        tokio::task::coop::consume_budget().await;
    }
}
