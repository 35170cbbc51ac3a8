//! `ebla-files`.

use ebla_client::{AckLevel, Bytes, Client, Error, Hlc, Watch, WatchChange, WatchToken, v1};
use ebla_files::*;
use futures::stream::BoxStream;
use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

type Result<T> = std::result::Result<T, Error>;

calls! {
    Bucket::describe_file(&Bucket, &str, Option<Hlc>).await -> Result<Option<File>>;
    Bucket::get_file(&Bucket, &str, GetOptions).await -> Result<Download>;
    Bucket::list_files(&Bucket, &ListOptions) -> BoxStream<'static, Result<Entry>>;
    Bucket::list_uploads(&Bucket, &ListOptions) -> BoxStream<'static, Result<Entry<Upload>>>;
    Bucket::name(&Bucket) -> &str;
    Bucket::with_ack(Bucket, Option<AckLevel>) -> Bucket;
    Bucket::admit(Bucket) -> Result<Bucket>;
    Bucket::begin_upload(&Bucket, &str, Attributes).await -> Result<UploadId>;
    Bucket::part_writer(&Bucket, &str, UploadId, u32, Option<u64>).await -> Result<Writer<Part>>;
    Bucket::describe_upload(&Bucket, &str, UploadId).await -> Result<(Upload, Vec<Part>)>;
    Bucket::commit_upload(&Bucket, (&str, UploadId), &[Part], (Labels, Option<Hash>), Condition).await
        -> Result<File>;
    Bucket::abort_upload(&Bucket, &str, UploadId).await -> Result<()>;
    Bucket::put_file(&Bucket, &str, &[u8], PutOptions).await -> Result<Stored>;
    Bucket::writer(&Bucket, &str, PutOptions).await -> Result<Writer>;
    Bucket::set_attributes(&Bucket, &str, Attributes, Condition).await -> Result<File>;
    Bucket::delete_file(&Bucket, &str, Condition).await -> Result<Option<Hlc>>;
    is_bucket(&v1::Table) -> bool;
    keep_uploads(&v1::Table) -> Duration;
    Writer::expect(&mut Writer, Hash) -> ();
    Writer::commit(Writer, Labels).await -> Result<Stored>;
    Writer::close_part(Writer<Part>, Labels).await -> Result<Part>;
    Writer::offset(&Writer) -> u64;
    Writer::copy(&mut Writer, BoxStream<Result<Bytes>>, u64, fn(u64)).await -> Result<()>;
    ByteRange::within(ByteRange, u64) -> Range<u64>;
    Attributes::new(&str, Labels) -> Attributes;
    check_path(&str) -> Result<()>;
    Hash([u8; 32]) -> Hash;
    FileClient::bucket(&Client, &str) -> Bucket;
    FileClient::create_bucket(&Client, v1::CreateTableRequest, &str, Option<Duration>).await
        -> Result<v1::Table>;
    FileClient::order_after(&Client, &str, &[Bytes], Hlc).await -> Result<()>;
    FileClient::watch_files(&Client, &str, Watch) -> Result<BoxStream<'static, Result<FileEvent>>>;
    futures::StreamExt::next(&mut Download).await -> Option<Result<Bytes>>;
}

fields! {
    GetOptions { range: ByteRange, at: Option<Hlc> }
    Download { file: File, range: Range<u64> }
    ListOptions { prefix: String, after: String, delimiter: String, limit: Option<u64>, at: Option<Hlc> }
    PutOptions { attributes: Attributes, size: Option<u64>, sha256: Option<Hash>, condition: Condition }
    Stored { file: File, unchanged: bool, sent_bytes: u64 }
    FileEvent { change: FileChange, token: WatchToken }
    File { path: String, size: u64, sha256: Hash, attributes: Attributes, upload: UploadId, ts: Hlc }
    Attributes { content_type: String, meta: Labels, gateway: Labels }
    Upload { path: String, id: UploadId, is_multipart: bool, sha256: Option<Hash>, attributes: Attributes,
        bytes: u64, began_ms: u64, written_ms: u64 }
    Part { number: u32, size: u64, written_ms: u64, gateway: Labels }
}

cases! {
    FileChange { Stored(File), Other(WatchChange) };
    Entry { Item(File), Folder(String) };
    Condition { Always, Absent, Present, Sha256(Hash) } else _;
    ByteRange { All, Between(u64, u64), Last(u64) } else _;
}

implements! {
    GetOptions: [Copy + Debug + Default];
    ListOptions, PutOptions: [Clone + Debug + Default];
    Bucket: [Clone];
    Stored: [Clone + Debug];
    FileEvent, FileChange, Entry: [Clone + Eq + Debug];
    Hash, Condition, ByteRange: [Copy + Eq + Debug + Default];
    UploadId: [Copy + Ord + Debug + Default];
    File, Attributes, Upload, Part: [Clone + Eq + Debug + Default];
}

limits! {
    PATH_BYTES_MAX, META_BYTES_MAX, UPLOADS_MAX, CHUNK_BYTES, TRANSFERS_MAX: usize;
    FILE_BYTES_MAX, SPLIT_BYTES: u64;
    FILE_PARTS_MAX: u32;
    SILENCE_MAX, KEEP_UPLOADS: Duration;
}

implements! { Hash, UploadId: [std::str::FromStr + std::fmt::Display]; }
