//! A write stores its answer as a *receipt*, in the same commit. A repetition gets that answer and changes nothing (b9).
//! Receipts are rows of the path, so they follow it through failovers and splits.

use crate::bug::{Bug, is_seeded};
use crate::key;
use crate::limits::{RECEIPT_KEPT, REPEATED_WITHIN};
use crate::record::encode;
use crate::request::{Once, read_answer};
use bytes::Bytes;
use ebla_client::Hlc;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{Fault, RowEdit, Rows, Stop};
use ebla_proto::clock::whole_ms;

pub(super) struct WithReceipt {
    pub edit: Box<dyn RowEdit>,
    pub path: String,
    pub once: Once,
}

impl RowEdit for WithReceipt {
    fn key(&self) -> &Bytes {
        self.edit.key()
    }

    fn is_read(&self) -> bool {
        false
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        self.edit.needs()
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let receipt = key::receipt(&self.path, self.once.token);
        if let Some((answer, ts)) = rows.get_dated(&receipt)?.filter(|_| !is_seeded(Bug::ReceiptIgnored)) {
            return Ok(encode(&ts, &answer));
        }
        let oldest_ms = rows.scope().now_ms.saturating_sub(whole_ms(REPEATED_WITHIN));
        if self.once.repeats_ms.is_some_and(|first_ms| first_ms < oldest_ms) {
            let why = "its first try is too old, or the client's clock is behind";
            return Err(Stop::Failed(Fault::Unavailable, why.to_owned()));
        }
        let answer = self.edit.run(rows)?;
        if read_answer::<()>(&answer).is_ok() {
            rows.put(receipt, answer.clone(), Some(whole_ms(RECEIPT_KEPT)))?;
        }
        Ok(encode(&Hlc::MIN, &answer))
    }
}
