//! Writes within `WITH`. The parts run in their order, on the snapshot of the statement.

use super::path::Pending;
use crate::bind::source::Slot;
use crate::bind::write::Write;
use crate::bind::write::with::Part;
use crate::catalog::table::Content;
use crate::error::{Cause, Result, refuse_if, unsupported};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::transaction::changes::Changes;

/// PostgreSQL does not define their order.
pub(super) const INTERFERENCE: &str =
    "a transaction orders its statements, but a WITH whose writes depend on their order";

/// Gives the changes of all parts, and the answer of the last.
pub(crate) async fn run_parts(run: &mut Run, parts: &[Part]) -> Result<(Changes, Answer)> {
    let (mut pending, mut answer) = (Pending::default(), Answer::default());
    for (place, part) in parts.iter().enumerate() {
        if let Some(previous) = place.checked_sub(1) {
            run.slots.insert(Slot::Part(previous), Content::Listed(answer.into_rows()));
            if let Some(caller) = &run.caller {
                caller.backend.drawn.lock().await.end_part();
            }
        }
        (pending, answer) = match part {
            Part::Query(planned) => {
                let plan = run.ready(planned).await?;
                (pending, Answer::of("SELECT", part.columns(), run.collect(plan).await?))
            }
            Part::Write(write) => write.as_part(run, pending).await?,
        };
    }
    Ok((pending.finish(run).await?, answer))
}

impl Write {
    async fn as_part(&self, run: &mut Run, earlier: Pending) -> Result<(Pending, Answer)> {
        let follows = earlier.changes.has_rows_of(&self.target.0.name);
        refuse_if(follows && self.has_on_conflict(), INTERFERENCE)?;
        self.apply(run, true, earlier).await.map_err(|failure| {
            let may_pass = follows && failure.is(Cause::UniqueViolation);
            if may_pass { unsupported(INTERFERENCE) } else { self.target.0.naming_key(failure) }
        })
    }
}
