//! Checks that each file that a row points at is in the module or in its bucket.

use super::problems::{Problem, Problems};
use super::tables::{Plan, find};
use crate::load::{Loaded, Object};
use crate::operations::table_create::Shape;
use crate::transfer::FILES_AT_ONCE;
use ebla_client::{Client, Error, Hlc};
use ebla_files::{FileClient as _, check_path, is_bucket};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;

/// The pointers in the rows of one table.
pub struct Pointers<'a> {
    plan: &'a Plan,
    fields: Vec<Field<'a>>,
    has_rows: bool,
}

/// One of `file_fields`.
struct Field<'a> {
    name: &'a str,
    bucket: &'a str,
    /// The bucket, if the module declares it.
    declared: Option<&'a Plan>,
    /// Whether the schema or a row has it. A misspelled field would check nothing.
    is_known: bool,
    /// Paths that the module lacks, and the first line of each.
    outside: BTreeMap<String, u64>,
}

impl<'a> Pointers<'a> {
    pub fn new(plan: &'a Plan, all: &'a [Plan]) -> Self {
        let fields = plan.table.rows.iter().flat_map(|rows| &rows.file_fields).map(|(name, bucket)| {
            let column =
                plan.schema.as_ref().and_then(|schema| Some(&schema.fields()[schema.place_of_member(name)?]));
            Field {
                name: column.map_or(name, |column| &column.name),
                bucket,
                declared: all.iter().find(|plan| plan.name() == bucket),
                is_known: column.is_some(),
                outside: BTreeMap::new(),
            }
        });
        Self { plan, fields: fields.collect(), has_rows: false }
    }

    /// Notes the pointers of a row. Null and the empty string point at nothing.
    pub fn add(&mut self, Loaded { line, row }: &Loaded) -> Result<(), String> {
        if self.fields.is_empty() {
            return Ok(());
        }
        self.has_rows = true;
        let value = row.value.clone().into_bytes();
        // The columns include those of the key. Only the value has the further fields of an open schema.
        let columns = self
            .plan
            .schema
            .as_ref()
            .map(|schema| schema.to_json(Some(&row.key), &value))
            .unwrap_or_default();
        let objects =
            [columns.as_bytes(), &value].map(|json| serde_json::from_slice::<Object<'_>>(json).ok());
        for field in &mut self.fields {
            let Some(json) = objects.iter().flatten().find_map(|object| object.get(field.name)) else {
                continue;
            };
            field.is_known = true;
            let paths = serde_json::from_str::<Option<String>>(json)
                .map(|path| vec![path])
                .or_else(|_| serde_json::from_str(json));
            let paths =
                paths.map_err(|_| format!("the field {:?}: give a path or a list of paths", field.name))?;
            let files = field.declared.and_then(|plan| plan.table.files.as_ref());
            for path in paths.into_iter().flatten().filter(|path| !path.is_empty()) {
                check_path(&path).map_err(|error| format!("the field {:?}: {error}", field.name))?;
                if files.is_none_or(|files| !files.sizes.contains_key(&path)) {
                    field.outside.entry(path).or_insert(*line);
                }
            }
        }
        Ok(())
    }

    /// Looks for the remaining paths in their buckets. Returns the newest timestamp of those files.
    pub async fn check(self, client: &Client, problems: &mut Problems) -> Result<Hlc, Error> {
        let (table, mut newest) = (&self.plan.table, Hlc::MIN);
        let Some(rows) = &table.rows else { return Ok(newest) };
        for Field { name, bucket, declared, is_known, outside } in self.fields {
            if self.has_rows && !is_known {
                problems.add(
                    table
                        .fields
                        .problem("file_fields", format!("no row has the field {name:?}: correct its name")),
                );
            }
            let exists = find(client, bucket).await?.is_some_and(|table| is_bucket(&table));
            if !exists && declared.is_none_or(|plan| plan.table.create.shape.shape != Shape::Files) {
                problems.add(table.fields.problem(
                    "file_fields",
                    format!("there is no bucket {bucket:?}: declare it with the shape files"),
                ));
                continue;
            }
            let (files, mut outside) = (&client.bucket(bucket), Vec::from_iter(outside));
            outside.sort_by_key(|(_, line)| *line);
            let described = stream::iter(outside).map(|(path, line)| async move {
                Ok::<_, Error>((
                    if exists { files.describe_file(&path, None).await? } else { None },
                    path,
                    line,
                ))
            });
            let mut described = described.buffered(FILES_AT_ONCE);
            while let Some((file, path, line)) = described.try_next().await? {
                let Some(file) = file else {
                    let what = format!(
                        "{name:?} points at {path:?}, which neither the module nor bucket {bucket:?} has: add the file, or correct the path"
                    );
                    problems.add(Problem::at(&rows.shown, line, what));
                    continue;
                };
                newest = newest.max(file.ts);
            }
        }
        Ok(newest)
    }
}
