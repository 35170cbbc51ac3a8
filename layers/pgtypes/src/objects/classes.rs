//! Operator classes, and what else describes the keys of an index.

use super::relations::describe;
use super::types::TypeRow;
use super::{generated, visible_if};
use crate::{Call, Function, Result, Value};
use ebla_schema::Datum;
use std::sync::LazyLock;

/// The classes of `anyarray`, `anyenum` and `oid` serve the other types of these categories, and that of `text` the rest.
const SHARED: [(char, u32); 3] = [('A', 2_277), ('E', 3_500), ('N', 26)];
const TEXT: u32 = 25;

/// A row of `pg_opclass`.
#[derive(Debug)]
#[non_exhaustive]
pub struct Class {
    /// Its OID.
    pub oid: u32,
    /// Its name.
    pub name: &'static str,
    /// The OID of its access method.
    pub method: u32,
    /// The OID and the name of its family.
    pub family: (u32, &'static str),
    /// The OID of the type that it indexes.
    pub input: u32,
    /// The OID of the type that it stores, or 0 for the same.
    pub key: u32,
    /// Whether an index has it unless it names another.
    pub is_default: bool,
}

/// The classes of `btree` and `gin` for Ebla's types.
#[must_use]
pub fn all() -> &'static [Class] {
    static ALL: LazyLock<Vec<Class>> = LazyLock::new(|| {
        generated(
            include_str!("classes.txt"),
            |[oid, name, method, family, family_name, input, key, default]| {
                Some(Class {
                    oid: oid.parse().ok()?,
                    name,
                    method: method.parse().ok()?,
                    family: (family.parse().ok()?, family_name),
                    input: input.parse().ok()?,
                    key: key.parse().ok()?,
                    is_default: default == "t",
                })
            },
        )
    });
    &ALL
}

/// The class of a key of this type. `options` follow the key in the definition of its index.
#[must_use]
pub fn of_key(method: u32, kind: &TypeRow, options: &str) -> Option<&'static Class> {
    let classes = || all().iter().filter(move |class| class.method == method);
    let default = |input: u32| classes().find(|class| class.is_default && class.input == input);
    let shared = SHARED.iter().find(|it| it.0 == kind.category).map_or(TEXT, |it| it.1);
    let named = classes().find(|class| options.split_whitespace().any(|word| word == class.name));
    named.or_else(|| default(kind.oid)).or_else(|| default(shared))
}

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("pg_opclass_is_visible(oid) bool", |call| {
            call.oid(0).map(|oid| visible_if(all().iter().any(|class| class.oid == oid)))
        }),
        Function::scalar("pg_opfamily_is_visible(oid) bool", |call| {
            call.oid(0).map(|oid| visible_if(all().iter().any(|class| class.family.0 == oid)))
        }),
        Function::scalar("pg_index_column_has_property(regclass, int4, text) bool", has_property),
    ]
}

fn has_property(call: &Call<'_>) -> Result<Value> {
    let (place, property) = (usize::try_from(call.integer(1)? - 1).ok(), call.text(2)?.to_ascii_lowercase());
    describe(call, |relation| {
        let index = relation.index()?;
        let options = &index.items.get(place?)?.1;
        let nulls_first = options.ends_with(" DESC") || options.ends_with(" NULLS FIRST");
        let of_btree = match &*property {
            "asc" => !options.contains(" DESC"),
            "desc" => options.contains(" DESC"),
            "nulls_first" => nulls_first,
            "nulls_last" => !nulls_first,
            "orderable" | "returnable" | "search_array" | "search_nulls" => true,
            "distance_orderable" => false,
            _ => return None,
        };
        Some(Datum::Boolean(of_btree && !index.is_gin))
    })
}
