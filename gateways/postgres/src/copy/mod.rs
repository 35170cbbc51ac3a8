//! The messages of `COPY`. Rows pass through in both directions, so its memory does not depend on their number.
//!
//! | File | What it holds |
//! |---|---|
//! | `reader.rs` | turns the data of a client into rows, and reads the binary format |
//! | `lines.rs`, `fields.rs` | the lines of text and CSV; their fields |
//! | `writer.rs` | writes all three formats |

mod fields;
mod lines;
mod reader;
mod writer;

pub(crate) use writer::Writer;

use crate::limits::MESSAGE_BYTES_MAX;
use crate::results::send_warnings;
use crate::wire::{Body, FATAL, Wire, malformed, refusal};
use bytes::BufMut as _;
use ebla_client::Error;
use ebla_schema::Column;
use ebla_sql::{Answer, CopyFormat, CopyInput, CopyLine, CopyOptions, Prepared, SQLSTATE, Session};
use reader::Reader;
use tokio::sync::mpsc;

/// The start of the binary format.
const SIGNATURE: &[u8; 11] = b"PGCOPY\n\xff\r\n\0";

/// The control characters that the text format writes as a backslash and a letter.
const ESCAPES: [(u8, u8); 6] =
    [(8, b'b'), (12, b'f'), (b'\n', b'n'), (b'\r', b'r'), (b'\t', b't'), (11, b'v')];

fn bad_format(message: &str) -> Error {
    refusal("22P04", message)
}

/// For each column, whether an option names it.
fn marked(names: &[String], columns: &[Column]) -> Result<Vec<bool>, Error> {
    if let Some(name) = names.iter().find(|name| columns.iter().all(|column| column.name != **name)) {
        return Err(refusal("42703", format!("COPY has no column {name:?}: remove it from the options")));
    }
    Ok(columns.iter().map(|column| names.contains(&column.name)).collect())
}

fn begin(wire: &mut Wire, tag: u8, options: &CopyOptions, columns: usize) {
    let is_binary = options.format == CopyFormat::Binary;
    wire.send(tag, |out| {
        out.put_u8(is_binary.into());
        out.put_u16(columns as u16);
        (0..columns).for_each(|_| out.put_u16(is_binary.into()));
    });
}

/// Sends the rows of `COPY TO`, one in each message, and gives their number.
pub(crate) async fn send(
    wire: &mut Wire,
    session: &Session,
    mut writer: Writer<'_>,
    mut answer: Answer,
) -> Result<u64, Error> {
    let mut sent = 0;
    begin(wire, b'H', writer.options, answer.columns.len());
    writer.header(wire);
    while let Some(row) = wire.attend(answer.next_row()).await? {
        let context = session.context_of(&mut answer);
        Answer::printing(&row, || wire.try_send(b'd', |out| writer.row(out, &row, context)))?;
        sent += 1;
        if wire.is_full() {
            wire.flush().await?;
        }
    }
    writer.trailer(wire);
    wire.send(b'c', |_| {});
    send_warnings(wire, session, &mut answer);
    Ok(sent)
}

/// Runs `COPY FROM`.
pub(crate) async fn receive(
    wire: &mut Wire,
    session: &mut Session,
    prepared: &Prepared,
    options: &CopyOptions,
) -> Result<Answer, Error> {
    let (columns, (sender, chunks)) = (wire.attend(session.copy_columns(prepared)).await?, mpsc::channel(1));
    let reader = Reader::new(options, columns.clone())?;
    begin(wire, b'G', options, columns.len());
    wire.flush().await?;
    let (forwarded, answer) = tokio::join!(
        forward(wire, reader, sender),
        session.copy_from(prepared, CopyInput { columns, chunks })
    );
    // The next message cannot be found after such an error.
    forwarded.map_err(|error| error.with_fact(SQLSTATE, "08006").with_fact(FATAL, true)).and(answer)
}

/// Hands rows to the statement until the data or the statement ends. An error in the data is its last row.
async fn forward(
    wire: &mut Wire,
    mut reader: Reader<'_>,
    sender: mpsc::Sender<Vec<CopyLine>>,
) -> Result<(), Error> {
    let mut _memory = None;
    loop {
        tokio::select! {
            biased;
            () = sender.closed() => return Ok(()),
            readable = wire.readable() => readable?,
        }
        match wire.receive(MESSAGE_BYTES_MAX).await? {
            (b'd', data) => reader.push(&data),
            (b'c', _) => reader.finish(),
            (b'f', why) => reader.fail(refusal(
                "57014",
                format!("the client has ended COPY: {}", Body(&why).text().unwrap_or("")),
            )),
            (b'H' | b'S', _) => {}
            _ => return Err(malformed()),
        }
        while let Some(chunk) = reader.chunk() {
            let is_last = chunk.last().is_none_or(|line| line.values.is_err());
            if sender.send(chunk).await.is_err() || is_last {
                return Ok(());
            }
        }
        _memory = wire.reserve(reader.buffered_bytes())?;
    }
}
