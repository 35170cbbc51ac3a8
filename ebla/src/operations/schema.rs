//! The schemas of tables, and typed values as JSON.

use super::flags::Wait;
use super::{Context, Route};
use crate::exit::Failure;
use crate::output::RowObject;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use clap::Args;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, ReadLog, Scan, Shape, Value, v1};
use ebla_schema::{Schema, SetOptions, State, drop_schema, set_schema};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Bytes after which a sample ends.
const SAMPLE_BYTES: usize = 32 << 20;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/tables/{table}/schema", "showSchema", show)
            .about("operations", "Show the schema of a table, as `ebla schema show`"),
        Route::call("POST /v1/tables/{table}/schema", "setSchema", set)
            .about("operations", "Set the schema of a table, as `ebla schema set`"),
        Route::call("DELETE /v1/tables/{table}/schema", "dropSchema", drop)
            .about("operations", "Remove the schema of a table, as `ebla schema drop`"),
        Route::call("GET /v1/tables/{table}/schema:infer", "inferSchema", infer)
            .about("operations", "Propose columns, as `ebla schema infer`")
            .range("sample", 0, u32::MAX.into()),
    ]
}

#[derive(Args, Debug)]
pub struct Declaration {
    /// The fields of JSON values, such as 'id bigint, total decimal(12,2) not null, tags text[]'
    #[arg(long, group = "values", conflicts_with = "message", value_name = "COLUMNS")]
    pub columns: Option<String>,
    /// A descriptor set that declares the message, in base64
    #[arg(long, group = "values", requires = "message", value_name = "BASE64")]
    pub descriptors: Option<String>,
    /// Full name of the protobuf message, such as shop.User
    #[arg(long, value_name = "NAME")]
    pub message: Option<String>,
    /// Columns within the key, such as '{region}/{id:8}'; default: those of the current schema
    #[arg(long, value_name = "PATTERN")]
    pub key: Option<String>,
    /// Accept fields that the schema does not declare
    #[arg(long)]
    pub open: bool,
}

impl Declaration {
    /// The declared schema. Without a pattern, its keys have that of `table`.
    pub async fn schema(&self, client: &Client, table: &str) -> anyhow::Result<Schema> {
        let schema = match (
            &self.columns,
            self.descriptors.as_ref().map(|text| BASE64_STANDARD.decode(text)),
            &self.message,
        ) {
            (Some(columns), ..) => {
                columns.parse().map(Schema::json).map_err(|why| format!("--columns {why}"))
            }
            (None, Some(Ok(descriptors)), Some(message)) => Schema::protobuf(&descriptors, message),
            _ => {
                Err("give --columns, or --message with --proto, --descriptor-set or --descriptors in base64"
                    .to_owned())
            }
        };
        let (mut schema, current) =
            (schema.map_err(Failure::usage)?, Schema::of(&*client.internal().current_table(table).await?)?);
        schema.is_open = self.open;
        let key = self.key.clone().or_else(|| current?.key_for(&schema));
        Ok(key.as_deref().into_iter().try_fold(schema, Schema::with_key).map_err(Failure::usage)?)
    }
}

