//! Answers of a pipe in frames that its client takes.

use crate::limits;
use ebla_proto::message::Filling;
use ebla_proto::v1::{PipeAnswer, PipeResponse};
use prost::Message as _;

/// Answers that travel together.
pub(super) struct Frame {
    answers: Vec<PipeAnswer>,
    filling: Filling,
}

impl Frame {
    /// An empty frame for `bytes_max` bytes, unless a single answer is longer.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { answers: Vec::new(), filling: Filling::new(bytes_max) }
    }

    /// From now on the frame becomes no longer than this.
    pub(super) fn limit(&mut self, bytes_max: usize) {
        self.filling.limit(bytes_max);
    }

    /// Takes space for so many more answers.
    pub(super) fn reserve(&mut self, answers: usize) {
        self.answers.reserve(answers.min(limits::PIPE_ANSWERS_PER_FRAME));
    }

    /// Adds an answer; gives it back when it does not fit.
    pub(super) fn add(&mut self, answer: PipeAnswer) -> Option<PipeAnswer> {
        if !self.filling.takes(answer.encoded_len()) {
            return Some(answer);
        }
        self.answers.push(answer);
        None
    }

    pub(super) fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// Whether it is to leave whatever else could join it.
    pub(super) fn is_long(&self) -> bool {
        self.answers.len() >= limits::PIPE_ANSWERS_PER_FRAME
            || self.filling.bytes() >= limits::PIPE_FRAME_BYTES
    }

    pub(super) fn into_response(self) -> PipeResponse {
        PipeResponse { answers: self.answers }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_proto::v1::GetResponse;
    use ebla_proto::v1::pipe_answer::Answer;

    fn answer(bytes: usize) -> PipeAnswer {
        let get = GetResponse { value: vec![1; bytes].into(), ..GetResponse::default() };
        PipeAnswer { id: 1, answer: Some(Answer::Get(get)) }
    }

    #[test]
    fn what_does_not_fit_comes_back_and_a_long_answer_travels_alone() {
        let mut frame = Frame::new(40_000);
        assert!(frame.add(answer(80_000)).is_none() && !frame.is_long());
        assert!(frame.add(answer(1)).is_some());
        let mut frame = Frame::new(100_000);
        assert!(frame.add(answer(60_000)).is_none());
        frame.limit(70_000);
        assert!(frame.add(answer(20_000)).is_some() && frame.add(answer(5_000)).is_none());
        assert_eq!(frame.into_response().answers.len(), 2);
    }
}
