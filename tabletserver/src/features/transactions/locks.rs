//! The row locks of clients. Unlike a commit, these calls must come to the leader.

use super::Transactions;
use super::catalog::table_despite_mark;
use super::limits::{ANSWERED_BYTES_MAX, MARK_PAUSE};
use super::message::encode;
use super::request::{self, bad_request, check_limit};
use crate::request::read::{CacheUse, Files, ReadResult, Reader, found_to_wire, or_from_file};
use crate::request::{Node, check_right, span};
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Version;
use ebla_kernel::tablet::{Answer, Refusal};
use ebla_kernel::transaction::limits::{CHECKS_BYTES_MAX, LOCKED_SPANS_MAX};
use ebla_kernel::transaction::{Address, Call, Grant, Lock, Method, Mode, Owner, Reply};
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::definition::marked;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use prost::Message as _;
use std::sync::Arc;

impl Node {
    /// Locks rows of a tablet, or waits for them for a moment.
    ///
    /// # Errors
    /// As the API says of `Lock`.
    pub async fn lock(
        self: &Arc<Self>,
        caller: &Caller,
        request: v1::LockRequest,
    ) -> Result<v1::LockResponse, ApiError> {
        let locks = locks(&request.spans, request.mode)?;
        let first = locks.first().ok_or_else(|| bad_request("there is nothing to lock: give a span"))?;
        for action in [Action::Write].into_iter().chain(request.with_rows.then_some(Action::Read)) {
            locks.iter().try_for_each(|lock| check_right(caller, action, &request.table, &lock.span))?;
        }
        let holder = Holder::at(self, &request.table, first.span.start(), request.owner.as_ref())?;
        let bytes = locks.iter().map(Lock::bytes).sum();
        Transactions::of(self).state.usage.hold_for_client(self, holder.owner, bytes).await?;
        let method = match request.skip_locked_limit {
            0 => Method::Lock(locks.clone()),
            limit => Method::TryLock(locks.clone(), limit as usize),
        };
        let mut response = v1::LockResponse { tablet_id: holder.tablet.id.0, ..Default::default() };
        match holder.call(method).await? {
            Reply::Waiting(owners) => {
                response.wait = Some(v1::LockWait {
                    waits_for: encode(&owners),
                    is_cycle: owners.contains(&holder.owner),
                });
            }
            Reply::Locked { granted, ts, epoch, grants, unlocked } => {
                // The last holder may be renaming the table. The client would never find this lock again.
                let mark = self.routes.look().table_of(holder.table.id).and_then(|it| it.mark());
                let loses_name = mark.as_ref().is_some_and(|mark| mark.name.as_ref() != Some(&request.table));
                let named = self.check_name(&holder.table);
                if loses_name || named.is_err() {
                    holder.call(Method::Unlock(Some(locks.clone()))).await?;
                    named?;
                    if request.skip_locked_limit > 0 {
                        return Err(marked(&request.table));
                    }
                    tokio::time::sleep(MARK_PAUSE).await;
                    return Ok(v1::LockResponse { wait: Some(v1::LockWait::default()), ..response });
                }
                if request.with_rows {
                    response.rows = holder.rows(&locks, &granted, ts).await?;
                }
                response.granted = granted.into_iter().map(|index| index as u32).collect();
                response.grants = grants.into_iter().map(Grant::number).collect();
                (response.ts, response.epoch, response.unlocked_ts) = (ts.0, epoch.0, unlocked.0);
                let TableInfo { id, definitions, .. } = &*holder.table;
                response.table_id = id.0;
                response.is_leased =
                    mark.is_some() || definitions.lease().or(definitions.pending()).is_some();
                let version = self.routes.look().table_of(*id).map(|table| table.schema_version);
                response.schema_version = version.filter(|_| request.with_rows && !response.is_leased);
            }
            Reply::Begun(_) | Reply::Prepared(_) | Reply::Valid(_) | Reply::Observed(..) | Reply::Done => {
                return Err(unanswered());
            }
        }
        Ok(response)
    }

    /// Extends the locks of an owner in a tablet.
    ///
    /// # Errors
    /// As the API says of `Renew`.
    pub async fn renew(
        &self,
        caller: &Caller,
        request: v1::RenewRequest,
    ) -> Result<v1::RenewResponse, ApiError> {
        caller.check(Action::Write, Object::Table(&request.table, Keys::One(&request.key)))?;
        let waits_for = request.wait.map(|wait| owners(&wait.waits_for)).transpose()?;
        let holder = Holder::at(self, &request.table, &request.key, request.owner.as_ref())?;
        holder.call(Method::Renew(waits_for)).await?;
        Ok(v1::RenewResponse { tablet_id: holder.tablet.id.0 })
    }

    /// Releases locks of an owner in a tablet.
    ///
    /// # Errors
    /// As the API says of `Unlock`.
    pub async fn unlock(
        &self,
        caller: &Caller,
        request: v1::UnlockRequest,
    ) -> Result<v1::UnlockResponse, ApiError> {
        caller.check(Action::Write, Object::Table(&request.table, Keys::One(&request.key)))?;
        let locks = Some(locks(&request.spans, request.mode)?).filter(|locks| !locks.is_empty());
        let holder = Holder::at(self, &request.table, &request.key, request.owner.as_ref())?;
        holder.call(Method::Unlock(locks)).await?;
        Ok(v1::UnlockResponse { tablet_id: holder.tablet.id.0 })
    }
}

