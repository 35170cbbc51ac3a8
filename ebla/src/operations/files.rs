//! Files and uploads, as commands and HTTP show them. HTTP streams the bytes, so the handlers are in `http/files/`.

use super::route::{Body, Content};
use super::rows::{BYTES, ack, at, header, idempotency_key};
use super::{Handler, Parameter, Route};
use ebla_files::limits::FILE_BYTES_MAX;
use ebla_files::{File, Labels, Stored, Upload};
use ebla_proto::clock::wall_ms;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;

const ETAG: &str = "The SHA-256 of the file.";

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    reads().into_iter().chain(writes()).chain(uploads()).map(|route| route.errors(&[409])).collect()
}

fn reads() -> [Route; 2] {
    let (bytes, described) =
        (Content::Bytes("*/*"), Content::Json(SchemaGenerator::subschema_for::<FileObject>));
    [
        conditional(Route::http("GET /v1/tables/{table}/files/{path}", "getFile", Handler::File))
            .about("files", "Download a file, as `ebla file get`")
            .takes([
                at(),
                sha256("Answer 404 unless the file has this hash. Browsers cache the response for a year."),
                Parameter::switch("describe", "Return JSON instead of the bytes, as `ebla file describe`."),
                header("Range", "One range of bytes, such as `bytes=0-99`."),
                header("If-Range", "Send the whole file unless it has this ETag."),
            ])
            .responds(200, "The file, or its description.", &[bytes, described])
            .header("ETag", ETAG)
            .responds(206, "The requested range.", &[bytes])
            .header("Content-Range", "Its offsets, and the size of the file.")
            .responds(304, "The file still has this hash.", &[])
            .errors(&[410, 416]),
        Route::lines("GET /v1/tables/{table}/files", "listFiles", Handler::Files)
            .about("files", "List files in path order, as `ebla file list`")
            .takes([
                prefix(),
                Parameter::switch("folders", "Group paths that have a `/` after the prefix into folders."),
                Parameter::query("after", "Start after this path or folder."),
                Parameter::limit("Maximum number of entries."),
                at(),
            ])
            .errors(&[410]),
    ]
}

fn writes() -> [Route; 2] {
    [
        conditional(Route::json("PUT /v1/tables/{table}/files/{path}", "putFile", Handler::PutFile))
            .about("files", "Store a file, as `ebla file put`")
            .takes([
                sha256("The hash of the whole file. The server checks it, and keeps an interrupted upload."),
                Parameter::query("offset", "Where in the file the body starts. Requires `sha256`.")
                    .range(0, FILE_BYTES_MAX),
                header("Ebla-Meta", "Metadata in the form of a query string: `author=ann&year=2026`."),
                ack(),
                idempotency_key(),
            ])
            .body(Body::bytes(BYTES, "The bytes, up to 32 GiB. Any `Content-Type` is accepted and stored."))
            .header("ETag", ETAG),
        conditional(Route::json("DELETE /v1/tables/{table}/files/{path}", "deleteFile", Handler::DeleteFile))
            .about("files", "Delete a file, if it exists")
            .takes([ack(), idempotency_key()]),
    ]
}

fn uploads() -> [Route; 2] {
    [
        Route::lines("GET /v1/tables/{table}/uploads", "listUploads", Handler::Uploads)
            .about("files", "List open uploads, as `ebla file uploads`")
            .takes([prefix()]),
        Route::http("DELETE /v1/tables/{table}/uploads/{path}", "abortUpload", Handler::AbortUpload)
            .about("files", "Abort an upload, as `ebla file abort`")
            .takes([Parameter::query("upload", "Id of the upload.").pattern("^[0-9a-fA-F]{32}$").required()])
            .responds(204, "The upload has ended.", &[]),
    ]
}

fn conditional(route: Route) -> Route {
    let conditions = [
        header("If-Match", "ETags of which the file must have one, or `*`: it must exist."),
        header("If-None-Match", "ETags that the file must not have, or `*`: it must not exist."),
    ];
    route.takes(conditions).errors(&[412])
}

fn sha256(description: &str) -> Parameter {
    Parameter::query("sha256", description).pattern("^[0-9a-fA-F]{64}$")
}

fn prefix() -> Parameter {
    Parameter::query("prefix", "Only paths with this prefix.")
}

/// A stored file.
#[derive(Serialize, JsonSchema)]
pub struct FileObject {
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// As `sha256sum` prints it.
    pub sha256: String,
    /// Empty if it is unknown.
    pub content_type: String,
    /// The commit timestamp.
    pub ts: String,
    /// The user's metadata. Only a description has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meta: Option<Labels>,
    /// Stored HTTP headers, such as `cache-control`. Only the description of a file with such headers has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers: Option<Labels>,
}

impl FileObject {
    /// Without its metadata.
    pub fn listed(file: &File) -> Self {
        Self {
            path: file.path.clone(),
            size: file.size,
            sha256: file.sha256.to_string(),
            content_type: file.attributes.content_type.clone(),
            ts: file.ts.0.to_string(),
            meta: None,
            headers: None,
        }
    }

    /// With its metadata.
    pub fn described(file: &File) -> Self {
        let headers = Some(ebla_files::web::stored_headers(file)).filter(|headers| !headers.is_empty());
        Self { meta: Some(file.attributes.meta.clone()), headers, ..Self::listed(file) }
    }
}

/// A common prefix of paths.
#[derive(Serialize, JsonSchema)]
pub struct FolderObject {
    /// It ends with `/`.
    pub folder: String,
}

/// An entry of a list of files.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub enum EntryObject {
    File(FileObject),
    Folder(FolderObject),
}

/// The outcome of a put.
#[derive(Serialize, JsonSchema)]
pub struct StoredObject {
    #[serde(flatten)]
    pub file: FileObject,
    /// Whether the file already had the given hash.
    pub unchanged: bool,
    /// The bytes that this put has added.
    pub sent_bytes: u64,
}

impl From<&Stored> for StoredObject {
    fn from(stored: &Stored) -> Self {
        Self {
            file: FileObject::listed(&stored.file),
            unchanged: stored.unchanged,
            sent_bytes: stored.sent_bytes,
        }
    }
}

/// The outcome of a delete.
#[derive(Serialize, JsonSchema)]
pub struct DeletedFile {
    pub path: String,
    /// Whether the file existed.
    pub deleted: bool,
    /// The commit timestamp, if it existed.
    pub ts: Option<String>,
}

/// An open upload.
#[derive(Serialize, JsonSchema)]
pub struct UploadObject {
    pub path: String,
    /// Its id.
    pub upload: String,
    /// Received so far.
    pub bytes: u64,
    /// Seconds since its last write.
    pub idle_s: u64,
}

impl From<&Upload> for UploadObject {
    fn from(upload: &Upload) -> Self {
        let idle_s = wall_ms().saturating_sub(upload.written_ms) / 1_000;
        Self { path: upload.path.clone(), upload: upload.id.to_string(), bytes: upload.bytes, idle_s }
    }
}
