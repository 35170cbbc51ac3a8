//! Moves a consumer group, and sets its number of tries.
//!
//! One batch replaces the rows of all lanes of a tablet. The task of the group names the version of a place in
//! each of its writes. So an acknowledgement is written before the move, or not at all. The task then begins
//! again from the rows. It hears of a new number of tries from the log.

use super::groups::{GroupId, Groups};
use super::known::{newest_row, oldest, place_row};
use super::listing::Listing;
use super::read::deleted;
use crate::request::CheckedWrite;
use bytes::Bytes;
use ebla_kernel::ids::TabletId;
use ebla_kernel::op::{Action, Cause, Op};
use ebla_kernel::shape::group::Place;
use ebla_kernel::shape::log::{self, Offset, Part};
use ebla_proto::convert;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::set_group_request::Position;
use std::sync::Arc;

/// Where a group continues.
#[derive(Clone, Copy)]
enum Target {
    Start,
    End,
    After(Offset),
}

/// A checked request.
struct Wanted {
    topic: Bytes,
    group: Bytes,
    target: Option<Target>,
    tries_max: Option<u8>,
}

/// The writes for the lanes of one tablet.
struct Plan {
    tablet: TabletId,
    actions: Vec<Action>,
    /// Whether the group exists there.
    found: bool,
    next: Bytes,
}

impl Groups {
    /// Changes a group in one tablet.
    ///
    /// # Errors
    /// As the API says of `SetGroup`.
    pub async fn set(
        self: Arc<Self>,
        request: v1::SetGroupRequest,
    ) -> Result<v1::SetGroupResponse, ApiError> {
        let (node, wanted) = (&self.node, Wanted::of(&request)?);
        let table = node.log_table(&request.table)?.table;
        let topic = log::topic_range(&request.topic);
        let from = if request.from.is_empty() { topic.start().clone() } else { request.from };
        let plan = self.look(&request.table, topic, &from, move |listing| wanted.plan(listing));
        let Plan { tablet, actions, found, next } = plan.await?;
        if actions.is_empty() {
            return Ok(v1::SetGroupResponse { next, found });
        }
        let ops = actions.into_iter().map(|action| Op { condition: None, action }).collect();
        let write = CheckedWrite::own(node, Arc::clone(&table), ops);
        let written = node.write_checked(write).await;
        if request.position.is_some() && written.is_ok() {
            self.restart(&GroupId { tablet, topic: request.topic, group: request.group }).await;
        }
        if node.locate(&table, &from)?.id != tablet {
            return Err(ApiError::new(
                Reason::StaleRoute,
                "the tablet was split or merged meanwhile: try again",
            ));
        }
        if written?.outcome() != v1::WriteOutcome::Committed {
            let hint = "the copies did not answer in time, and the group may have been changed: try again";
            return Err(ApiError::new(Reason::Unavailable, hint));
        }
        Ok(v1::SetGroupResponse { next, found })
    }
}

impl Wanted {
    fn of(request: &v1::SetGroupRequest) -> Result<Self, ApiError> {
        log::check_topic(&request.topic)?;
        log::check_group(&request.group)?;
        let refuse = |hint| ApiError::new(Reason::BadRequest, hint);
        let target = match request.position {
            None => None,
            Some(Position::Start(true)) => Some(Target::Start),
            Some(Position::End(true)) => Some(Target::End),
            Some(Position::After(after)) => Some(Target::After(convert::offset(after)?)),
            Some(Position::Start(false) | Position::End(false)) => {
                return Err(refuse("`start` or `end` is false: set it to true, or leave it out"));
            }
        };
        let tries_max =
            u8::try_from(request.tries_max).map_err(|_| refuse("too many tries: give 1 to 255"))?;
        let tries_max = (tries_max > 0).then_some(tries_max);
        if target.is_none() && tries_max.is_none() {
            return Err(refuse("the request changes nothing: give a position or a number of tries"));
        }
        Ok(Self { topic: request.topic.clone(), group: request.group.clone(), target, tries_max })
    }

    fn plan(&self, listing: &Listing<'_>) -> Result<Plan, ApiError> {
        let (Self { topic, group, .. }, rows, end) = (self, listing.rows, Offset::end_of(listing.rows.at));
        let (mut actions, mut found) = (Vec::new(), false);
        for lane in (0..listing.lanes).filter(|lane| rows.tablet.range.contains(&log::route(topic, *lane))) {
            let key = |part| log::key(topic, lane, part, group);
            let set = |part, value| Action::Set { key: key(part), value, ttl_ms: None };
            for part in [Part::Groups, Part::Settings] {
                found = found || newest_row(rows, &key(part))?.is_some();
            }
            actions.extend(self.tries_max.map(|tries_max| set(Part::Settings, vec![tries_max].into())));
            let offset = match self.target {
                None => continue,
                Some(Target::Start) => {
                    // As a new group, it has missed nothing.
                    let gone = deleted(rows, topic, lane)?;
                    oldest(rows, topic, lane, gone)?.map_or(end, Offset::prev)
                }
                Some(Target::End) => end,
                // A place in the future would skip messages that are not appended yet.
                Some(Target::After(after)) => after.min(end),
            };
            actions.push(set(Part::Groups, place_row(Place { offset, tries: 0 })));
            actions.push(Action::Delete { key: log::retries_key(topic, lane, group), cause: Cause::Deleted });
        }
        Ok(Plan { tablet: rows.tablet.id, actions, found, next: listing.next.clone() })
    }
}
