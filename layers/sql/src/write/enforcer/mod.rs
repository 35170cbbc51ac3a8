//! Computes the claims of rows. Workers use them to report a violation early, and tablet servers to enforce it.
//!
//! | File | What it holds |
//! |---|---|
//! | `generated.rs`, `violation.rs` | generated columns; the errors of violated constraints |

mod generated;
mod violation;

use super::definitions::invalid;
use super::target::Fields;
use crate::bind::{Purpose, bind_stored};
use crate::catalog::record::has_rows_on_disk;
use crate::catalog::rules::entries::{Entries, encoded};
use crate::catalog::rules::{Constraint, Rule, Rules, Target};
use crate::catalog::table::{Table, no_column};
use crate::catalog::view::View;
use crate::error::{Cause, Failure, Result, bad_query, panicked, refuse_if, too_complex, unsupported};
use crate::governor::threads::blocking_if;
use crate::limits::{BATCH_ROWS, CONSTRAINT_DEPTH_MAX, STACK_BYTES};
use crate::plan::evaluator::Evaluator;
use crate::plan::optimizer::effects::lazy_value;
use crate::traversal::Tree as _;
use bytes::Bytes;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use ebla_client::v1;
use ebla_kernel::constraint::Claim;
use ebla_kernel::meta::local_name;
use ebla_pgtypes::Context;
use ebla_proto::error::ApiError;
use ebla_proto::hooks::{Constraints, OpenConstraints};
use ebla_schema::{Column, Datum, Schema, Type};
use generated::Generator;
use std::sync::Arc;
use violation::{EXISTS, Key, Violation, violated};

/// What a tablet server needs to enforce constraints.
pub const CONSTRAINTS: OpenConstraints =
    |table| Ok(Arc::new(Enforcer::new(&Table::of(Arc::new(table.clone()))?, |_| true)?));

/// The fact of an error that names its constraint.
pub const CONSTRAINT: &str = "constraint";

#[derive(Debug)]
pub(crate) struct Enforcer {
    table: String,
    schema: Arc<Schema>,
    rules: Arc<Rules>,
    compiled: Vec<Compiled>,
    generators: Vec<Generator>,
    /// The places of the columns of each referrer.
    referred: Vec<Vec<usize>>,
}

#[derive(Debug)]
struct Compiled {
    constraint: Constraint,
    /// Those of its columns.
    places: Vec<usize>,
    /// Without it, its values are its columns.
    evaluator: Option<Evaluator>,
    kinds: Vec<Type>,
    /// Makes the keys of a parent's rows.
    parent: Option<Schema>,
}

impl Table {
    pub(crate) fn enforcer(&self) -> Result<&Enforcer> {
        if self.compiled.get().is_none() {
            _ = self.compiled.set(Arc::new(Enforcer::new(self, |_| true)?));
        }
        Ok(self.compiled.get().and_then(|it| it.downcast_ref()).expect("only this function sets it"))
    }
}

impl Enforcer {
    /// For the `wanted` constraints of a table.
    pub(crate) fn new(table: &Table, wanted: impl Fn(&Constraint) -> bool) -> Result<Self> {
        let schema = table.schema.clone().ok_or_else(|| unsupported("a constraint without a schema"))?;
        let rules = Arc::clone(&table.rules);
        let own = rules.constraints.iter().filter(|it| wanted(it) && it.is_enforced());
        let (generated, own): (Vec<_>, Vec<_>) = own.partition(|it| it.generation().is_some());
        let referrers = rules.referrers.iter().filter(|_| rules.table == table.title());
        Ok(Self {
            table: table.title().to_owned(),
            generators: generated
                .into_iter()
                .map(|it| Generator::new(table, &schema, it))
                .collect::<Result<_>>()?,
            compiled: own
                .into_iter()
                .map(|constraint| Compiled::new(table, &schema, constraint))
                .collect::<Result<_>>()?,
            referred: referrers.map(|referrer| places(&schema, &referrer.columns)).collect::<Result<_>>()?,
            schema,
            rules,
        })
    }

    /// The claims of each row. Rows that `are_new` must pass the checks.
    pub(crate) fn claims_of(&self, rows: &[&v1::Row], are_new: bool) -> Result<Vec<Vec<Claim>>> {
        let mut all = Vec::with_capacity(rows.len());
        for some in rows.chunks(BATCH_ROWS) {
            all.extend(self.claims_of_batch(some, are_new)?);
        }
        Ok(all)
    }

