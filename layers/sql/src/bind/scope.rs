//! What a name in an expression refers to.

use super::{Binder, Item, nodes};
use crate::error::{Failure, Result, bad_query, refuse_if, unsupported};
use crate::expr::aggregates::Window;
use crate::expr::arrays::field;
use crate::expr::typed::{Bound, Typed};
use crate::parse::names::DEFAULT_NAMES;
use datafusion::common::TableReference;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::Query;
use ebla_kernel::meta::QualifiedName;
use ebla_pgtypes::resolve;
use ebla_schema::{Column, Type};

/// PostgreSQL's tables have these columns, and ours do not.
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"];

/// An item of `FROM` that has a name. All its values are columns of the plan.
#[derive(Clone, Default)]
pub(super) struct Range {
    pub(super) name: String,
    /// The schema of a table or view that has no alias.
    pub(super) schema: Option<String>,
    /// The stored name of a user's table or view. Empty for anything else.
    pub(super) stored: String,
    pub(super) items: Vec<Item>,
    /// The fields of its row type, if an alias has renamed the items, or a view sees those of its creation.
    pub(super) fields: Option<Vec<Item>>,
    /// The columns that `*` leaves out.
    pub(super) hidden: Vec<Item>,
    /// The columns of its primary key.
    pub(super) key: Vec<Expr>,
    /// Whether it is a function whose whole row is its only value.
    pub(super) is_scalar: bool,
    /// A column that is NULL where an outer join has found no row of it.
    pub(super) presence: Option<Expr>,
    pub(super) lockable: Lockable,
}

impl Range {
    /// Whether one `FROM` cannot have both. Tables of different schemas may share a name, unless that is an alias.
    pub(super) fn clashes_with(&self, other: &Self) -> bool {
        let are_apart =
            self.schema.as_ref().zip(other.schema.as_ref()).is_some_and(|(own, other)| own != other);
        !self.name.is_empty() && self.name == other.name && !are_apart
    }

    /// Those of all its columns.
    pub(super) fn values(&self) -> impl Iterator<Item = &Typed> {
        self.items.iter().chain(&self.hidden).map(|item| &item.value)
    }
}

/// What a locking clause does with an item of `FROM`.
#[derive(Clone, Default)]
pub(super) enum Lockable {
    /// As in PostgreSQL, it passes over functions and common tables.
    #[default]
    Ignored,
    /// A table, and the qualifier of its scan.
    Rows(String, TableReference),
    Refused(&'static str),
}

/// The names that some items of `FROM` provide.
#[derive(Clone, Default)]
pub(super) struct Scope {
    pub(super) ranges: Vec<Range>,
    /// What `*` stands for.
    pub(super) items: Vec<Item>,
    /// The definitions of the columns that `USING` has computed.
    pub(super) merged: Vec<Expr>,
}

impl Scope {
    pub(super) fn of(range: Range) -> Self {
        Self { items: range.items.clone(), ranges: vec![range], merged: Vec::new() }
    }

    pub(super) fn and(mut self, other: &Self) -> Self {
        self.ranges.extend_from_slice(&other.ranges);
        self.items.extend_from_slice(&other.items);
        self.merged.extend_from_slice(&other.merged);
        self
    }
}

/// The calls that a clause may contain. Each case includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Allows {
    #[default]
    Scalars,
    Aggregates,
    Windows,
    Sets,
}

/// A query while its expressions are bound.
#[derive(Default)]
pub(super) struct Level {
    pub(super) scope: Scope,
    pub(super) allows: Allows,
    /// The result columns, where an expression may name them.
    pub(super) outputs: Vec<Item>,
    /// Those of the `WINDOW` clause.
    pub(super) windows: Vec<(String, Window)>,
    /// The definitions of the volatile keys of its windows.
    pub(super) window_keys: Vec<Expr>,
    /// The definitions of the volatile arguments by which its aggregates also sort.
    pub(super) aggregate_keys: Vec<Expr>,
    /// Its scalar and `EXISTS` subqueries so far.
    pub(super) subqueries: Vec<(Query, Expr)>,
    /// Whether it only holds an operand of the enclosing query, to which all aggregates then belong.
    pub(super) is_operand: bool,
    /// The set-returning calls so far, with the names of their columns.
    pub(super) sets: Vec<(String, Bound)>,
    pub(super) has_aggregates: bool,
    /// The definitions of its aggregates that stand in subqueries.
    pub(super) lifted: Vec<Expr>,
    /// Whether the current expression is within one that knows letters and their case.
    pub(super) reads_letters: bool,
    /// The name of the column of the last scalar subquery.
    pub(super) subquery_name: String,
}

