//! Files and uploads as lines of JSON.

use crate::http::answers::Answer;
use crate::http::api::Call;
use crate::http::lines::{self, Listing, address};
use crate::http::percent::encode;
use crate::operations::Returns;
use crate::operations::files::{EntryObject, FileObject, FolderObject, UploadObject};
use crate::operations::rows::timestamp_or_now;
use crate::parse;
use ebla_client::Error;
use ebla_files::{Entry, FileClient as _, ListOptions, Upload};
use futures::future::ok;
use futures::stream::{BoxStream, StreamExt as _, TryStreamExt as _};

/// `ebla file list`.
pub async fn list(returns: Returns<EntryObject>, mut call: Call) -> Answer {
    let (table, mut options) = (call.parameters.next_text()?, ListOptions::default());
    options.prefix = call.query.take_text("prefix")?.unwrap_or_default();
    options.after = call.query.take_text("after")?.unwrap_or_default();
    options.delimiter = if call.query.take_switch("folders")? { "/" } else { "" }.to_owned();
    options.limit = call.query.take("limit", lines::limit)?;
    let at = call.query.take("at", parse::at)?;
    call.query.end()?;
    let (place, client) = (call.site.place_for_stream()?, call.client().await?);
    options.at = Some(timestamp_or_now(&client, &table, at).await?);
    let entries = client.bucket(&table).list_files(&options);
    lines::answer(returns, Files { table, options }, entries, place).await
}

/// `ebla file uploads`.
pub async fn uploads(returns: Returns<UploadObject>, mut call: Call) -> Answer {
    let (table, mut options) = (call.parameters.next_text()?, ListOptions::default());
    options.prefix = call.query.take_text("prefix")?.unwrap_or_default();
    call.query.end()?;
    let (place, client) = (call.site.place_for_stream()?, call.client().await?);
    let uploads = client.bucket(&table).list_uploads(&options).try_filter_map(|entry| match entry {
        Entry::Item(upload) => ok(Some(upload)),
        Entry::Folder(_) => ok(None),
    });
    lines::answer(returns, Uploads, uploads.boxed(), place).await
}

struct Files {
    table: String,
    /// Its `after` is the last entry that was sent.
    options: ListOptions,
}

impl Listing for Files {
    type Source = BoxStream<'static, Result<Entry, Error>>;
    type Item = Entry;
    type Object = EntryObject;

    fn limit(&self) -> Option<u64> {
        self.options.limit
    }

    fn object(&mut self, entry: Entry) -> EntryObject {
        let (object, name) = match entry {
            Entry::Item(file) => (EntryObject::File(FileObject::listed(&file)), file.path),
            Entry::Folder(folder) => (EntryObject::Folder(FolderObject { folder: folder.clone() }), folder),
        };
        self.options.after = name;
        object
    }

    fn rest(&self, _: &Self::Source) -> Option<String> {
        let ListOptions { prefix, after, delimiter, limit, at, .. } = &self.options;
        let fields = [
            ("prefix", (!prefix.is_empty()).then(|| encode(prefix.as_bytes()))),
            ("folders", (!delimiter.is_empty()).then(|| true.to_string())),
            ("after", Some(encode(after.as_bytes()))),
            ("limit", limit.map(|limit| limit.to_string())),
            ("at", at.map(|at| at.0.to_string())),
        ];
        Some(address(&format!("/v1/tables/{}/files", encode(self.table.as_bytes())), fields))
    }
}

/// It has no pages: a path may have several uploads, so it names no place in the list.
struct Uploads;

impl Listing for Uploads {
    type Source = BoxStream<'static, Result<Upload, Error>>;
    type Item = Upload;
    type Object = UploadObject;

    fn limit(&self) -> Option<u64> {
        None
    }

    fn object(&mut self, upload: Upload) -> UploadObject {
        (&upload).into()
    }

    fn rest(&self, _: &Self::Source) -> Option<String> {
        None
    }
}
