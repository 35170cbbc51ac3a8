//! Calls to a server that does not answer.
//!
//! A machine that loses power closes no connection, and the connection counts as lost only after seconds
//! of silence. Another server leads its tablets long before. So a call without an answer checks from
//! time to time whether another server leads its tablet, and is then repeated there. A call whose tablet
//! has not moved, such as a write that waits for copies, continues to wait.

use crate::client::Client;
use crate::connections::backoff::Deadline;
use crate::connections::pipe::{Call, Failure, Told};
use crate::error::Error;
use crate::limits::{CALL_DOUBTED_AFTER, CALL_LOOK_EVERY, COPY_SILENCE_MAX};
use bytes::Bytes;
use ebla_proto::error::Reason;
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Where and when a call was sent.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) address: String,
    pub(crate) at: Instant,
    /// Whether another server named that address, not the map.
    pub(crate) by_hint: bool,
    /// How long it may be silent before another copy is asked; none for a leader.
    pub(crate) silence: Option<Duration>,
    /// The tablet that it leads, if the map named it.
    pub(crate) tablet_id: Option<u64>,
}

/// Why there is no answer.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// The deadline has passed.
    TimedOut,
    /// Another server leads the tablet now, or another copy is to be asked.
    Moved(Error),
}

impl Client {
    /// Makes a call in a frame, and waits for its answer as [`Self::while_leading`] does.
    pub(crate) async fn on_pipe(
        &self,
        row: (&str, &Bytes),
        sent: &Sent,
        deadline: Deadline,
        call: Call,
    ) -> Result<Told, Unanswered> {
        let mut pending = match self.shared.call(&sent.address, call) {
            Ok(pending) => pending,
            Err(error) => return Ok(Err(Failure::NotSent(error))),
        };
        let silence = sent.silence.map_or(CALL_DOUBTED_AFTER, |silence| silence.min(CALL_DOUBTED_AFTER));
        if let Some(told) = pending.answer_within(sent.at..=deadline.at.min(sent.at + silence)).await {
            return Ok(told);
        }
        // Elsewhere in memory, as all that calls seldom need: their futures are moved several times.
        Box::pin(async { self.while_leading(row, sent, deadline, pin!(pending.answer())).await }).await
    }

    /// Waits for the answer to a call that was sent to the leader of `key`, for as long as no other
    /// server leads. The call stays where its caller has it: it is large.
    pub(crate) async fn while_leading<T>(
        &self,
        (table, key): (&str, &Bytes),
        sent: &Sent,
        deadline: Deadline,
        mut call: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, Unanswered> {
        if let Some(silence) = sent.silence {
            let until = deadline.at.min(sent.at + silence);
            let doubted_at = until.min(sent.at + COPY_SILENCE_MAX);
            if let Ok(answer) = timeout_at(doubted_at, call.as_mut()).await {
                return Ok(answer);
            }
            // This call stays with the copy. Others need not follow it to a process that is stopped.
            let rest = async {
                if doubted_at < until {
                    tokio::select! {
                        answer = call.as_mut() => return answer,
                        () = self.shared.doubt(&sent.address) => {}
                    }
                }
                call.as_mut().await
            };
            return match timeout_at(until, rest).await {
                Ok(answer) => Ok(answer),
                Err(_) if deadline.has_passed() => Err(Unanswered::TimedOut),
                Err(_) => {
                    let hint = format!("the copy at {} does not answer", sent.address);
                    Err(Unanswered::Moved(Error::new(Reason::Unavailable, hint)))
                }
            };
        }
        let mut look_at = deadline.at.min(sent.at + CALL_DOUBTED_AFTER);
        let mut known = None;
        loop {
            if let Ok(answer) = timeout_at(look_at, &mut call).await {
                return Ok(answer);
            }
            if deadline.has_passed() {
                return Err(Unanswered::TimedOut);
            }
            let before =
                if sent.by_hint { self.shared.routes.leader(table, key) } else { Some(sent.address.clone()) };
            let before = known.get_or_insert(before);
            tokio::select! {
                answer = &mut call => return Ok(answer),
                () = self.shared.look_for_news(table, deadline) => {}
            }
            let leader = self.shared.routes.leader(table, key);
            if leader.is_some() && leader != *before && leader.as_ref() != Some(&sent.address) {
                let hint = format!("{} does not answer, and another server leads now", sent.address);
                return Err(Unanswered::Moved(Error::new(Reason::Unavailable, hint)));
            }
            look_at = deadline.at.min(Instant::now() + CALL_LOOK_EVERY);
        }
    }
}
