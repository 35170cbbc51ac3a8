//! `ebla schema`: set, show, infer, drop.

use super::{confirm, context, output};
use crate::cli::{Global, Schema, SetSchemaFrom};
use crate::exit::{FAILED, Failure};
use crate::operations::schema;
use crate::output::{counted, one_line};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use std::path::Path;
use std::process::ExitCode;

/// Runs one of the commands about schemas.
pub async fn run(global: &Global, command: Schema) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Schema::Set(from) => {
            let (files, mut args) = (descriptors(&from).map_err(Failure::usage)?, from.schema);
            args.descriptors = files.map(|bytes| BASE64_STANDARD.encode(bytes)).or(args.descriptors);
            let change = schema::set(&context(global, args.wait).await?, &args).await?;
            let (verb, checked) =
                (if args.dry_run { "would have" } else { "has" }, counted(change.checked, "row", "rows"));
            let line = format!(
                "table {:?} {verb} schema version {}: checked {checked}, {}",
                args.table,
                change.version,
                counted(change.misfits, "misfit", "misfits")
            );
            out.one(&change, || [&[line], &change.examples[..]].concat().join("\n"))?;
            if change.misfits > 0 && !args.allow_misfits {
                return Ok(ExitCode::from(FAILED));
            }
        }
        Schema::Show(args) => {
            let schema = schema::show(&context(global, args.wait).await?, &args).await?;
            let key = schema.key.as_ref().map(|key| format!(", key {key}")).unwrap_or_default();
            let (values, open) =
                (schema.message.as_deref().unwrap_or("JSON"), if schema.open { ", open" } else { "" });
            out.one(&schema, || {
                format!("version {}, {}, {values}{key}{open}", schema.version, schema.state)
            })?;
            if out.is_table() {
                out.list_whole(&["name", "type", "not_null"], &schema.columns)?;
            }
        }
        Schema::Infer(args) => {
            let inferred = schema::infer(&context(global, args.wait).await?, &args).await?;
            out.one(&inferred, || one_line(inferred.columns.clone()))?;
        }
        Schema::Drop(args) => {
            confirm(args.yes, &format!("dropping the schema of table {:?}", args.table))?;
            let result = schema::drop(&context(global, args.wait).await?, &args).await?;
            out.one(&result, || {
                format!(
                    "table {:?} {}",
                    args.table,
                    if result.dropped { "has no schema now" } else { "had no schema" }
                )
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The descriptor set of the files that the flags name.
fn descriptors(from: &SetSchemaFrom) -> Result<Option<Vec<u8>>, String> {
    let Some(proto) = &from.proto else {
        let read = |path: &Path| {
            std::fs::read(path)
                .map_err(|error| format!("cannot read {} ({error}): name a readable file", path.display()))
        };
        return from.descriptor_set.as_deref().map(read).transpose();
    };
    let includes = from.include.iter().map(AsRef::as_ref).chain(proto.parent());
    let mut set = protox::compile([proto], includes)
        .map_err(|error| format!("{error:?}: correct the file, or give --include DIR"))?;
    set.file.iter_mut().for_each(|file| file.source_code_info = None);
    Ok(Some(set.encode_to_vec()))
}
