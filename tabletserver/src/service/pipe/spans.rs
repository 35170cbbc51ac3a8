//! The reads of spans in a frame.

use super::{Pipe, Read, answer, decode};
use crate::request::read::CheckedSpans;
use bytes::Bytes;
use ebla_proto::error::ApiError;
use ebla_proto::v1::pipe_answer::Answer as WireAnswer;
use ebla_proto::v1::{EncodedCall, PipeAnswer};
use std::sync::Arc;

impl Pipe {
    /// Answers a call at once, or lets it wait.
    pub(super) fn take_spans(&mut self, EncodedCall { id, request }: EncodedCall) -> Option<PipeAnswer> {
        self.try_spans(id, request)
            .unwrap_or_else(|error| Some(answer(id, self.node.meters.count_refusal(Err(error)))))
    }

    fn try_spans(&mut self, id: u64, request: Bytes) -> Result<Option<PipeAnswer>, ApiError> {
        let spans = Arc::new(CheckedSpans::new(&self.caller, decode(request)?, self.frame_bytes_max / 2)?);
        self.node.meters.scan();
        // A page takes longer than all writes of a frame.
        self.submit_gathered();
        let page =
            self.budget.versions(&self.node).map_or(Ok(None), |left| spans.at_once(&self.node, left))?;
        Ok(match page.filter(|page| !self.share.holds_up(page.len())) {
            Some(page) => Some(answer(id, Ok(WireAnswer::Scan(page)))),
            None => self.read_later(id, Read::Spans(spans)),
        })
    }
}
