//! Reads `module.json`, and checks it as far as that needs no cluster. Its paths stay inside of the module's folder.

use super::fields::{Fields, flags_of};
use super::files::Files;
use super::problems::{Problem, Problems};
use crate::cli::{Load, ProtoFiles};
use crate::exit::Failure;
use crate::load::{self, Object, json_lines};
use crate::operations::schema::Declaration;
use crate::operations::table_create::{self, CreateTable, Shape};
use crate::transfer::{Folder, is_safe};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use ebla_kernel::meta::check_table_name;
use ebla_schema::Schema;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

const MANIFEST: &str = "module.json";

/// It is read into memory.
const MANIFEST_BYTES: u64 = 4 << 20;

/// The fields of a table that are not flags.
const OWN_FIELDS: [&str; 4] = ["name", "files", "rows", "file_fields"];

/// A table as the module declares it.
pub struct Declared {
    pub fields: Fields,
    pub create: CreateTable,
    pub schema: Option<Schema>,
    pub files: Option<Files>,
    pub rows: Option<Rows>,
}

/// A file of rows.
pub struct Rows {
    pub folder: Folder,
    pub path: String,
    /// The path for messages.
    pub shown: PathBuf,
    pub shape: load::Shape,
    /// Fields that point at files, and their buckets.
    pub file_fields: BTreeMap<String, String>,
}

#[derive(Args)]
struct SchemaFlags {
    #[command(flatten)]
    declaration: Declaration,
    #[command(flatten)]
    files: ProtoFiles,
}

