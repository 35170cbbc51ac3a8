//! Puts a message into the queues of this server's subscribers.

use super::Rooms;
use super::members::Unsent;
use super::message::Message;
use ebla_kernel::ids::{Incarnation, ServerId, ServerRun};
use ebla_kernel::room::SubSeq;
use ebla_kernel::room::interests::{Audience, Turn};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::room_reply::Reply;
use std::sync::Arc;

/// A server that gets a message, and for whom.
pub(super) struct Target {
    pub(super) run: ServerRun,
    /// The sequence of its bit, if the message is for the members of the room.
    pub(super) bit: Option<SubSeq>,
    pub(super) audience: Audience,
}

impl Target {
    /// Adds itself to a message.
    pub(super) fn address(self, deliver: v1::RoomDeliver) -> v1::RoomDeliver {
        let turn = |turn: Turn| v1::RoomTurn { group: turn.group.to_string(), place: turn.place };
        v1::RoomDeliver {
            incarnation: self.run.incarnation.0,
            sub_seq: self.bit.map_or(0, |bit| bit.0),
            prefixes: self.audience.has_prefixes,
            turns: self.audience.turns.into_iter().map(turn).collect(),
            ..deliver
        }
    }

    /// The inverse, at the server that has got the message.
    pub(super) fn of(deliver: &v1::RoomDeliver, server: ServerId) -> Self {
        let turn = |turn: &v1::RoomTurn| Turn { group: turn.group.as_str().into(), place: turn.place };
        Self {
            run: ServerRun { server, incarnation: Incarnation(deliver.incarnation) },
            bit: (deliver.sub_seq > 0).then_some(SubSeq(deliver.sub_seq)),
            audience: Audience {
                has_prefixes: deliver.prefixes,
                turns: deliver.turns.iter().map(turn).collect(),
            },
        }
    }
}

/// What a server has done with a message.
#[derive(Default)]
pub(super) struct Delivered {
    /// The subscribers that have it.
    pub(super) reached: u64,
    /// The groups whose last member here has left.
    pub(super) declined: Vec<Arc<str>>,
}

impl Delivered {
    /// Nobody here gets the message.
    pub(super) fn nothing(target: &Target) -> Self {
        Self {
            reached: 0,
            declined: target.audience.turns.iter().map(|turn| Arc::clone(&turn.group)).collect(),
        }
    }

    pub(super) fn into_reply(self) -> Reply {
        let Self { reached, declined } = self;
        if declined.is_empty() {
            return Reply::Reached(reached);
        }
        Reply::Declined(v1::RoomTurnsDeclined {
            reached,
            groups: declined.iter().map(ToString::to_string).collect(),
        })
    }

    pub(super) fn of(reply: Reply) -> Option<Self> {
        match reply {
            Reply::Reached(reached) => Some(Self { reached, declined: Vec::new() }),
            Reply::Declined(v1::RoomTurnsDeclined { reached, groups }) => {
                Some(Self { reached, declined: groups.into_iter().map(Into::into).collect() })
            }
            Reply::Bits(_)
            | Reply::Published(_)
            | Reply::Who(_)
            | Reply::Error(_)
            | Reply::Losses(_)
            | Reply::Pushed(_)
            | Reply::Members(_) => None,
        }
    }
}

impl Rooms {
    /// Delivers a message of the leader `sender`. If the room has no members here, the server clears its bit.
    pub(super) fn deliver(
        &self,
        sender: ServerRun,
        message: &Arc<Message>,
        target: &Target,
        unsent: &mut Vec<Unsent>,
    ) -> Delivered {
        self.report_replaced_source(sender, &message.room);
        let opened;
        let message = match message
            .sealed_in
            .map(|table| self.node.keys.open_message(table, &message.room, &message.body))
        {
            None => message,
            Some(Ok(body)) => {
                opened = Arc::new(Message { body, sealed_in: None, ..Message::clone(message) });
                &opened
            }
            Some(Err(error)) => {
                // That a key is missing here is told once, not for each message.
                if error.reason != Reason::Unavailable {
                    tracing::warn!(%error, "a change of an encrypted table did not reach its subscribers");
                }
                self.report_missed_in(std::slice::from_ref(&message.room));
                return Delivered::nothing(target);
            }
        };
        let mut delivered = self.selections.deliver(message, &target.audience, unsent);
        if let Some(bit) = target.bit {
            match self.registry.deliver(message, unsent) {
                Some(reached) => delivered.reached += reached,
                None => self.registry.stray(self.node.clock.tick(), &message.room, bit),
            }
        }
        delivered
    }
}
