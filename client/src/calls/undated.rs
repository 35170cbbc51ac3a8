//! Writes under names that do not say when they were made.
//!
//! Servers remember a write by a token with the time of its first try. A name without a time gets the token
//! of the present span of time. Before that, the client asks how the write under the last token ended:
//!
//! ```text
//!   span 7               span 8
//! ──┼────────────────────┼─────────────────────▶ time
//!       first try             retry: was it written in span 7? If not, it is written in span 8.
//! ```

use super::outcome::{Outcome, Ticket};
use crate::client::Client;
use crate::error::Error;
use crate::retries::TableKey;
use bytes::Bytes;
use ebla_kernel::limits::UNDATED_SPAN_MS;
use ebla_kernel::op::Token;

impl Client {
    /// Runs `write` with the present token of `name`, unless it has run at this row under the last one.
    pub(crate) async fn once_under<F: Future<Output = Result<Outcome, Error>>>(
        &self,
        name: u128,
        TableKey { table, key }: TableKey<'_>,
        write: impl FnOnce(Token) -> F,
    ) -> Result<Outcome, Error> {
        let [last, present] = tokens(name, self.shared.now_ms());
        // The first key of a table is none.
        let key = if key.is_empty() { Bytes::from_static(b"\0") } else { key.clone() };
        // If there was no write under this token, there never will be one.
        match self.outcome(&Ticket { token: last, table: table.to_owned(), key }).await? {
            Outcome::Reverted => write(present).await,
            ended @ (Outcome::Committed(_) | Outcome::Unknown(_)) => Ok(ended),
        }
    }
}

/// The tokens of the last span and of the present one.
fn tokens(name: u128, now_ms: u64) -> [Token; 2] {
    let begin_ms = now_ms - now_ms % UNDATED_SPAN_MS;
    [begin_ms.saturating_sub(UNDATED_SPAN_MS), begin_ms].map(|issued_ms| Token {
        issued_ms,
        client: name,
        seq: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::limits::TOKEN_WINDOW_MS;

    #[test]
    fn a_retry_meets_the_token_of_the_first_try() {
        for first_ms in (1_800_000_000_000..).step_by(7_001).take(40) {
            let [_, used] = tokens(7, first_ms);
            for later_ms in [0, 1, UNDATED_SPAN_MS / 2, UNDATED_SPAN_MS] {
                let known = tokens(7, first_ms + later_ms);
                assert!(known.contains(&used), "{later_ms} ms after {first_ms}");
                // Busy servers must still remember it.
                assert!(first_ms + later_ms - known[0].issued_ms < TOKEN_WINDOW_MS / 2);
            }
            assert!(!tokens(8, first_ms).contains(&used));
        }
    }
}
