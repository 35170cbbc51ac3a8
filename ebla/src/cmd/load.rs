//! `ebla load`: loads a file, or with `--dry-run` shows how it would be read. `crate::load` does the work.

use super::{connect, output};
use crate::cli::{Global, Load};
use crate::exit::FAILED;
use crate::load::{Account, Chunks, Loaded, Shape, is_wide, load, open, progress, read, wide};
use crate::operations::schema::Typed;
use crate::output::{Field, Output};
use ebla_client::Reason;
use ebla_schema::Schema;
use ebla_sql::LoadTarget;
use serde_json::{Value as Json, json};
use std::process::ExitCode;
use std::sync::Arc;

/// Rows that are shown.
const ROWS_SHOWN_MAX: usize = 10;

/// Loads the file and prints the account.
pub async fn run(global: &Global, args: Load) -> anyhow::Result<ExitCode> {
    let shape = Shape::new(&args)?;
    let (file, size) = open(&args.file)?;
    let progress = progress(size);
    let file = Box::new(progress.wrap_read(file));
    let mut account = Account::new(progress);
    if args.dry_run {
        account.replaces = args.replace;
        let first = match describe(global, &args).await {
            Table::Wide => {
                wide::check(&args, &shape)?;
                wide::load(None, file, &mut account).await?;
                Vec::new()
            }
            Table::Rows(schema, target) => {
                let (read_as, chunks) = read(shape.of_table(schema).with_target(target), file).await?;
                account.begin(read_as);
                count(&output(global), &mut account, chunks).await?
            }
        };
        return print_dry_run(&mut output(global), account, first);
    }
    let client = connect(global, args.wait).await?;
    let (account, result) = load(client, args, shape, file, account, true).await?;
    output(global).one(&account.report(), || account.summary("loaded"))?;
    result?;
    Ok(exit_code(&account))
}

/// Lines that were rejected are a failure, however many were not.
fn exit_code(account: &Account) -> ExitCode {
    if account.rejected == 0 { ExitCode::SUCCESS } else { ExitCode::from(FAILED) }
}

/// What a dry run knows of its table.
enum Table {
    Rows(Option<Arc<Schema>>, Option<Arc<LoadTarget>>),
    Wide,
}

/// A dry run needs no cluster, but uses the table's shape and schema if it finds them.
async fn describe(global: &Global, args: &Load) -> Table {
    let found = async {
        let client = connect(global, args.wait).await?;
        if is_wide(&client, &args.table).await? {
            return Ok(Table::Wide);
        }
        let target = LoadTarget::open(&client, &args.table).await?.map(|it| Arc::new(it.for_dry_run()));
        anyhow::Ok(Table::Rows(Typed::cached(&client, &args.table).await?.0, target))
    };
    found.await.unwrap_or_else(|error| {
        let is_absent = |error: &ebla_client::Error| {
            matches!(error.reason(), Reason::Unavailable | Reason::TableNotFound)
        };
        if !error.downcast_ref().is_some_and(is_absent) {
            super::note(&format!("note: the rows are not checked against a schema: {error}"));
        }
        Table::Rows(None, None)
    })
}

/// Reads the whole file and writes nothing. Returns its first rows.
async fn count(out: &Output, account: &mut Account, mut chunks: Chunks) -> anyhow::Result<Vec<Json>> {
    let mut first = Vec::new();
    while let Some(chunk) = chunks.recv().await {
        let mut chunk = chunk?;
        account.read(&mut chunk);
        let left = ROWS_SHOWN_MAX - first.len();
        first.extend(chunk.rows.iter().take(left).map(|row| row_json(out, row)));
        chunk.rows.iter().for_each(|row| account.take(row.row.bytes()));
        account.show();
    }
    Ok(first)
}

fn print_dry_run(out: &mut Output, mut account: Account, first: Vec<Json>) -> anyhow::Result<ExitCode> {
    account.note_if_empty();
    account.close();
    if out.is_table() {
        if !first.is_empty() {
            out.list(&["line", "key", "value"], &first)?;
        }
        out.one(&Json::Null, || account.summary("nothing is written: would load"))?;
    } else {
        let mut object = json!(account.report());
        object["rows"] = object["loaded"].take();
        object["loaded"] = json!(0);
        object["first_rows"] = first.into();
        out.one(&object, String::new)?;
    }
    Ok(exit_code(&account))
}

fn row_json(out: &Output, row: &Loaded) -> Json {
    let (key, value) = (Field::Bytes(&row.row.key), Field::of(&row.row.value));
    out.object(vec![("line", Field::Other(row.line.into())), ("key", key), ("value", value)])
}
