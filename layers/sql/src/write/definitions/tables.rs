//! The schema of a table: its columns, its primary key and its row groups.

use super::{check_column_name, check_distinct, invalid};
use crate::catalog::table::no_column;
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::{folded, type_among};
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, DataType, Expr, SqlOption, Value};
use ebla_client::v1;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_pgtypes::containers::dimension_count;
use ebla_pgtypes::types::{array_of, base, sql_name};
use ebla_proto::definition::to_wire;
use ebla_schema::{Column, Enum, Fields, Schema, Type};

/// A column has the dimensions that it declares. `named` is the enum that it names, if any.
pub(super) fn column_type(data_type: &DataType, named: Option<Enum>) -> Result<(Type, Option<i32>)> {
    let DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) = data_type else {
        return type_among(data_type, |_| named.clone());
    };
    column_type(element, named).map(|(kind, modifier)| (array_of(kind), modifier))
}

pub(super) fn stored_column(name: String, kind: Type, modifier: Option<i32>) -> Result<Column> {
    refuse_if(
        matches!(
            kind.element(),
            Type::Int2vector | Type::Oidvector | Type::Jsonpath | Type::Map(..) | Type::OidAlias(_)
        ),
        "a column of this type",
    )?;
    if matches!(kind.element(), Type::Unknown | Type::Record(_)) {
        return Err(invalid(format!("a column cannot have the type {}: use text", sql_name(&kind))));
    }
    let mut column = Column::new(name, kind);
    column.modifier = modifier;
    column.is_verbatim = *column.kind.element() == Type::Json;
    column.is_rectangular = dimension_count(&column.kind) > 1;
    Ok(column)
}

/// None without a primary key.
pub(super) fn key_pattern(names: &[String], columns: &[Column]) -> Result<Option<String>> {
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
            Type::Text | Type::Bytea => ":escaped",
            _ => "",
        };
        parts.push(format!("{{{name}{form}}}"));
    }
    Ok((!parts.is_empty()).then(|| parts.join("/")))
}

pub(super) fn schema(columns: Vec<Column>, key: Option<&str>) -> Result<Schema> {
    refuse_if(columns.is_empty(), "a table without columns")?;
    check_distinct(&columns)?;
    columns.iter().try_for_each(|column| check_column_name(&column.name))?;
    let fields = Fields::from_iter(columns);
    // The parser of declarations checks the limits.
    fields.to_string().parse::<Fields>().map_err(|why| bad_query("54000", why))?;
    let mut schema = Schema::json(fields);
    schema.is_from_sql = true;
    key.into_iter().try_fold(schema, Schema::with_key).map_err(invalid)
}

/// Whether an option concerns PostgreSQL's storage. It cannot change an answer.
fn only_tunes(option: &SqlOption) -> bool {
    let SqlOption::KeyValue { key, .. } = option else { return false };
    folded(key) == "fillfactor" || folded(key).starts_with("autovacuum_")
}

/// `WITH (together = N)`: rows that agree in the first N columns of the primary key stay in one tablet.
pub(super) fn row_groups(list: &[SqlOption], key_columns: usize) -> Result<Option<v1::Definition>> {
    let list: Vec<_> = list.iter().filter(|option| !only_tunes(option)).collect();
    let count = match list[..] {
        [] => return Ok(None),
        [SqlOption::KeyValue { key, value }] if folded(key) == "together" => match value {
            Expr::Value(given) if let Value::Number(digits, _) = &given.value => digits.parse().ok(),
            _ => None,
        },
        [.., last] => return Err(unsupported(format!("the option {last}"))),
    };
    let count = count.filter(|count| usize::from(*count) < key_columns.max(1)).ok_or_else(|| {
        invalid(
            "`together` counts leading columns of the primary key: give a number below that of its columns",
        )
    })?;
    Ok(Some(to_wire(&RowGroups::by_slashes(count).definition())))
}

/// The schema for the result of a query.
pub(super) fn schema_for(result: Vec<Column>) -> Result<Schema> {
    let column = |Column { name, kind, modifier, .. }| match kind.element() {
        // Without a modifier, its digits are only a bound.
        Type::Decimal(..) => stored_column(name, if modifier.is_some() { kind } else { base(&kind) }, None),
        _ => stored_column(name, kind, modifier),
    };
    schema(result.into_iter().map(column).collect::<Result<_>>()?, None)
}
