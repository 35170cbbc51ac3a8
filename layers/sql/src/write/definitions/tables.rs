//! `CREATE TABLE`: columns, the primary key and row groups.

use super::{check_distinct, exists, invalid, no_column};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::run::Run;
use crate::syntax::{folded, table_name, type_of, unqualified};
use datafusion::sql::sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, ColumnDef, ColumnOption, CreateTable, CreateTableOptions, DataType, DeferrableInitial,
    Expr, PrimaryKeyConstraint, SqlOption, TableConstraint, Value,
};
use ebla_client::{Reason, v1};
use ebla_kernel::meta::check_table_name;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_pgtypes::containers::dimension_count;
use ebla_pgtypes::types::{array_of, sql_name};
use ebla_proto::definition::to_wire;
use ebla_schema::{Column, Fields, Schema, Type, has_exact_types};

/// A column has the dimensions that it declares.
fn column_type(data_type: &DataType) -> Result<(Type, Option<i32>)> {
    let DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) = data_type else {
        return type_of(data_type);
    };
    column_type(element).map(|(kind, modifier)| (array_of(kind), modifier))
}

/// A column, and whether it is the primary key.
pub(super) fn column(definition: &ColumnDef) -> Result<(Column, bool)> {
    let (kind, modifier) = column_type(&definition.data_type)?;
    refuse_if(matches!(kind.element(), Type::Int2vector | Type::Oidvector), "a column of this type")?;
    if *kind.element() == Type::Unknown {
        return Err(invalid("a column cannot have the type unknown: use text"));
    }
    let (mut column, mut is_key, mut is_nullable) =
        (Column::new(folded(&definition.name), kind), false, false);
    column.modifier = modifier;
    column.is_verbatim = *column.kind.element() == Type::Json;
    column.is_rectangular = dimension_count(&column.kind) > 1;
    for option in &definition.options {
        match &option.option {
            ColumnOption::Null => is_nullable = true,
            ColumnOption::NotNull => column.not_null = true,
            ColumnOption::PrimaryKey(_) if is_key => return Err(invalid(SEVERAL_KEYS)),
            ColumnOption::PrimaryKey(key) => is_key = key_columns(key).map(|_| true)?,
            ColumnOption::Collation(name)
                if column.kind.element().is_string() && unqualified(name) == "default" => {}
            other => return Err(unsupported(other)),
        }
    }
    if is_nullable && column.not_null {
        return Err(bad_query(
            "42601",
            format!("column {:?} is both NULL and NOT NULL: remove one", column.name),
        ));
    }
    Ok((column, is_key))
}

const SEVERAL_KEYS: &str = "a table has one primary key: write PRIMARY KEY (a, b)";

fn key_columns(key: &PrimaryKeyConstraint) -> Result<Vec<String>> {
    let is_lax = key.characteristics.is_some_and(|it| {
        it.deferrable == Some(true)
            || it.initially == Some(DeferrableInitial::Deferred)
            || it.enforced.is_some()
    });
    let has_index = key.index_name.is_some() || key.index_type.is_some() || !key.index_options.is_empty();
    refuse_if(is_lax || has_index, "this form of primary key")?;
    let names = key.columns.iter().map(|part| match &part.column.expr {
        Expr::Identifier(name)
            if part.column.options == Default::default() && part.operator_class.is_none() =>
        {
            Ok(folded(name))
        }
        _ => Err(bad_query(
            "42601",
            format!("syntax error at {part}: a primary key lists only names of columns"),
        )),
    });
    names.collect()
}

async fn key_pattern(run: &Run, names: &[String], columns: &[Column]) -> Result<String> {
    let find = |name: &String| {
        columns.iter().find(|column| column.name == *name).cloned().ok_or_else(|| no_column(name))
    };
    let (key, mut parts) = (names.iter().map(find).collect::<Result<Vec<_>>>()?, Vec::new());
    check_distinct(&key)?;
    for Column { name, kind, .. } in &key {
        if *kind == Type::Json {
            return Err(bad_query(
                "42704",
                "json has no equality, so it cannot be in a primary key: use text",
            ));
        }
        refuse_if(!kind.fits_key(), &format!("a primary key of type {}", sql_name(kind)))?;
        refuse_if(name.contains(['{', '}', ':']), "a brace or a colon in the name of a key column")?;
        let form = match kind.basic() {
            Type::Integer => ":10",
            Type::Bigint => ":19",
            _ if names.last() == Some(name) => "",
            Type::Text => ":escaped",
            Type::Bytea if is_finalized(run).await? => ":escaped",
            _ => "",
        };
        parts.push(format!("{{{name}{form}}}"));
    }
    Ok(parts.join("/"))
}

