//! A batch: operations that take effect together or not at all, as a JSON array.
//!
//! ```json
//! [{"type":"set","key":"seat/4","value":"ann","if":{"absent":true}},
//!  {"type":"delete","key":"seat/2","if":{"value":"ann"}}]
//! ```
//!
//! Operations look like the events of a watch. Bytes that are no text are written as those are, as `\xNN` in
//! an object with `"escaped":true`.

use super::api::Call;
use super::limits::BATCH_BODY_BYTES_MAX;
use super::trouble::Trouble;
use crate::operations::batch::{If, Wanted};
use crate::parse;
use axum::body::Body;
use axum::http::StatusCode;
use bytes::Bytes;
use ebla_client::{Action, Batch, Cause, Condition, Hlc, Outcome, Reason};
use ebla_kernel::text::{escape, unescape};
use ebla_proto::clock::whole_ms;

/// Writes a batch.
pub async fn write(mut call: Call, body: Body) -> Result<Outcome, Trouble> {
    let table = call.parameters.next_text()?;
    let ack = call.query.take("ack", parse::ack)?;
    call.query.end()?;
    let body = call.site.bodies().take(body, BATCH_BODY_BYTES_MAX).await?;
    let client = call.client().await?;
    // Asked first, so that a missing table is the error of every batch.
    let _ = client.shape(&table).await?;
    let operations = read(&body.bytes).map_err(Trouble::bad_request)?;
    for (at, (_, action)) in operations.iter().enumerate() {
        if let Action::DeleteRange { from, to } = action
            && let Some(end) = cut_at(client.route(&table, from).await?.end, to.as_ref())
        {
            let hint = format!(
                "operation {at} deletes rows of several tablets; nothing was written: delete up to \"{}\" \
                 first, or use `ebla delete-range`",
                escape(&end)
            );
            // The first try may have committed before a split. Only the server knows that. It refuses such a range
            // beside any other operation, so a lone range goes twice.
            let doubled = batch(operations.iter().cycle().take(operations.len().max(2)).cloned().collect());
            return call.write(&table, doubled, ack, &[&body.bytes[..]]).await.map_err(|trouble| {
                let spans = trouble.object()["reason"] == Reason::BatchSpansTablets.as_str();
                if spans {
                    Trouble::new(StatusCode::CONFLICT, Reason::BatchSpansTablets, hint)
                } else {
                    trouble
                }
            });
        }
    }
    call.write(&table, batch(operations), ack, &[&body.bytes[..]]).await
}

/// The end of the first tablet of a range, if the range has rows of a second one. A server would delete only the
/// rows of the first.
fn cut_at(end: Bytes, to: Option<&Bytes>) -> Option<Bytes> {
    Some(end).filter(|end| !end.is_empty() && to.is_none_or(|to| to > end))
}

fn batch(operations: Vec<(Option<Condition>, Action)>) -> Batch {
    operations.into_iter().fold(Batch::new(), |batch, (condition, action)| batch.op(condition, action))
}

fn read(text: &[u8]) -> Result<Vec<(Option<Condition>, Action)>, String> {
    let wanted: Vec<Wanted> = serde_json::from_slice(text)
        .map_err(|error| format!("the body is not an array of operations: {error}; see docs/http.md"))?;
    let read = |(at, wanted): (usize, Wanted)| wanted.read().map_err(|why| format!("operation {at}: {why}"));
    wanted.into_iter().enumerate().map(read).collect()
}