/// The tables of a module.
pub fn read(dir: &Path) -> Result<Vec<Declared>, Failure> {
    let file = dir.join(MANIFEST);
    let unreadable =
        |error| Failure::usage(format!("cannot read {file:?} ({error}): name the folder of a module"));
    let (root, mut bytes) = (Root { dir, folder: Folder::open(dir).map_err(unreadable)? }, Vec::new());
    let text = root.folder.file(MANIFEST).and_then(|file| json_lines(Box::new(file))).map_err(unreadable)?;
    text.take(MANIFEST_BYTES + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    let (mut problems, mut tables) = (Problems::default(), Vec::<Declared>::new());
    for fields in problems.take(objects(&file, &bytes)).unwrap_or_default() {
        match root.table(fields, &mut problems) {
            Ok(table) if tables.iter().any(|other| other.create.name == table.create.name) => {
                problems.add(
                    table
                        .fields
                        .problem("name", format!("table {:?} appears twice: remove one", table.create.name)),
                );
            }
            table => tables.extend(problems.take(table)),
        }
    }
    problems.end().map(|()| tables)
}

/// The elements of `tables`.
fn objects(file: &Path, bytes: &[u8]) -> Result<Vec<Fields>, Problem> {
    if bytes.len() as u64 > MANIFEST_BYTES {
        return Err(Problem::in_file(
            file,
            format!("it has more than {MANIFEST_BYTES} bytes: split the module"),
        ));
    }
    let invalid = |error: serde_json::Error| {
        Problem::at(file, error.line() as u64, format!("{error}: give a JSON object in UTF-8"))
    };
    serde_json::from_slice::<serde_json::Value>(bytes).map_err(invalid)?;
    let text = &*String::from_utf8_lossy(bytes);
    let (top, object) =
        (Fields::parse(file, text, text)?, serde_json::from_str::<Object<'_>>(text).map_err(invalid)?);
    top.allow(&["tables".to_owned()])?;
    let tables = object.get("tables").and_then(|list| serde_json::from_str::<Vec<&RawValue>>(list).ok());
    let tables = tables.ok_or_else(|| top.wrong("tables", r#"a list, such as [{"name":"users"}]"#))?;
    tables.iter().map(|table| Fields::parse(file, text, table.get())).collect()
}

/// The folder of a module.
struct Root<'a> {
    dir: &'a Path,
    folder: Folder,
}

impl Root<'_> {
    fn table(&self, fields: Fields, problems: &mut Problems) -> Result<Declared, Problem> {
        let (of_table, of_schema, mut of_rows) =
            (flags_of::<CreateTable>(), flags_of::<SchemaFlags>(), flags_of::<Load>());
        of_rows.retain(|name| !of_table.contains(name));
        fields.allow(&[&OWN_FIELDS.map(String::from)[..], &of_table, &of_schema, &of_rows].concat())?;
        let name: String =
            fields.get("name", "a string")?.ok_or_else(|| fields.wrong("name", "the name of the table"))?;
        check_table_name(&name).map_err(|error| fields.problem("name", error))?;
        let create: CreateTable = fields.arguments(&[&name])?;
        table_create::check(&create).map_err(|error| fields.problem("", error))?;

        let shape = create.shape.shape;
        let require = |field: &str, is_met: bool, what: &str| match fields.has(field) && !is_met {
            true => Err(fields.problem(
                field,
                format!("the field {field:?} needs {what}: give that, or leave the field out"),
            )),
            false => Ok(()),
        };
        require("files", shape == Shape::Files, "the shape files")?;
        require("rows", matches!(shape, Shape::Rows | Shape::Crdt), "the shape rows or crdt")?;
        require("key", shape == Shape::Rows, "the shape rows")?;
        for field in &of_schema {
            require(field, matches!(shape, Shape::Rows | Shape::Log), "the shape rows or log")?;
        }
        for field in of_rows.iter().map(String::as_str).chain(["file_fields"]) {
            require(field, fields.has("rows"), "the field \"rows\"")?;
        }

        let schema =
            of_schema.iter().any(|field| fields.has(field)).then(|| self.schema(&fields)).transpose()?;
        let rows = fields
            .get::<PathBuf>("rows", "the path of a file")?
            .map(|path| self.rows(&fields, &name, &path))
            .transpose()?;
        let files = fields.get::<PathBuf>("files", "the path of a folder")?.map(|path| {
            inside(&fields, "files", &path, |path| {
                Files::check(self.folder.folder(path)?, &self.dir.join(path), problems)
            })
        });
        Ok(Declared { files: files.transpose()?, fields, create, schema, rows })
    }

    fn rows(&self, fields: &Fields, table: &str, path: &Path) -> Result<Rows, Problem> {
        let path = inside(fields, "rows", path, |path| self.folder.file(path).map(|_| path.to_owned()))?;
        let shape = load::Shape::new(&fields.arguments(&[table, &path])?)
            .map_err(|error| fields.problem("rows", error))?;
        let file_fields = fields
            .get("file_fields", r#"fields and their buckets, such as {"logo":"media"}"#)?
            .unwrap_or_default();
        Ok(Rows { folder: self.folder.clone(), shown: self.dir.join(&path), path, shape, file_fields })
    }

    fn schema(&self, fields: &Fields) -> Result<Schema, Problem> {
        let SchemaFlags { mut declaration, mut files } = fields.arguments(&[])?;
        for (field, path) in [("proto", &mut files.proto), ("descriptor_set", &mut files.descriptor_set)] {
            let Some(path) = path else { continue };
            *path = inside(fields, field, path, |path| self.folder.file(path).map(|_| self.dir.join(path)))?;
        }
        for path in &mut files.include {
            *path = match *path == Path::new(".") {
                true => self.dir.to_owned(),
                false => inside(fields, "include", path, |path| {
                    self.folder.folder(path).map(|_| self.dir.join(path))
                })?,
            };
        }
        files.add_to(&mut declaration).map_err(|error| fields.problem("proto", error))?;
        let Declaration { columns, descriptors, message, key, open } = declaration;
        let mut schema = match (columns, descriptors.map(|text| BASE64_STANDARD.decode(text)), message) {
            (Some(columns), ..) => columns
                .parse()
                .map(Schema::json)
                .map_err(|why| fields.problem("columns", format!("\"columns\" {why}"))),
            (None, Some(Ok(set)), Some(message)) => {
                Schema::protobuf(&set, &message).map_err(|why| fields.problem("message", why))
            }
            _ => Err(fields.problem(
                "key",
                r#"a schema needs "columns", or "message" and "proto"; without one, give "key_field""#,
            )),
        }?;
        schema.is_open = open;
        key.as_deref()
            .into_iter()
            .try_fold(schema, Schema::with_key)
            .map_err(|why| fields.problem("key", why))
    }
}

/// Opens the path that a field names.
fn inside<T>(
    fields: &Fields,
    field: &str,
    path: &Path,
    open: impl FnOnce(&str) -> io::Result<T>,
) -> Result<T, Problem> {
    let text = path.to_string_lossy();
    let text = text.trim_start_matches("./").trim_end_matches('/');
    if !is_safe(text) {
        return Err(fields.wrong(field, "a relative path inside of the module's folder"));
    }
    open(text).map_err(|error| fields.problem(field, format!("cannot read {path:?}: {error}")))
}
