//! Migrations: a table moves to a schema that is not compatible with its present one.

use super::flags::Patience;
use super::schema::Declaration;
use super::{Context, Route};
use clap::Args;
use ebla_feed::control::FOREVER;
use ebla_sql::migration;
use schemars::JsonSchema;
use serde::Serialize;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("POST /v1/tables/{table}/schema:migrate", "migrateSchema", migrate)
            .about("operations", "Begin, finish or cancel a migration, as `ebla schema migrate`"),
    ]
}

#[derive(Args, Debug)]
pub struct Migrate {
    /// Name of the present table
    pub table: String,
    /// Name of the new table
    #[arg(required_unless_present_any = ["finish", "cancel"])]
    pub target: Option<String>,
    #[command(flatten)]
    pub declaration: Declaration,
    /// Computes new columns, such as "split_part(name, ' ', 1) AS first_name"; the others keep their values
    #[arg(long, allow_hyphen_values = true, value_name = "ITEMS")]
    pub select: Vec<String>,
    /// Make the present table read-only, wait for its last writes, and open the new one for writes
    #[arg(long, group = "values")]
    pub finish: bool,
    /// Drop the new table; without a migration and a new table, open a read-only table for writes
    #[arg(long, group = "values")]
    pub cancel: bool,
    #[command(flatten)]
    pub patience: Patience,
}

/// A migration.
#[derive(Serialize, JsonSchema)]
pub struct Migration {
    pub table: String,
    /// Empty if a cancellation has dropped no table.
    pub target: String,
    /// `building`, `finished` or `cancelled`.
    pub state: &'static str,
    /// Its feed, while it runs.
    pub feed: Option<String>,
    /// At the start and the end: the fields of the present table that the new one lacks.
    pub dropped_columns: Vec<String>,
}

/// `ebla schema migrate`.
pub async fn migrate(context: &Context, args: &Migrate) -> anyhow::Result<Migration> {
    let (client, table, target) = (&context.client, args.table.clone(), args.target.as_deref());
    if args.cancel {
        let target = migration::cancel(client, &table, target).await?.unwrap_or_default();
        return Ok(Migration { table, target, state: "cancelled", feed: None, dropped_columns: Vec::new() });
    }
    let (state, report) = if args.finish {
        (
            "finished",
            migration::finish(client, &table, target, args.patience.timeout.unwrap_or(FOREVER)).await?,
        )
    } else {
        let (target, schema) = (target.unwrap_or_default(), args.declaration.schema(client, &table).await?);
        ("building", migration::start(client, &table, target, schema, &args.select.join(", ")).await?)
    };
    let feed = (!args.finish).then_some(report.feed);
    Ok(Migration { table, target: report.target, state, feed, dropped_columns: report.left_out })
}
