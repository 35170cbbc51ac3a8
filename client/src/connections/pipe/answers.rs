//! How a call on a pipe ends: with an answer of its own kind, or with a failure that says whether it may have run.

use crate::error::Error;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::pipe_answer::Answer;
use prost::Message as _;
use tonic::Status;

/// How a call on a pipe failed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// It has not run: it never left this process, or the server took nothing of what was sent.
    NotSent(Error),
    /// It left and no answer came: it may have run.
    Lost(Error),
}

impl Failure {
    /// The error for a call that changes nothing: then it does not matter whether the call has run.
    fn of_read(self) -> Error {
        let (Self::NotSent(error) | Self::Lost(error)) = self;
        error
    }
}

/// How a call on a pipe has ended.
pub(crate) type CallResult = Result<Answer, Failure>;

pub(super) fn not_sent() -> Failure {
    Failure::NotSent(Error::new(Reason::Unavailable, "the connection was lost"))
}

pub(super) fn empty_answer() -> Failure {
    let hint = "the server sent an empty answer: use a client of the server's version";
    Failure::Lost(Error::new(Reason::Internal, hint))
}

/// What a server has said instead of taking any call.
pub(crate) fn refusal(status: &Status) -> Option<Error> {
    Some(Error::from_status(status)).filter(Error::is_definite)
}

/// The answer to a get.
pub(crate) fn expect_get(result: CallResult) -> Result<v1::GetResponse, Error> {
    match result.map_err(Failure::of_read)? {
        Answer::Get(get) => Ok(get),
        Answer::Error(error) => Err(error.into()),
        Answer::Write(_) | Answer::Scan(_) | Answer::Edit(_) | Answer::Read(_) | Answer::Transaction(_) => {
            Err(mismatch())
        }
    }
}

/// The answer to a call for locks, which may run twice.
pub(crate) fn expect_lock(result: CallResult) -> Result<v1::LockResponse, Error> {
    match result.map_err(Failure::of_read)? {
        Answer::Transaction(lock) => v1::LockResponse::decode(lock).map_err(|_| mismatch()),
        Answer::Error(error) => Err(error.into()),
        Answer::Get(_) | Answer::Write(_) | Answer::Scan(_) | Answer::Edit(_) | Answer::Read(_) => {
            Err(mismatch())
        }
    }
}

/// The answer to a write or a commit.
pub(crate) fn expect_write(answer: Answer) -> Result<v1::CommitResponse, Error> {
    match answer {
        Answer::Write(write) => Ok(v1::CommitResponse { write: Some(write), sessions: Vec::new() }),
        Answer::Transaction(commit) => {
            v1::CommitResponse::decode(commit).map_err(|_| mismatch().indefinite())
        }
        Answer::Error(error) => Err(error.into()),
        Answer::Get(_) | Answer::Scan(_) | Answer::Edit(_) | Answer::Read(_) => Err(mismatch().indefinite()),
    }
}

/// The answer to a scan. Its caller reads the page, not the task that takes all answers.
pub(crate) fn expect_scan(result: CallResult) -> Result<v1::ScanResponse, Error> {
    match result.map_err(Failure::of_read)? {
        Answer::Scan(page) => ebla_proto::page::read(page).map_err(|error| {
            let hint = format!("the server sent a malformed page: {error}: report this as a bug");
            Error::new(Reason::Internal, hint)
        }),
        Answer::Error(error) => Err(error.into()),
        Answer::Get(_) | Answer::Write(_) | Answer::Edit(_) | Answer::Read(_) | Answer::Transaction(_) => {
            Err(mismatch())
        }
    }
}

pub(crate) fn mismatch() -> Error {
    Error::new(Reason::Internal, "the server answered a different kind of call: report this as a bug")
}
