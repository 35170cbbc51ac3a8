//! The prepares, locks and waiters of the tablets that this server leads, for operators.

use super::Transactions;
use super::limits::{ANSWERED_BYTES_MAX, LISTED_MAX};
use super::locks::mode_to_wire;
use super::usage::{survey, tally};
use crate::tablet::routes::Routes;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::TableId;
use ebla_kernel::tablet::Tablet;
use ebla_kernel::transaction::limits::WAITS_FOR_MAX;
use ebla_kernel::transaction::{Lock, Owner, Prepare};
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::ApiError;
use ebla_proto::{convert, v1};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Transactions {
    /// Lists the transactions in the tables that the caller may operate.
    ///
    /// # Errors
    /// As the API says of `ListTransactions`.
    pub async fn list(
        &self,
        caller: Caller,
        request: &v1::ListTransactionsRequest,
    ) -> Result<v1::ListTransactionsResponse, ApiError> {
        let (node, usage) = (&self.node, &self.state.usage);
        let only = if request.table.is_empty() {
            caller.check_somewhere(Action::Operate)?;
            None
        } else {
            caller.check(Action::Operate, Object::Table(&request.table, Keys::All))?;
            Some(node.known_table(&request.table)?.id)
        };
        let limit = (request.limit as usize).min(LISTED_MAX);
        let listing = Listing { caller, routes: node.routes.now(), only, limit, now_ms: node.clock.now_ms() };
        let mut list = survey(node, move |list, handle, tablet| listing.add(list, handle, tablet)).await?;
        let counts = list.counts.get_or_insert_default();
        counts.commits = usage.commits.load(Ordering::Relaxed);
        counts.conflicts = usage.conflicts.load(Ordering::Relaxed);
        keep_oldest(&mut list.prepared, limit, |prepared| prepared.age_ms);
        keep_oldest(&mut list.locks, limit, |lock| lock.age_ms);
        keep_oldest(&mut list.waiters, limit, |waiter| waiter.age_ms);
        Ok(list)
    }
}

struct Listing {
    caller: Caller,
    routes: Arc<Routes>,
    only: Option<TableId>,
    limit: usize,
    now_ms: u64,
}

impl Listing {
    /// The name of a table, if the caller may see its keys.
    fn name_of(&self, table: TableId) -> Option<&str> {
        let name = &self.routes.table_of(table)?.table.name;
        self.caller.may(Action::Operate, Object::Table(name, Keys::All)).then_some(name)
    }

    fn add(&self, list: &mut v1::ListTransactionsResponse, handle: &TabletHandle, tablet: &Tablet) {
        let name = self.name_of(handle.table).filter(|_| self.only.is_none_or(|only| only == handle.table));
        let (Some(table), Some(locks)) = (name, tablet.locks()) else { return };
        tally(list.counts.get_or_insert_default(), tablet, self.now_ms);
        let held = |(owner, lock): (Owner, &Lock)| v1::RowLock {
            table: table.to_owned(),
            tablet_id: handle.id.0,
            span: Some(convert::span_to_wire(&lock.span)),
            mode: mode_to_wire(lock.mode) as i32,
            owner: owner.id,
            age_ms: self.now_ms.saturating_sub(owner.began_ms),
            blocked_by: Vec::new(),
        };
        let wanted = |(owner, lock): (Owner, &Lock)| {
            let holders = locks.conflicts(lock).map(|(holder, _)| holder.id).filter(|id| *id != owner.id);
            let mut holders: BTreeSet<u64> = holders.take(WAITS_FOR_MAX).collect();
            if holders.is_empty() {
                let ahead = locks.waiters().take_while(|(waiter, _)| *waiter != owner);
                let ahead = ahead.filter(|(_, wanted)| wanted.conflicts_with(lock));
                holders.extend(ahead.map(|(waiter, _)| waiter.id).take(WAITS_FOR_MAX));
            }
            v1::RowLock { blocked_by: holders.into_iter().collect(), ..held((owner, lock)) }
        };
        let prepares = tablet.records().prepares().take(self.limit);
        list.prepared.extend(prepares.map(|prepare| self.prepared(table, handle, prepare)));
        list.locks.extend(locks.held().take(self.limit).map(held));
        list.waiters.extend(locks.waiters().take(self.limit).map(wanted));
    }

    fn prepared(&self, table: &str, tablet: &TabletHandle, prepare: &Prepare) -> v1::PreparedTransaction {
        let home = &prepare.attempt.home;
        let (home_table, home_key) =
            self.name_of(home.table).map(|name| (name.to_owned(), home.key.clone())).unwrap_or_default();
        v1::PreparedTransaction {
            table: table.to_owned(),
            tablet_id: tablet.id.0,
            key: prepare.id.address.key.clone(),
            changes: prepare.changes.len() as u64,
            age_ms: self.now_ms.saturating_sub(prepare.id.ts.ms()),
            token: Some(convert::token_to_wire(prepare.attempt.token)),
            home_table,
            home_key,
            home_tablet_id: self.routes.tablet_of(home.table, &home.key).map_or(0, |tablet| tablet.id),
        }
    }
}

fn keep_oldest<T: prost::Message>(list: &mut Vec<T>, limit: usize, age_ms: fn(&T) -> u64) {
    list.sort_by_key(|entry| Reverse(age_ms(entry)));
    list.truncate(limit);
    let mut bytes = 0;
    list.retain(|entry| {
        bytes += entry.encoded_len();
        bytes <= ANSWERED_BYTES_MAX
    });
}
