//! `FileService`, for programs in other languages. It is a [`Bucket`] whose edits run at this server, with the rights of
//! the caller.

use crate::client::{Bucket, GetOptions, ListOptions, PutOptions};
use crate::file::{ByteRange, Labels};
use crate::limits::{FILE_PARTS_MAX, LOCAL_PATIENCE, RETRY_PAUSE, SILENCE_MAX};
use crate::request::{List, Page};
use crate::{Result, bad_request, key, wire};
use borsh::BorshDeserialize;
use bytes::Bytes;
use ebla_client::v1::file_service_server::{FileService, FileServiceServer};
use ebla_client::{Error, Hlc, Reason, v1};
use ebla_kernel::range::KeyRange;
use ebla_proto::access::Caller;
use ebla_proto::hooks::{LocalEdits, OpenServices};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio::sync::mpsc::{self, Sender};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// Lets a tablet server serve `FileService`.
pub const SERVICE: OpenServices = routes;

fn routes(edits: LocalEdits) -> Routes {
    Routes::new(FileServiceServer::new(Service(edits)))
}

type Answer<T> = Result<Response<T>, Status>;
type Responses<T> = BoxStream<'static, Result<T, Status>>;

struct Service(LocalEdits);

impl Service {
    fn bucket(&self, caller: Caller, name: &str) -> Bucket {
        let shared = Arc::new((Arc::clone(&self.0), caller, AtomicBool::new(false)));
        let link = move |request: v1::EditRequest| {
            let (shared, began) = (Arc::clone(&shared), Instant::now());
            async move {
                let (edits, caller, has_begun) = &*shared;
                loop {
                    match edits(caller.clone(), request.clone()).await.map_err(Error::from) {
                        Ok(response) if response.unknown => {
                            return Err(
                                Error::new(Reason::Unavailable, "the leader has changed").indefinite()
                            );
                        }
                        Err(error)
                            if error.is_retryable()
                                && error.throttled_for().is_none()
                                && has_begun.load(Ordering::Relaxed)
                                && began.elapsed() < LOCAL_PATIENCE =>
                        {
                            tokio::time::sleep(RETRY_PAUSE).await;
                        }
                        // The next page of a list may lie at another server.
                        response => {
                            return response.inspect(|_| {
                                has_begun.store(
                                    matches!(key::parse(&request.key), Some((_, key::FILE))),
                                    Ordering::Relaxed,
                                )
                            });
                        }
                    }
                }
            }
            .boxed()
        };
        Bucket::new(name, Arc::new(link))
    }

    fn open<T>(&self, request: Request<T>, name: fn(&T) -> &str) -> Result<(Bucket, T), Status> {
        Ok((self.bucket(Caller::of(&request)?, name(request.get_ref())), request.into_inner()))
    }
}

#[tonic::async_trait]
impl FileService for Service {
    type PutStream = Responses<v1::PutResponse>;
    type GetStream = Responses<v1::GetFileResponse>;
    type ListStream = Responses<v1::ListFilesResponse>;
    type ListUploadsStream = Responses<v1::ListUploadsResponse>;

    async fn put(&self, request: Request<Streaming<v1::PutRequest>>) -> Answer<Self::PutStream> {
        let (service, caller, mut requests) =
            (Self(Arc::clone(&self.0)), Caller::of(&request)?, request.into_inner());
        Ok(streaming(|responses| async move {
            let mut first = tokio::time::timeout(SILENCE_MAX, requests.message())
                .await
                .unwrap_or(Ok(None))?
                .unwrap_or_default();
            let header = first
                .header
                .take()
                .ok_or_else(|| bad_request("the first message has no header: send one"))?;
            let bucket = service
                .bucket(caller, &header.bucket)
                .with_ack(ebla_proto::convert::ack(header.ack.as_ref())?)
                .admit()?;
            let last =
                put(bucket, header, body(stream::iter([Ok(first)]).chain(requests).boxed()), &responses)
                    .await?;
            send(&responses, last).await
        }))
    }

