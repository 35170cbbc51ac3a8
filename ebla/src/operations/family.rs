//! The column families of wide tables.

use super::consent::Consent;
use super::flags::Wait;
use super::{Context, Route};
use clap::{Args, ValueEnum};
use ebla_wide::{Families, Rule, WideClient as _};
use schemars::JsonSchema;
use serde::Serialize;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/tables/{table}/families", "listFamilies", list)
            .about("operations", "List the families of a wide table, as `ebla family list`"),
        Route::call("POST /v1/tables/{table}/families", "createFamily", create)
            .about("operations", "Add a family, as `ebla family create`"),
        Route::call("POST /v1/tables/{table}/families/{name}:set", "setFamily", set)
            .about("operations", "Change which cells a family keeps, as `ebla family set`"),
        Route::call("DELETE /v1/tables/{table}/families/{name}", "dropFamily", drop)
            .about("operations", "Drop a family and all its cells, as `ebla family drop`"),
        Route::call("POST /v1/tables/{table}/families/{name}:undrop", "undropFamily", undrop)
            .about("operations", "Bring a dropped family back, as `ebla family undrop`"),
    ]
}

#[derive(Args, Debug)]
pub struct ListFamilies {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct CreateFamily {
    /// Name of the table
    pub table: String,
    /// Name of the family
    pub name: String,
    /// Rule for dropping old cells, such as `versions=3 or age=30d`; default: keep all
    #[arg(long, value_name = "RULE")]
    pub keep: Option<Rule>,
    /// Combine the numbers that are added to a cell
    #[arg(long, value_enum, value_name = "FUNCTION")]
    pub aggregate: Option<Aggregate>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct SetFamily {
    /// Name of the table
    pub table: String,
    /// Name of the family
    pub name: String,
    /// Rule for dropping old cells, such as `versions=3 or age=30d`, or `all` to keep all
    #[arg(long, value_name = "RULE")]
    pub keep: Rule,
    #[command(flatten)]
    pub consent: Consent,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct DropFamily {
    /// Name of the table
    pub table: String,
    /// Name of the family
    pub name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct UndropFamily {
    /// Name of the table
    pub table: String,
    /// Name that the family had; the one that was dropped last returns
    pub name: String,
    /// Bring it back under this name
    #[arg(long = "as", value_name = "NEWNAME")]
    pub new_name: Option<String>,
    #[command(flatten)]
    pub wait: Wait,
}

/// How the numbers of a cell are combined.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Aggregate {
    /// Their sum.
    Sum,
    /// The least.
    Min,
    /// The greatest.
    Max,
}

/// A column family.
#[derive(Serialize, JsonSchema)]
pub struct Family {
    pub name: String,
    /// The rule beyond which cells are dropped, or `all`.
    pub keep: String,
    /// `sum`, `min` or `max`; null for ordinary cells.
    aggregate: Option<String>,
}

/// A family that was dropped.
#[derive(Serialize, JsonSchema)]
pub struct DroppedFamily {
    name: String,
}

impl From<&ebla_wide::Family> for Family {
    fn from(family: &ebla_wide::Family) -> Self {
        let aggregate = family.aggregate.map(|aggregate| format!("{aggregate:?}").to_lowercase());
        Self { name: family.name.clone(), keep: family.rule.to_string(), aggregate }
    }
}

/// `ebla family list`.
pub async fn list(context: &Context, args: &ListFamilies) -> anyhow::Result<Vec<Family>> {
    Ok(context.client.wide(&args.table).families().await?.iter().map(Family::from).collect())
}

/// `ebla family create`.
pub async fn create(context: &Context, args: &CreateFamily) -> anyhow::Result<Family> {
    let aggregate = args.aggregate.map(|aggregate| match aggregate {
        Aggregate::Sum => ebla_wide::Aggregate::Sum,
        Aggregate::Min => ebla_wide::Aggregate::Min,
        Aggregate::Max => ebla_wide::Aggregate::Max,
    });
    let create = |families: &mut Families| {
        families.create(&args.name, args.keep.clone().unwrap_or_default(), aggregate)
    };
    changed(&context.client.wide(&args.table).change_families(create).await?, &args.name)
}

/// What a new rule deletes, if anything.
pub async fn loss(context: &Context, args: &SetFamily) -> anyhow::Result<Option<String>> {
    let families = context.client.wide(&args.table).families().await?;
    let looser = families.get(&args.name).filter(|family| args.keep.is_stricter_than(&family.rule));
    Ok(looser
        .map(|old| format!("family {:?} keeps {}, and {} deletes more cells", old.name, old.rule, args.keep)))
}

/// `ebla family set`.
pub async fn set(context: &Context, args: &SetFamily) -> anyhow::Result<Family> {
    args.consent.check(loss(context, args)).await?;
    let set = |families: &mut Families| families.set_rule(&args.name, args.keep.clone());
    changed(&context.client.wide(&args.table).change_families(set).await?, &args.name)
}

/// `ebla family drop`.
pub async fn drop(context: &Context, args: &DropFamily) -> anyhow::Result<DroppedFamily> {
    context.client.wide(&args.table).change_families(|families| families.remove(&args.name)).await?;
    Ok(DroppedFamily { name: args.name.clone() })
}

/// `ebla family undrop`.
pub async fn undrop(context: &Context, args: &UndropFamily) -> anyhow::Result<Family> {
    let new = args.new_name.as_ref().unwrap_or(&args.name);
    changed(&context.client.wide(&args.table).undrop_family(&args.name, new).await?, new)
}

fn changed(table: &ebla_client::v1::Table, name: &str) -> anyhow::Result<Family> {
    let family = Families::of(table)?.get(name).map(Family::from);
    family.ok_or_else(|| anyhow::anyhow!("family {name:?} was dropped meanwhile: see `ebla family list`"))
}
