//! Enumerated types: their OIDs, their order and their functions.

use crate::values::text;
use crate::{Call, Error, Function, Result, Value};
use ebla_kernel::meta::local_name;
use ebla_schema::{Datum, Enum, Type};
use md5::{Digest as _, Md5};

/// The OIDs of enums lie between this and twice this. Drivers read OIDs as signed integers.
const FIRST_OID: u32 = 1 << 30;

/// The OIDs of an enum and of its array type. They are a hash of its name, so all workers agree without a lookup.
#[must_use]
pub fn oids(kind: &Enum) -> [u32; 2] {
    let hash = Md5::digest(kind.name());
    let own = FIRST_OID | u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]) >> 2 & !1;
    [own, own + 1]
}

/// The OID of the enum, if `oid` can be that of an enum or of its array type.
#[must_use]
pub fn element_oid(oid: u32) -> Option<u32> {
    (oid / FIRST_OID == 1).then_some(oid & !1)
}

pub(crate) fn position(kind: &Enum, label: &str) -> Result<usize> {
    kind.position(label).ok_or_else(|| {
        let name = local_name(kind.name());
        Error::new("22P02", format!("invalid input value for enum {name}: \"{label:.100}\": see pg_enum"))
    })
}

pub(crate) fn functions() -> Vec<Function> {
    let all = [
        Function::scalar("enum_first(anyenum) anyenum", |call| end(of(call)?.labels().first())),
        Function::scalar("enum_last(anyenum) anyenum", |call| end(of(call)?.labels().last())),
        Function::scalar("enum_range(anyenum) anyarray", |call| range(of(call)?, None, None)),
        Function::scalar("enum_range(anyenum, anyenum) anyarray", |call| {
            range(of(call)?, call.text(0).ok(), call.text(1).ok())
        }),
    ];
    all.map(|function| function.called_on_null().stable()).into()
}

fn of<'a>(call: &Call<'a>) -> Result<&'a Enum> {
    call.types.first().and_then(Type::enumeration).ok_or_else(Error::mistyped)
}

fn end(label: Option<&String>) -> Result<Value> {
    label.map(text).ok_or_else(|| Error::new("55000", "the enum has no labels: add one with ALTER TYPE"))
}

fn range(kind: &Enum, first: Option<&str>, last: Option<&str>) -> Result<Value> {
    let start = first.map_or(Ok(0), |label| position(kind, label))?;
    let end = last.map_or(Ok(usize::MAX), |label| position(kind, label).map(|index| index + 1))?;
    Ok(Datum::List(kind.labels().iter().take(end).skip(start).map(text).collect()))
}