    fn claims_of_batch(&self, rows: &[&v1::Row], are_new: bool) -> Result<Vec<Vec<Claim>>> {
        if self.compiled.is_empty() && self.generators.is_empty() && self.referred.is_empty() {
            return Ok(vec![Vec::new(); rows.len()]);
        }
        let decoded: Vec<_> = rows.iter().map(|row| self.schema.row(Some(&row.key), &row.value).0).collect();
        self.generators.iter().filter(|_| are_new).try_for_each(|it| it.check(rows, &decoded))?;
        let mut all: Vec<_> = decoded.iter().map(|row| self.references_to(row)).collect();
        for compiled in self.compiled.iter().filter(|it| are_new || it.constraint.has_entries()) {
            let values = match &compiled.evaluator {
                Some(evaluator) => evaluator.values(rows)?,
                None => decoded
                    .iter()
                    .map(|row| Some(compiled.places.iter().map(|place| row[*place].clone()).collect()))
                    .collect(),
            };
            for ((claims, row), values) in all.iter_mut().zip(rows).zip(values) {
                claims.extend(
                    values.map_or(Ok(None), |values| self.claim(compiled, &row.key, &values, are_new))?,
                );
            }
        }
        Ok(all)
    }

    /// The generated columns of each row.
    pub(super) fn generate(&self, rows: &[&v1::Row]) -> Result<Vec<Fields>> {
        let mut all = vec![Fields::new(); rows.len()];
        for (some, fields) in rows.chunks(BATCH_ROWS).zip(all.chunks_mut(BATCH_ROWS)) {
            for it in &self.generators {
                fields.iter_mut().zip(it.values(some)?).for_each(|(row, value)| row.push((it.place, value)));
            }
        }
        Ok(all)
    }

