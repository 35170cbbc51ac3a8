//! Which rows the requests for rows are about: every way to them asks for the same rights.

use super::caller::Caller;
use crate::convert;
use crate::error::ApiError;
use crate::v1;
use crate::v1::write_op::Op;
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys, Object};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::log::topic_range;

impl Caller {
    /// Insists that the caller may read the row.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_get(&self, request: &v1::GetRequest) -> Result<(), ApiError> {
        self.check(Action::Read, Object::Table(&request.table, Keys::One(&request.key)))
    }

    /// Insists that the caller may write every row of the batch. That includes the answer to a condition,
    /// and the sum of a counter.
    ///
    /// # Errors
    /// As [`Self::check`], and `BAD_REQUEST` for an inverted range.
    pub fn check_write(&self, request: &v1::WriteRequest) -> Result<(), ApiError> {
        if self.is_free() {
            return Ok(());
        }
        let check = |keys: Keys<'_>| self.check(Action::Write, Object::Table(&request.table, keys));
        if request.ops.is_empty() {
            // It is refused for being empty.
            return self.check_knows(&request.table);
        }
        request.ops.iter().try_for_each(|op| match &op.op {
            Some(Op::Set(set)) => check(Keys::One(&set.key)),
            Some(Op::Delete(delete)) => check(Keys::One(&delete.key)),
            Some(Op::Add(add)) => check(Keys::One(&add.key)),
            Some(Op::Replay(replay)) => check(Keys::One(&replay.key)),
            Some(Op::DeleteRange(range)) => {
                check(Keys::Range(&convert::asked_range(range.from.clone(), range.to.clone())?))
            }
            Some(Op::Append(append)) => check(Keys::Range(&topic_range(&append.topic))),
            // Rights to a series table hold for all of it: its rows begin with a hash.
            Some(Op::Points(_)) => check(Keys::All),
            // So is this one.
            None => self.check_knows(&request.table),
        })
    }

    /// Insists that the caller may hear how a write ended.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_outcome(&self, request: &v1::GetOutcomeRequest) -> Result<(), ApiError> {
        self.check(Action::Write, Object::Table(&request.table, Keys::One(&request.key)))
    }

    /// Insists that the caller may read all of the range, whatever a resume token leaves of it.
    ///
    /// # Errors
    /// As [`Self::check`], and `BAD_REQUEST` for an inverted range.
    pub fn check_scan(&self, request: &v1::ScanRequest) -> Result<(), ApiError> {
        self.check_range(&request.table, &request.from, &request.to, &request.prefix)
    }

    /// Insists that the caller may read all that the watch shows.
    ///
    /// # Errors
    /// As [`Self::check`], and `BAD_REQUEST` for an inverted range.
    pub fn check_watch(&self, request: &v1::WatchRequest) -> Result<(), ApiError> {
        if !request.key.is_empty() {
            return self.check(Action::Read, Object::Table(&request.table, Keys::One(&request.key)));
        }
        self.check_range(&request.table, &request.from, &request.to, &request.prefix)
    }

    fn check_range(&self, table: &str, from: &Bytes, to: &Bytes, prefix: &Bytes) -> Result<(), ApiError> {
        if self.is_free() {
            return Ok(());
        }
        // Where range and prefix have no key in common there is nothing to read, for those who may read some.
        let range = convert::scan_range(from, to, prefix)?;
        let range = range.unwrap_or_else(|| KeyRange::prefix(prefix.clone()));
        self.check(Action::Read, Object::Table(table, Keys::Range(&range)))
    }

    /// Whether the caller may know how many rows and bytes an object holds. It needs a right to all of its
    /// keys.
    #[must_use]
    pub fn may_count(&self, object: Object<'_>) -> bool {
        [Action::Read, Action::Write, Action::Operate].into_iter().any(|action| self.may(action, object))
    }

    /// Takes out of a map of tablets what the caller may not know. `name_of` gives the name of a table, and whether
    /// its keys are hashed. Any right to such a table or to its rooms shows all of its tablets.
    pub fn narrow(&self, map: &mut v1::RouteMap, name_of: impl Fn(u32) -> Option<(String, bool)>) {
        if !self.is_limited() {
            return;
        }
        map.tables.retain(|table| {
            self.seen_of(&table.name, &KeyRange::all()).is_some()
                || (self.has_rooms_of(&table.name)
                    && name_of(table.id).is_some_and(|(_, is_hashed)| is_hashed))
        });
        map.tables.iter_mut().for_each(|table| self.hide_tenants(table));
        let mut known: Option<(u32, Option<(String, bool)>)> = None;
        map.tablets.retain_mut(|tablet| {
            // Tablets of one table stand together.
            if known.as_ref().is_none_or(|(id, _)| *id != tablet.table_id) {
                known = Some((tablet.table_id, name_of(tablet.table_id)));
            }
            let Some((_, Some((name, is_hashed)))) = &known else { return false };
            if *is_hashed {
                return self.seen_of(name, &KeyRange::all()).is_some() || self.has_rooms_of(name);
            }
            let Some(seen) = convert::tablet_range(tablet).ok().and_then(|range| self.seen_of(name, &range))
            else {
                return false;
            };
            tablet.start = seen.start().clone();
            tablet.end = seen.end().cloned().unwrap_or_default();
            true
        });
    }

    /// Takes the quotas, named watches and snapshots out of a table, unless the caller operates it. They name the keys of others.
    pub fn hide_tenants(&self, table: &mut v1::Table) {
        let is_of_tenant = |it: &v1::Definition| ebla_kernel::definition::OF_TENANTS.contains(&&*it.kind);
        if table.definitions.iter().any(is_of_tenant)
            && !self.may(Action::Operate, Object::Table(&table.name, Keys::All))
        {
            table.definitions.retain(|it| !is_of_tenant(it));
        }
    }
}
