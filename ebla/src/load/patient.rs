//! Writes of a load that wait for an overloaded server, for as long as it answers.
//!
//! The client retries `OVERLOADED` only until its timeout, and then reports `TIMED_OUT`, or an unknown outcome
//! if a try was under way. Neither tells a busy server from a dead one, so a get does.
//!
//! A row is written again only when it is certain that its last write never runs. So an add counts once, and
//! no late write replaces a later line of the file.

use bytes::Bytes;
use ebla_client::{Action, Batch, Client, Condition, Error, Outcome, Part, Reason, Ticket, WriteOptions};
use std::sync::Once;
use std::time::Duration;

/// Pause after a timeout, and between questions about an outcome.
const PAUSE: Duration = Duration::from_millis(50);

/// Some rows, and how their write ended.
pub type Ended = (Vec<usize>, Result<Outcome, Error>);

/// Where a load writes.
pub struct Destination {
    pub client: Client,
    pub table: String,
    pub options: WriteOptions,
    /// Whether a write that has timed out is retried while its server answers. Commands set it. HTTP loads do not,
    /// because a request must end within its timeout.
    pub waits: bool,
}

impl Destination {
    /// Writes the action of each of `rows`, and tells once for each row how it ended.
    pub async fn write(&self, rows: Vec<usize>, action: impl Fn(usize) -> Action) -> Vec<Ended> {
        self.write_if(None, rows, action).await
    }

    /// The same with a condition for each row. If one fails, so do the other rows of its tablet.
    pub async fn write_if(
        &self,
        condition: Option<Condition>,
        rows: Vec<usize>,
        action: impl Fn(usize) -> Action,
    ) -> Vec<Ended> {
        write(self, self.waits, condition, rows, action).await
    }

    /// Writes all rows of a batch or none. `key` is one of them.
    pub async fn write_atomically(&self, batch: Batch, key: &Bytes) -> Result<Outcome, Error> {
        let mut waits = self.waits;
        loop {
            let result = self.client.write(&self.table, batch.clone(), self.options).await;
            if let Some(result) = settle(self, &mut waits, key, result).await {
                return result;
            }
        }
    }

    /// Waits for the end of a write that has failed with `error`; none if it must be repeated. `key` names its server
    /// if the error does not.
    pub async fn settle(&mut self, key: Bytes, error: Error) -> Option<Result<Outcome, Error>> {
        let (key, result) = match error.fact("ticket").and_then(|ticket| ticket.parse::<Ticket>().ok()) {
            Some(ticket) => (ticket.key.clone(), Ok(Outcome::Unknown(ticket))),
            None => (key, Err(error)),
        };
        let mut waits = self.waits;
        let settled = settle(self, &mut waits, &key, result).await;
        self.waits = waits;
        settled
    }
}

/// What a load asks of a table. Tests have one that follows a script.
trait Table {
    async fn send(&self, batch: Batch) -> Result<Vec<Part>, Error>;
    async fn outcome(&self, ticket: &Ticket) -> Result<Outcome, Error>;
    /// Whether the server of a row answers.
    async fn answers(&self, key: Bytes) -> bool;
}

impl Table for Destination {
    async fn send(&self, batch: Batch) -> Result<Vec<Part>, Error> {
        self.client.write_split(&self.table, batch, self.options).await
    }

    async fn outcome(&self, ticket: &Ticket) -> Result<Outcome, Error> {
        self.client.outcome(ticket).await
    }

    async fn answers(&self, key: Bytes) -> bool {
        // An access token may allow only writes, and logs and series have no gets. The refusal is an answer, too.
        let error = self.client.get(&self.table, key).await.err();
        error.is_none_or(|error| matches!(error.reason(), Reason::PermissionDenied | Reason::WrongShape))
    }
}

async fn write(
    table: &impl Table,
    mut waits: bool,
    condition: Option<Condition>,
    mut rows: Vec<usize>,
    action: impl Fn(usize) -> Action,
) -> Vec<Ended> {
    let mut ended = Vec::new();
    while !rows.is_empty() {
        let sent = std::mem::take(&mut rows);
        let batch = sent.iter().fold(Batch::new(), |batch, row| batch.op(condition.clone(), action(*row)));
        let parts = match table.send(batch).await {
            Ok(parts) => parts,
            Err(error) => {
                ended.push((sent, Err(error)));
                break;
            }
        };
        for Part { ops, result, .. } in parts {
            let part: Vec<usize> = ops.into_iter().map(|op| sent[op]).collect();
            match settle(table, &mut waits, action(part[0]).route_key(), result).await {
                Some(result) => ended.push((part, result)),
                None => rows.extend(part),
            }
        }
    }
    ended
}

/// Waits for the end of a write of `key` that has timed out; none if it must be repeated. Clears `waits` if the
/// server does not answer.
async fn settle(
    table: &impl Table,
    waits: &mut bool,
    key: &Bytes,
    mut result: Result<Outcome, Error>,
) -> Option<Result<Outcome, Error>> {
    while *waits && has_timed_out(&result) {
        *waits = wait_for(table, key.clone()).await;
        if !*waits {
            break;
        }
        let Ok(Outcome::Unknown(ticket)) = &result else { return None };
        let asked = table.outcome(ticket).await;
        match asked {
            Ok(Outcome::Reverted) => return None,
            Ok(outcome @ (Outcome::Committed(_) | Outcome::Unknown(_))) => result = Ok(outcome),
            Err(error) => *waits = error.reason() == Reason::TimedOut,
        }
    }
    Some(result)
}

