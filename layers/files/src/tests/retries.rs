//! Calls that need several tries. Mostly a write loses its answer, and another client changes the path before the retry.

use super::world::{World, dialect};
use crate::record::{decode, encode};
use crate::request::{Once, Request};
use crate::{Attributes, Bucket, Condition, File, GetOptions, PutOptions, Result, bad_request};
use ebla_client::{Error, Hlc, Reason, v1};
use futures::executor::block_on;
use futures::{FutureExt as _, TryStreamExt as _};
use std::sync::{Arc, OnceLock};

async fn put(bucket: &Bucket, bytes: &[u8]) -> Result<File> {
    Ok(bucket.put_file("a", bytes, PutOptions::default()).await?.file)
}

/// Checks that `write` does not undo the other client's put, and tells whether it has learned its outcome.
fn is_answered(has_receipts: bool, write: impl AsyncFn(Bucket) -> Result<Hlc>) -> bool {
    let shared = Arc::new((World::new(1, 0.0), OnceLock::new()));
    let (kept, (world, other)) = (Arc::clone(&shared), &*shared);
    let link = move |wire: v1::EditRequest| {
        let shared = Arc::clone(&kept);
        async move {
            let ((world, other), ((_, request), _)) =
                (&*shared, decode::<(String, Request)>(&wire.edits[0]).unwrap());
            if !has_receipts && matches!(request, Request::Once(_)) {
                return Err(bad_request("malformed"));
            }
            let response = world.state().serve(&wire);
            if other.get().is_some() || matches!(request, Request::Begin(..) | Request::Append { .. }) {
                return response;
            }
            other.set(put(&world.bucket(), b"other").await?).unwrap();
            Err(Error::new(Reason::Unavailable, "lost").indefinite())
        }
        .boxed()
    };
    block_on(put(&world.bucket(), b"old")).unwrap();
    let written = block_on(write(Bucket::new("b", Arc::new(link))));
    assert_eq!(block_on(world.bucket().describe_file("a", None)).unwrap().as_ref(), other.get());
    match &written {
        Ok(ts) => assert!(*ts < other.get().unwrap().ts),
        Err(error) => assert_eq!((error.reason(), error.is_definite()), (Reason::Unavailable, false)),
    }
    written.is_ok()
}

#[test]
fn a_retry_gets_the_first_answer_or_an_unknown_outcome() {
    for has_receipts in [true, false] {
        let answered = [
            is_answered(has_receipts, async |bucket| Ok(put(&bucket, b"1").await?.ts)),
            is_answered(has_receipts, async |bucket| Ok(put(&bucket, b"1234").await?.ts)),
            is_answered(has_receipts, async |bucket| Ok(put(&bucket.with_token(b"t"), &[1; 9]).await?.ts)),
            is_answered(has_receipts, async |bucket| {
                Ok(bucket.delete_file("a", Condition::Always).await?.unwrap())
            }),
            is_answered(has_receipts, async |bucket| {
                Ok(bucket.set_attributes("a", Attributes::default(), Condition::Always).await?.ts)
            }),
        ];
        assert_eq!(answered, [has_receipts; 5]);
        assert!(!is_answered(has_receipts, async |bucket| Ok(put(&bucket, &[1; 9]).await?.ts)));
    }
}

#[test]
fn a_retry_does_not_run_if_its_receipt_may_have_expired() {
    let world = World::new(1, 0.0);
    world.state().now = Hlc::new(1_000_000, 0);
    let runs = |first_ms| {
        let once = Request::Once(Once { token: 1, repeats_ms: Some(first_ms) });
        let edit = encode(&("a", once), &encode(&Request::Delete(Condition::Always), &[]));
        world.state().run(dialect().decode(&edit).unwrap(), Default::default()).is_some()
    };
    assert_eq!([1, 999_000].map(runs), [false, true]);
}

#[test]
fn a_download_ends_although_each_call_outlasts_the_retention() {
    let world = World::new(1, 0.0);
    block_on(put(&world.bucket(), &[1; 9])).unwrap();
    let link = move |wire: v1::EditRequest| {
        let mut state = world.state();
        state.kept.clear();
        assert!(state.now < Hlc::new(1, 1_000), "the download makes no progress");
        std::future::ready(state.serve(&wire)).boxed()
    };
    let download = block_on(Bucket::new("b", Arc::new(link)).get_file("a", GetOptions::default())).unwrap();
    assert_eq!(block_on(download.map_ok(Vec::from).try_concat()).unwrap(), [1; 9]);
}
