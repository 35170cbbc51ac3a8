//! The handlers in `http/`, for routes that no command shares: raw bodies, streams, sockets, other protocols.

use super::document::Document;
use super::files::{DeletedFile, EntryObject, StoredObject, UploadObject};
use super::heat::HeatHistory;
use super::load::LoadReport;
use super::log::{Appended, Message, TopicName};
use super::rooms::{PublishedMessage, Reply, Subscribers};
use super::rows::{Added, Written};
use super::series::{InfluxHealth, Sample, SeriesName};
use super::sql::SqlResult;
use crate::output::RowObject;
use std::marker::PhantomData;

/// Names a handler. `http/api.rs` matches it exhaustively.
#[derive(Clone, Copy)]
pub enum Handler {
    Document(Returns<Document>),
    OpenSession,
    CloseSession,
    HeatHistory(Returns<HeatHistory>),
    Row,
    SetRow(Returns<Written>),
    DeleteRow(Returns<Written>),
    AddToRow(Returns<Added>),
    Outcome(Returns<Written>),
    Rows(Returns<RowObject>),
    Watch,
    Watches,
    WriteBatch(Returns<Written>),
    Commit(Returns<Written>),
    Load(Returns<LoadReport>),
    File,
    PutFile(Returns<StoredObject>),
    DeleteFile(Returns<DeletedFile>),
    Files(Returns<EntryObject>),
    Uploads(Returns<UploadObject>),
    AbortUpload,
    Messages(Returns<Message>),
    AppendMessage(Returns<Appended>),
    Topics(Returns<Vec<TopicName>>),
    Consume,
    Points(Returns<Vec<Sample>>),
    SeriesNames(Returns<Vec<SeriesName>>),
    WriteLines,
    InfluxPing,
    InfluxHealth(Returns<InfluxHealth>),
    RemoteWrite,
    RemoteRead,
    Graphql,
    GraphqlQuery,
    Rooms,
    PublishMessage(Returns<PublishedMessage>),
    RequestReply(Returns<Reply>),
    RoomMembers(Returns<Subscribers>),
    Replica,
    ReplicaModule,
    ReplicaDeclarations,
    Sql(Returns<SqlResult>),
    View(Returns<SqlResult>),
}

/// The type whose schema the document shows for a route. The handler serializes its answer through this value,
/// so an answer of another type does not compile.
pub struct Returns<T>(PhantomData<fn(T)>);

impl<T> Returns<T> {
    pub(super) fn new() -> Self {
        Self(PhantomData)
    }
}

// Derived, these would require `T: Copy`.
impl<T> Clone for Returns<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Returns<T> {}
