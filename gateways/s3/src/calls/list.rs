//! Lists files and uploads. A page reads one entry more than it shows, to learn whether it is the last one.

use super::uploads::{UploadName, add_upload};
use crate::call::Call;
use crate::error::{Result, not_implemented, refusal};
use crate::link::IN_PATH;
use crate::object::{STORAGE_CLASS, etag};
use crate::reply::Reply;
use crate::xml::Xml;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ebla_files::{Entry, File, ListOptions, Upload};
use futures::future::ready;
use futures::{StreamExt as _, TryStreamExt as _};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use std::borrow::Cow;

/// Some clients decode the `Prefix` of version 1, and botocore does not. So it is encoded as little as possible.
const IN_PREFIX_V1: &AsciiSet = &CONTROLS.remove(b'\t').remove(b'\n').add(b'%').add(b'+');

struct Page<T> {
    options: ListOptions,
    size: usize,
    is_encoded: bool,
    entries: Vec<Entry<T>>,
}

impl<T> Page<T> {
    fn new(call: &Call, size: &str, after: &str) -> Result<Self> {
        let is_encoded = match call.parameter("encoding-type") {
            None | Some("") => false,
            Some("url") => true,
            Some(_) => return Err(refusal!(InvalidArgument, "the encoding-type is unknown: give url")),
        };
        let mut options = ListOptions::default();
        [options.prefix, options.delimiter] =
            ["prefix", "delimiter"].map(|name| call.parameter(name).unwrap_or_default().to_owned());
        options.after = after.to_owned();
        Ok(Self { options, size: call.page_size(size)?, is_encoded, entries: Vec::new() })
    }

    fn shown(&self) -> &[Entry<T>] {
        &self.entries[..self.size.min(self.entries.len())]
    }

    /// The last entry, if more follow.
    fn cut_after(&self) -> Option<&Entry<T>> {
        self.shown().last().filter(|_| self.entries.len() > self.size)
    }

    fn encode<'t>(&self, text: &'t str) -> Cow<'t, str> {
        self.encode_with(text, IN_PATH)
    }

    fn encode_with<'t>(&self, text: &'t str, set: &'static AsciiSet) -> Cow<'t, str> {
        if self.is_encoded { utf8_percent_encode(text, set).into() } else { text.into() }
    }

    /// Adds what all lists have. The items stand before the folders.
    fn finish(&self, mut xml: Xml, in_prefix: &'static AsciiSet, add_item: impl Fn(&mut Xml, &T)) -> Reply {
        let ListOptions { prefix, delimiter, .. } = &self.options;
        xml.add("Prefix", self.encode_with(prefix, in_prefix)).add("IsTruncated", self.cut_after().is_some());
        xml.add_some("Delimiter", (!delimiter.is_empty()).then(|| self.encode(delimiter)));
        xml.add_some("EncodingType", self.is_encoded.then_some("url"));
        let mut folders = Vec::new();
        for entry in self.shown() {
            match entry {
                Entry::Item(item) => add_item(&mut xml, item),
                Entry::Folder(folder) => folders.push(folder),
            }
        }
        for folder in folders {
            xml.open("CommonPrefixes").add("Prefix", self.encode(folder)).close();
        }
        xml.into()
    }
}

impl Page<File> {
    async fn read(call: &Call, after: &str, root: &'static str) -> Result<(Self, Xml)> {
        let (mut page, mut xml) = (Self::new(call, "max-keys", after)?, Xml::new(root));
        page.options.limit = Some(page.size as u64 + 1);
        page.entries = call.bucket().list_files(&page.options).try_collect().await?;
        xml.add("Name", &call.bucket_name).add("MaxKeys", page.size);
        Ok((page, xml))
    }

    fn next_marker(&self) -> Option<&str> {
        self.cut_after().map(|(Entry::Item(File { path, .. }) | Entry::Folder(path))| path.as_str())
    }

    /// Fills and closes the element of a file.
    fn add_file(&self, xml: &mut Xml, file: &File, has_owner: bool) {
        xml.add("Key", self.encode(&file.path)).add_time("LastModified", file.ts.ms());
        xml.add_etag(&etag(file)).add("Size", file.size).add("StorageClass", STORAGE_CLASS);
        if has_owner {
            xml.add_owner("Owner");
        }
        xml.close();
    }
}

pub(crate) async fn files_v1(call: Call) -> Result<Reply> {
    let marker = call.parameter("marker").unwrap_or_default();
    let (page, mut xml) = Page::read(&call, marker, "ListBucketResult").await?;
    xml.add("Marker", page.encode(marker))
        .add_some("NextMarker", page.next_marker().map(|next| page.encode(next)));
    Ok(page.finish(xml, IN_PREFIX_V1, |xml, file| page.add_file(xml.open("Contents"), file, true)))
}