/// The only item that has a name.
pub(super) fn find<'a>(items: impl IntoIterator<Item = &'a Item>, name: &str) -> Result<Option<&'a Item>> {
    let mut found = items.into_iter().filter(|item| item.name == name);
    match (found.next(), found.next()) {
        (first, None) => first.map(Item::present).transpose(),
        _ => Err(ambiguous(name)),
    }
}

pub(super) fn ambiguous(name: &str) -> Failure {
    bad_query("42702", format!("column reference {name:?} is ambiguous: qualify or rename it"))
}

pub(super) fn no_column(name: &str) -> Failure {
    if name.rsplit('.').next().is_some_and(|last| SYSTEM_COLUMNS.contains(&last)) {
        return unsupported(format!("the system column {name}"));
    }
    bad_query(
        "42703",
        format!("column {name:?} does not exist: check the name, and quote it if it has capitals"),
    )
}

/// In PostgreSQL, `x.f` means `f(x)` if `x` has no such field.
pub(super) fn refuse_call_as_field(kind: &Type, name: &str) -> Result<()> {
    refuse_if(
        resolve(name, std::slice::from_ref(kind), &[]).is_ok(),
        &format!("there is no column {name:?}, and a call in the form of a field"),
    )
}

fn is_name_of(database: &str, name: &str) -> bool {
    name == database || [database, name].iter().all(|it| DEFAULT_NAMES.contains(it))
}

/// A column as a query sees it that lies `depth` levels further in.
pub(super) fn seen(value: &Typed, depth: usize) -> Typed {
    match &value.expr {
        Expr::Column(column) if depth > 0 => {
            let field = field(&Column::new(&column.name, value.kind.clone()));
            Typed { expr: Expr::OuterReferenceColumn(field.into(), column.clone()), ..value.clone() }
        }
        _ => value.clone(),
    }
}

fn all_seen(items: &[Item], depth: usize) -> Vec<Item> {
    items.iter().map(|item| Item { name: item.name.clone(), value: seen(&item.value, depth) }).collect()
}

