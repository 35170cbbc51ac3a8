//! `AuditService`: the audit log of this server for those who may read it.

use super::Audit;
use super::reader::Reader;
use crate::access::limits::{AUDIT_LINES_PER_MESSAGE, AUDIT_LOOK_EVERY, AUDIT_TAIL_LINES_MAX};
use crate::error::{ApiError, Reason};
use crate::v1::audit_service_server::AuditService;
use crate::v1::{TailAuditRequest, TailAuditResponse};
use std::io;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The service.
pub struct AuditLog {
    /// What it reads.
    pub audit: Audit,
}

type Answers = mpsc::Sender<Result<TailAuditResponse, Status>>;

#[tonic::async_trait]
impl AuditService for AuditLog {
    type TailAuditStream = ReceiverStream<Result<TailAuditResponse, Status>>;

    async fn tail_audit(
        &self,
        request: Request<TailAuditRequest>,
    ) -> Result<Response<Self::TailAuditStream>, Status> {
        let request = request.into_inner();
        let count = usize::try_from(request.lines).unwrap_or(usize::MAX).min(AUDIT_TAIL_LINES_MAX);
        let dir = self.audit.dir.clone();
        let read = spawn_blocking(move || Reader::last_lines(dir, count)).await;
        let (lines, reader) = read.map_err(io::Error::other).flatten().map_err(unreadable)?;
        let (answers, out) = mpsc::channel(1);
        tokio::spawn(async move {
            let end = Ok(TailAuditResponse { lines: Vec::new() });
            if send(&answers, lines).await && answers.send(end).await.is_ok() && request.follow {
                follow(reader, &answers).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(out)))
    }
}

/// Sends lines as they come, until the reader is gone.
async fn follow(mut reader: Reader, answers: &Answers) {
    loop {
        tokio::select! {
            () = answers.closed() => return,
            () = tokio::time::sleep(AUDIT_LOOK_EVERY) => {}
        }
        let read = spawn_blocking(move || reader.next_lines().map(|lines| (lines, reader))).await;
        match read.map_err(io::Error::other).flatten() {
            Ok((lines, same)) => {
                reader = same;
                if !send(answers, lines).await {
                    return;
                }
            }
            Err(error) => {
                // The reader may be gone.
                let _ = answers.send(Err(unreadable(error))).await;
                return;
            }
        }
    }
}

/// Sends lines in messages that fit; false when the reader is gone.
async fn send(answers: &Answers, lines: Vec<String>) -> bool {
    for some in lines.chunks(AUDIT_LINES_PER_MESSAGE) {
        if answers.send(Ok(TailAuditResponse { lines: some.to_vec() })).await.is_err() {
            return false;
        }
    }
    true
}

fn unreadable(error: io::Error) -> Status {
    let hint = format!("the audit log of this server cannot be read: {error}: check its disk");
    ApiError::new(Reason::Internal, hint).into()
}
