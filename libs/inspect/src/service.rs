//! `DebugService`: everything that this process tells of itself, as files.

use crate::limits::PIECE_BYTES;
use crate::log::LastLines;
use crate::metrics;
use crate::process::{facts, is_ours, number};
use crate::profile::{ProfileError, profile};
use bytes::Bytes;
use ebla_kernel::text::hide_keys;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::debug_service_server::DebugService;
use ebla_proto::v1::{InspectRequest, InspectResponse};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The service.
pub struct Inspection;

type Answers = mpsc::Sender<Result<InspectResponse, Status>>;

#[tonic::async_trait]
impl DebugService for Inspection {
    type InspectStream = ReceiverStream<Result<InspectResponse, Status>>;

    async fn inspect(
        &self,
        request: Request<InspectRequest>,
    ) -> Result<Response<Self::InspectStream>, Status> {
        let request = request.into_inner();
        let (answers, out) = mpsc::channel(1);
        tokio::spawn(async move {
            let answering = answer(&request, &answers);
            tokio::select! {
                answered = answering => if let Err(error) = answered {
                    // The reader may be gone.
                    let _ = answers.send(Err(error.into())).await;
                },
                () = answers.closed() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(out)))
    }
}

async fn answer(request: &InspectRequest, answers: &Answers) -> Result<(), ApiError> {
    if request.profile_ms > 0 {
        if !is_ours() {
            let hint =
                "this server is embedded in another program: profile that program, for example with perf";
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        let taken = profile(Duration::from_millis(request.profile_ms)).await.map_err(refusal)?;
        send(answers, "profile.folded", taken).await;
        return Ok(());
    }
    send(answers, "process.json", format!("{:#}\n", facts())).await;
    if request.facts {
        return Ok(());
    }
    let log = LastLines.text();
    let log = if request.keys { log } else { log.split_inclusive('\n').map(hide_keys).collect() };
    send(answers, "metrics.txt", metrics::text()).await;
    send(answers, "log.txt", log).await;
    Ok(())
}

fn refusal(error: ProfileError) -> ApiError {
    let reason = match &error {
        ProfileError::Busy => Reason::Overloaded,
        ProfileError::Time => Reason::BadRequest,
        ProfileError::Failed(source) => {
            return ApiError::new(Reason::Internal, format!("{error}: {source}"));
        }
    };
    ApiError::new(reason, error.to_string())
}

/// Sends a file in pieces, at least one, until the receiver is gone.
async fn send(answers: &Answers, file: &str, text: String) {
    let mut rest = Bytes::from(text);
    loop {
        let data = rest.split_to(rest.len().min(PIECE_BYTES));
        let piece = InspectResponse { process: number(), file: file.to_owned(), data };
        if answers.send(Ok(piece)).await.is_err() || rest.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::io::Write as _;
    use tokio_stream::StreamExt as _;

    async fn files(request: InspectRequest) -> Result<BTreeMap<String, String>, Status> {
        let mut pieces = Inspection.inspect(Request::new(request)).await?.into_inner();
        let mut files: BTreeMap<String, String> = BTreeMap::new();
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            files.entry(piece.file).or_default().push_str(std::str::from_utf8(&piece.data).unwrap());
        }
        Ok(files)
    }

    #[tokio::test]
    async fn a_process_sends_its_files_and_hides_keys() {
        LastLines.write_all(b"the key \"ann\" is hot\n").unwrap();
        let all = files(InspectRequest { keys: true, ..Default::default() }).await.unwrap();
        let files = files(InspectRequest::default()).await.unwrap();
        assert!(all["log.txt"].contains("the key \"ann\" is hot\n"), "{all:?}");
        assert!(files["log.txt"].contains("the key \"...\" is hot\n"), "{files:?}");
        let names: Vec<&str> = files.keys().map(String::as_str).collect();
        assert_eq!(names, ["log.txt", "metrics.txt", "process.json"]);
        let facts: serde_json::Value = serde_json::from_str(&files["process.json"]).unwrap();
        assert_eq!(facts["process"].as_u64(), Some(std::process::id().into()));
        let short = self::files(InspectRequest { facts: true, ..Default::default() }).await.unwrap();
        assert_eq!(short.len(), 1, "{short:?}");
    }

    #[tokio::test]
    async fn a_long_file_comes_whole() {
        let (answers, mut out) = mpsc::channel(9);
        let text = "x".repeat(2 * PIECE_BYTES + 1);
        send(&answers, "f", text.clone()).await;
        drop(answers);
        let mut heard = String::new();
        while let Some(piece) = out.recv().await {
            heard.push_str(std::str::from_utf8(&piece.unwrap().data).unwrap());
        }
        assert!(heard == text);
    }

    #[tokio::test]
    async fn a_profile_that_takes_for_ever_is_refused() {
        let refused = files(InspectRequest { profile_ms: u64::MAX, ..Default::default() }).await.unwrap_err();
        assert_eq!(ApiError::from_status(&refused).reason, Reason::BadRequest);
    }
}
