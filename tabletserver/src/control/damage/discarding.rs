//! Copies that an operator gives up.
//!
//! Masters refuse a server that has seen newer metadata than they have, with all of its copies. They tell it
//! nothing, so it deletes nothing. If the newer metadata is lost for good, people may discard the copies. The
//! masters say first whether a tablet of theirs needs one.

use super::asking::ask_leader;
use super::request;
use crate::control::master_link::Masters;
use crate::limits;
use crate::storage::identity::{DataDir, IdentityError, Verdict};
use ebla_proto::v1::{BeginAnewAnswer, MayBeginAnewRequest, MayBeginAnewResponse};
use ebla_tls::Transport;
use std::sync::Mutex;
use tokio::time::timeout;

/// Discards the copies of this server if the masters refuse it and no tablet of theirs needs it: then the
/// answer is yes, and the server ends soon. Changes nothing in a `dry_run`.
///
/// # Errors
/// `Io` when the directory cannot be written to.
pub async fn discard(
    transport: &Transport,
    masters: &Masters,
    dir: &Mutex<DataDir>,
    dry_run: bool,
) -> Result<MayBeginAnewResponse, IdentityError> {
    if timeout(limits::MASTERS_HEARD_WITHIN, masters.until_heard()).await.is_err() {
        return Ok(refusal("no master has answered this server since its start: try again"));
    }
    if !masters.are_behind() {
        return Ok(refusal("the masters do not refuse this server: they tell it which copies to delete"));
    }
    let request = request(dir.lock().expect("no holder of this lock panics").identity());
    let Some(request) = request else {
        return Ok(refusal("this server has not registered yet"));
    };
    let request = MayBeginAnewRequest { discards: true, ..request };
    let mut known = masters.known();
    let mut response = ask_leader(transport, &mut known, &request).await;
    if response.is_err() {
        response = ask_leader(transport, &mut known, &request).await;
    }
    let Ok(response) = response else {
        return Ok(refusal("no leading master answers: try again"));
    };
    if response.answer() == BeginAnewAnswer::Yes && !dry_run {
        dir.lock().expect("no holder of this lock panics").judge(Verdict::Discarded)?;
    }
    Ok(response)
}

fn refusal(reason: &str) -> MayBeginAnewResponse {
    MayBeginAnewResponse {
        answer: BeginAnewAnswer::No.into(),
        reason: reason.to_owned(),
        known_replica_ids: Vec::new(),
    }
}