#[derive(Args, Debug)]
pub struct SetSchema {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub declaration: Declaration,
    /// Set the schema even if existing rows do not fit
    #[arg(long)]
    pub allow_misfits: bool,
    /// Only check the change and the rows
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ShowSchema {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct InferSchema {
    /// Name of the table
    pub table: String,
    /// Number of rows to read
    #[arg(long, default_value = "10000", value_name = "N")]
    pub sample: u32,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct DropSchema {
    /// Name of the table
    pub table: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// The schema of a table.
#[derive(Serialize, JsonSchema)]
pub struct TableSchema {
    table: String,
    pub version: u64,
    /// `valid`, `checking` or `misfits`.
    pub state: String,
    /// The protobuf message; null for JSON.
    pub message: Option<String>,
    /// The pattern of the keys.
    pub key: Option<String>,
    pub open: bool,
    pub columns: Vec<SchemaColumn>,
}

/// A column of a schema.
#[derive(Serialize, JsonSchema)]
pub struct SchemaColumn {
    name: String,
    r#type: String,
    not_null: bool,
}

/// A change of a schema, or its dry run.
#[derive(Serialize, JsonSchema)]
pub struct SchemaChange {
    table: String,
    pub version: u64,
    /// `valid` or `misfits`.
    state: String,
    /// Rows that were checked; 0 if the change needs no check.
    pub checked: u64,
    pub misfits: u64,
    /// The first 20 misfits.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub examples: Vec<String>,
    /// The columns that have another type than the declared one, and why.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub notes: Vec<String>,
}

/// Columns that a sample fits.
#[derive(Serialize, JsonSchema)]
pub struct InferredSchema {
    /// As `--columns` takes them.
    pub columns: String,
    sampled: usize,
}

/// A removed schema.
#[derive(Serialize, JsonSchema)]
pub struct DroppedSchema {
    /// False if the table had none.
    pub dropped: bool,
}

fn name_of(state: State) -> String {
    format!("{state:?}").to_lowercase()
}

/// `ebla schema show`.
pub async fn show(context: &Context, args: &ShowSchema) -> anyhow::Result<TableSchema> {
    let none = || {
        Failure::key_not_found(format!(
            "table {:?} has no schema: set one with `ebla schema set`",
            args.table
        ))
    };
    let schema =
        Schema::of(&*context.client.internal().current_table(&args.table).await?)?.ok_or_else(none)?;
    let columns = schema.fields().iter().map(|it| SchemaColumn {
        name: it.name.clone(),
        r#type: it.declared_type(),
        not_null: it.not_null,
    });
    Ok(TableSchema {
        table: args.table.clone(),
        version: schema.version,
        state: name_of(schema.state),
        message: schema.message().map(str::to_owned),
        key: schema.key().map(|key| key.text.clone()),
        open: schema.is_open,
        columns: columns.collect(),
    })
}

/// `ebla schema set`.
pub async fn set(context: &Context, args: &SetSchema) -> anyhow::Result<SchemaChange> {
    let (schema, mut options) =
        (args.declaration.schema(&context.client, &args.table).await?, SetOptions::default());
    (options.allows_misfits, options.is_dry_run) = (args.allow_misfits, args.dry_run);
    let report = set_schema(&context.client, &args.table, schema, options).await?;
    let examples: Vec<_> = report
        .examples
        .iter()
        .map(|(key, misfit)| format!("{}: {misfit}", context.notation.text(key)))
        .collect();
    let (checked, misfits) = (report.checked, report.misfits);
    if !report.is_set && !args.dry_run {
        let hint = format!(
            "{misfits} of {checked} rows do not fit, so the schema is not set: correct them, or give --allow-misfits\n{}",
            examples.join("\n")
        );
        return Err(Error::new(ebla_client::Reason::SchemaMismatch, hint)
            .with_fact("misfits", misfits)
            .into());
    }
    Ok(SchemaChange {
        table: args.table.clone(),
        version: report.schema.version,
        state: name_of(report.schema.state),
        checked,
        misfits,
        examples,
        notes: report.notes,
    })
}

/// `ebla schema infer`.
pub async fn infer(context: &Context, args: &InferSchema) -> anyhow::Result<InferredSchema> {
    let (client, table, limit) = (&context.client, &args.table, args.sample as usize);
    let mut values = if let Shape::Log { .. } = client.shape(table).await? {
        let topics = stream::iter(client.log_topics(table, limit).await?);
        topics
            .flat_map(|topic| client.read_log(table, topic, ReadLog::default()))
            .map_ok(|message| message.value)
            .boxed()
    } else {
        client.scan(table, Scan::all())?.map_ok(|row| row.value.into_bytes()).boxed()
    };
    let (mut sample, mut bytes) = (Vec::new(), 0);
    while sample.len() < limit
        && bytes < SAMPLE_BYTES
        && let Some(value) = values.try_next().await?
    {
        bytes += value.len();
        sample.push(value);
    }
    let columns = ebla_schema::infer(sample.iter().map(|value| &value[..]));
    if columns.is_empty() {
        return Err(Failure::refused(
            "the sample has no JSON objects: write some rows first, or declare the columns",
        )
        .into());
    }
    Ok(InferredSchema { columns: columns.to_string(), sampled: sample.len() })
}

/// `ebla schema drop`.
pub async fn drop(context: &Context, args: &DropSchema) -> anyhow::Result<DroppedSchema> {
    Ok(DroppedSchema { dropped: drop_schema(&context.client, &args.table).await? })
}

/// The schema of a table, if it has one, for those who show and take its values.
#[derive(Clone, Debug)]
pub struct Typed(pub Option<Arc<Schema>>);

/// Decoded schemas, by the address of their table in a client's routes. The weak reference keeps that address unique.
static DECODED: Mutex<BTreeMap<usize, (Weak<v1::Table>, Typed)>> = Mutex::new(BTreeMap::new());

impl Typed {
    /// From the client's routes, which are new in a command.
    pub async fn cached(client: &Client, table: &str) -> Result<Self, Error> {
        let table = client.internal().cached_table(table).await?;
        let (address, decoded) =
            (Arc::as_ptr(&table).addr(), || DECODED.lock().unwrap_or_else(PoisonError::into_inner));
        if let Some((_, typed)) = decoded().get(&address) {
            return Ok(typed.clone());
        }
        let (typed, mut decoded) = (Self(Schema::of(&table)?.map(Arc::new)), decoded());
        decoded.retain(|_, (table, _)| table.strong_count() > 0);
        decoded.insert(address, (Arc::downgrade(&table), typed.clone()));
        Ok(typed)
    }

    /// A value as JSON. A message of a log has no key.
    pub fn json(&self, key: Option<&[u8]>, value: &[u8]) -> Option<Box<RawValue>> {
        RawValue::from_string(self.0.as_ref()?.to_json(key, value)).ok()
    }

    /// Adds the field `row`.
    pub fn show(&self, mut object: RowObject, key: &[u8], value: &Value) -> RowObject {
        if let Value::Bytes(value) = value {
            object.row = self.json(Some(key), value);
        }
        object
    }

    /// What people are shown in place of the bytes of a protobuf message.
    pub fn readable(&self, object: &RowObject) -> Option<String> {
        self.0
            .as_ref()?
            .message()
            .and(object.row.as_ref())
            .map(|row| crate::output::one_line(row.to_string()))
    }

    /// The value to store for JSON.
    pub fn encode(&self, key: Option<&[u8]>, json: Bytes) -> Result<Bytes, Error> {
        self.0.as_ref().map_or(Ok(json.clone()), |schema| {
            schema.encode_json(&json).map(Bytes::from).map_err(|misfit| misfit.refusal(key))
        })
    }
}
