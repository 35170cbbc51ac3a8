//! `ebla top`: the busiest tablets and keys.

use super::{context, note, output};
use crate::cli::Global;
use crate::operations::heat::{By, Rates, Top, top};
use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::SystemTime;

/// Clears a terminal and goes to its upper left corner.
const CLEAR: &str = "\u{1b}[2J\u{1b}[H";

/// Shows one picture as JSON, or one after the other for people until they end it.
pub async fn run(global: &Global, args: Top) -> anyhow::Result<ExitCode> {
    let context = context(global, args.wait).await?;
    loop {
        let heat = top(&context, &args).await?;
        let mut out = output(global);
        if !out.is_table() {
            out.one(&heat, String::new)?;
            return Ok(ExitCode::SUCCESS);
        }
        if io::stdout().is_terminal() {
            out.bytes(CLEAR.as_bytes())?;
        }
        let time = humantime::format_rfc3339_seconds(SystemTime::now());
        let Rates { reads_per_s, writes_per_s, bytes_per_s } = heat.rates;
        let total = format!("{reads_per_s} reads/s, {writes_per_s} writes/s, {bytes_per_s} bytes/s");
        out.one(&heat, || format!("{time}  {} servers, {total}", heat.servers))?;
        let rates = ["reads_per_s", "writes_per_s", "bytes_per_s"];
        out.list(&[&["tablet", "table", "server"], &rates[..]].concat(), &heat.tablets)?;
        let columns = [&["key", "table", "tablet", "server"], &rates[..], &["tablet_percent"]].concat();
        match args.by {
            By::Key => out.list(&columns, &heat.keys)?,
            By::Prefix => out.list(&[&["prefix", "table"], &rates[..]].concat(), &heat.prefixes)?,
            By::Token => out.list(&["token", "requests_per_s"], &heat.tokens)?,
        }
        for (server, error) in &heat.errors {
            note(&format!("server {} at {} did not answer: {error}", server.id, server.address));
        }
    }
}
