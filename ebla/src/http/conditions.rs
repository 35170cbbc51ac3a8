//! Preconditions: the headers `If-Match`, `If-None-Match` and `If-Unmodified-Since` (RFC 9110, 13).
//!
//! A server checks one condition together with the write: the row has this version, or it does not exist. Any
//! other condition is judged by the version that the row has now. The write then insists on that version.
//!
//! A read is judged by the `ETag` of its response, so its handler needs to know nothing of conditions.
//!
//! Lists of tags are parsed here. The types of the crate `headers` hide their tags, which a write must pass to
//! the server, and they skip a tag without quotes, which would let an excluded write happen.

use super::answers::Answer;
use super::trouble::Trouble;
use axum::extract::Request;
use axum::http::header::{ETAG, HeaderName, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use ebla_client::{Condition, Hlc, Reason};
use ebla_files::{Condition as FileCondition, File};
use headers::{Header as _, IfUnmodifiedSince};
use std::time::{SystemTime, UNIX_EPOCH};

/// Versions that a header names.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Tags {
    /// `*`: every version.
    Any,
    /// These, without their quotes.
    These(Vec<String>),
}

/// Who decides whether conditions hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Judge {
    /// The server that writes the row. None: there is no condition.
    Server(Option<Condition>),
    /// The caller of [`Conditions::insist`], who knows the present version.
    Here,
}

/// The conditions of a request. All of them must hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conditions {
    has: Option<Tags>,
    has_not: Option<Tags>,
    /// The last second since 1970 in which the row may have been written.
    unmodified_since: Option<u64>,
}

/// A version as a tag.
pub fn tag(ts: Hlc) -> HeaderValue {
    HeaderValue::try_from(format!("\"{}\"", ts.0)).expect("digits and quotes may stand in a header")
}

/// The hash of a file as a tag.
pub fn file_tag(file: &File) -> HeaderValue {
    HeaderValue::try_from(format!("\"{}\"", file.sha256)).expect("digits and quotes may stand in a header")
}

/// The text of a tag. Proxies that compress answers weaken their tags, which still name one version.
fn opaque(tag: &str) -> &str {
    tag.trim_start_matches("W/").trim_matches('"')
}

/// The version that the text of a tag names.
fn version(opaque: &str) -> Option<Hlc> {
    opaque.parse().ok().filter(|ts| *ts > 0).map(Hlc)
}

