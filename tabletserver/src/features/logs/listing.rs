//! Which topics there are, how far consumer groups are, and their deletion.

use super::groups::{GroupId, Groups};
use super::known::{newest_row, place, tries_max};
use super::limits;
use super::read::next_tablet;
use crate::limits::{SCAN_PAGE_ROWS, SCAN_PAGE_WORK};
use crate::request::CheckedWrite;
use crate::request::read::{At, FIRST_ROW, Files, Rows, ScanOptions};
use crate::storage::store::pins::PinKind;
use crate::storage::store::scan::{Order, PageLimits, Projection, Row};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::limits::LOG_TRIES_MAX;
use ebla_kernel::op::{Action, Body, Cause, Op};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::log::{self, LogKey, Offset, Part};
use ebla_proto::convert::offset_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An answer is given after so long, with what is known.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);

pub(super) const PAGE: PageLimits =
    PageLimits { rows_max: SCAN_PAGE_ROWS, bytes_max: usize::MAX, work_max: SCAN_PAGE_WORK };

/// What is known of a group in the lanes of a topic.
#[derive(Default)]
struct Known {
    /// Lanes without an entry were never consumed.
    offsets: BTreeMap<u16, Offset>,
    dead_letters: u64,
    first_dead: Vec<v1::DeadLetter>,
    tries_max: Option<u8>,
}

impl Groups {
    /// The groups of the topics in one tablet.
    ///
    /// # Errors
    /// As the API says of `ListGroups`.
    pub async fn list(
        self: &Arc<Self>,
        request: &v1::ListGroupsRequest,
    ) -> Result<v1::ListGroupsResponse, ApiError> {
        let asked = match &request.topic {
            None => KeyRange::all(),
            Some(topic) => {
                log::check_topic(topic)?;
                log::topic_range(topic)
            }
        };
        self.look(&request.table, asked, &request.from, |listing| listing.groups()).await
    }

    /// The names of the topics in one tablet.
    ///
    /// # Errors
    /// As the API says of `ListTopics`.
    pub async fn topics(
        self: &Arc<Self>,
        request: &v1::ListTopicsRequest,
    ) -> Result<v1::ListTopicsResponse, ApiError> {
        self.look(&request.table, KeyRange::all(), &request.from, |listing| listing.topics()).await
    }

    /// Looks through what one tablet has of a range, from a key on.
    pub(super) async fn look<T: Send + 'static>(
        self: &Arc<Self>,
        table: &str,
        asked: KeyRange,
        from: &Bytes,
        list: impl FnOnce(&Listing<'_>) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let table = self.node.log_table(table)?;
        let from = if from.is_empty() { asked.start() } else { from };
        // Any copy has the rows, but only the leader knows the consumers.
        let tablet = self.node.locate(&table.table, from)?;
        let read = self.node.begin_closed_read(&table.table, &tablet, At::Present, PinKind::Firm).await?;
        let rest = KeyRange::new(from.clone(), asked.end().cloned()).ok();
        let (range, next) =
            (rest.and_then(|rest| rest.intersect(&tablet.range)), next_tablet(&tablet, &asked));
        let (groups, lanes) = (Arc::clone(self), table.lanes);
        Ok(read
            .run_on_thread(move |rows| list(&Listing { groups: &groups, rows, lanes, range, next }))
            .await?
            .value)
    }

