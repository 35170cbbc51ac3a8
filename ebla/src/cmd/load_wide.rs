//! `ebla load` into a wide table: lines of JSON as `ebla export` prints them. A line is one write.

use super::{note, output};
use crate::cli::{Global, Load, LoadFormat};
use crate::exit::FAILED;
use crate::load::{Object, json_lines, open};
use crate::operations::cells::{Columns, refuse};
use crate::output::counted;
use anyhow::Context as _;
use ebla_client::Reason;
use ebla_wide::limits::VALUE_BYTES_MAX;
use ebla_wide::{Mutation, RowWrite, Time, WideTable};
use serde_json::json;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::ExitCode;

/// Longest line: the longest value with each byte as a JSON escape, and the rest of its row.
const LINE_BYTES_MAX: u64 = 7 * VALUE_BYTES_MAX as u64;

/// Lines that are written at once, and their bytes.
const BATCH_LINES: usize = 10_000;
const BATCH_BYTES: usize = 8 << 20;

/// The fields of a cell, and those that mark its encoding.
const CELL_FIELDS: [&str; 6] = ["column", "value", "time_us", "escaped", "hex", "encoded"];

/// Rejected lines that are named.
const REJECTIONS_SHOWN: u64 = 10;

#[derive(Default)]
struct Account {
    loaded: u64,
    rejected: u64,
}

impl Account {
    fn reject(&mut self, line: u64, why: &str) {
        self.rejected += 1;
        if self.rejected <= REJECTIONS_SHOWN {
            note(&format!("line {line} is rejected: {why}"));
        }
    }

    async fn write(&mut self, table: &WideTable, batch: Vec<(u64, RowWrite)>) -> anyhow::Result<()> {
        let (lines, writes): (Vec<_>, _) = batch.into_iter().unzip();
        let results = table.write_all(writes).await;
        // An unknown family has the same reason as a dropped table.
        if results
            .iter()
            .any(|result| result.as_ref().is_err_and(|error| error.reason() == Reason::TableNotFound))
        {
            table.families().await.context("the load ended early")?;
        }
        for (line, result) in lines.into_iter().zip(results) {
            match result {
                Ok(()) => self.loaded += 1,
                Err(error) if matches!(error.reason(), Reason::BadRequest | Reason::TableNotFound) => {
                    self.reject(line, error.message())
                }
                Err(error) => {
                    return Err(error)
                        .context(format!("the load ended early at line {line}: load the file again"));
                }
            }
        }
        Ok(())
    }
}

/// Loads the file and prints the account.
pub async fn run(global: &Global, table: &WideTable, args: &Load) -> anyhow::Result<ExitCode> {
    refuse("other formats than jsonl", args.format.is_some_and(|format| format != LoadFormat::Jsonl))?;
    let names_fields = args.key_field.is_some() || args.value_field.is_some();
    refuse(
        "--key-field, --value-field, --encoding or --ack",
        names_fields || args.encoding.is_some() || args.ack.ack.is_some(),
    )?;
    let unreadable = || format!("cannot read {}", args.file.display());
    let mut input = BufReader::new(json_lines(open(&args.file)?.0).with_context(unreadable)?);
    let (mut account, mut batch, mut bytes, mut line) = (Account::default(), Vec::new(), 0, Vec::new());
    for number in 1.. {
        line.clear();
        if input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line).with_context(unreadable)? == 0 {
            break;
        }
        anyhow::ensure!(
            (line.len() as u64) < LINE_BYTES_MAX,
            "line {number} has more than {LINE_BYTES_MAX} bytes: split it"
        );
        match row_write(line.trim_ascii()) {
            Ok(write) => batch.extend(write.map(|write| (number, write))),
            Err(why) => account.reject(number, &why),
        }
        bytes += line.len();
        if batch.len() >= BATCH_LINES || bytes >= BATCH_BYTES {
            account.write(table, std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
    }
    account.write(table, batch).await?;
    let Account { loaded, rejected } = account;
    let summary = format!("loaded {}, rejected {rejected}", counted(loaded, "line", "lines"));
    output(global).one(&json!({ "loaded": loaded, "rejected": rejected }), || summary)?;
    Ok(if rejected == 0 { ExitCode::SUCCESS } else { ExitCode::from(FAILED) })
}

/// None for an empty line.
fn row_write(line: &[u8]) -> Result<Option<RowWrite>, String> {
    if line.is_empty() {
        return Ok(None);
    }
    let form = r#"give lines such as {"key":"ada","cells":[{"column":"info:city","value":"Uruk"}]}"#;
    let row: Object<'_> =
        serde_json::from_slice(line).map_err(|error| format!("it is no JSON object ({error}): {form}"))?;
    let cells = row.get("cells").and_then(|cells| serde_json::from_str::<Vec<Object<'_>>>(cells).ok());
    let cells = cells.ok_or_else(|| format!("it has no list of objects \"cells\": {form}"))?;
    Ok(Some(RowWrite::new(row.bytes("key")?, cells.iter().map(set).collect::<Result<_, _>>()?)))
}

fn set(cell: &Object<'_>) -> Result<Mutation, String> {
    if let Some(name) = cell.names().find(|name| !CELL_FIELDS.contains(name)) {
        return Err(format!("a cell has the unknown field {name:?}: give column, value and time_us"));
    }
    let Columns { family, qualifier } = Columns::parse(&cell.bytes("column")?);
    let qualifier = qualifier.ok_or("a column has no colon: give FAMILY:QUALIFIER")?;
    let time = match cell.get("time_us").map(|time| time.trim_matches('"')) {
        None | Some("null") => Time::Server,
        Some(time) => Time::Exact(
            time.parse().map_err(|_| "a time_us is no whole number: give microseconds since 1970")?,
        ),
    };
    Ok(Mutation::Set { family, qualifier, time, value: cell.bytes("value")?.into() })
}
