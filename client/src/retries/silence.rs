//! Calls to a server that does not answer.
//!
//! A machine that loses power closes no connection, and the connection counts as lost only after seconds
//! of silence. Another server leads its tablets long before. So a call without an answer checks from
//! time to time whether another server leads its tablet, and is then repeated there. A call whose tablet
//! has not moved, such as a write that waits for copies, continues to wait.

use crate::client::Client;
use crate::connections::{Call, CallResult, Deadline, Failure};
use crate::error::Error;
use crate::limits::{CALL_DOUBTED_AFTER, CALL_LOOK_EVERY, COPY_SILENCE_MAX};
use bytes::Bytes;
use ebla_proto::error::Reason;
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The key by which a request finds its tablet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableKey<'a> {
    pub(crate) table: &'a str,
    pub(crate) key: &'a Bytes,
}

/// The server that one try goes to, and when that try began.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) address: String,
    pub(crate) at: Instant,
    /// Whether another server named that address, not the map.
    pub(crate) by_hint: bool,
    /// How long it may be silent before another copy is asked; none for a leader.
    pub(crate) silence: Option<Duration>,
    /// The tablet that it leads, if the map named it.
    pub(crate) tablet_id: Option<u64>,
}

impl Target {
    /// The leader that the map names.
    pub(super) fn leader(address: String, at: Instant) -> Self {
        Self { address, at, by_hint: false, silence: None, tablet_id: None }
    }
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
        row: TableKey<'_>,
        target: &Target,
        deadline: Deadline,
        call: Call,
    ) -> Result<CallResult, Unanswered> {
        let mut pending = match self.shared.call(&target.address, call) {
            Ok(pending) => pending,
            Err(error) => return Ok(Err(Failure::NotSent(error))),
        };
        let silence = target.silence.map_or(CALL_DOUBTED_AFTER, |silence| silence.min(CALL_DOUBTED_AFTER));
        if let Some(result) = pending.answer_within(target.at..=deadline.at.min(target.at + silence)).await {
            return Ok(result);
        }
        // Elsewhere in memory, as all that calls seldom need: their futures are moved several times.
        Box::pin(async { self.while_leading(row, target, deadline, pin!(pending.answer())).await }).await
    }

    /// Waits for the answer to a call that was sent to the leader of `key`, for as long as no other
    /// server leads. The call stays where its caller has it: it is large.
    pub(crate) async fn while_leading<T>(
        &self,
        TableKey { table, key }: TableKey<'_>,
        target: &Target,
        deadline: Deadline,
        mut call: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, Unanswered> {
        if let Some(silence) = target.silence {
            let until = deadline.at.min(target.at + silence);
            let doubted_at = until.min(target.at + COPY_SILENCE_MAX);
            if let Ok(answer) = timeout_at(doubted_at, call.as_mut()).await {
                return Ok(answer);
            }
            // This call stays with the copy. Others need not follow it to a process that is stopped.
            let rest = async {
                if doubted_at < until {
                    tokio::select! {
                        answer = call.as_mut() => return answer,
                        () = self.router().doubt(&target.address) => {}
                    }
                }
                call.as_mut().await
            };
            return match timeout_at(until, rest).await {
                Ok(answer) => Ok(answer),
                Err(_) if deadline.has_passed() => Err(Unanswered::TimedOut),
                Err(_) => {
                    let hint = format!("the copy at {} does not answer", target.address);
                    Err(Unanswered::Moved(Error::new(Reason::Unavailable, hint)))
                }
            };
        }
        let mut look_at = deadline.at.min(target.at + CALL_DOUBTED_AFTER);
        let mut known = None;
        loop {
            if let Ok(answer) = timeout_at(look_at, &mut call).await {
                return Ok(answer);
            }
            if deadline.has_passed() {
                return Err(Unanswered::TimedOut);
            }
            let before =
                if target.by_hint { self.routes().leader(table, key) } else { Some(target.address.clone()) };
            let before = known.get_or_insert(before);
            tokio::select! {
                answer = &mut call => return Ok(answer),
                () = self.router().look_for_news(table, deadline) => {}
            }
            let leader = self.routes().leader(table, key);
            if leader.is_some() && leader != *before && leader.as_ref() != Some(&target.address) {
                let hint = format!("{} does not answer, and another server leads now", target.address);
                return Err(Unanswered::Moved(Error::new(Reason::Unavailable, hint)));
            }
            look_at = deadline.at.min(Instant::now() + CALL_LOOK_EVERY);
        }
    }
}
