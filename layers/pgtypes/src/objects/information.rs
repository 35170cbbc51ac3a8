//! Functions about the role, the database, and kinds of objects that Ebla lacks.

use super::names::{Namespace, is_own_database};
use super::relations::Database;
use super::types::COLLATIONS;
use super::{ROLE, TABLESPACE, UTF8, text, visible_if};
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::Datum;

/// PostgreSQL has this many encodings.
const ENCODING_COUNT: i64 = 42;

/// These give NULL for an object that does not exist, and Ebla has no such objects.
const OF_MISSING_OBJECTS: &[&str] = &[
    "shobj_description(oid, name) text",
    "pg_get_function_sqlbody(oid) text",
    "pg_get_partkeydef(oid) text",
    "pg_get_partition_constraintdef(oid) text",
    "pg_get_statisticsobjdef(oid) text",
    "pg_get_statisticsobjdef_expressions(oid) text[]",
    "pg_get_statisticsobjdef_columns(oid) text",
    "pg_get_triggerdef(oid) text",
    "pg_get_triggerdef(oid, bool) text",
    "pg_conversion_is_visible(oid) bool",
    "pg_filenode_relation(oid, oid) regclass",
    "pg_partition_root(regclass) regclass",
    "pg_relation_filenode(regclass) oid",
    "pg_relation_filepath(regclass) text",
    "pg_ts_config_is_visible(oid) bool",
    "pg_ts_dict_is_visible(oid) bool",
    "pg_ts_parser_is_visible(oid) bool",
    "pg_ts_template_is_visible(oid) bool",
    "pg_statistics_obj_is_visible(oid) bool",
];

/// A session sees no temporary schema but its own, and no table has row security.
const NEVER_TRUE: [&str; 2] = ["pg_is_other_temp_schema(oid) bool", "row_security_active(regclass) bool"];

const PARTITION_TREE: &str =
    "pg_partition_tree(rootrelid regclass) (relid regclass, parentrelid regclass, isleaf bool, level int4)";
const KEYWORDS: &str =
    "pg_get_keywords() (word text, catcode char, barelabel bool, catdesc text, baredesc text)";

pub(super) fn functions() -> Vec<Function> {
    // The catalog stores expressions as their text.
    let expression = |call: &Call<'_>| Ok(text(call.text(0)?.to_owned()));
    let mut all = vec![
        Function::scalar("pg_get_expr(text, oid) text", expression),
        Function::scalar("pg_get_expr(text, oid, bool) text", expression),
        Function::scalar("acldefault(char, oid) text[]", default_privileges),
        Function::set(
            "pg_options_to_table(options_array text[]) (option_name text, option_value text)",
            |call| {
                let options = call.list(0)?.iter().map(option).collect::<Result<Vec<_>>>()?;
                Ok(Box::new(options.into_iter().map(Ok)))
            },
        ),
        Function::scalar("pg_collation_is_visible(oid) bool", |call| {
            call.oid(0).map(|oid| visible_if(COLLATIONS.iter().any(|it| it.0 == oid)))
        }),
        Function::scalar("pg_get_userbyid(oid) name", |call| match call.oid(0)? {
            ROLE => Ok(text(call.context.login().user)),
            oid => Ok(text(format!("unknown (OID={oid})"))),
        }),
        Function::scalar("pg_tablespace_location(oid) text", |call| match call.oid(0)? {
            0 | TABLESPACE => Ok(text("")),
            _ => Err(Error::unsupported("a tablespace other than pg_default")),
        }),
        Function::scalar("getdatabaseencoding() name", |_| Ok(text("UTF8"))),
        Function::scalar("pg_char_to_encoding(name) int4", |call| {
            call.text(0)?
                .eq_ignore_ascii_case("UTF8")
                .then_some(Datum::Integer(UTF8))
                .ok_or_else(other_encoding)
        }),
        Function::scalar("pg_encoding_to_char(int4) name", |call| match call.integer(0)? {
            UTF8 => Ok(text("UTF8")),
            0..ENCODING_COUNT => Err(other_encoding()),
            _ => Ok(text("")),
        }),
    ];
    all.extend(OF_MISSING_OBJECTS.iter().map(|signature| Function::scalar(signature, |_| Ok(Datum::Null))));
    all.extend(NEVER_TRUE.map(|signature| Function::scalar(signature, |_| Ok(Datum::Boolean(false)))));
    all.extend([
        Function::set(PARTITION_TREE, |_| Ok(Box::new(std::iter::empty()))),
        Function::set(KEYWORDS, |_| Ok(Box::new(keywords()))),
    ]);
    for subject in ["text", "oid", "name, text", "name, oid", "oid, text", "oid, oid"] {
        all.push(Function::scalar(&format!("has_schema_privilege({subject}, text) bool"), |call| {
            has_privilege(call, &["usage", "create"], |schema| match schema {
                Datum::Text(name) => Namespace::named(name, call.context).map(|_| true),
                oid => Ok(Namespace::all(call.context).any(|schema| is_oid(oid, schema.oid))),
            })
        }));
        all.push(Function::scalar(&format!("has_database_privilege({subject}, text) bool"), |call| {
            has_privilege(call, &["connect", "create", "temp", "temporary"], |database| match database {
                Datum::Text(name) => database_named(name, call).map(|_| true),
                oid => Ok(call.context.catalog.loaded()?.databases.values().any(|it| is_oid(oid, it.oid))),
            })
        }));
    }
    all
}

