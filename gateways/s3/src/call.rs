//! An authenticated request.

use crate::error::{Result, no_such_key, refusal};
use crate::limits::KEYS_MAX;
use ebla_client::Client;
use ebla_files::{Bucket, File, FileClient as _};
use ebla_gateway::{Budget, Reservation};
use hyper::{HeaderMap, Method};
use percent_encoding::percent_decode_str;
use s3s::{Body, TrailingHeaders};
use std::collections::BTreeMap;
use std::str::FromStr;

pub(crate) type Query = BTreeMap<String, String>;

pub(crate) struct Call {
    /// It has the rights of the signer.
    pub client: Client,
    pub method: Method,
    /// Each is empty if the path lacks it.
    pub bucket_name: String,
    pub key: String,
    pub query: Query,
    pub headers: HeaderMap,
    /// It fails unless it matches its signature.
    pub body: Body,
    /// Set for `aws-chunked`, and filled when the body has ended.
    pub trailers: Option<TrailingHeaders>,
    pub budget: Budget,
    /// The memory of its XML.
    pub reservation: Reservation,
}

impl Call {
    pub fn bucket(&self) -> Bucket {
        self.client.bucket(&self.bucket_name)
    }

    pub async fn file(&self) -> Result<File> {
        self.bucket().describe_file(&self.key, None).await?.ok_or_else(|| no_such_key(&self.key))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        text(&self.headers, name)
    }

    /// All values of a header that may be repeated.
    pub fn joined(&self, name: &str) -> String {
        let values = self.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        values.collect::<Vec<_>>().join(",")
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    pub fn header_number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        number(name, self.header(name))
    }

    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        number(name, self.parameter(name))
    }

    pub fn page_size(&self, name: &str) -> Result<usize> {
        Ok(self.number(name)?.unwrap_or(KEYS_MAX).min(KEYS_MAX))
    }
}

fn number<T: FromStr>(name: &str, text: Option<&str>) -> Result<Option<T>> {
    text.map(str::parse).transpose().map_err(|_| {
        refusal!(InvalidArgument, "cannot read {name}: give a whole number that is not negative")
    })
}

pub(crate) fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    str::from_utf8(headers.get(name)?.as_bytes()).ok()
}

pub(crate) fn decoded(text: &str) -> Result<String> {
    let text = percent_decode_str(text).decode_utf8();
    text.map(String::from).map_err(|_| refusal!(InvalidURI, "cannot read the address: encode it as UTF-8"))
}

/// A repeated parameter is an error, because a signature of version 2 would not cover it.
pub(crate) fn parse_query(text: &str) -> Result<Query> {
    let mut query = Query::new();
    for pair in text.replace('+', " ").split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if query.insert(decoded(name)?, decoded(value)?).is_some() {
            return Err(refusal!(InvalidArgument, "the parameter {name:?} is repeated: give it once"));
        }
    }
    Ok(query)
}
