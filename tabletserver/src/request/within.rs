//! Writes between two timestamps. They fence a former holder of a feed, however long it was paused.

use super::{Node, Place, PlacedWrite, refusal};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::is_kept_by_clients;
use ebla_kernel::op::AckLevel;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{self, write_op::Op};

impl Node {
    /// Runs a write whose timestamp is above `after`, and at most `until`.
    ///
    /// # Errors
    /// As the API says of `WriteWithin`; nothing was written.
    pub async fn write_within(
        &self,
        mut request: v1::WriteRequest,
        after: Hlc,
        until: Hlc,
    ) -> Result<v1::WriteResponse, ApiError> {
        self.observe(after)?;
        for op in &mut request.ops {
            if let Some(Op::Set(v1::SetOp { ttl_ms: ttl_ms @ 1.., .. })) = &mut op.op {
                *ttl_ms = ttl_ms.saturating_sub(self.clock.now_ms()).max(1);
            }
        }
        let mut write = self.check_any_write(request)?;
        let table = &write.table;
        if !is_kept_by_clients(&table.table.name) && table.definitions.read_only().is_none() {
            let hint =
                format!("clients write table {:?}, so no feed may: see `ebla feed list`", table.table.name);
            return Err(ApiError::new(Reason::ClaimEnded, hint));
        }
        write.level = AckLevel::Copies(u8::try_from(table.min_in_sync).unwrap_or(u8::MAX));
        let placed = match self.place_write(write) {
            Ok(Place::Here(write)) => Ok(write),
            Ok(Place::Awaited(write)) => self.place_at_successor(write).await,
            Ok(Place::Alone(write)) => return Err(refusal::needs_order(&write.table)),
            Err(refused) => Err(refused),
        };
        match placed {
            Ok(placed) => self.run_write(PlacedWrite { until: Some(until), ..placed }).await,
            Err(refused) => Box::pin(self.answer_refused(refused)).await,
        }
    }
}