/// An HTTP date in seconds since 1970. RFC 9110 says to ignore a header with any other text.
fn seconds(date: &HeaderValue) -> Option<u64> {
    let text = date.to_str().ok()?;
    // The parser rejects two kinds of well-formed dates: those before 1970 and those with a wrong weekday.
    let is_early = |year: &str| year.parse::<u16>().is_ok_and(|year| year < 1970);
    if text.ends_with(" GMT") && text.get(12..16).is_some_and(is_early) {
        return Some(0);
    }
    let parse = |date: &HeaderValue| IfUnmodifiedSince::decode(&mut std::iter::once(date)).ok();
    let on = |day| parse(&format!("{day}{}", text.get(3..)?).parse().ok()?);
    let on_any_day = || ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"].into_iter().find_map(on);
    let time = SystemTime::from(parse(date).or_else(on_any_day)?);
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Applies the conditions of a request to a page outside of `/v1`.
///
/// # Errors
/// As [`Conditions::apply_to_read`].
pub async fn guard_page(request: Request, next: Next) -> Answer {
    let conditions = Conditions::of(request.headers());
    conditions.apply_to_read(next.run(request).await)
}

impl Tags {
    fn of(headers: &HeaderMap, name: HeaderName) -> Option<Self> {
        let values = headers.get_all(&name).iter().filter_map(|value| value.to_str().ok());
        let tags: Vec<&str> = values.flat_map(|value| value.split(',')).map(str::trim).collect();
        if !headers.contains_key(&name) {
            return None;
        }
        if tags.contains(&"*") {
            return Some(Self::Any);
        }
        Some(Self::These(tags.into_iter().map(|tag| opaque(tag).to_owned()).collect()))
    }

    /// Whether they match something that exists and has this tag, or has none.
    fn have(&self, tag: Option<&str>) -> bool {
        match self {
            Self::Any => true,
            Self::These(tags) => tags.iter().any(|named| Some(named.as_str()) == tag),
        }
    }
}

impl Conditions {
    /// Those of a request.
    pub fn of(headers: &HeaderMap) -> Self {
        let has = Tags::of(headers, IF_MATCH);
        // A version is more exact than a date.
        let unmodified_since = headers.get(IF_UNMODIFIED_SINCE).filter(|_| has.is_none()).and_then(seconds);
        Self { has, has_not: Tags::of(headers, IF_NONE_MATCH), unmodified_since }
    }

    /// Who can judge them.
    pub fn judge(&self) -> Judge {
        match (&self.has, &self.has_not) {
            (None, None) if self.unmodified_since.is_none() => Judge::Server(None),
            (Some(Tags::These(tags)), None) if tags.len() == 1 => {
                version(&tags[0]).map_or(Judge::Here, |ts| Judge::Server(Some(Condition::TsIs(ts))))
            }
            (None, Some(Tags::Any)) => Judge::Server(Some(Condition::Absent)),
            (Some(_), _) | (None, None | Some(Tags::These(_))) => Judge::Here,
        }
    }

    /// The condition that a write must insist on while the row has this version, or does not exist. None: the
    /// headers exclude the write.
    pub fn insist(&self, ts: Option<Hlc>) -> Option<Condition> {
        let Some(ts) = ts else { return self.has.is_none().then_some(Condition::Absent) };
        let tag = ts.0.to_string();
        (self.is_expected(Some(&tag), Some(ts)) && !self.is_known(Some(&tag))).then_some(Condition::TsIs(ts))
    }

    /// The same conditions for the leader of a file, if it can check them alone.
    pub fn for_any_file(&self) -> Option<FileCondition> {
        match (&self.has, &self.has_not) {
            (None, None) => self.unmodified_since.is_none().then_some(FileCondition::Always),
            (Some(Tags::Any), None) => Some(FileCondition::Present),
            (Some(Tags::These(tags)), None) if tags.len() == 1 => {
                tags[0].parse().ok().map(FileCondition::Sha256)
            }
            (None, Some(Tags::Any)) => Some(FileCondition::Absent),
            (Some(_), _) | (None, Some(Tags::These(_))) => None,
        }
    }

    /// As [`Self::insist`], for a file.
    pub fn for_file(&self, file: Option<&File>) -> Option<FileCondition> {
        let Some(file) = file else { return self.has.is_none().then_some(FileCondition::Absent) };
        let tag = file.sha256.to_string();
        (self.is_expected(Some(&tag), Some(file.ts)) && !self.is_known(Some(&tag)))
            .then_some(FileCondition::Sha256(file.sha256))
    }

    /// The response to a read: 304 if the caller has it. An error stays as it is.
    ///
    /// # Errors
    /// 412 if the caller expects another version.
    pub fn apply_to_read(&self, response: Response) -> Answer {
        if !response.status().is_success() {
            return Ok(response);
        }
        let etag = response.headers().get(ETAG);
        let tag = etag.and_then(|tag| tag.to_str().ok()).map(opaque);
        if self.is_cached(tag, tag.and_then(version))? {
            let headers: HeaderMap = etag.map(|etag| (ETAG, etag.clone())).into_iter().collect();
            return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
        }
        Ok(response)
    }

    /// Whether a reader has the version with this tag, which was written at `ts`.
    ///
    /// # Errors
    /// 412 if it expects another version.
    pub fn is_cached(&self, tag: Option<&str>, ts: Option<Hlc>) -> Result<bool, Trouble> {
        if !self.is_expected(tag, ts) {
            let hint = "the current version does not satisfy If-Match or If-Unmodified-Since: read it without \
                the header";
            return Err(Trouble::new(StatusCode::PRECONDITION_FAILED, Reason::ConditionFailed, hint));
        }
        Ok(self.is_known(tag))
    }

    /// Whether `If-Match` and `If-Unmodified-Since` hold for something that exists.
    fn is_expected(&self, tag: Option<&str>, ts: Option<Hlc>) -> bool {
        let written = ts.map(|ts| ts.ms() / 1_000);
        self.has.as_ref().is_none_or(|tags| tags.have(tag))
            && self.unmodified_since.zip(written).is_none_or(|(since, written)| written <= since)
    }

    /// Whether `If-None-Match` names it.
    fn is_known(&self, tag: Option<&str>) -> bool {
        self.has_not.as_ref().is_some_and(|tags| tags.have(tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conditions(headers: &[(HeaderName, &'static str)]) -> Conditions {
        let headers = headers.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value)));
        Conditions::of(&headers.collect())
    }

    #[test]
    fn a_server_judges_one_version_and_absence() {
        let has = |value| conditions(&[(IF_MATCH, value)]).judge();
        assert_eq!(conditions(&[]).judge(), Judge::Server(None));
        assert_eq!(has("\"17\""), Judge::Server(Some(Condition::TsIs(Hlc(17)))));
        assert_eq!(has("W/\"17\""), Judge::Server(Some(Condition::TsIs(Hlc(17)))));
        assert_eq!(conditions(&[(IF_NONE_MATCH, "*")]).judge(), Judge::Server(Some(Condition::Absent)));
        for value in ["*", "\"1\", \"2\"", "\"nothing\"", ""] {
            assert_eq!(has(value), Judge::Here, "{value}");
        }
    }

    #[test]
    fn others_are_judged_by_the_present_version() {
        let now = [None, Some(Hlc(1)), Some(Hlc(3))];
        for (headers, holds) in [
            (vec![(IF_MATCH, "*")], [false, true, true]),
            (vec![(IF_MATCH, "\"1\", \"2\"")], [false, true, false]),
            (vec![(IF_MATCH, "\"nothing\"")], [false, false, false]),
            (vec![(IF_NONE_MATCH, "\"1\"")], [true, false, true]),
            (vec![(IF_NONE_MATCH, "1")], [true, false, true]),
            (vec![(IF_NONE_MATCH, "*"), (IF_NONE_MATCH, "*")], [true, false, false]),
            (vec![(IF_MATCH, "*"), (IF_NONE_MATCH, "\"3\"")], [false, true, false]),
            (vec![(IF_MATCH, "*"), (IF_NONE_MATCH, "*")], [false, false, false]),
        ] {
            let allowed = now.map(|ts| conditions(&headers).insist(ts).is_some());
            assert_eq!(allowed, holds, "{headers:?}");
        }
        let exists = conditions(&[(IF_MATCH, "*")]);
        assert_eq!(exists.insist(Some(Hlc(3))), Some(Condition::TsIs(Hlc(3))));
        let is_other = conditions(&[(IF_NONE_MATCH, "\"1\"")]);
        assert_eq!(is_other.insist(None), Some(Condition::Absent));
    }

    #[test]
    fn a_date_is_compared_with_the_second_of_the_version() {
        let noon_ms = 946_728_000_000;
        let now = [None, Some(Hlc::new(noon_ms + 999, 7)), Some(Hlc::new(noon_ms + 1_000, 0))];
        for (date, holds) in [
            ("Sat, 01 Jan 2000 12:00:00 GMT", [true, true, false]),
            ("Saturday, 01-Jan-00 12:00:00 GMT", [true, true, false]),
            ("Sat Jan  1 12:00:00 2000", [true, true, false]),
            ("Mon, 01 Jan 2000 12:00:00 GMT", [true, true, false]),
            ("Mon, 01 Jan 0001 00:00:00 GMT", [true, false, false]),
            ("yesterday", [true, true, true]),
        ] {
            let since = conditions(&[(IF_UNMODIFIED_SINCE, date)]);
            assert_eq!(now.map(|ts| since.insist(ts).is_some()), holds, "{date}");
            assert_eq!(since.judge() == Judge::Here, holds.contains(&false), "{date}");
            assert!(conditions(&[(IF_UNMODIFIED_SINCE, date), (IF_MATCH, "*")]).insist(now[2]).is_some());
        }
    }

    #[test]
    fn a_read_is_judged_by_its_response() {
        // A row, a list without a tag, and an error.
        for (name, value, statuses) in [
            (IF_NONE_MATCH, "\"6\", W/\"7\"", [304, 200, 404]),
            (IF_NONE_MATCH, "\"6\"", [200, 200, 404]),
            (IF_NONE_MATCH, "", [200, 200, 404]),
            (IF_NONE_MATCH, "*", [304, 304, 404]),
            (IF_MATCH, "\"7\"", [200, 412, 404]),
            (IF_MATCH, "\"6\"", [412, 412, 404]),
            (IF_MATCH, "*", [200, 200, 404]),
        ] {
            let row = ([(ETAG, tag(Hlc(7)))], "v").into_response();
            let responses = [row, "[]".into_response(), StatusCode::NOT_FOUND.into_response()];
            let conditions = conditions(&[(name.clone(), value)]);
            let status = |response| conditions.apply_to_read(response).into_response().status().as_u16();
            assert_eq!(responses.map(status), statuses, "{name}: {value}");
        }
    }
}
