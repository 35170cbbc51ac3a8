//! The token of the next page. It names no address, so a forged one cannot direct a worker anywhere.

use crate::index::Place;
use crate::limits::{PAGE_HITS_MAX, PAGE_KEPT};
use crate::{Result, bad_request};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_client::{Error, Reason, v1};
use ebla_proto::clock::whole_ms;

const FORMAT: &str = "s01";

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Page {
    pub issued_ms: u64,
    pub size: usize,
    /// For each part that is searched, the number of the copy and the id of its snapshot.
    pub sources: Vec<(u8, u64)>,
    pub after: Place,
}

impl Page {
    pub(crate) fn of(request: &v1::SearchRequest, now_ms: u64) -> Result<Option<Self>> {
        if request.page.is_empty() {
            return Ok(None);
        }
        let bytes =
            request.page.strip_prefix(FORMAT).and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
        let token = bytes.and_then(|bytes| borsh::from_slice::<(u64, Self)>(&bytes).ok());
        let (_, page) = token.filter(|(sum, page)| *sum == page.sum(request) && (1..=PAGE_HITS_MAX).contains(&page.size)).ok_or_else(|| {
            bad_request("the page token belongs to another search: send the same query with the `next` of the page before")
        })?;
        if now_ms.saturating_sub(page.issued_ms) > whole_ms(PAGE_KEPT) {
            Err(too_old())
        } else {
            Ok(Some(page))
        }
    }

    pub(crate) fn token(&self, request: &v1::SearchRequest) -> String {
        FORMAT.to_owned() + &BASE64_URL_SAFE_NO_PAD.encode(crate::encode(&(self.sum(request), self)))
    }

    /// Covers the page, and all that decides the hits and their order.
    fn sum(&self, request: &v1::SearchRequest) -> u64 {
        let v1::SearchRequest {
            table, query, match_any, as_you_type, typos_off, filter, sort, prefix, ..
        } = request;
        xxhash_rust::xxh3::xxh3_64(&crate::encode(&(
            self,
            table,
            query,
            match_any,
            as_you_type,
            typos_off,
            filter,
            sort,
            prefix,
        )))
    }
}

pub(crate) fn too_old() -> Error {
    Error::new(
        Reason::PageTooOld,
        "the page token is older than a minute, or its state of the index is gone: search again",
    )
}