/// Whether the time ran out, either with nothing written or with an unknown outcome.
fn has_timed_out(result: &Result<Outcome, Error>) -> bool {
    match result {
        Ok(Outcome::Unknown(_)) => true,
        Ok(Outcome::Committed(_) | Outcome::Reverted) => false,
        Err(error) => error.reason() == Reason::TimedOut && error.is_definite(),
    }
}

/// Pauses if the server of `key` answers, and tells whether it does.
async fn wait_for(table: &impl Table, key: Bytes) -> bool {
    static NOTED: Once = Once::new();
    if !table.answers(key).await {
        return false;
    }
    NOTED.call_once(|| {
        crate::stderr::print(
            "a server is slow to take writes: the load waits while it answers; Ctrl-C ends it",
        );
    });
    tokio::time::sleep(PAUSE).await;
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_client::Token;
    use std::cell::RefCell;
    use std::collections::VecDeque;

    type Answer = Result<Outcome, Error>;

    /// Each row has a tablet of its own. Writes and questions take the next answer.
    struct Script {
        answers: RefCell<VecDeque<Answer>>,
        is_up: bool,
        sent: RefCell<Vec<Batch>>,
    }

    impl Script {
        fn next(&self) -> Answer {
            self.answers.borrow_mut().pop_front().expect("the script has an answer left")
        }
    }

    impl Table for Script {
        async fn send(&self, batch: Batch) -> Result<Vec<Part>, Error> {
            let part = |op| Part { tablet_id: 1, ops: vec![op], result: self.next() };
            let parts = (0..batch.len()).map(part).collect();
            self.sent.borrow_mut().push(batch);
            Ok(parts)
        }

        async fn outcome(&self, _: &Ticket) -> Answer {
            self.next()
        }

        async fn answers(&self, _: Bytes) -> bool {
            self.is_up
        }
    }

    fn add(row: usize) -> Action {
        Action::Add { key: row.to_string().into(), delta: 1, ttl_ms: None }
    }

    fn batch(rows: &[usize]) -> Batch {
        rows.iter().fold(Batch::new(), |batch, row| batch.op(None, add(*row)))
    }

    fn error(reason: Reason) -> Error {
        Error::new(reason, "as scripted")
    }

    fn unknown() -> Outcome {
        let token = Token { issued_ms: 1, client: 2, seq: 3 };
        Outcome::Unknown(Ticket { token, table: "t".to_owned(), key: "k".into() })
    }

    /// Writes rows and uses up the answers. Gives the batches that were sent, and the error of each end.
    async fn run(
        rows: &[usize],
        waits: bool,
        is_up: bool,
        answers: Vec<Answer>,
    ) -> (Vec<Batch>, Vec<Reason>) {
        let script = Script { answers: RefCell::new(answers.into()), is_up, sent: RefCell::default() };
        let ended = write(&script, waits, None, rows.to_vec(), add).await;
        assert!(script.answers.into_inner().is_empty());
        let reason = |(_, result): Ended| result.and_then(Outcome::committed).unwrap_err().reason();
        (script.sent.into_inner(), ended.into_iter().map(reason).collect())
    }

    // Only the client can make a `Committed`, so final answers here are refusals.

    #[tokio::test]
    async fn only_rows_that_timed_out_are_written_again_however_often() {
        let mut answers = vec![Err(error(Reason::BadRequest))];
        answers.extend(vec![Err(error(Reason::TimedOut)); 5]);
        answers.push(Err(error(Reason::DiskFull)));
        let (sent, ends) = run(&[7, 9], true, true, answers).await;
        assert_eq!(sent, [vec![batch(&[7, 9])], vec![batch(&[9]); 5]].concat());
        assert_eq!(ends, [Reason::BadRequest, Reason::DiskFull]);
    }

    #[tokio::test]
    async fn a_write_that_may_have_run_is_repeated_only_when_it_has_not() {
        let undecided = || vec![Ok(unknown()), Ok(unknown()), Err(error(Reason::TimedOut))];
        let reverted = [undecided(), vec![Ok(Outcome::Reverted), Err(error(Reason::DiskFull))]].concat();
        assert_eq!(run(&[7], true, true, reverted).await, (vec![batch(&[7]); 2], vec![Reason::DiskFull]));
        let forgotten = [undecided(), vec![Err(error(Reason::TokenTooOld))]].concat();
        assert_eq!(run(&[7], true, true, forgotten).await, (vec![batch(&[7])], vec![Reason::TimedOut]));
    }

    #[tokio::test]
    async fn a_timeout_is_final_for_a_silent_server_and_for_a_load_that_does_not_wait() {
        for (waits, is_up) in [(true, false), (false, true)] {
            let answers = vec![Err(error(Reason::TimedOut)), Ok(unknown())];
            let ended = run(&[7, 9], waits, is_up, answers).await;
            assert_eq!(ended, (vec![batch(&[7, 9])], vec![Reason::TimedOut; 2]));
        }
    }
}
