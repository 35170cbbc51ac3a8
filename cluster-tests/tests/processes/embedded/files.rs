//! Buckets through the Rust client and `FileService`.

use super::fixture::Fixture;
use crate::files::{content, create, read};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use ebla_client::v1::file_service_client::FileServiceClient;
use ebla_client::{Client, Error, Reason, v1};
use ebla_files::limits::CHUNK_BYTES;
use ebla_files::{FileClient as _, PutOptions, drop_if_empty};
use ebla_proto::access::Line;
use futures::{StreamExt as _, TryStreamExt as _, stream};

async fn start() -> Result<(Fixture, Client, FileServiceClient<Line>)> {
    let db = Fixture::open().await?;
    let client = db.client.clone();
    create(&client).await?;
    let files = FileServiceClient::new(db.line(&client).await?);
    Ok((db, client, files))
}

fn message(header: v1::PutHeader, data: &[u8], end: bool) -> v1::PutRequest {
    let header = Some(v1::PutHeader { bucket: "b".into(), path: "x/y".into(), ..header });
    v1::PutRequest { header, data: Bytes::copy_from_slice(data), end }
}

async fn put(
    files: &mut FileServiceClient<Line>,
    request: v1::PutRequest,
) -> Result<Vec<v1::PutResponse>, Error> {
    Ok(files.put(stream::iter([request])).await?.into_inner().try_collect().await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_stream_commits_nothing_and_resumes_at_a_safe_offset() -> Result<()> {
    let ((_db, client, mut files), bytes) = (start().await?, content(3 * CHUNK_BYTES));
    let sha256 =
        client.bucket("b").put_file("a", &bytes[..], PutOptions::default()).await?.file.sha256.to_string();
    let header = v1::PutHeader { sha256: sha256.clone(), ..Default::default() };
    let stalled =
        stream::iter([message(header.clone(), &bytes[..CHUNK_BYTES + 5], false)]).chain(stream::pending());
    let mut offsets = files.put(stalled).await?.into_inner();
    while offsets.message().await?.context("an offset")?.safe_offset < CHUNK_BYTES as u64 {}
    let rest = |offset: usize, end| {
        message(v1::PutHeader { offset: offset as u64, ..header.clone() }, &bytes[offset..], end)
    };
    for refused in [rest(2 * CHUNK_BYTES, true), rest(CHUNK_BYTES, false)] {
        assert_eq!(put(&mut files, refused).await.unwrap_err().reason(), Reason::BadRequest);
    }
    assert_eq!(read(&client, "x/y").await.unwrap_err().reason(), Reason::FileNotFound);
    let file = put(&mut files, rest(CHUNK_BYTES, true)).await?.pop().and_then(|last| last.file);

    let get = v1::GetFileRequest { bucket: "b".into(), path: "x/y".into(), offset: 7, ..Default::default() };
    let got: Vec<_> = files.get(get.clone()).await?.into_inner().try_collect().await?;
    assert!(got[0].file == file && got.iter().flat_map(|response| &response.data).eq(&bytes[7..]));
    assert_eq!(
        files.get(v1::GetFileRequest { unless_sha256: sha256, ..get }).await?.into_inner().count().await,
        1
    );
    let list = v1::ListFilesRequest { bucket: "b".into(), delimiter: "/".into(), ..Default::default() };
    let pages: Vec<_> = files.list(list).await?.into_inner().try_collect().await?;
    assert_eq!((&*pages[0].files[0].path, &*pages[1].folders[0], pages[1].next.len()), ("a", "x/", 0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parts_arrive_in_any_order_and_a_commit_can_be_repeated() -> Result<()> {
    let ((_db, client, mut files), bytes) = (start().await?, content(2 * CHUNK_BYTES));
    let (bucket, path) = ("b".to_owned(), "x/y".to_owned());
    let begin = v1::BeginUploadRequest { bucket: bucket.clone(), path: path.clone(), ..Default::default() };
    let upload = files.begin_upload(begin).await?.into_inner().upload;
    for (part, data) in [(7, &bytes[9..]), (2, &bytes[..9])] {
        put(
            &mut files,
            message(v1::PutHeader { upload: upload.clone(), part, ..Default::default() }, data, true),
        )
        .await?;
    }
    let commit = v1::CommitUploadRequest { bucket, path, upload, parts: vec![2, 7], ..Default::default() };
    assert_eq!(
        files.commit_upload(commit.clone()).await?.into_inner(),
        files.commit_upload(commit).await?.into_inner()
    );
    assert!(read(&client, "x/y").await? == bytes);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_spares_a_protected_bucket_and_a_later_one() -> Result<()> {
    let (_db, client, _) = start().await?;
    let (admin, bucket) = (client.admin(), client.bucket("b"));
    let first = admin.protect_table("b", true).await?;
    assert_eq!(drop_if_empty(&client, "b").await.unwrap_err().reason(), Reason::TableProtected);
    bucket.begin_upload("no file", Default::default()).await?;
    admin.protect_table("b", false).await?;
    assert!(drop_if_empty(&client, "b").await?);
    client.create_bucket(v1::CreateTableRequest { name: "b".into(), ..Default::default() }, "", None).await?;
    assert_eq!(
        admin.drop_table(v1::DropTableRequest::only(&first)).await.unwrap_err().reason(),
        Reason::TableNotFound
    );
    Ok(())
}
