//! `ebla schema`: set, migrate, show, infer, drop.

use super::{confirm, context, output};
use crate::cli::{Global, Schema};
use crate::exit::FAILED;
use crate::operations::migration::{Migration, migrate};
use crate::operations::schema;
use crate::output::{counted, one_line};
use std::process::ExitCode;

/// Runs one of the commands about schemas.
pub async fn run(global: &Global, command: Schema) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Schema::Migrate { migration: mut args, files } => {
            files.add_to(&mut args.declaration)?;
            let migration = migrate(&context(global, args.patience.of_an_answer()).await?, &args).await?;
            let Migration { table, target, feed, dropped_columns, .. } = &migration;
            let without = if dropped_columns.is_empty() {
                String::new()
            } else {
                format!(", without the columns {dropped_columns:?}")
            };
            out.one(&migration, || match feed {
                Some(feed) => format!("feed {feed:?} fills table {target:?}{without}: switch with `ebla schema migrate {table} {target} --finish{}`", crate::hints::flags()),
                None if args.finish => format!("table {target:?} takes writes now{without}, and table {table:?} is read-only"),
                None if target.is_empty() => format!("table {table:?} takes writes; no table was dropped"),
                None => format!("cancelled the migration, and dropped table {target:?}"),
            })?;
        }
        Schema::Set { schema: mut args, files } => {
            files.add_to(&mut args.declaration)?;
            let change = schema::set(&context(global, args.wait).await?, &args).await?;
            let (verb, checked) =
                (if args.dry_run { "would have" } else { "has" }, counted(change.checked, "row", "rows"));
            let line = format!(
                "table {:?} {verb} schema version {}: checked {checked}, {}",
                args.table,
                change.version,
                counted(change.misfits, "misfit", "misfits")
            );
            out.one(&change, || [&[line], &change.examples[..], &change.notes[..]].concat().join("\n"))?;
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