    /// Deletes the places, settings and dead letters of a group in one tablet.
    ///
    /// # Errors
    /// As the API says of `DeleteGroup`.
    pub async fn delete(
        self: &Arc<Self>,
        request: &v1::DeleteGroupRequest,
    ) -> Result<v1::DeleteGroupResponse, ApiError> {
        let table = self.node.log_table(&request.table)?;
        log::check_topic(&request.topic)?;
        log::check_group(&request.group)?;
        let topic = log::topic_range(&request.topic);
        let from = if request.from.is_empty() { topic.start() } else { &request.from };
        let tablet = self.node.locate(&table.table, from)?;
        let (name, group) = (&request.topic, request.group.clone());
        let id = GroupId { tablet: tablet.id, topic: name.clone(), group };
        let consumers = self.consumers_of(&id);
        if consumers > 0 {
            let hint = format!("consumers still use the group ({consumers}): stop them first");
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        let mut found = false;
        for lane in (0..table.lanes).filter(|lane| tablet.range.contains(&log::route(name, *lane))) {
            let rows = [Part::Groups, Part::Settings].map(|part| log::key(name, lane, part, &id.group));
            let mut ops = Vec::new();
            for key in rows.into_iter().chain([log::retries_key(name, lane, &id.group)]) {
                if newest_row(self.node.reader.unchecked(&tablet, self.node.clock.now(), Files::Read), &key)?
                    .is_some()
                {
                    ops.push(Action::Delete { key, cause: Cause::Deleted });
                }
            }
            if ops.is_empty() {
                continue;
            }
            found = true;
            let letters = log::dead_letters(name, lane, &id.group);
            ops.push(Action::DeleteRange { from: letters.start().clone(), to: letters.end().cloned() });
            let ops = ops.into_iter().map(|action| Op { condition: None, action }).collect();
            let write = CheckedWrite::own(&self.node, Arc::clone(&table.table), ops);
            let response = self.node.write_checked(write).await?;
            if response.outcome() != v1::WriteOutcome::Committed {
                let hint = "the copies did not answer in time, and some of the group may be left: try again";
                return Err(ApiError::new(Reason::Unavailable, hint));
            }
        }
        Ok(v1::DeleteGroupResponse { next: next_tablet(&tablet, &topic), found })
    }
}

/// A look at what one tablet has of a log.
pub(super) struct Listing<'a> {
    pub groups: &'a Groups,
    pub rows: Rows<'a>,
    pub lanes: u16,
    /// The keys that were asked for, if the tablet has any.
    pub range: Option<KeyRange>,
    /// Where they continue in the next tablet; empty if they do not.
    pub next: Bytes,
}

