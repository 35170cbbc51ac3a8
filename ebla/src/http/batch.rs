//! Batches and transactions: operations that take effect together or not at all.

use super::api::Call;
use super::limits::BATCH_BODY_BYTES_MAX;
use super::trouble::Trouble;
use crate::operations::batch::Wanted;
use crate::operations::commit::{Commit, Indexes};
use crate::parse;
use axum::body::Body;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{AckLevel, Action, Batch, Condition, Outcome, Reason, Shape, v1};
use ebla_kernel::op::Op;
use ebla_proto::convert::{ack_to_wire, op_to_wire};

/// Writes a batch.
pub async fn write(mut call: Call, body: Body) -> Result<Outcome, Trouble> {
    let table = call.parameters.next_text()?;
    let ack = call.query.take("ack", parse::ack)?;
    call.take_lease()?;
    call.query.end()?;
    let body = call.site.bodies().take(body, BATCH_BODY_BYTES_MAX).await?;
    let client = call.client().await?;
    // Asked first, so that a missing table is the error of every batch.
    let shape = client.shape(&table).await?;
    let mut operations = read(&body.bytes).map_err(Trouble::bad_request)?;
    // A write cuts a lone range short at the end of its tablet, which may just have split. A commit does not.
    if let ([(_, range @ Action::DeleteRange { .. })], Shape::Rows) = (&operations[..], shape) {
        let commit = as_commit(&*client.internal().cached_table(&table).await?, range.clone(), ack);
        match call.commit(commit, &body.bytes).await {
            Err(trouble) if trouble.object()["reason"] == Reason::WrongShape.as_str() => {}
            ended => return ended,
        }
    }
    // Sent as two, a range over several tablets is refused, unless its first try committed before a split.
    if let [(_, Action::DeleteRange { from, to })] = &mut operations[..]
        && let Some(end) = cut_at(client.route(&table, from).await?.end, to.as_ref())
    {
        let rest = Action::DeleteRange { to: to.replace(end.clone()), from: end };
        operations.push((None, rest));
    }
    call.write(&table, batch(operations), ack, &[&body.bytes[..]]).await
}

/// Commits a transaction.
pub async fn commit(mut call: Call, body: Body) -> Result<Outcome, Trouble> {
    let ack = call.query.take("ack", parse::ack)?;
    call.take_lease()?;
    call.query.end()?;
    let body = call.site.bodies().take(body, BATCH_BODY_BYTES_MAX).await?;
    let commit = Commit::parse(&body.bytes, ack).map_err(Trouble::bad_request)?;
    call.commit(commit, &body.bytes).await
}

/// One operation as a transaction. Within one tablet it keeps the level of a write.
fn as_commit(table: &v1::Table, action: Action, ack: Option<AckLevel>) -> Commit {
    let ops = vec![op_to_wire(Op { condition: None, action })];
    let parts = vec![v1::CommitPart { table: table.name.clone(), ops, ..Default::default() }];
    let ack = ack.map(ack_to_wire).or_else(|| table.spec.as_ref()?.ack);
    Commit {
        request: v1::CommitRequest { parts, ack, is_batch: true, ..Default::default() },
        indexes: Indexes::default(),
    }
}

/// The end of the first tablet of a range, if the range has rows of a second one.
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

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_client::{Cause, Hlc};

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
