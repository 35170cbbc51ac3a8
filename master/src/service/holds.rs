//! `HoldService`: keeps named watches and snapshots as definitions of their tables.

use super::Shared;
use super::answers::within;
use super::definitions::{open_table, replace, require_version_6};
use crate::limits::ADMIN_TIMEOUT;
use ebla_kernel::definition::{Hold, SNAPSHOT, WATCH};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::{CLOCK_OFFSET_MS_MAX, DEFINITION_NAME_BYTES_MAX};
use ebla_kernel::meta::{Table, TableKind, TableRole};
use ebla_kernel::range::KeyRange;
use ebla_kernel::reader_hold::{HOLD_MS_MAX, ReaderHold, ReaderHolds, TABLE_HOLDS_MAX, TOKEN_HOLDS_MAX};
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::convert::{scan_range, time_text};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::hold_service_server::HoldService;
use ebla_proto::v1::{self, HoldKind};
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

/// The service.
pub(crate) struct Holds {
    pub shared: Shared,
}

#[ebla_service::service]
impl HoldService for Holds {
    async fn create_hold(&self, request: Request<v1::CreateHoldRequest>) -> Answer<v1::CreateHoldResponse> {
        within(ADMIN_TIMEOUT, self.create(&Caller::of(&request)?, request.get_ref())).await
    }

    async fn move_hold(&self, request: Request<v1::MoveHoldRequest>) -> Answer<v1::MoveHoldResponse> {
        within(ADMIN_TIMEOUT, self.advance(&Caller::of(&request)?, request.get_ref())).await
    }

    async fn drop_hold(&self, request: Request<v1::DropHoldRequest>) -> Answer<v1::DropHoldResponse> {
        within(ADMIN_TIMEOUT, self.remove(&Caller::of(&request)?, request.get_ref())).await
    }

    async fn list_holds(&self, request: Request<v1::ListHoldsRequest>) -> Answer<v1::ListHoldsResponse> {
        within(ADMIN_TIMEOUT, self.list(&Caller::of(&request)?, request.get_ref())).await
    }
}

impl Holds {
    async fn create(
        &self,
        caller: &Caller,
        request: &v1::CreateHoldRequest,
    ) -> Result<v1::CreateHoldResponse, ApiError> {
        let v1::CreateHoldRequest { table: table_name, name, from, to, at_ts, ttl_ms, .. } = request;
        let range = scan_range(from, to, &bytes::Bytes::new())?.unwrap_or_else(|| KeyRange::rowless(from));
        caller.check(Action::Read, keys(table_name, &range))?;
        let kind = kind_of(request.kind())?;
        check_name(name)?;
        let ttl_ms = if kind == WATCH { HOLD_MS_MAX } else { *ttl_ms };
        if !(1..=HOLD_MS_MAX).contains(&ttl_ms) || *at_ts == 0 {
            return Err(bad_request(
                "a hold has a timestamp, and lasts at most 24 hours: give one, and a shorter time to live",
            ));
        }
        require_version_6(&self.shared).await?;
        loop {
            let table = open_table(&self.shared, table_name)?;
            if let Some(present) = find(&table, kind, name) {
                if present.range != range {
                    let hint =
                        format!("the {kind} {name:?} exists for other keys: give those, or another name");
                    return Err(bad_request(hint));
                }
                let version = self.shared.raft.view().state().version();
                return Ok(v1::CreateHoldResponse {
                    hold: Some(self.to_wire(&table, (kind, name), &present)),
                    version,
                });
            }
            if kind == SNAPSHOT && table.spec.kind == TableKind::Memory {
                return Err(bad_request(
                    "an in-memory table holds no old versions for snapshots: read it with one scan",
                ));
            }
            let hold = self.hold_at(&table, Hlc(*at_ts), ttl_ms)?;
            let new = ReaderHold {
                range: range.clone(),
                hold,
                rows_due: request.rows_due,
                owner: caller.token_id().map_or(0, |id| id.0),
            };
            let has_ended = |(_, it): &(_, ReaderHold)| it.hold.until_ms <= self.shared.now_ms();
            let ended = ReaderHold::all(&table.definitions, SNAPSHOT).find(has_ended);
            let change = match ended {
                Some((ended, _)) => (ended.clone(), true),
                None => check_limits(&table, new.owner).map(|()| (new.definition(kind, name), false))?,
            };
            replace(&self.shared, &table, change).await?;
        }
    }

