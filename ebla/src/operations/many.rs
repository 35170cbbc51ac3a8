//! Several rows and ranges at one timestamp.

use super::fields::JSON_INTEGER_MAX;
use super::flags::Wait;
use super::route::Body;
use super::rows::timestamp;
use super::schema::Typed;
use super::{Context, Route};
use crate::exit::Failure;
use crate::output::RowObject;
use crate::parse;
use clap::Args;
use ebla_client::{Cell, GetMany, Row, Scan};
use schemars::JsonSchema;
use serde::Serialize;
use std::ffi::OsString;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let route = Route::call("POST /v1/tables/{table}:get", "getMany", get)
        .about("rows", "Read several rows and ranges at one timestamp, as `ebla get-many`")
        .range("limit", 1, JSON_INTEGER_MAX)
        .errors(&[410]);
    // A call without keys reads only the timestamp.
    vec![Route { body: route.body.map(|body| Body { is_required: false, ..body }), ..route }]
}

#[derive(Args, Debug)]
pub struct GetRows {
    /// Name of the table
    pub table: String,
    /// Keys of the rows
    pub keys: Vec<OsString>,
    /// Also read the rows with this prefix; may be repeated
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Vec<OsString>,
    /// Also read the rows from this key on; may be repeated, each with a --to
    #[arg(long, allow_hyphen_values = true, value_name = "K")]
    pub from: Vec<OsString>,
    /// End key of such a range, exclusive; empty: the end of the table
    #[arg(long, allow_hyphen_values = true, value_name = "K")]
    pub to: Vec<OsString>,
    /// Maximum number of rows of each prefix and range
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), value_name = "N")]
    pub limit: Option<u64>,
    /// Read each prefix and range in descending key order
    #[arg(long)]
    pub reverse: bool,
    /// Read as of a timestamp: a version's ts, an RFC 3339 or Unix time, or a duration ago such as -5m
    #[arg(long, allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub at: Option<parse::At>,
    #[command(flatten)]
    pub wait: Wait,
}

/// Rows that were read at one timestamp.
#[derive(Serialize, JsonSchema)]
pub struct ManyRows {
    /// One for each key, in the order of the request; null where there is no row.
    pub rows: Vec<Option<RowObject>>,
    /// The rows of each prefix, and then those of each range.
    pub ranges: Vec<Vec<RowObject>>,
    ts: String,
}

/// The same, as the client returns it.
pub async fn read(
    Context { client, notation, .. }: &Context,
    args: &GetRows,
) -> anyhow::Result<ebla_client::ManyRows> {
    if args.from.len() != args.to.len() {
        return Err(Failure::usage("each --from needs a --to: give '' for the end of the table").into());
    }
    let bytes = |argument: &OsString| notation.argument(argument);
    let prefixes = args.prefix.iter().map(|prefix| Scan::prefix(bytes(prefix)));
    let ranges = args.from.iter().zip(&args.to).map(|(from, to)| Scan::range(bytes(from), bytes(to)));
    let ranges = prefixes
        .chain(ranges)
        .map(|scan| Scan { limit: args.limit, reverse: args.reverse, ..scan })
        .collect();
    let keys = args.keys.iter().map(bytes).collect();
    let at = timestamp(client, &args.table, args.at).await?;
    Ok(client.get_many(&args.table, GetMany { keys, ranges, at }).await?)
}

/// `ebla get-many`.
pub async fn get(context: &Context, args: &GetRows) -> anyhow::Result<ManyRows> {
    let (found, notation) = (read(context, args).await?, context.notation);
    let typed = Typed::cached(&context.client, &args.table).await?;
    let cell = |(key, cell): (&OsString, &Option<Cell>)| {
        let key = notation.argument(key);
        cell.as_ref().map(|cell| typed.show(notation.cell(&key, cell), &key, &cell.value))
    };
    let row = |row: &Row| typed.show(notation.row(row, false), &row.key, &row.value);
    Ok(ManyRows {
        rows: args.keys.iter().zip(&found.cells).map(cell).collect(),
        ranges: found.ranges.iter().map(|rows| rows.iter().map(row).collect()).collect(),
        ts: found.ts.0.to_string(),
    })
}