pub(crate) async fn files_v2(call: Call) -> Result<Reply> {
    let (token, start) = (call.parameter("continuation-token"), call.parameter("start-after"));
    let after = match token.filter(|token| !token.is_empty()) {
        Some(token) => {
            BASE64_URL_SAFE_NO_PAD.decode(token).ok().and_then(|path| String::from_utf8(path).ok())
        }
        None => Some(start.unwrap_or_default().to_owned()),
    };
    let after = after.ok_or_else(|| {
        refusal!(InvalidArgument, "cannot read the continuation token: give that of the last page")
    })?;
    let (page, mut xml) = Page::read(&call, &after, "ListBucketResult").await?;
    xml.add("KeyCount", page.shown().len()).add_some("ContinuationToken", token);
    xml.add_some("StartAfter", start.map(|start| page.encode(start)));
    xml.add_some("NextContinuationToken", page.next_marker().map(|next| BASE64_URL_SAFE_NO_PAD.encode(next)));
    let has_owner = call.parameter("fetch-owner") == Some("true");
    Ok(page.finish(xml, IN_PATH, |xml, file| page.add_file(xml.open("Contents"), file, has_owner)))
}

pub(crate) async fn versions(call: Call) -> Result<Reply> {
    let [marker, version] =
        ["key-marker", "version-id-marker"].map(|name| call.parameter(name).unwrap_or_default());
    if !matches!(version, "" | "null") {
        return Err(not_implemented("a version other than null"));
    }
    let (page, mut xml) = Page::read(&call, marker, "ListVersionsResult").await?;
    xml.add("KeyMarker", page.encode(marker)).add("VersionIdMarker", version);
    if let Some(next) = page.next_marker() {
        xml.add("NextKeyMarker", page.encode(next)).add("NextVersionIdMarker", "null");
    }
    Ok(page.finish(xml, IN_PATH, |xml, file| {
        page.add_file(xml.open("Version").add("VersionId", "null").add("IsLatest", true), file, true)
    }))
}

pub(crate) async fn uploads(call: Call) -> Result<Reply> {
    let [marker, id] =
        ["key-marker", "upload-id-marker"].map(|name| call.parameter(name).unwrap_or_default());
    let mut page = Page::new(&call, "max-uploads", marker)?;
    page.entries = uploads_at_marker(&call, &page, id).await?;
    let is_shown = |entry: &_| ready(!matches!(entry, Entry::Item(Upload { is_multipart: false, .. })));
    let later = call.bucket().list_uploads(&page.options).try_filter(is_shown).take(page.size + 1).boxed();
    page.entries.append(&mut later.try_collect().await?);
    let mut xml = Xml::new("ListMultipartUploadsResult");
    xml.add("Bucket", &call.bucket_name).add("MaxUploads", page.size);
    xml.add("KeyMarker", page.encode(marker)).add("UploadIdMarker", id);
    if let Some(Entry::Item(Upload { path, .. }) | Entry::Folder(path)) = page.cut_after() {
        xml.add("NextKeyMarker", page.encode(path));
    }
    if let Some(Entry::Item(upload)) = page.cut_after() {
        xml.add("NextUploadIdMarker", UploadName::from(upload));
    }
    Ok(page.finish(xml, IN_PATH, |xml, upload| {
        add_upload(xml.open("Upload").add("Key", page.encode(&upload.path)), upload);
        xml.add_time("Initiated", upload.began_ms).close();
    }))
}

/// The remaining uploads of the path at which the last page has ended.
async fn uploads_at_marker(call: &Call, page: &Page<Upload>, id: &str) -> Result<Vec<Entry<Upload>>> {
    let list = &page.options;
    if id.is_empty() || list.after.is_empty() || !list.after.starts_with(&list.prefix) {
        return Ok(Vec::new());
    }
    let last = UploadName::parse(id).ok_or_else(|| {
        refusal!(InvalidArgument, "cannot read upload-id-marker: give that of the last page")
    })?;
    let mut options = ListOptions::default();
    options.prefix.clone_from(&list.after);
    let is_of_path =
        |entry: &Entry<Upload>| ready(Ok(matches!(entry, Entry::Item(upload) if upload.path == list.after)));
    let is_next = |entry: &Entry<Upload>| {
        ready(matches!(entry, Entry::Item(upload) if upload.is_multipart && upload.id > last.id))
    };
    let next = call.bucket().list_uploads(&options).try_take_while(is_of_path).try_filter(is_next).boxed();
    Ok(next.take(page.size + 1).try_collect().await?)
}