impl Binder<'_> {
    /// The innermost query. Expressions are only bound within [`Self::nested`].
    pub(super) fn level(&mut self) -> &mut Level {
        self.levels.last_mut().expect("an expression belongs to a query")
    }

    /// Binds something as a query within the current one.
    pub(super) fn nested<T>(&mut self, scope: Scope, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.levels.push(Level { scope, ..Level::default() });
        let bound = bind(self);
        self.levels.pop();
        bound
    }

    /// Binds an aggregate for the enclosing query, and refers to its result.
    pub(super) fn lift(&mut self, bind: impl FnOnce(&mut Self) -> Result<Typed>) -> Result<Typed> {
        refuse_if(self.levels.len() < 2, "this aggregate of a subquery")?;
        let inner = self.levels.pop();
        let lifted = bind(self).map(|mut value| {
            if nodes::has_aggregate(&value.expr) {
                let definition = self.define("aggregate", &mut value.expr);
                self.level().lifted.push(definition);
            }
            seen(&value, 1)
        });
        self.levels.extend(inner);
        lifted
    }

    /// Binds something that may contain no calls beyond `most`.
    pub(super) fn restricted<T>(
        &mut self,
        most: Allows,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let before = self.level().allows;
        self.level().allows = before.min(most);
        let bound = bind(self);
        self.level().allows = before;
        bound
    }

    /// The value of a name such as `a`, `t.a` or `public.t.a`. Further parts name the fields of a struct.
    pub(super) fn reference(&mut self, names: &[String]) -> Result<Typed> {
        for length in (1..names.len()).rev() {
            if let Some((range, depth)) = self.range(&names[..length])? {
                let item = find(range.items.iter().chain(&range.hidden), &names[length])?;
                let Some(item) = item else {
                    self.whole_row(&names[..length])
                        .map_or(Ok(()), |row| refuse_call_as_field(&row.kind, &names[length]))?;
                    return Err(no_column(&names.join(".")));
                };
                return self.fields(seen(&item.value, depth), &names[length + 1..]);
            }
        }
        match (self.unqualified(&names[0])?, &names[1..]) {
            (Some(value), rest)
                if rest.is_empty() || matches!(value.kind, Type::Struct(_) | Type::Map(..)) =>
            {
                self.fields(value, rest)
            }
            (_, []) if self.range(names)?.is_some() => self.whole_row(names),
            (_, []) => match find(&self.level().outputs, &names[0])?.cloned() {
                Some(output) => self.copy(&output.value),
                None => Err(no_column(&names[0])),
            },
            (_, rest) => Err(self.no_range(&names[..rest.len()])),
        }
    }

    /// A column of the table that a statement writes. A table of another schema may have the same name there.
    pub(super) fn written_column(&mut self, (stored, alias): (&str, &str), name: &str) -> Result<Typed> {
        let target =
            self.level().scope.ranges.iter().find(|range| range.stored == stored && range.name == alias);
        let schema = target.and_then(|range| range.schema.clone());
        self.reference(&Vec::from_iter(schema.into_iter().chain([alias.to_owned(), name.to_owned()])))
    }

    /// Whether a name stands for the whole row of a table.
    pub(super) fn is_whole_row(&self, name: &String) -> bool {
        matches!(self.unqualified(name), Ok(None))
            && matches!(self.range(std::slice::from_ref(name)), Ok(Some((range, _))) if !range.is_scalar)
    }

    fn fields(&self, value: Typed, names: &[String]) -> Result<Typed> {
        names.iter().try_fold(value, |value, name| self.field(value, name))
    }

    fn unqualified(&self, name: &str) -> Result<Option<Typed>> {
        for (depth, Level { scope, .. }) in self.levels.iter().rev().enumerate() {
            let hidden = scope.ranges.iter().flat_map(|range| &range.hidden);
            if let Some(item) = find(scope.items.iter().chain(hidden), name)? {
                return Ok(Some(seen(&item.value, depth)));
            }
        }
        Ok(None)
    }

    fn range(&self, names: &[String]) -> Result<Option<(&Range, usize)>> {
        let Some((name, qualifiers)) = names.split_last() else { return Ok(None) };
        let is_in = |range: &Range, database: &str| match &range.stored[..] {
            "" => is_name_of(self.env.settings.database(), database),
            stored => is_name_of(&QualifiedName::of(stored).database, database),
        };
        let is_meant = |range: &&Range| {
            range.name == *name
                && match qualifiers {
                    [] => true,
                    [schema] => Some(schema) == range.schema.as_ref(),
                    [database, schema] => Some(schema) == range.schema.as_ref() && is_in(range, database),
                    _ => false,
                }
        };
        for (level, depth) in self.levels.iter().rev().zip(0..) {
            let mut meant = level.scope.ranges.iter().filter(is_meant);
            let Some(first) = meant.next() else { continue };
            if meant.any(|other| !other.clashes_with(first)) {
                return Err(bad_query(
                    "42P09",
                    format!("table reference {name:?} is ambiguous: add its schema"),
                ));
            }
            return Ok(Some((first, depth)));
        }
        Ok(None)
    }

    fn no_range(&self, names: &[String]) -> Failure {
        let name = names.join(".");
        match names {
            [database, _, _] if !is_name_of(self.env.settings.database(), database) => {
                unsupported(format!("the reference {name} to another database"))
            }
            [_, _, _, _, ..] => bad_query("42601", format!("the name {name} has too many parts: shorten it")),
            _ => bad_query(
                "42P01",
                format!("no table {name:?} is visible here: add it to FROM, or use its alias"),
            ),
        }
    }

    /// What `t.*` stands for.
    pub(super) fn items_of(&self, names: &[String]) -> Result<Vec<Item>> {
        let (range, depth) = self.range(names)?.ok_or_else(|| self.no_range(names))?;
        range.items.iter().try_for_each(|item| item.present().map(drop))?;
        Ok(all_seen(&range.items, depth))
    }

    pub(super) fn whole_row(&self, names: &[String]) -> Result<Typed> {
        let (range, depth) = self.range(names)?.ok_or_else(|| self.no_range(names))?;
        if let (true, [only]) = (range.is_scalar, &range.items[..]) {
            return Ok(seen(&only.value, depth));
        }
        let row = self.record(all_seen(range.fields.as_ref().unwrap_or(&range.items), depth))?;
        let Some(presence) = range.presence.clone() else { return Ok(row) };
        let is_present = seen(&nodes::boolean(presence), depth).expr;
        Ok(Typed::new(nodes::case(None, [(is_present, row.expr)], None), row.kind))
    }
}