    async fn get(&self, request: Request<v1::GetFileRequest>) -> Answer<Self::GetStream> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        let range = ByteRange::Between(
            request.offset,
            request.offset.saturating_add(request.length.unwrap_or(u64::MAX)),
        );
        let mut download =
            bucket.admit()?.get_file(&request.path, GetOptions { range, at: at(request.at_ts) }).await?;
        let unchanged = wire::hash(&request.unless_sha256)? == Some(download.file.sha256);
        Ok(streaming(move |responses| async move {
            send(
                &responses,
                v1::GetFileResponse {
                    file: Some(wire::file(download.file.clone())),
                    unchanged,
                    data: Bytes::new(),
                },
            )
            .await?;
            while !unchanged && let Some(data) = download.try_next().await? {
                send(&responses, v1::GetFileResponse { data, ..Default::default() }).await?;
            }
            Ok(())
        }))
    }

    async fn list(&self, request: Request<v1::ListFilesRequest>) -> Answer<Self::ListStream> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        let options = ListOptions {
            prefix: request.prefix,
            after: request.after,
            delimiter: request.delimiter,
            limit: request.limit,
            at: at(request.at_ts),
        };
        let response = |(entries, next)| {
            let (files, folders) = wire::entries(entries, wire::file);
            v1::ListFilesResponse { files, folders, next }
        };
        Ok(Response::new(pages(&bucket, (key::FILE, &options), request.next).await?.map_ok(response).boxed()))
    }

    async fn list_uploads(
        &self,
        request: Request<v1::ListUploadsRequest>,
    ) -> Answer<Self::ListUploadsStream> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        let options = ListOptions { prefix: request.prefix, ..ListOptions::default() };
        let response = |(entries, next)| v1::ListUploadsResponse {
            uploads: wire::entries(entries, wire::upload).0,
            next,
        };
        Ok(Response::new(
            pages(&bucket, (key::UPLOAD, &options), request.next).await?.map_ok(response).boxed(),
        ))
    }

    async fn delete(&self, request: Request<v1::DeleteFileRequest>) -> Answer<v1::DeleteFileResponse> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        let ts = bucket.delete_file(&request.path, wire::condition(false, &request.if_sha256)?).await?;
        Ok(Response::new(v1::DeleteFileResponse { ts: ts.unwrap_or_default().0 }))
    }

    async fn set_meta(&self, request: Request<v1::SetMetaRequest>) -> Answer<v1::SetMetaResponse> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        let attributes = wire::attributes(request.content_type, request.meta);
        let file = bucket
            .set_attributes(&request.path, attributes, wire::condition(false, &request.if_sha256)?)
            .await?;
        Ok(Response::new(v1::SetMetaResponse { file: Some(wire::file(file)) }))
    }

    async fn begin_upload(
        &self,
        request: Request<v1::BeginUploadRequest>,
    ) -> Answer<v1::BeginUploadResponse> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        let upload =
            bucket.begin_upload(&request.path, wire::attributes(request.content_type, request.meta)).await?;
        Ok(Response::new(v1::BeginUploadResponse { upload: upload.to_string() }))
    }

    async fn commit_upload(
        &self,
        request: Request<v1::CommitUploadRequest>,
    ) -> Answer<v1::CommitUploadResponse> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        let (upload, condition) =
            (request.upload.parse()?, wire::condition(request.if_absent, &request.if_sha256)?);
        let parts: Vec<_> = match bucket.describe_upload(&request.path, upload).await {
            // It may be a repeated commit (b8).
            Err(error) if error.reason() == Reason::UploadEnded => Vec::new(),
            described => {
                let (_, known) = described?;
                let part = |number: &u32| match known.binary_search_by_key(number, |part| part.number) {
                    Ok(place) => Ok(known[place].clone()),
                    Err(_) => Err(bad_request(format!("the upload has no part {number}: put it first"))),
                };
                // The leader refuses more than the limit.
                request.parts.iter().take(1 + FILE_PARTS_MAX as usize).map(part).collect::<Result<_>>()?
            }
        };
        let file = bucket
            .commit_upload(
                (&request.path, upload),
                &parts,
                (Labels::new(), wire::hash(&request.sha256)?),
                condition,
            )
            .await?;
        Ok(Response::new(v1::CommitUploadResponse { file: Some(wire::file(file)) }))
    }

    async fn abort_upload(
        &self,
        request: Request<v1::AbortUploadRequest>,
    ) -> Answer<v1::AbortUploadResponse> {
        let (bucket, request) = self.open(request, |request| &request.bucket)?;
        bucket.abort_upload(&request.path, request.upload.parse()?).await?;
        Ok(Response::new(v1::AbortUploadResponse {}))
    }
}

fn at(ts: u64) -> Option<Hlc> {
    (ts > 0).then_some(Hlc(ts))
}

