//! `ebla sql`: runs statements from an argument, a file or a shell. Also `ebla worker list`.

use super::{connect, context, note, output};
use crate::cli::{Global, Sql, Wait};
use crate::exit::{Failure, report};
use crate::operations::sql::{SqlColumn, columns_of, json_row, request_at, summary_of, workers};
use crate::output::{Format, counted, one_line};
use ebla_client::{Client, Error, QueryRows, v1};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::ApiError;
use ebla_sql::split;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use serde_json::to_string;
use std::io::{self, BufWriter, IsTerminal as _, Read as _, Write};
use std::path::Path;
use std::process::ExitCode;

/// Longest script. It is split in memory.
const SCRIPT_BYTES_MAX: u64 = 32 << 20;

/// Rows that are aligned together. A longer result repeats its header.
const TABLE_ROWS: usize = 10_000;

/// `ebla worker list`.
pub async fn list_workers(global: &Global, wait: Wait) -> anyhow::Result<ExitCode> {
    output(global).list(
        &["address", "zone", "postgres", "version", "queries", "does"],
        &workers(&context(global, wait).await?, &wait).await?,
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Runs statements until one fails.
pub async fn run(global: &Global, args: Sql) -> anyhow::Result<ExitCode> {
    // `--timeout` is for statements, and does not prolong the search for the cluster.
    let client = connect(global, Wait { timeout: args.timeout.min(Wait::default().timeout) }).await?;
    let script = match (&args.statement, args.file.as_deref()) {
        (Some(text), _) => text.clone(),
        (None, None) if io::stdin().is_terminal() => return shell(global.output, &client, &args).await,
        (None, file) => read_script(file.unwrap_or(Path::new("-")))?,
    };
    let ((statements, last), mut lines_before) = (split(&script), 0);
    for sql in statements.into_iter().chain(last) {
        let ended = execute(global.output, &client, &args, sql.to_owned()).await;
        ended.map_err(|error| {
            error.downcast().map_or_else(|other| other, |error| in_script(error, lines_before).into())
        })?;
        lines_before += sql.matches('\n').count();
    }
    Ok(ExitCode::SUCCESS)
}

/// Lets the error of a statement name the line of the script.
fn in_script(error: Error, lines_before: usize) -> Error {
    let Some(own) = error.fact("line").and_then(|line| line.parse::<usize>().ok()) else { return error };
    let (line, mut error) = (lines_before + own, ApiError::from(error));
    error.message = error.message.replacen(&format!("line {own},"), &format!("line {line},"), 1);
    Error::from(error).with_fact("line", line)
}

fn read_script(path: &Path) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    if crate::load::open(path)?.0.take(SCRIPT_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64
        > SCRIPT_BYTES_MAX
    {
        return Err(Failure::usage(format!(
            "a script has at most {SCRIPT_BYTES_MAX} bytes: split it, or use `ebla load`"
        ))
        .into());
    }
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) if text.contains('\n') && !text.contains('\0') => Ok(text.into_owned()),
        (text, _, false) if !text.contains('\0') => Ok(text.replace('\r', "\n")),
        _ => Err(Failure::usage("the script is not UTF-8: save it as UTF-8").into()),
    }
}

async fn shell(format: Format, client: &Client, args: &Sql) -> anyhow::Result<ExitCode> {
    let (mut editor, mut text) = (DefaultEditor::new()?, String::new());
    let history = std::env::home_dir().unwrap_or_default().join(".ebla_sql_history");
    // The shell also works without a history.
    editor.load_history(&history).ok();
    note("End each statement with a semicolon. Ctrl-C cancels it, and Ctrl-D or \\q leaves.");
    loop {
        match editor.readline(if text.is_empty() { "ebla> " } else { "   -> " }) {
            Ok(line) if text.is_empty() && ["\\q", "quit", "exit"].contains(&line.trim()) => break,
            Ok(line) => text += &(line + "\n"),
            Err(ReadlineError::Interrupted) => text.clear(),
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(error.into()),
        }
        let (statements, None) = split(&text) else { continue };
        editor.add_history_entry(text.trim()).and_then(|_| editor.append_history(&history)).ok();
        for sql in statements {
            let ended = tokio::select! {
                ended = execute(format, client, args, sql.to_owned()) => ended,
                _ = tokio::signal::ctrl_c() => Err(Failure::interrupted("cancelled; a write may have taken effect").into()),
            };
            if let Err(error) = ended {
                let _ = report(&error, format);
                break;
            }
        }
        text.clear();
    }
    Ok(ExitCode::SUCCESS)
}

