//! What is left of a scan: its request, without the rows that its resume token has passed.

use crate::storage::store::scan::{Order, Projection};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::ReaderLimit;
use ebla_proto::page::is_unreplicated;
use ebla_proto::v1;
use prost::Message as _;

/// First byte of a resume token.
const RESUME_FORMAT: u8 = 1;

/// What a resume token says.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub(super) struct Resume {
    format: u8,
    /// The scan's timestamp. A scan without one has the state of its copy here (`crdt_scan.rs`).
    pub at: Hlc,
    /// First key of a forward scan, exclusive upper end of a reverse one.
    pub key: Bytes,
    /// Rows given so far, for the limit.
    given: u64,
    /// What the tablet of `key` must still have. It follows the other fields.
    #[borsh(skip)]
    pub unreplicated: Option<v1::SessionToken>,
}

impl Resume {
    pub fn new(at: Hlc, key: Bytes, given: u64, position: Option<v1::SessionToken>) -> Self {
        Self { format: RESUME_FORMAT, at, key, given, unreplicated: position.filter(is_unreplicated) }
    }

    pub fn encode(&self) -> Bytes {
        let mut token = borsh::to_vec(self).expect("writing to a vector does not fail");
        if let Some(position) = self.unreplicated {
            token.extend(position.encode_to_vec());
        }
        token.into()
    }

    /// None for the empty token.
    pub fn of(token: &[u8]) -> Result<Option<Self>, ApiError> {
        if token.is_empty() {
            return Ok(None);
        }
        let hint = "the resume token is not from a scan of this version: restart the scan";
        Self::decode(token).map(Some).ok_or_else(|| ApiError::new(Reason::BadRequest, hint))
    }

    fn decode(mut token: &[u8]) -> Option<Self> {
        let mut resume =
            Self::deserialize(&mut token).ok().filter(|resume| resume.format == RESUME_FORMAT)?;
        if !token.is_empty() {
            resume.unreplicated = Some(v1::SessionToken::decode(token).ok().filter(is_unreplicated)?);
        }
        Some(resume)
    }
}

/// The rows that a scan has yet to give.
pub(super) struct Remainder {
    pub range: KeyRange,
    pub order: Order,
    pub projection: Projection,
    /// Rows given so far.
    pub given: u64,
    /// The most rows of the whole scan.
    limit: u64,
    pub message_limit: ReaderLimit,
    /// The token of the request.
    pub resume: Option<Resume>,
}

impl Remainder {
    /// Checks a request. None if it has nothing left to read.
    pub fn of(request: &v1::ScanRequest) -> Result<Option<Self>, ApiError> {
        let order = if request.reverse { Order::Reverse } else { Order::Forward };
        let projection = match (request.count_only, request.keys_only) {
            (true, _) => Projection::Count,
            (false, true) => Projection::Keys,
            (false, false) => Projection::Rows,
        };
        let asked = convert::scan_range(&request.from, &request.to, &request.prefix)?;
        let asked = convert::range_after(asked, &request.after, request.reverse)?;
        let (resume, message_limit) =
            (Resume::of(&request.resume)?, ReaderLimit::new(request.message_bytes_max)?);
        let limit = if request.limit == 0 { u64::MAX } else { request.limit };
        let (range, given) = match &resume {
            None => (asked, 0),
            Some(resume) => (asked.and_then(|range| order.rest(&range, &resume.key)), resume.given),
        };
        let range = range.filter(|_| given < limit);
        Ok(range.map(|range| Self { range, order, projection, given, limit, message_limit, resume }))
    }

    /// How many rows may still be given.
    pub fn rows_left(&self) -> usize {
        usize::try_from(self.limit.saturating_sub(self.given)).unwrap_or(usize::MAX)
    }

    pub fn has_limit(&self) -> bool {
        self.limit != u64::MAX
    }

    /// The key at which the scan continues with `row`.
    pub fn key_at(&self, row: &v1::Row) -> Bytes {
        match self.order {
            Order::Forward => row.key.clone(),
            Order::Reverse => successor(&row.key),
        }
    }

    /// The key at which it continues after `read`; none at the end of all keys.
    pub fn key_after<'a>(&self, read: &'a KeyRange) -> Option<&'a Bytes> {
        match self.order {
            Order::Forward => read.end(),
            Order::Reverse => Some(read.start()).filter(|start| !start.is_empty()),
        }
    }

    /// What of its range follows `read`.
    pub fn after(&self, read: &KeyRange) -> Option<KeyRange> {
        self.order.rest(&self.range, self.key_after(read)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn garbage_resume_tokens_are_refused() {
        assert_eq!(Resume::of(b""), Ok(None));
        let error = Resume::of(b"garbage").unwrap_err();
        assert_eq!(error.reason, Reason::BadRequest);
    }

    #[test]
    fn only_an_unreplicated_position_extends_a_token() {
        let plain = Resume::new(Hlc(1), "k".into(), 2, None);
        assert_eq!(plain.encode().len(), 22);
        let unreplicated = Some(v1::SessionToken { lineage: 3, epoch: 4, seq: 5, ts: u64::MAX });
        for token in [plain.clone(), Resume { unreplicated, ..plain }] {
            assert_eq!(Resume::of(&token.encode()), Ok(Some(token)));
        }
    }

    #[test]
    fn a_reverse_scan_is_cut_from_above() {
        let all = KeyRange::all();
        let rest = Order::Reverse.rest(&all, &Bytes::from_static(b"m")).unwrap();
        assert!(rest.contains(b"lzz") && !rest.contains(b"m"));
        assert!(Order::Forward.rest(&rest, &Bytes::from_static(b"z")).is_none());
    }
}