pub(super) fn schema(columns: Vec<Column>, key: Option<&str>) -> Result<Schema> {
    refuse_if(columns.is_empty(), "a table without columns")?;
    check_distinct(&columns)?;
    let fields = Fields::from_iter(columns);
    // The parser of declarations checks the limits.
    fields.to_string().parse::<Fields>().map_err(|why| bad_query("54000", why))?;
    key.into_iter().try_fold(Schema::json(fields), Schema::with_key).map_err(invalid)
}

/// The worker asks, because its caller may lack the right.
pub(crate) async fn is_finalized(run: &Run) -> Result<bool> {
    Ok(has_exact_types(run.engine.feeds.client().await?).await?)
}

/// Gives new columns the types that the cluster can store. Tells whether it has found an upgrade to be finalized.
pub(super) async fn adapt(run: &Run, schema: &mut Schema, old: Option<&Schema>) -> Result<bool> {
    let is_finalized = schema.has_exact_types() && is_finalized(run).await?;
    schema.adapt(old, is_finalized)?.into_iter().for_each(|note| run.reading.note(note));
    Ok(is_finalized)
}

/// `WITH (together = N)`: rows that agree in the first N columns of the primary key stay in one tablet.
fn row_groups(options: &CreateTableOptions, key_columns: usize) -> Result<Option<v1::Definition>> {
    let CreateTableOptions::With(list) = options else {
        return refuse_if(*options != CreateTableOptions::None, "this form of CREATE TABLE").map(|()| None);
    };
    let count = match &list[..] {
        [SqlOption::KeyValue { key, value }] if folded(key) == "together" => match value {
            Expr::Value(given) if let Value::Number(digits, _) = &given.value => digits.parse().ok(),
            _ => None,
        },
        _ => return Err(unsupported(options)),
    };
    let count = count.filter(|count| usize::from(*count) < key_columns.max(1)).ok_or_else(|| {
        invalid(
            "`together` counts leading columns of the primary key: give a number below that of its columns",
        )
    })?;
    Ok(Some(to_wire(&RowGroups::by_slashes(count).definition())))
}

/// Refuses every clause that [`create`] does not read. `UNLOGGED` only permits a loss.
fn check_clauses(create: &CreateTable) -> Result<()> {
    refuse_if(create.query.is_some() || create.like.is_some(), "CREATE TABLE with AS or LIKE")?;
    let known = CreateTableBuilder::new(create.name.clone())
        .if_not_exists(create.if_not_exists)
        .unlogged(create.unlogged)
        .columns(create.columns.clone())
        .constraints(create.constraints.clone())
        .table_options(create.table_options.clone());
    refuse_if(known.build() != *create, "this form of CREATE TABLE")
}

pub(super) async fn create(run: &mut Run, create: CreateTable) -> Result<()> {
    check_clauses(&create)?;
    let (name, mut columns, mut keys) = (table_name(&create.name)?, Vec::new(), Vec::new());
    check_table_name(&name).map_err(|bad| unsupported(format!("the name {name:?} ({bad})")))?;
    for definition in &create.columns {
        let (column, is_key) = column(definition)?;
        keys.extend(is_key.then(|| vec![column.name.clone()]));
        columns.push(column);
    }
    for constraint in &create.constraints {
        let TableConstraint::PrimaryKey(key) = constraint else { return Err(unsupported(constraint)) };
        keys.push(key_columns(key)?);
    }
    let pattern = match &keys[..] {
        [] => None,
        [key] => Some(key_pattern(run, key, &columns).await?),
        _ => return Err(invalid(SEVERAL_KEYS)),
    };
    let mut schema = schema(columns, pattern.as_deref())?;
    adapt(run, &mut schema, None).await?;
    let mut definitions = vec![schema.definition()];
    definitions.extend(row_groups(&create.table_options, keys.iter().flatten().count())?);
    let table = Some(v1::CreateTableRequest { name: name.clone(), ..Default::default() });
    let created = match run.is_taken(&name).await? {
        true => Err(exists(&name).0),
        false => {
            run.reading
                .client
                .admin()
                .create_defined_table(v1::CreateDefinedTableRequest {
                    table,
                    definitions,
                    ..Default::default()
                })
                .await
        }
    };
    match created {
        Err(error) if !create.if_not_exists || error.reason() != Reason::TableExists => Err(error.into()),
        Ok(_) | Err(_) => Ok(()),
    }
}