impl Wanted {
    fn read(self) -> Result<(Option<Condition>, Action), String> {
        Ok(match self {
            Self::Set { key, value, ttl, r#if, escaped, .. } => {
                let (key, value) = (bytes(key, escaped)?, bytes(value, escaped)?);
                let ttl = ttl.map(|ttl| parse::duration(&ttl)).transpose()?;
                let ttl_ms = ttl.map(whole_ms);
                (condition(r#if, escaped)?, Action::Set { key, value, ttl_ms })
            }
            Self::Delete { key, r#if, escaped, .. } => {
                let key = bytes(key, escaped)?;
                (condition(r#if, escaped)?, Action::Delete { key, cause: Cause::Deleted })
            }
            Self::Add { key, delta, r#if, escaped, .. } => {
                (condition(r#if, escaped)?, Action::Add { key: bytes(key, escaped)?, delta })
            }
            Self::DeleteRange { from, to, escaped, .. } => {
                let to = Some(bytes(to, escaped)?).filter(|to| !to.is_empty());
                (None, Action::DeleteRange { from: bytes(from, escaped)?, to })
            }
        })
    }
}

fn condition(wanted: Option<If>, escaped: bool) -> Result<Option<Condition>, String> {
    Ok(match wanted {
        None => None,
        Some(If::Absent(true)) => Some(Condition::Absent),
        Some(If::Absent(false)) => return Err("`absent` must be true or omitted".to_owned()),
        Some(If::Ts(ts)) => Some(Condition::TsIs(Hlc(parse::version_ts(&ts)?))),
        Some(If::Value(value)) => Some(Condition::ValueIs(bytes(value, escaped)?)),
    })
}

/// A text of JSON as bytes.
///
/// # Errors
/// For an escape that is none.
pub fn bytes(text: String, escaped: bool) -> Result<Bytes, String> {
    if !escaped {
        return Ok(text.into());
    }
    let hint = "a backslash that does not begin \\xNN: write one as \\x5c";
    unescape(&text).map(Bytes::from).ok_or_else(|| hint.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_that_goes_on_in_another_tablet_is_noticed() {
        let cut = |end: &'static str, to: Option<&'static str>| {
            cut_at(
                Bytes::from_static(end.as_bytes()),
                to.map(|to| Bytes::from_static(to.as_bytes())).as_ref(),
            )
        };
        assert_eq!(cut("m", Some("z")), Some(Bytes::from_static(b"m")));
        assert!(cut("m", None).is_some());
        assert_eq!((cut("m", Some("m")), cut("", Some("z")), cut("", None)), (None, None, None));
    }

    #[test]
    fn operations_are_read_with_their_conditions() {
        let text = br#"[
            {"type":"set","key":"a","value":"1","ttl":"10s","if":{"absent":true}},
            {"type":"set","key":"\\xff","value":"\\x5c","escaped":true,"encoded":["key"],"if":{"ts":"17"}},
            {"type":"delete","key":"b","if":{"value":"2"}},
            {"type":"add","key":"n","delta":-5.0},
            {"type":"delete_range","from":"c","to":""}
        ]"#;
        let set = |key: &'static [u8], value: &'static [u8], ttl_ms| Action::Set {
            key: Bytes::from_static(key),
            value: Bytes::from_static(value),
            ttl_ms,
        };
        let expected = Batch::new()
            .op(Some(Condition::Absent), set(b"a", b"1", Some(10_000)))
            .op(Some(Condition::TsIs(Hlc(17))), set(b"\xff", b"\\", None))
            .op(
                Some(Condition::ValueIs("2".into())),
                Action::Delete { key: "b".into(), cause: Cause::Deleted },
            )
            .add("n", -5)
            .op(None, Action::DeleteRange { from: "c".into(), to: None });
        assert_eq!(read(text).map(batch), Ok(expected));
    }

    #[test]
    fn what_is_no_operation_is_named() {
        for (text, hint) in [
            (r#"{"type":"set"}"#, "array"),
            (r#"[{"type":"set","key":"a"}]"#, "value"),
            (r#"[{"type":"set","key":"a","value":"1","tll":"1s"}]"#, "tll"),
            (r#"[{"type":"steal","key":"a"}]"#, "steal"),
            (r#"[{"type":"delete","key":"a","if":{"absent":true,"ts":"1"}}]"#, "array"),
            (r#"[{"type":"add","key":"a","delta":1.5}]"#, "1.5"),
            (r#"[{"type":"delete","key":"a\\b","escaped":true}]"#, "operation 0"),
            ("[", "array"),
            ("\u{0}", "array"),
        ] {
            let error = read(text.as_bytes()).unwrap_err();
            assert!(error.contains(hint), "{text}: {error}");
        }
    }
}
