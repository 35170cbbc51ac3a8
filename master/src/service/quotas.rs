//! `QuotaService`: keeps the quotas of prefixes as definitions of their tables. The tablet servers enforce them.

use super::Shared;
use super::answers::within;
use super::definitions::{open_table, replace, require_version_6};
use super::leases::check_unleased;
use crate::limits::ADMIN_TIMEOUT;
use ebla_kernel::definition::QUOTA;
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_kernel::op::BadRequest;
use ebla_kernel::quota::{self, QUOTAS_MAX, Quota};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::definition::marked;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::quota_service_server::QuotaService;
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct Quotas {
    pub shared: Shared,
}

#[ebla_service::service]
impl QuotaService for Quotas {
    async fn set_quota(
        &self,
        request: Request<v1::SetQuotaRequest>,
    ) -> Result<Response<v1::SetQuotaResponse>, Status> {
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        caller.note(|| format!("table {}", request.table));
        caller.check(Action::Operate, Object::Table(&request.table, Keys::All))?;
        within(ADMIN_TIMEOUT, set(&self.shared, request)).await
    }

    async fn list_quotas(
        &self,
        request: Request<v1::ListQuotasRequest>,
    ) -> Result<Response<v1::ListQuotasResponse>, Status> {
        let (caller, name) = (Caller::of(&request)?, request.into_inner().table);
        caller.check_knows(&name)?;
        let is_seen = |quota: &&Quota| {
            let keys = KeyRange::prefix(quota.prefix.clone());
            [Action::Read, Action::Operate]
                .into_iter()
                .any(|it| caller.may(it, Object::Table(&name, Keys::Range(&keys))))
        };
        let to_wire = |quota: &Quota| v1::Quota { prefix: quota.prefix.clone(), bytes_max: quota.bytes_max };
        let list = async {
            self.shared.confirm_leading().await?;
            let quotas = quota::Quotas::of(&open_table(&self.shared, &name)?.definitions);
            Ok(v1::ListQuotasResponse { quotas: quotas.all().iter().filter(is_seen).map(to_wire).collect() })
        };
        within(ADMIN_TIMEOUT, list).await
    }
}

async fn set(shared: &Shared, request: v1::SetQuotaRequest) -> Result<v1::SetQuotaResponse, ApiError> {
    let v1::SetQuotaRequest { table: name, prefix, bytes_max } = request;
    if prefix.len() > KEY_BYTES_MAX {
        return Err(BadRequest::KeyTooLong { bytes: prefix.len() }.into());
    }
    let definition = Quota { prefix, bytes_max: bytes_max.unwrap_or(0) }.definition();
    require_version_6(shared).await?;
    loop {
        let table = open_table(shared, &name)?;
        check_unleased(&table)?;
        if table.definitions.is_marked() {
            return Err(marked(&name));
        }
        if table.spec.shape != Shape::Rows {
            let hint = format!("table {name:?} has no quotas: use a table with the shape rows");
            return Err(ApiError::new(Reason::WrongShape, hint));
        }
        let is_new = bytes_max.is_some() && table.definitions.get(QUOTA, &definition.name).is_none();
        if is_new && table.definitions.of_kind(QUOTA).count() >= QUOTAS_MAX {
            let hint = format!("a table has at most {QUOTAS_MAX} quotas: remove some, or use a second table");
            return Err(ApiError::new(Reason::LimitReached, hint));
        }
        if replace(shared, &table, (definition.clone(), bytes_max.is_none())).await? {
            return Ok(v1::SetQuotaResponse { version: shared.raft.view().state().version() });
        }
    }
}
