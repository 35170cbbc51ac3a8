//! `ebla load`: loads a file, or with `--dry-run` shows how it would be read. `crate::load` does the work.

use super::{connect, load_wide, output, wide};
use crate::cli::{Global, Load};
use crate::exit::FAILED;
use crate::load::{Account, Chunks, Loaded, Shape, load, open, progress, read};
use crate::operations::schema::Typed;
use crate::output::{Field, Output};
use ebla_client::Reason;
use serde_json::{Value as Json, json};
use std::process::ExitCode;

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
        // A dry run needs no cluster, but uses the table's schema if it finds one.
        let schema =
            match async { anyhow::Ok(Typed::cached(&connect(global, args.wait).await?, &args.table).await?) }
                .await
            {
                Ok(Typed(schema)) => schema,
                Err(error) => {
                    let is_absent = |error: &ebla_client::Error| {
                        matches!(error.reason(), Reason::Unavailable | Reason::TableNotFound)
                    };
                    if !error.downcast_ref().is_some_and(is_absent) {
                        super::note(&format!("note: the rows are not checked against a schema: {error}"));
                    }
                    None
                }
            };
        let (read_as, chunks) = read(shape.of_table(schema), file).await?;
        account.begin(read_as);
        return dry_run(&mut output(global), account, chunks).await;
    }
    let client = connect(global, args.wait).await?;
    if let Some(table) = wide::table(&client, &args.table, false).await? {
        return load_wide::run(global, &table, &args).await;
    }
    let (account, result) = load(client, args, shape, file, account, true).await?;
    output(global).one(&account.report(), || account.summary("loaded"))?;
    result?;
    Ok(exit_code(&account))
}

/// Lines that were rejected are a failure, however many were not.
fn exit_code(account: &Account) -> ExitCode {
    if account.rejected == 0 { ExitCode::SUCCESS } else { ExitCode::from(FAILED) }
}

/// Reads the whole file and writes nothing.
async fn dry_run(out: &mut Output, mut account: Account, mut chunks: Chunks) -> anyhow::Result<ExitCode> {
    let mut first = Vec::new();
    while let Some(chunk) = chunks.recv().await {
        let chunk = chunk?;
        account.read(&chunk);
        let left = ROWS_SHOWN_MAX - first.len();
        first.extend(chunk.rows.iter().take(left).map(|row| row_json(out, row)));
        chunk.rows.iter().for_each(|row| account.take(row.row.bytes()));
        account.show();
    }
    account.note_if_empty();
    account.close();
    if out.is_table() {
        out.list(&["line", "key", "value"], &first)?;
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