/// An owner of locks at a tablet that serves here.
struct Holder<'a> {
    node: &'a Node,
    owner: Owner,
    table: Arc<TableInfo>,
    tablet: Arc<TabletHandle>,
    key: &'a Bytes,
}

impl<'a> Holder<'a> {
    fn at(node: &'a Node, table: &str, key: &'a Bytes, secret: Option<&v1::Token>) -> Result<Self, ApiError> {
        request::check_available(node)?;
        let (owner, table) = (request::owner(secret)?, table_despite_mark(node, table)?);
        Ok(Self { node, owner, tablet: node.locate(&table, key)?, table, key })
    }

    async fn call(&self, method: Method) -> Result<Reply, ApiError> {
        let call =
            Call { to: Address { table: self.table.id, key: self.key.clone() }, owner: self.owner, method };
        match self.node.call_core(&self.tablet, call, self.node.deadline(0)).await? {
            Answer::Transaction(reply) => Ok(*reply),
            Answer::Refused(Refusal::OutOfRange) => {
                let hint = "the spans lie in several tablets; nothing was locked: fetch the route again";
                Err(ApiError::new(Reason::StaleRoute, hint).with("tablet", self.tablet.id.0))
            }
            Answer::Refused(refusal) => Err(self.node.refusal(&self.tablet, refusal)),
            Answer::Unknown | Answer::Committed(_) | Answer::Reverted | Answer::Reached => Err(unanswered()),
        }
    }

    /// The rows of the granted locks, as far as they fit into an answer.
    async fn rows(
        &self,
        locks: &[Lock],
        granted: &[usize],
        at: Hlc,
    ) -> Result<Vec<v1::GetResponse>, ApiError> {
        let (node, tablet, mut rows, mut bytes) = (self.node, &self.tablet, Vec::new(), 0);
        for index in granted {
            let mut row = v1::GetResponse::default();
            if let Some(key) = locks[*index].span.only_key() {
                let read = or_from_file(locked_row(&node.reader, tablet, key, at, Files::NotRead), || {
                    let (reader, tablet, key) = (node.reader.clone(), Arc::clone(tablet), key.clone());
                    move || locked_row(&reader, &tablet, &key, at, Files::Read)
                });
                let found = read.await?;
                node.note_read(tablet, key, found.as_ref());
                row = found_to_wire(found);
            }
            bytes += row.encoded_len();
            if bytes > ANSWERED_BYTES_MAX {
                break;
            }
            rows.push(row);
        }
        node.check_serving(&self.table, tablet, self.key)?;
        Ok(rows)
    }
}

/// A locked row needs no pin, because no write replaces its version. A large lock must not evict the row cache.
fn locked_row(
    reader: &Reader,
    tablet: &TabletHandle,
    key: &[u8],
    at: Hlc,
    files: Files,
) -> ReadResult<Option<Version>> {
    reader.unchecked(tablet, at, files).with_cache(CacheUse::Consult).get(key)
}

fn unanswered() -> ApiError {
    ApiError::new(Reason::Unavailable, "the tablet could not confirm the locks: try again")
}

fn owners(encoded: &[u8]) -> Result<Vec<Owner>, ApiError> {
    if encoded.is_empty() {
        return Ok(Vec::new());
    }
    borsh::from_slice(encoded)
        .map_err(|_| bad_request("`waits_for` is malformed: pass on what `Lock` has answered"))
}

fn locks(spans: &[v1::Span], mode: i32) -> Result<Vec<Lock>, ApiError> {
    check_limit(spans.len(), LOCKED_SPANS_MAX, "spans")?;
    check_limit(spans.iter().map(v1::Span::encoded_len).sum(), CHECKS_BYTES_MAX, "bytes of spans")?;
    let mode = match v1::LockMode::try_from(mode) {
        Ok(v1::LockMode::KeyShare) => Mode::KeyShare,
        Ok(v1::LockMode::Share) => Mode::Share,
        Ok(v1::LockMode::NoKeyUpdate) => Mode::NoKeyUpdate,
        Ok(v1::LockMode::Update | v1::LockMode::Unspecified) => Mode::Update,
        Err(_) => return Err(bad_request(format!("unknown lock mode {mode}: leave it at 0 for update"))),
    };
    spans.iter().map(|wire| Ok(Lock { span: span(wire)?, mode })).collect()
}

pub(super) fn mode_to_wire(mode: Mode) -> v1::LockMode {
    match mode {
        Mode::KeyShare => v1::LockMode::KeyShare,
        Mode::Share => v1::LockMode::Share,
        Mode::NoKeyUpdate => v1::LockMode::NoKeyUpdate,
        Mode::Update => v1::LockMode::Update,
        Mode::Read | Mode::Write | Mode::Delete => v1::LockMode::Unspecified,
    }
}