impl Listing<'_> {
    fn topics(&self) -> Result<v1::ListTopicsResponse, ApiError> {
        let mut topics = Vec::new();
        let next = self.each_topic(|topic| {
            topics.extend(self.has_message(&topic)?.then_some(topic));
            Ok(topics.len() < limits::TOPICS_LISTED)
        });
        Ok(v1::ListTopicsResponse { next: next?, topics })
    }

    fn groups(&self) -> Result<v1::ListGroupsResponse, ApiError> {
        let mut groups = Vec::new();
        let next = self.each_topic(|topic| {
            for (group, known) in self.groups_of(&topic)? {
                groups.push(self.describe(&topic, group, known)?);
            }
            Ok(groups.len() < limits::GROUPS_LISTED)
        });
        Ok(v1::ListGroupsResponse { next: next?, groups })
    }

    /// Gives `take` one topic after the other, while it wants more and there is time. Tells where to continue.
    fn each_topic(&self, mut take: impl FnMut(Bytes) -> Result<bool, ApiError>) -> Result<Bytes, ApiError> {
        let (began, mut range, mut wants_more) = (Instant::now(), self.range.clone(), true);
        while let Some(rest) = range {
            if !wants_more || began.elapsed() >= PATIENCE {
                return Ok(rest.start().clone());
            }
            let Some(key) = self.first_row(rest.clone())?.and_then(|row| LogKey::of(&row.key)) else { break };
            range = log::topic_range(&key.topic).end().and_then(|end| Order::Forward.rest(&rest, end));
            // As a part of its row, a name would keep a whole page in memory.
            wants_more = take(Bytes::copy_from_slice(&key.topic))?;
        }
        Ok(self.next.clone())
    }

    /// Whether a topic has a message here. Places of groups and results stay when its messages are gone.
    fn has_message(&self, topic: &Bytes) -> Result<bool, ApiError> {
        let mut range = log::topic_range(topic).intersect(&self.rows.tablet.range);
        while let Some(rest) = range {
            let Some(row) = self.first_row(rest.clone())? else { break };
            let next = match LogKey::of(&row.key) {
                Some(LogKey { part: Part::Messages, .. }) => return Ok(true),
                // The messages of a lane come first.
                Some(LogKey { lane, .. }) => {
                    lane.checked_add(1).map(|lane| log::prefix(topic, lane, Part::Messages))
                }
                None => Some(successor(&row.key)),
            };
            range = next.and_then(|next| KeyRange::new(next, rest.end().cloned()).ok());
        }
        Ok(false)
    }

    fn first_row(&self, range: KeyRange) -> Result<Option<Row>, ApiError> {
        Ok(self.rows.page(range, ScanOptions::KEYS, &FIRST_ROW)?.rows.pop())
    }

    fn groups_of(&self, topic: &Bytes) -> Result<BTreeMap<Bytes, Known>, ApiError> {
        let mut groups: BTreeMap<Bytes, Known> = BTreeMap::new();
        for lane in 0..self.lanes {
            let all = |part| KeyRange::prefix(log::prefix(topic, lane, part));
            for part in [Part::Groups, Part::Settings] {
                for page in self.rows.pages(all(part), ScanOptions::ROWS, PAGE) {
                    for row in page?.rows {
                        let (Some(key), Some(Body::Value(value))) = (LogKey::of(&row.key), row.body) else {
                            continue;
                        };
                        let group = groups.entry(key.name).or_default();
                        if part == Part::Groups {
                            group.offsets.insert(lane, place(&value).unwrap_or_default().offset);
                        } else {
                            group.tries_max = tries_max(&value);
                        }
                    }
                }
            }
            if !groups.values().any(|group| group.offsets.contains_key(&lane)) {
                continue;
            }
            for page in self.rows.pages(all(Part::DeadLetters), ScanOptions::KEYS, PAGE) {
                for row in page?.rows {
                    let name = LogKey::of(&row.key).map(|key| key.name).unwrap_or_default();
                    let end = name.iter().position(|byte| *byte == 0).unwrap_or(name.len());
                    let group = groups.entry(name.slice(..end)).or_default();
                    group.dead_letters += 1;
                    let offset = name.get(end + 1..).and_then(Offset::from_bytes).map(offset_to_wire);
                    if group.first_dead.len() < limits::DEAD_LETTERS_LISTED {
                        group.first_dead.push(v1::DeadLetter { lane: u32::from(lane), offset });
                    }
                }
            }
        }
        Ok(groups)
    }

    fn describe(&self, topic: &Bytes, group: Bytes, known: Known) -> Result<v1::LogGroup, ApiError> {
        let (mut behind, mut oldest): (u64, Option<Hlc>) = (0, None);
        for lane in 0..self.lanes {
            let offset = known.offsets.get(&lane).copied().unwrap_or(Offset::FIRST);
            let left = limits::BEHIND_MAX.saturating_sub(usize::try_from(behind).unwrap_or(usize::MAX));
            let range = log::messages(topic, lane, offset, Offset::end_of(self.rows.at));
            let range = range.and_then(|range| range.intersect(&self.rows.tablet.range));
            let Some(range) = range.filter(|_| left > 0) else { continue };
            let Some(first) = self.first_row(range.clone())? else { continue };
            oldest = Some(oldest.map_or(first.ts, |oldest| oldest.min(first.ts)));
            let limits = PageLimits { rows_max: left, bytes_max: usize::MAX, work_max: usize::MAX };
            behind += self
                .rows
                .page(range, ScanOptions { projection: Projection::Count, ..ScanOptions::ROWS }, &limits)?
                .count;
        }
        let id = GroupId { tablet: self.rows.tablet.id, topic: topic.clone(), group: group.clone() };
        Ok(v1::LogGroup {
            topic: topic.clone(),
            group,
            consumers: u32::try_from(self.groups.consumers_of(&id)).unwrap_or(u32::MAX),
            behind,
            oldest_ts: oldest.unwrap_or_default().0,
            dead_letters: known.dead_letters,
            first_dead: known.first_dead,
            tries_max: known.tries_max.unwrap_or(LOG_TRIES_MAX).into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::logs::tests::{Server, message};
    use ebla_kernel::op::Change;

    #[test]
    fn a_topic_is_listed_while_it_has_a_message() {
        let server = Server::new();
        let place = |topic: &[u8], lane| {
            let (key, body) = (log::key(topic, lane, Part::Groups, b"billing"), Body::Value(Bytes::new()));
            Change::Put { key, body, expires_ms: None }
        };
        let offset = Offset { ts: Hlc(1), place: 0 };
        let rows =
            [place(b"left", 0), place(b"left", 7), place(b"paid", 0), message(b"paid", 7, offset, b"order")];
        server.put(Hlc(1), &rows);
        let groups = &Groups::new(Arc::clone(&server.node), Arc::clone(&server.opened.oplog));
        let listing = Listing {
            groups,
            rows: server.rows(Hlc(1)),
            lanes: 8,
            range: Some(KeyRange::all()),
            next: Bytes::new(),
        };
        let listed = listing.topics().unwrap();
        assert_eq!(listed.topics, ["paid"]);
    }
}