async fn execute(format: Format, client: &Client, args: &Sql, sql: String) -> anyhow::Result<()> {
    let request = v1::SqlRequest {
        sql,
        params: args.param.iter().map(|text| v1::QueryValue { text: Some(text.clone()) }).collect(),
        page_size: args.page_size.unwrap_or(0),
        page: args.page.clone().unwrap_or_default(),
        partial: args.partial,
        fresh: args.fresh,
        bounded: args.bounded,
        timeout_ms: whole_ms(args.timeout),
        ..request_at(args.at)
    };
    let (rows, out) = (&mut client.query(request).await?, &mut BufWriter::new(crate::terminal::stdout()));
    let columns = &columns_of(rows);
    match format {
        Format::Json => return print_json(out, columns, rows).await,
        Format::Jsonl => print_lines(out, columns, rows).await?,
        Format::Table => print_table(out, columns, rows).await?,
    }
    out.flush()?;
    let summary = summary_of(rows);
    summary.notes.iter().for_each(|text| note(&format!("note: {text}")));
    summary.next.iter().for_each(|token| note(&format!("more rows follow: add --page {token}")));
    Ok(())
}

/// Streams the object that HTTP returns.
async fn print_json(out: &mut impl Write, columns: &[SqlColumn], rows: &mut QueryRows) -> anyhow::Result<()> {
    write!(out, r#"{{"columns":{},"rows":["#, to_string(columns)?)?;
    let mut comma = "";
    while let Some(row) = rows.next_row().await? {
        write!(out, "{}{}", std::mem::replace(&mut comma, ","), to_string(&json_row(columns, row))?)?;
    }
    writeln!(out, "],{}", &to_string(&summary_of(rows))?[1..])?;
    Ok(out.flush()?)
}

async fn print_lines(
    out: &mut impl Write,
    columns: &[SqlColumn],
    rows: &mut QueryRows,
) -> anyhow::Result<()> {
    let mut names = Vec::new();
    for (column, number) in columns.iter().zip(1..) {
        let name = to_string(&column.name)?;
        names.push(if names.contains(&name) {
            to_string(&format!("{}_{number}", column.name))?
        } else {
            name
        });
    }
    while let Some(row) = rows.next_row().await? {
        let members: Vec<_> =
            names.iter().zip(json_row(columns, row)).map(|(name, value)| format!("{name}:{value}")).collect();
        writeln!(out, "{{{}}}", members.join(","))?;
    }
    if columns.is_empty() {
        writeln!(out, "{}", to_string(&summary_of(rows))?)?;
    }
    Ok(())
}

async fn print_table(
    out: &mut impl Write,
    columns: &[SqlColumn],
    rows: &mut QueryRows,
) -> anyhow::Result<()> {
    let mut empty = comfy_table::Table::new();
    empty
        .load_style(comfy_table::presets::NOTHING)
        .set_header(columns.iter().map(|column| one_line(column.name.clone())));
    for column in empty.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let (mut table, mut count) = (empty.clone(), 0);
    while let Some(row) = rows.next_row().await? {
        if table.row_count() == TABLE_ROWS {
            writeln!(out, "{}", std::mem::replace(&mut table, empty.clone()).trim_fmt())?;
        }
        table.add_row(row.into_iter().map(|text| text.map_or_else(|| "NULL".to_owned(), one_line)));
        count += 1;
    }
    if !columns.is_empty() {
        writeln!(out, "{}\n({})", table.trim_fmt(), counted(count, "row", "rows"))?;
    }
    let summary = summary_of(rows);
    match summary.changed {
        Some(changed) => writeln!(out, "{} {changed}", summary.command)?,
        None if columns.is_empty() => writeln!(out, "{}", summary.command)?,
        None => {}
    }
    Ok(())
}