    fn references_to(&self, row: &[Datum<'_>]) -> Vec<Claim> {
        let value = |place: &usize| {
            (!row[*place].is_null()).then(|| encoded(&row[*place], &self.schema.fields()[*place].kind))
        };
        let claims = self.rules.referrers.iter().zip(&self.referred).filter_map(|(referrer, places)| {
            let values: Vec<_> = places.iter().map(value).collect::<Option<_>>()?;
            Some(Claim::Referred {
                child: referrer.child.clone(),
                prefix: referrer.entries().prefix(&values).into(),
            })
        });
        claims.collect()
    }

    fn claim(
        &self,
        compiled: &Compiled,
        key: &[u8],
        values: &[Datum<'_>],
        is_new: bool,
    ) -> Result<Option<Claim>> {
        let entries = compiled.constraint.entries();
        let (Constraint { name, rule, .. }, nulls) =
            (&compiled.constraint, values.iter().filter(|it| it.is_null()).count());
        let bytes: Vec<_> =
            values.iter().zip(&compiled.kinds).map(|(value, kind)| encoded(value, kind)).collect();
        Ok(match rule {
            Rule::Check(_) if values == [Datum::Boolean(false)] => {
                return Err(violated(&Violation::Check, (&self.table, name)));
            }
            Rule::Index(index) if index.is_unique && (nulls == 0 || index.nulls_are_equal) => {
                Some(Claim::Unique(entries.unique(&bytes)))
            }
            Rule::Foreign(reference) if nulls == 0 => {
                let parent_key = match &reference.target {
                    Some(Target::Unique(id, order)) => {
                        Entries { id: *id, is_ordered: reference.is_target_ordered }.unique(
                            &order.iter().filter_map(|place| bytes.get(*place).cloned()).collect::<Vec<_>>(),
                        )
                    }
                    // Keys of a pattern are UTF-8, so no row has the last one.
                    Some(Target::PrimaryKey(..)) | None => (compiled.parent.as_ref().and_then(Schema::key))
                        .and_then(|pattern| pattern.format(values).ok())
                        .map_or(Bytes::from_static(b"\xff"), Bytes::from),
                };
                let parent = (self.rules.table == self.table).then(|| (reference.parent.clone(), parent_key));
                Some(Claim::Refers { entry: entries.of_row(&bytes, key), parent })
            }
            Rule::Foreign(reference) if reference.is_full && is_new && nulls < values.len() => {
                return Err(violated(&Violation::Orphan, (&self.table, name)));
            }
            Rule::Check(_) | Rule::Generated(_) | Rule::Index(_) | Rule::Foreign(_) => {
                entries.is_ordered.then(|| Claim::Refers { entry: entries.of_row(&bytes, key), parent: None })
            }
        })
    }

    /// The error for a claim that does not hold. With its row, it quotes the values.
    pub(crate) fn failure(&self, claim: &Claim, row: Option<&v1::Row>) -> Failure {
        let own = self.rules.constraint(claim.id());
        let subject = (&*self.table, own.map_or("", |constraint| &constraint.name));
        let columns = own.map(|it| &it.columns);
        let (failure, columns, verdict) = match claim {
            Claim::Unique(_) => (violated(&Violation::Unique, subject), columns, EXISTS.to_owned()),
            Claim::Refers { parent, .. } => {
                let parent = parent.as_ref().map_or("", |(table, _)| table);
                let verdict = format!("is not present in table \"{}\"", local_name(parent));
                (violated(&Violation::Orphan, subject), columns, verdict)
            }
            Claim::Referred { child, .. } => {
                let referrer = self.rules.referrers.iter().find(|referrer| referrer.id == claim.id());
                let (name, columns) = (referrer.map_or("", |it| &it.name), referrer.map(|it| &it.columns));
                let verdict = format!("is still referenced from table \"{}\"", local_name(child));
                (violated(&Violation::Referenced(&self.table), (child, name)), columns, verdict)
            }
        };
        let Some((columns, row)) = columns.zip(row) else { return failure };
        let key = match own.and_then(Constraint::index).filter(|index| !index.expressions.is_empty()) {
            Some(index) => self.computed_key(claim.id(), &index.expressions, row),
            None => Some(Key::of_columns(&self.schema, columns, (&row.key, &row.value))),
        };
        match key {
            Some(key) => key.explain(failure, &verdict),
            None => failure,
        }
    }

    fn computed_key(&self, id: u64, expressions: &[String], row: &v1::Row) -> Option<Key> {
        let compiled = self.compiled.iter().find(|it| it.constraint.id == id)?;
        let values = compiled.evaluator.as_ref()?.values(&[row]).ok()?.pop()??;
        Some(Key::new(expressions, values.iter().zip(&compiled.kinds)))
    }
}

impl Constraints for Enforcer {
    fn claims(&self, rows: &[v1::Row], are_new: bool) -> Result<Vec<Vec<Claim>>, ApiError> {
        let is_long = rows.len() > BATCH_ROWS
            || !self.generators.is_empty()
            || self.compiled.iter().any(|it| it.evaluator.is_some());
        Ok(blocking_if(is_long, || self.claims_of(&rows.iter().collect::<Vec<_>>(), are_new))?)
    }

    fn all_references(&self) -> Vec<Claim> {
        let referrers = self.rules.referrers.iter().take(self.referred.len());
        referrers
            .map(|it| Claim::Referred { child: it.child.clone(), prefix: it.entries().start() })
            .collect()
    }

    fn violation(&self, claim: &Claim) -> ApiError {
        self.failure(claim, None).into()
    }
}

fn is_key_type(kind: &Type) -> bool {
    kind.is_ordered() && !kind.is_json()
}

/// Whether commits can maintain an index of a table.
pub(crate) fn can_have_entries(table: &Table, index: &Constraint) -> Result<bool> {
    let is_on_disk = has_rows_on_disk(table.record()) && !table.is_encrypted() && !table.is_temporary();
    Ok(has_key_types(table, index)? && is_on_disk && index.index().is_some_and(|index| !index.is_gin))
}

/// Whether entries can hold all keys of an index.
pub(crate) fn has_key_types(table: &Table, index: &Constraint) -> Result<bool> {
    let of_columns =
        || index.columns.iter().filter_map(|name| Some(table.column(name)?.kind.clone())).collect();
    let kinds: Vec<_> = plan(table, index)?.map_or_else(of_columns, |(_, kinds)| kinds);
    Ok(kinds.iter().all(is_key_type))
}

fn places(schema: &Schema, columns: &[String]) -> Result<Vec<usize>> {
    columns.iter().map(|name| schema.fields().place(name).ok_or_else(|| no_column(name))).collect()
}

impl Compiled {
    fn new(table: &Table, schema: &Schema, constraint: &Constraint) -> Result<Self> {
        let (places, mut parent) = (places(schema, &constraint.columns)?, None);
        let (evaluator, kinds) = plan(table, constraint)?.unzip();
        let kinds = kinds
            .unwrap_or_else(|| places.iter().map(|place| schema.fields()[*place].kind.clone()).collect());
        if kinds.contains(&Type::Json) {
            return Err(bad_query("42704", "json has no equality, so it cannot be in a key: use text"));
        }
        refuse_if(!kinds.iter().all(is_key_type), "a key of type jsonb, or of an array,")?;
        if let Some(Target::PrimaryKey(pattern, columns)) =
            constraint.foreign_key().and_then(|key| key.target.as_ref())
        {
            let keyed = Schema::json(columns.iter().cloned().collect()).with_key(pattern).map_err(invalid)?;
            parent = Some(keyed).filter(|keyed| keyed.fields().len() == places.len());
        }
        Ok(Self { constraint: constraint.clone(), places, evaluator, kinds, parent })
    }
}

/// Compiles the expressions of a constraint, if it has any. A tablet server's threads have no stack for the planner.
pub(crate) fn plan(table: &Table, constraint: &Constraint) -> Result<Option<(Evaluator, Vec<Type>)>> {
    let (condition, keys) = match &constraint.rule {
        Rule::Check(condition) => (format!("true, ({condition}) IS NOT FALSE"), &[][..]),
        Rule::Generated(text) => ("true".to_owned(), std::slice::from_ref(text)),
        Rule::Index(index) if !index.expressions.is_empty() => {
            (format!("({}) IS TRUE", index.predicate.as_deref().unwrap_or("true")), &index.expressions[..])
        }
        Rule::Index(_) | Rule::Foreign(_) => return Ok(None),
    };
    let sql = format!(r#"SELECT {} FROM "its table""#, [&[condition], keys].concat().join(", "));
    let context = Arc::new(Context { style: constraint.style.load()?, ..Context::default() });
    let planned = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        thread.spawn_scoped(scope, || evaluator(table, sql, &context)).ok()?.join().ok()
    });
    match planned.ok_or_else(panicked)? {
        Err(failure) if failure.is(Cause::InvalidDefinition) && keys.is_empty() => {
            Err(unsupported("a check that depends on more than its row"))
        }
        planned => planned.map(Some),
    }
}

/// The expressions of a select list, and their columns.
type Items = (Vec<Expr>, Vec<Column>);

/// None if the query does more than compute them from each row.
pub(super) fn bind_items(table: &Arc<Table>, sql: String, context: &Arc<Context>) -> Result<Option<Items>> {
    let planned = bind_stored(table, &*View { sql, ..View::default() }.query()?, Purpose::Stored, context)?;
    planned.check_immutable()?;
    let LogicalPlan::Projection(projection) = planned.plan else { return Ok(None) };
    let exprs = projection.expr.into_iter().map(Expr::unalias).collect();
    Ok(matches!(*projection.input, LogicalPlan::TableScan(_)).then_some((exprs, planned.columns)))
}

/// The first item of the query is the condition for the others.
fn evaluator(table: &Table, sql: String, context: &Arc<Context>) -> Result<(Evaluator, Vec<Type>)> {
    let (exprs, columns) = bind_items(&Arc::new(table.clone()), sql, context)?
        .ok_or_else(|| unsupported("an aggregate, a window or a set in a constraint or an index"))?;
    let mut exprs = exprs.into_iter().map(|expr| match lazy_value(expr)? {
        expr if depth(&expr) <= CONSTRAINT_DEPTH_MAX => Ok(expr),
        _ => Err(too_complex(format!("{CONSTRAINT_DEPTH_MAX} levels in a constraint"))),
    });
    let evaluator = Evaluator::new(table, exprs.next().transpose()?, exprs.collect::<Result<_>>()?)?;
    Ok((evaluator, columns.into_iter().skip(1).map(|column| column.kind).collect()))
}

fn depth(expr: &Expr) -> usize {
    let mut deepest = 0;
    _ = expr.apply_children(|child| {
        deepest = deepest.max(depth(child));
        Ok(TreeNodeRecursion::Continue)
    });
    deepest + 1
}