/// Runs a transfer in its own task, so that it ends when its reader is silent.
fn streaming<T: Send + 'static, F>(transfer: impl FnOnce(Sender<T>) -> F) -> Response<Responses<T>>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let (responses, mut sent) = mpsc::channel(1);
    let error = tokio::spawn(transfer(responses)).into_stream().filter_map(|ended| async move {
        let stopped = |_| {
            Err(Error::new(Reason::Unavailable, "the server is stopping: repeat the call at the next leader")
                .indefinite())
        };
        ended.unwrap_or_else(stopped).err().map(|error| Err(error.into()))
    });
    Response::new(stream::poll_fn(move |context| sent.poll_recv(context)).map(Ok).chain(error).boxed())
}

async fn send<T>(responses: &Sender<T>, response: T) -> Result<()> {
    let silent = |_| {
        Error::new(Reason::TimedOut, format!("the reader was silent for {SILENCE_MAX:?}: repeat the call"))
    };
    responses.send_timeout(response, SILENCE_MAX).await.map_err(silent)
}

/// The data of all messages. It fails unless the last one says that it is the end (b5).
fn body(requests: Responses<v1::PutRequest>) -> BoxStream<'static, Result<Bytes>> {
    let data = stream::try_unfold(Some(requests), |requests| async {
        let Some(mut requests) = requests else { return Ok(None) };
        let cut =
            || bad_request("the stream has no message with `end`; nothing was stored: send the file again");
        let request = requests.try_next().await?.ok_or_else(cut)?;
        Ok(Some((request.data, (!request.end).then_some(requests))))
    });
    data.boxed()
}

/// Gives the last response.
async fn put(
    bucket: Bucket,
    header: v1::PutHeader,
    body: BoxStream<'static, Result<Bytes>>,
    responses: &Sender<v1::PutResponse>,
) -> Result<v1::PutResponse> {
    let safe = |safe_offset| v1::PutResponse { safe_offset, ..Default::default() };
    // A caller that reads no offsets must not stop its upload.
    let progress = |offset| drop(responses.try_send(safe(offset)));
    if !header.upload.is_empty() {
        let mut writer =
            bucket.part_writer(&header.path, header.upload.parse()?, header.part, header.size).await?;
        progress(0);
        writer.copy(body, header.offset, progress).await?;
        return Ok(safe(writer.close_part(Labels::new()).await?.size));
    }
    let options = PutOptions {
        attributes: wire::attributes(header.content_type, header.meta),
        size: header.size,
        sha256: wire::hash(&header.sha256)?,
        condition: wire::condition(header.if_absent, &header.if_sha256)?,
    };
    // The caller hears of another leader before the first offset, while it can still send the file there.
    if let Err(error) = bucket.describe_file(&header.path, None).await
        && error.reason() == Reason::NotLeader
    {
        return Err(error);
    }
    let mut writer = bucket.writer(&header.path, options).await?;
    let from = if header.waits_for_offset { writer.offset() } else { header.offset };
    progress(writer.offset());
    writer.copy(body, from, progress).await?;
    let stored = writer.commit(Labels::new()).await?;
    Ok(v1::PutResponse {
        safe_offset: stored.file.size,
        unchanged: stored.unchanged,
        file: Some(wire::file(stored.file)),
    })
}

/// The pages that this server has, each with the key at which the list continues.
async fn pages<T: BorshDeserialize + Send + 'static>(
    bucket: &Bucket,
    (kind, options): (u8, &ListOptions),
    next: Bytes,
) -> Result<Responses<(Vec<crate::Entry<T>>, Bytes)>> {
    let first = options
        .first_page(kind)
        .and_then(|list| Some(List { keys: list.keys.intersect(&KeyRange::new(next, None).ok()?)?, ..list }));
    let mut pages = bucket.pages(first, options.at);
    let first = pages.try_next().await?.map(Ok);
    let is_here = |page: &Result<Page<T>>| {
        std::future::ready(
            !page
                .as_ref()
                .is_err_and(|error| matches!(error.reason(), Reason::NotLeader | Reason::StaleRoute)),
        )
    };
    let pages = stream::iter(first).chain(pages.take_while(is_here)).map_err(Status::from);
    Ok(pages
        .map_ok(|(entries, rest)| (entries, rest.map(|rest| rest.start().clone()).unwrap_or_default()))
        .boxed())
}
