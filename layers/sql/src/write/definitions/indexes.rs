//! `CREATE INDEX`. An index has entries if it is unique or synchronous. Otherwise it is a feed. A GIN
//! index has no effect.

use super::columns::check_collatable;
use super::constraints::check_included;
use super::{alter, feeds, free_name, is_taken, joined_name};
use crate::catalog::derived::index::Index as Feed;
use crate::catalog::rules::expressions::Printer;
use crate::catalog::rules::{Constraint, Index, Rule};
use crate::catalog::settings::StoredStyle;
use crate::catalog::table::{Table, no_column};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::limits::RETRY_PAUSE_MAX;
use crate::parse::definitions::{NewConstraint, NewRule, Step, collation_named};
use crate::parse::{bare, folded, table_name, unqualified};
use crate::run::{Relation, Run};
use crate::write::enforcer::can_have_entries;
use datafusion::sql::sqlparser::ast::{BinaryOperator, CreateIndex, Expr, IndexColumn, IndexType, Value};
use ebla_kernel::meta::name_beside;
use ebla_proto::definition::definitions;
use ebla_schema::Type;

/// What follows a key, as PostgreSQL prints it.
fn options(IndexColumn { column, operator_class }: &IndexColumn) -> String {
    let order = column.options.to_string();
    let order = match (order.contains("DESC"), column.options.nulls_first) {
        (true, Some(false)) => " DESC NULLS LAST",
        (true, _) => " DESC",
        (false, Some(true)) => " NULLS FIRST",
        (false, _) => "",
    };
    operator_class.iter().map(|class| format!(" {}", unqualified(class))).chain([order.to_owned()]).collect()
}

/// What a key adds to the name of its index.
fn label(key: &IndexColumn) -> String {
    match bare(&key.column.expr) {
        Expr::Identifier(name) => folded(name),
        Expr::Function(call) => unqualified(&call.name),
        _ => "expr".to_owned(),
    }
}

/// Takes `COLLATE` off a key that is a column, and gives it as PostgreSQL prints it. Every collation has the same order.
fn take_collation(table: &Table, key: &mut IndexColumn) -> Result<String> {
    let Expr::Collate { expr, collation } = bare(&key.column.expr) else { return Ok(String::new()) };
    let Expr::Identifier(name) = bare(expr).clone() else { return Ok(String::new()) };
    let (collation, column) = (collation_named(collation)?, folded(&name));
    check_collatable(table.column(&column).ok_or_else(|| no_column(&column))?)?;
    key.column.expr = Expr::Identifier(name);
    let is_own = collation == table.rules.collations.get(&column).map_or("default", String::as_str);
    Ok(if is_own { String::new() } else { format!(" COLLATE \"{collation}\"") })
}

pub(super) async fn create(run: &mut Run, mut create: CreateIndex) -> Result<()> {
    refuse_if(
        create.r#async || !create.index_options.is_empty() || !create.alter_options.is_empty(),
        "this form of CREATE INDEX",
    )?;
    let is_ordinary = matches!(create.using, None | Some(IndexType::BTree | IndexType::Hash));
    let is_gin = create.using == Some(IndexType::GIN) && !create.unique;
    refuse_if(!is_ordinary && !is_gin, "this kind of index (for text, see `ebla search set`)")?;
    let indexed = table_name(&create.table_name)?;
    // A new feed would make a rewrite fail.
    while !run.drafts && run.reading.stored(&indexed).await.is_ok_and(|it| definitions(&it).lease().is_some())
    {
        tokio::time::sleep(RETRY_PAUSE_MAX).await;
    }
    let table = match run.relation(&indexed).await? {
        Relation::Table(table) if table.rules.sequence.is_none() => table,
        Relation::Table(_) | Relation::View(_) => {
            return Err(bad_query("42809", "only a table has indexes: name one"));
        }
        Relation::Materialized(_) => return Err(unsupported("an index on a materialized view")),
    };
    let describe = |key: &mut IndexColumn| Ok((take_collation(&table, key)? + &options(key), label(key)));
    let (options, mut labels): (Vec<_>, Vec<_>) =
        create.columns.iter_mut().map(describe).collect::<Result<_>>()?;
    let is_plain = create.predicate.is_none()
        && create.columns.iter().all(|key| matches!(bare(&key.column.expr), Expr::Identifier(_)));
    let is_container = |(name, class): (&String, &String)| {
        matches!(
            (table.column(name).map(|it| &it.kind), class.trim()),
            (Some(Type::Jsonb), "" | "jsonb_ops" | "jsonb_path_ops")
                | (Some(Type::Array(_)), "" | "array_ops")
        )
    };
    refuse_if(
        is_gin && !(is_plain && labels.iter().zip(&options).all(is_container)),
        "`ebla search set` indexes text, but a GIN index on anything other than jsonb and array columns",
    )?;
    let (index, columns) = rule(&table, &create, options, is_plain.then_some(&labels))?;
    let is_btree = matches!(create.using, None | Some(IndexType::BTree));
    refuse_if(!is_btree && !index.included.is_empty(), "INCLUDE with this kind of index")?;
    check_included(&index.included, &table.visible().cloned().collect::<Vec<_>>())?;
    labels.extend_from_slice(&index.included);
    add(run, &table, &create, &labels, (index, columns)).await
}

