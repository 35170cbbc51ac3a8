//! Answers on their way to clients, those of one stream together.
//!
//! The sequencer answers all writes of a group at once. If each answer left alone, the first one would wake
//! the stream's task, which would send it in a frame of its own. The client would then ask again in several
//! frames, and groups would stay small.
//!
//! A group of separate clients has an answer for each of many streams or tasks. Waking them would cost the sequencer
//! more than ordering the writes, so one task of the runtime does it.

use super::messages::{Answered, Reply};
use ebla_kernel::tablet::Answer;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

/// How many streams are searched for the one of an answer: most answers of a group go to few.
const STREAMS_LOOKED_AT: usize = 8;

/// How many streams and tasks the sequencer wakes itself.
const STREAMS_WOKEN_MAX: usize = 4;

/// A stream, and its answers.
type ForStream = (mpsc::UnboundedSender<Answered>, Answered);

/// Answers that gather until [`Self::leave`].
pub(super) struct Answers {
    streams: Vec<ForStream>,
    tasks: Vec<(oneshot::Sender<Answer>, Answer)>,
    runtime: Option<Handle>,
}

impl Answers {
    /// Without a runtime, the sequencer wakes every stream itself.
    pub(super) fn new(runtime: Option<Handle>) -> Self {
        Self { streams: Vec::new(), tasks: Vec::new(), runtime }
    }

    pub(super) fn add(&mut self, reply: Reply, answer: Answer) {
        let (call, to) = match reply {
            Reply::Once(to) => return self.tasks.push((to, answer)),
            Reply::Stream { call, to } => (call, to),
        };
        let mut latest = self.streams.iter_mut().rev().take(STREAMS_LOOKED_AT);
        match latest.find(|(known, _)| known.same_channel(&to)) {
            Some((_, answers)) => answers.push((call, answer)),
            None => self.streams.push((to, vec![(call, answer)])),
        }
    }

    /// Lets everything leave.
    pub(super) fn leave(&mut self) {
        match &self.runtime {
            Some(runtime) if self.streams.len() + self.tasks.len() > STREAMS_WOKEN_MAX => {
                let (streams, tasks) = (std::mem::take(&mut self.streams), std::mem::take(&mut self.tasks));
                runtime.spawn(async move { Self { streams, tasks, runtime: None }.send() });
            }
            Some(_) | None => self.send(),
        }
    }

    /// A client that went away hears nothing.
    fn send(&mut self) {
        self.streams.drain(..).for_each(|(to, answers)| drop(to.send(answers)));
        self.tasks.drain(..).for_each(|(to, answer)| drop(to.send(answer)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_of_a_stream_leave_together() {
        let mut answers = Answers::new(None);
        let lines: Vec<_> = (0..2).map(|_| mpsc::unbounded_channel()).collect();
        for call in 0..6 {
            let to = lines[call % 2].0.clone();
            answers.add(Reply::Stream { call: call as u64, to }, Answer::Reached);
        }
        let mut heard = lines.into_iter().map(|(_, from)| from);
        let (mut even, mut odd) = (heard.next().unwrap(), heard.next().unwrap());
        assert!(even.try_recv().is_err(), "they wait for the others");
        answers.leave();
        for (line, first) in [(&mut even, 0), (&mut odd, 1)] {
            let calls: Vec<u64> = line.try_recv().unwrap().into_iter().map(|(call, _)| call).collect();
            assert_eq!(calls, [first, first + 2, first + 4]);
            assert!(line.try_recv().is_err());
        }
    }

    #[tokio::test]
    async fn a_task_answers_many_tasks() {
        let mut answers = Answers::new(Some(Handle::current()));
        let (senders, waiting): (Vec<_>, Vec<_>) =
            (0..=STREAMS_WOKEN_MAX).map(|_| oneshot::channel()).unzip();
        senders.into_iter().for_each(|to| answers.add(Reply::Once(to), Answer::Reached));
        answers.leave();
        assert!(waiting.iter().all(oneshot::Receiver::is_empty), "the task has not run yet");
        for from in waiting {
            assert_eq!(from.await, Ok(Answer::Reached));
        }
    }

    #[tokio::test]
    async fn a_task_answers_many_streams() {
        let mut answers = Answers::new(Some(Handle::current()));
        let mut lines: Vec<_> = (0..=STREAMS_WOKEN_MAX).map(|_| mpsc::unbounded_channel()).collect();
        for (call, (to, _)) in (0..).zip(&lines) {
            answers.add(Reply::Stream { call, to: to.clone() }, Answer::Reached);
        }
        answers.leave();
        assert!(lines.iter().all(|(_, from)| from.is_empty()), "the task has not run yet");
        for (call, (_, from)) in (0..).zip(&mut lines) {
            assert_eq!(from.recv().await.unwrap()[0].0, call);
        }
    }
}
