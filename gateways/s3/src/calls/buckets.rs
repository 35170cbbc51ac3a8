//! The calls about buckets. They never touch a table of another shape.

use crate::call::Call;
use crate::error::{Result, not_implemented, refusal};
use crate::limits::REGION_BYTES_MAX;
use crate::object::REGION;
use crate::payload::Digests;
use crate::reply::Reply;
use crate::xml::Xml;
use ebla_client::{Reason, v1};
use ebla_files::{FileClient as _, drop_if_empty, is_bucket};
use ebla_kernel::definition::Definition;
use ebla_proto::definition::{definitions, to_wire};
use s3s::dto::CreateBucketConfiguration;

/// The definition of a bucket that this port has created: the time in milliseconds, a space, and the region.
const KIND: &str = "s3";
const CREATED: &str = "created";

fn creation(table: &v1::Table) -> Option<(u64, String)> {
    let definitions = definitions(table);
    let (ms, region) = str::from_utf8(&definitions.get(KIND, CREATED)?.bytes).ok()?.split_once(' ')?;
    Some((ms.parse().ok()?, region.to_owned()))
}

/// None for the default.
fn region(table: &v1::Table) -> Option<String> {
    creation(table).map(|(_, region)| region).filter(|region| !region.is_empty() && region != REGION)
}

pub(super) async fn existing(call: &Call) -> Result<v1::Table> {
    let table = Some(call.client.admin().table(&call.bucket_name).await?).filter(is_bucket);
    table.ok_or_else(|| {
        refusal!(NoSuchBucket, "the table {:?} is not a bucket: use another name", call.bucket_name)
    })
}

/// An existing bucket is no error, and needs no right to create it. rclone relies on that before an upload.
pub(crate) async fn create(mut call: Call) -> Result<Reply> {
    let wanted: CreateBucketConfiguration = call.xml(Digests::of(&call, None)?).await?.unwrap_or_default();
    if wanted.bucket.is_some() || wanted.location.is_some() {
        return Err(not_implemented("the configuration of a directory bucket"));
    }
    if existing(&call).await.is_err() {
        create_table(&call, wanted.location_constraint.as_ref().map_or("", |region| region.as_str())).await?;
    }
    let mut reply = Reply::default();
    reply.set("location", format_args!("/{}", call.bucket_name));
    Ok(reply)
}

async fn create_table(call: &Call, region: &str) -> Result<()> {
    if !s3s::path::check_bucket_name(&call.bucket_name) {
        return Err(refusal!(
            InvalidBucketName,
            "S3 does not allow this name: use 3 to 63 lowercase letters, digits, '-' or '.'"
        ));
    }
    if region.len() > REGION_BYTES_MAX {
        return Err(refusal!(
            InvalidLocationConstraint,
            "a region has at most {REGION_BYTES_MAX} bytes: leave it out"
        ));
    }
    let request = v1::CreateTableRequest { name: call.bucket_name.clone(), ..Default::default() };
    let table = match call.client.create_bucket(request, "", None).await {
        Err(error) if error.reason() == Reason::TableExists && existing(call).await.is_ok() => return Ok(()),
        created => created?.name,
    };
    let created = Definition::new(KIND, CREATED, format!("{} {region}", ebla_proto::clock::wall_ms()));
    call.client
        .admin()
        .define(v1::DefineRequest { table, definition: Some(to_wire(&created)), ..Default::default() })
        .await?;
    Ok(())
}

pub(crate) async fn delete(call: Call) -> Result<Reply> {
    existing(&call).await?;
    // A caller that hangs up must not leave the bucket read-only.
    let removal = tokio::spawn(async move { drop_if_empty(&call.client, &call.bucket_name).await });
    if !removal
        .await
        .map_err(|_| refusal!(ServiceUnavailable, "the server is stopping: repeat the call"))??
    {
        return Err(refusal!(BucketNotEmpty, "the bucket has files: delete them first"));
    }
    Ok(Reply::no_content())
}

pub(crate) async fn head(call: Call) -> Result<Reply> {
    let (table, mut reply) = (existing(&call).await?, Reply::default());
    reply.set("x-amz-bucket-region", region(&table).as_deref().unwrap_or(REGION));
    Ok(reply)
}

pub(crate) async fn location(call: Call) -> Result<Reply> {
    let mut xml = Xml::new("LocationConstraint");
    xml.text(region(&existing(&call).await?).unwrap_or_default());
    Ok(xml.into())
}

pub(crate) async fn versioning(call: Call) -> Result<Reply> {
    existing(&call).await.map(|_| Xml::new("VersioningConfiguration").into())
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let [prefix, first] =
        ["prefix", "continuation-token"].map(|name| call.parameter(name).unwrap_or_default());
    let size = call.number("max-buckets")?.unwrap_or(usize::MAX).max(1);
    let all = call.client.admin().list_tables(Default::default()).await?.into_iter();
    let mut buckets: Vec<_> = all
        .filter(|summary| summary.state() != v1::TableState::Dropping)
        .filter_map(|summary| summary.table)
        .collect();
    buckets
        .retain(|table| is_bucket(table) && table.name.starts_with(prefix) && table.name.as_str() >= first);
    buckets.sort_by(|left, right| left.name.cmp(&right.name));
    let mut xml = Xml::new("ListAllMyBucketsResult");
    xml.add_owner("Owner").open("Buckets");
    for table in buckets.iter().take(size) {
        xml.open("Bucket")
            .add("Name", &table.name)
            .add_time("CreationDate", creation(table).map_or(0, |(ms, _)| ms))
            .close();
    }
    xml.close().add_some("Prefix", call.parameter("prefix"));
    xml.add_some("ContinuationToken", buckets.get(size).map(|next| &next.name));
    Ok(xml.into())
}