    async fn advance(
        &self,
        caller: &Caller,
        request: &v1::MoveHoldRequest,
    ) -> Result<v1::MoveHoldResponse, ApiError> {
        let v1::MoveHoldRequest { table: table_name, name, at_ts } = request;
        caller.check_knows(table_name)?;
        self.shared.confirm_leading().await?;
        loop {
            let table = open_table(&self.shared, table_name)?;
            let watch =
                find(&table, WATCH, name).filter(|it| caller.may(Action::Read, keys(table_name, &it.range)));
            let watch = watch.ok_or_else(|| not_found(table_name, WATCH, name))?;
            if watch.hold.at.0 > *at_ts || watch.hold.at.0 == *at_ts && !watch.rows_due {
                return Ok(v1::MoveHoldResponse { hold: Some(self.to_wire(&table, (WATCH, name), &watch)) });
            }
            let moved = ReaderHold {
                hold: self.hold_at(&table, Hlc(*at_ts), HOLD_MS_MAX)?,
                rows_due: false,
                ..watch
            };
            replace(&self.shared, &table, (moved.definition(WATCH, name), false)).await?;
        }
    }

    async fn remove(
        &self,
        caller: &Caller,
        request: &v1::DropHoldRequest,
    ) -> Result<v1::DropHoldResponse, ApiError> {
        caller.check_knows(&request.table)?;
        let (kind, name) = (kind_of(request.kind())?, &request.name);
        self.shared.confirm_leading().await?;
        loop {
            let table = open_table(&self.shared, &request.table)?;
            let hold = find(&table, kind, name).filter(|it| may_drop(caller, &table, it));
            let hold = hold.ok_or_else(|| not_found(&table.name, kind, name))?;
            if replace(&self.shared, &table, (hold.definition(kind, name), true)).await? {
                return Ok(v1::DropHoldResponse {});
            }
        }
    }

    async fn list(
        &self,
        caller: &Caller,
        request: &v1::ListHoldsRequest,
    ) -> Result<v1::ListHoldsResponse, ApiError> {
        self.shared.confirm_leading().await?;
        if !request.table.is_empty() {
            caller.check_knows(&request.table)?;
            open_table(&self.shared, &request.table)?;
        }
        let kinds = kind_of(request.kind()).map_or(vec![WATCH, SNAPSHOT], |kind| vec![kind]);
        let is_wanted = |wanted: &str, name: &str| wanted.is_empty() || wanted == name;
        let (state, mut holds) = (self.shared.raft.view().state(), Vec::new());
        for table in
            state.tables().filter(|it| it.role() == TableRole::User && is_wanted(&request.table, &it.name))
        {
            for (definition, it) in kinds.iter().flat_map(|kind| ReaderHold::all(&table.definitions, kind)) {
                let has_ended = definition.kind == SNAPSHOT && it.hold.until_ms <= self.shared.now_ms();
                if !has_ended && is_wanted(&request.name, &definition.name) && may_drop(caller, table, &it) {
                    holds.push(self.to_wire(table, (&definition.kind, &definition.name), &it));
                }
            }
        }
        Ok(v1::ListHoldsResponse { holds })
    }