fn keywords() -> impl Iterator<Item = Result<Value>> {
    let row = |keyword: &str| {
        let (word, rest) = keyword.split_once('|')?;
        let (class, is_bare) = (rest.get(..1)?, rest.ends_with('t'));
        let description = match class {
            "U" => "unreserved",
            "C" => "unreserved (cannot be function or type name)",
            "T" => "reserved (can be function or type name)",
            _ => "reserved",
        };
        let label = if is_bare { "can be bare label" } else { "requires AS" };
        Some(Datum::List(vec![
            text(word),
            text(class),
            Datum::Boolean(is_bare),
            text(description),
            text(label),
        ]))
    };
    include_str!("keywords.txt").split_ascii_whitespace().filter_map(row).map(Ok)
}

/// The access list of a new object of some kind.
fn default_privileges(call: &Call<'_>) -> Result<Value> {
    let (of_public, of_owner) = match call.text(0)? {
        "c" => ("", ""),
        "r" => ("", "arwdDxt"),
        "s" => ("", "rwU"),
        "d" => ("Tc", "CTc"),
        "f" => ("X", "X"),
        "l" | "T" => ("U", "U"),
        "L" => ("", "rw"),
        "n" => ("", "UC"),
        "p" => ("", "sA"),
        "t" => ("", "C"),
        "F" | "S" => ("", "U"),
        _ => return Err(Error::unsupported("this kind of object")),
    };
    let owner = if call.oid(1)? == ROLE { call.context.login().grantee() } else { call.oid(1)?.to_string() };
    let granted = [("", of_public), (&owner, of_owner)].into_iter().filter(|(_, rights)| !rights.is_empty());
    Ok(Datum::List(granted.map(|(role, rights)| text(format!("{role}={rights}/{owner}"))).collect()))
}

/// The name and the value of `name=value`.
fn option(option: &Datum<'_>) -> Result<Value> {
    let Datum::Text(option) = option else { return Err(Error::unsupported("an option that is no text")) };
    let (name, value) = option
        .split_once('=')
        .map_or((&**option, Datum::Null), |(name, value)| (name, text(value.to_owned())));
    Ok(Datum::List(vec![text(name.to_owned()), value]))
}

fn other_encoding() -> Error {
    Error::unsupported("an encoding other than UTF8")
}

fn is_oid(value: &Datum<'_>, oid: u32) -> bool {
    *value == Datum::Integer(oid.into())
}

pub(super) fn database_named(name: &str, call: &Call<'_>) -> Result<Database> {
    let all = call.context.catalog.loaded()?;
    let found =
        all.databases.get(if is_own_database(name, call.context) { all.database.as_str() } else { name });
    found
        .copied()
        .ok_or_else(|| Error::new("3D000", format!("database {name:?} does not exist: see pg_database")))
}

/// The only role owns the database and its schemas. Tokens restrict access to tables.
pub(super) fn has_privilege(
    call: &Call<'_>,
    known: &[&str],
    exists: impl Fn(&Datum<'_>) -> Result<bool>,
) -> Result<Value> {
    let [role @ .., object, Datum::Text(privileges)] = call.arguments else { return Err(Error::mistyped()) };
    let user = call.context.login().user;
    let is_owner = match role {
        [Datum::Text(name)] if name != user && name != "public" => {
            return Err(Error::new("42704", format!("role {name:?} does not exist: use current_user")));
        }
        [Datum::Text(name)] => name == user,
        _ => role.iter().all(|oid| is_oid(oid, ROLE)),
    };
    let exists = exists(object)?;
    for privilege in privileges.to_ascii_lowercase().split(',').map(str::trim_ascii) {
        if !known.contains(&privilege.strip_suffix(" with grant option").unwrap_or(privilege)) {
            return Err(Error::new(
                "22023",
                format!("unrecognized privilege type: give {}", known.join(" or ")),
            ));
        }
    }
    if !is_owner {
        return Err(Error::unsupported("a privilege of another role"));
    }
    Ok(if exists { Datum::Boolean(true) } else { Datum::Null })
}
