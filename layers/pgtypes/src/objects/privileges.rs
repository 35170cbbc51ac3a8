//! The privileges of the only role. It owns every object, and tokens restrict its sessions further.

use super::information::has_privilege;
use super::relations::{Kind, Relation};
use super::{ROLE, TABLESPACE, routines, text, types, values};
use crate::{Call, Error, Function, Result, Rows, Value};
use ebla_schema::{Datum, OidAlias, Type};

type Body = fn(&Call<'_>) -> Result<Value>;

/// The letters of an access list, in their order.
const LETTERS: &str = "arwdDxtXUCTcsA";
const NAMES: &str = "INSERT,SELECT,UPDATE,DELETE,TRUNCATE,REFERENCES,TRIGGER,EXECUTE,USAGE,CREATE,TEMPORARY,CONNECT,SET,ALTER SYSTEM";

const OF_COLUMNS: [&str; 4] = ["select", "insert", "update", "references"];
const OF_TABLES: [&str; 7] = ["select", "insert", "update", "delete", "truncate", "references", "trigger"];

/// A role and an object can each be a name or an OID, and the role can be left out.
fn overloads(name: &str, objects: &[&str], body: Body) -> Vec<Function> {
    let of = |role| objects.iter().map(move |object| format!("{name}({role}{object}, text) bool"));
    ["", "name, ", "oid, "]
        .into_iter()
        .flat_map(of)
        .map(|signature| Function::scalar(&signature, body))
        .collect()
}

pub(super) fn of_relations() -> Vec<Function> {
    let all: [(_, Body); 3] = [
        ("has_table_privilege", |call| {
            has_privilege(call, &OF_TABLES, |it| Ok(relation(call, it)?.is_some()))
        }),
        ("has_any_column_privilege", |call| {
            has_privilege(call, &OF_COLUMNS, |it| Ok(relation(call, it)?.is_some()))
        }),
        ("has_sequence_privilege", |call| {
            has_privilege(call, &["usage", "select", "update"], |it| match relation(call, it)? {
                Some(other) if !matches!(other.kind, Kind::Sequence) => {
                    Err(Error::new("42809", format!("{:?} is not a sequence: name one", other.name)))
                }
                found => Ok(found.is_some()),
            })
        }),
    ];
    let columns = ["text, text", "text, int2", "oid, text", "oid, int2"];
    let whole = all.into_iter().flat_map(|(name, body)| overloads(name, &["text", "oid"], body));
    whole.chain(overloads("has_column_privilege", &columns, of_column)).collect()
}

pub(super) fn functions() -> Vec<Function> {
    let all: [(_, Body); 4] = [
        ("has_function_privilege", |call| {
            let kind = Type::OidAlias(OidAlias::Regprocedure);
            has_privilege(call, &["execute"], |it| Ok(routines::of_oid(oid(call, it, &kind)?).is_some()))
        }),
        ("has_type_privilege", |call| {
            has_privilege(call, &["usage"], |it| {
                Ok(types::look_up(oid(call, it, &Type::Regtype)?, call.context)?.is_some())
            })
        }),
        ("has_language_privilege", |call| {
            has_privilege(call, &["usage"], |it| is_only(it, routines::INTERNAL, "internal"))
        }),
        ("has_tablespace_privilege", |call| {
            has_privilege(call, &["create"], |it| is_only(it, TABLESPACE, "pg_default"))
        }),
    ];
    let membership = overloads("pg_has_role", &["name", "oid"], |call| {
        match has_privilege(call, &["member", "usage"], |it| is_only(it, ROLE, call.context.login().user))? {
            Datum::Null => Ok(Datum::Boolean(false)),
            is_member => Ok(is_member),
        }
    });
    let items = "aclexplode(acl text[]) (grantor oid, grantee oid, privilege_type text, is_grantable bool)";
    let others = all.into_iter().flat_map(|(name, body)| overloads(name, &["text", "oid"], body));
    others.chain(membership).chain(of_relations()).chain([Function::set(items, explode)]).collect()
}

fn oid(call: &Call<'_>, object: &Datum<'_>, kind: &Type) -> Result<u32> {
    match object {
        Datum::Text(name) => values::find(name, kind, call.context),
        Datum::Integer(oid) => u32::try_from(*oid).map_err(|_| Error::mistyped()),
        _ => Err(Error::mistyped()),
    }
}

fn relation<'a>(call: &Call<'a>, object: &Datum<'_>) -> Result<Option<&'a Relation>> {
    Ok(call.context.catalog.loaded()?.get(oid(call, object, &Type::Regclass)?))
}

/// Whether it is the only object of its kind. An unknown name is an error.
fn is_only(object: &Datum<'_>, oid: u32, name: &str) -> Result<bool> {
    match object {
        Datum::Text(other) if other != name => {
            Err(Error::new("42704", format!("{other:?} does not exist: give {name:?}")))
        }
        Datum::Text(_) => Ok(true),
        other => Ok(*other == Datum::Integer(oid.into())),
    }
}

fn of_column(call: &Call<'_>) -> Result<Value> {
    let [before @ .., column, privileges] = call.arguments else { return Err(Error::mistyped()) };
    let arguments = &[before, std::slice::from_ref(privileges)].concat();
    has_privilege(&Call { arguments, ..*call }, &OF_COLUMNS, |table| {
        let Some(Relation { name, columns, .. }) = relation(call, table)? else { return Ok(false) };
        match column {
            Datum::Text(wanted) if !columns.iter().any(|it| it.name == **wanted) => {
                Err(Error::new("42703", format!("{name:?} has no column {wanted:?}: see pg_attribute")))
            }
            Datum::Integer(number) => {
                Ok(usize::try_from(number - 1).is_ok_and(|place| place < columns.len()))
            }
            _ => Ok(true),
        }
    })
}

/// A row for each privilege of items such as `grantee=rw/grantor`.
fn explode(call: &Call<'_>) -> Result<Rows> {
    let (own, mut rows) = (call.context.login().grantee(), Vec::new());
    let invalid = || Error::new("22P02", "invalid access list: give one from a catalog or from acldefault");
    let role = |name: &str| match name {
        "" => Ok(Datum::Integer(0)),
        _ if name == own => Ok(Datum::Integer(ROLE.into())),
        _ => name.parse::<u32>().map(|oid| Datum::Integer(oid.into())).map_err(|_| invalid()),
    };
    for item in call.list(0)? {
        let Datum::Text(item) = item else { return Err(invalid()) };
        let grantee = if item.starts_with(&format!("{own}=")) {
            &*own
        } else {
            item.split('=').next().unwrap_or_default()
        };
        let (letters, grantor) = item[grantee.len()..].split_once('/').ok_or_else(invalid)?;
        for (letter, name) in
            LETTERS.chars().zip(NAMES.split(',')).filter(|(letter, _)| letters.contains(*letter))
        {
            let is_grantable = Datum::Boolean(letters.contains(&format!("{letter}*")));
            rows.push(Ok(Datum::List(vec![role(grantor)?, role(grantee)?, text(name), is_grantable])));
        }
        call.context.check_size(rows.len() * 4 * size_of::<Value>())?;
    }
    Ok(Box::new(rows.into_iter()))
}