    /// A hold at a timestamp whose versions the table still has.
    fn hold_at(&self, table: &Table, at: Hlc, ttl_ms: u64) -> Result<Hold, ApiError> {
        let now_ms = self.shared.now_ms();
        if at.ms() > now_ms.saturating_add(CLOCK_OFFSET_MS_MAX) {
            return Err(bad_request("the timestamp lies in the future: give that of a resolved event"));
        }
        if table.spec.kind == TableKind::Memory {
            return Ok(Hold { at, until_ms: 0 });
        }
        let retained = Hlc::new(now_ms.saturating_sub(table.spec.retention_ms), 0);
        let oldest = retained.min(ReaderHolds::of(&table.definitions).oldest(Hlc::new(now_ms, 0)));
        if at < oldest {
            let hint = format!(
                "table {:?} has old versions only from {} on: begin at a later time",
                table.name,
                time_text(oldest.ms())
            );
            return Err(ApiError::new(Reason::TimestampOutOfRange, hint));
        }
        Ok(Hold { at, until_ms: at.ms() + ttl_ms })
    }

    fn to_wire(&self, table: &Table, (kind, name): (&str, &str), it: &ReaderHold) -> v1::Hold {
        let Hold { at, until_ms } = it.hold;
        v1::Hold {
            table: table.name.clone(),
            kind: if kind == WATCH { HoldKind::Watch } else { HoldKind::Snapshot }.into(),
            name: name.to_owned(),
            from: it.range.start().clone(),
            to: it.range.end().cloned().unwrap_or_default(),
            at_ts: at.0,
            until_ms,
            rows_due: it.rows_due,
            // A standby does not know the position.
            lag_ms: if at.ms() == 0 { 0 } else { self.shared.now_ms().saturating_sub(at.ms()) },
        }
    }
}

fn find(table: &Table, kind: &str, name: &str) -> Option<ReaderHold> {
    ReaderHold::of(table.definitions.get(kind, name)?)
}

fn keys<'a>(table: &'a str, range: &'a KeyRange) -> Object<'a> {
    Object::Table(table, range.only_key().map_or(Keys::Range(range), |key| Keys::One(key)))
}

fn may_drop(caller: &Caller, table: &Table, hold: &ReaderHold) -> bool {
    caller.may(Action::Read, keys(&table.name, &hold.range))
        || caller.may(Action::Operate, Object::Table(&table.name, Keys::All))
}

fn kind_of(kind: HoldKind) -> Result<&'static str, ApiError> {
    match kind {
        HoldKind::Watch => Ok(WATCH),
        HoldKind::Snapshot => Ok(SNAPSHOT),
        HoldKind::Unspecified => {
            Err(bad_request("the hold has no kind: give that of a watch or of a snapshot"))
        }
    }
}

fn check_name(name: &str) -> Result<(), ApiError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    if (1..=DEFINITION_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(bad_request(format!(
        "a name has 1 to {DEFINITION_NAME_BYTES_MAX} letters, digits, '_', '-' and '.': choose another"
    )))
}

fn check_limits(table: &Table, owner: u64) -> Result<(), ApiError> {
    let all = || [WATCH, SNAPSHOT].into_iter().flat_map(|kind| ReaderHold::all(&table.definitions, kind));
    if all().count() < TABLE_HOLDS_MAX
        && (owner == 0 || all().filter(|(_, it)| it.owner == owner).count() < TOKEN_HOLDS_MAX)
    {
        return Ok(());
    }
    let hint = format!(
        "a table has at most {TABLE_HOLDS_MAX} named watches and snapshots, and {TOKEN_HOLDS_MAX} of one token: drop some \
         with `ebla watches drop` or `ebla snapshot drop`"
    );
    Err(ApiError::new(Reason::LimitReached, hint))
}

fn bad_request(hint: impl Into<String>) -> ApiError {
    ApiError::new(Reason::BadRequest, hint)
}

fn not_found(table: &str, kind: &str, name: &str) -> ApiError {
    let command = if kind == WATCH { "watches" } else { "snapshot" };
    ApiError::new(
        Reason::HoldNotFound,
        format!("table {table:?} has no {kind} {name:?}: see `ebla {command} list`"),
    )
}