/// Chooses what maintains an index, and builds it.
async fn add(
    run: &mut Run,
    table: &Table,
    create: &CreateIndex,
    labels: &[String],
    (mut index, columns): (Index, Vec<String>),
) -> Result<()> {
    let rule =
        Constraint::new(columns.clone(), Rule::Index(index.clone()), StoredStyle::of(&run.reading.settings));
    index.is_sync = !index.is_unique && is_sync(table, create, &rule)?;
    let is_feed = !index.is_unique && !index.is_gin && !index.is_sync;
    if is_feed && index.expressions.is_empty() {
        return feeds::build_index(run, table, Feed { rule }, Some(create)).await;
    }
    let named = |number: &str| joined_name(table.title(), &labels.join("_"), &format!("idx{number}"));
    let name = match &create.name {
        Some(name) => unqualified(name),
        None => free_name(run, (table.title(), &[]), named).await?,
    };
    let stored = name_beside(table.title(), &name);
    if create.if_not_exists && is_taken(run, &stored).await? {
        return Ok(());
    }
    if is_feed {
        let built = feeds::build_computed(run, (table, &stored), Feed { rule: rule.clone() }, create);
        let Some(why) = Box::pin(built).await? else { return Ok(()) };
        index.is_sync = table.rules.are_enforced() && can_have_entries(table, &rule)?;
        if !index.is_sync {
            run.reading.note(format!("the index {name} speeds up no query, because {why}"));
        }
    } else if index.is_gin {
        run.reading.note(format!("the index {name} speeds up no query, because it is a GIN index"));
    }
    let constraint = NewConstraint { name: Some(name), columns, rule: NewRule::Index(index), is_valid: true };
    alter::table(run, table.title(), vec![Step::AddConstraint(constraint)]).await
}

/// The index as a rule of its table, and the columns that it reads. It has these `plain` columns, or else expressions.
fn rule(
    table: &Table,
    create: &CreateIndex,
    options: Vec<String>,
    plain: Option<&Vec<String>>,
) -> Result<(Index, Vec<String>)> {
    let visible: Vec<_> = table.visible().cloned().collect();
    let (mut printer, computed) =
        (Printer::new(table.title(), &visible), create.columns.iter().filter(|_| plain.is_none()));
    let index = Index {
        is_unique: create.unique,
        nulls_are_equal: create.nulls_distinct == Some(false),
        expressions: computed.map(|key| printer.print(&key.column.expr)).collect::<Result<_>>()?,
        predicate: create.predicate.as_ref().map(|predicate| printer.print(predicate)).transpose()?,
        options,
        is_gin: create.using == Some(IndexType::GIN),
        included: create.include.iter().map(folded).collect(),
        ..Index::default()
    };
    Ok((index, plain.cloned().unwrap_or(printer.used)))
}

/// Whether commits are to maintain an index. Its entries exclude some writes, as constraints do. So a table without
/// constraints must ask for them.
fn is_sync(table: &Table, create: &CreateIndex, index: &Constraint) -> Result<bool> {
    let is_asked = matches!(&create.with[..], [Expr::BinaryOp { left, op: BinaryOperator::Eq, right }]
        if matches!(&**left, Expr::Identifier(name) if folded(name) == "sync")
            && matches!(&**right, Expr::Value(given) if given.value == Value::Boolean(true)));
    // Only a feed is built while writers go on. It also takes what no constraint does.
    let suits_feed = create.concurrently || !create.with.is_empty() || !has_each_column_once(table, index);
    let is_wanted = is_asked || table.rules.are_enforced() && !suits_feed;
    let is_possible = is_wanted && can_have_entries(table, index)?;
    refuse_if(is_asked && !is_possible, "WITH (sync) on this kind of table, or on keys of this type,")?;
    Ok(is_possible)
}

/// Whether its columns are visible and distinct, as those of a constraint are.
pub(super) fn has_each_column_once(table: &Table, index: &Constraint) -> bool {
    index.columns.iter().all(|name| {
        table.visible().any(|it| it.name == *name)
            && index.columns.iter().filter(|other| *other == name).count() == 1
    })
}
