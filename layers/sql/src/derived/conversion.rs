//! One row of a migration. It arrives whole, or it is skipped with a reason.

use crate::arrays::Row;
use crate::text::convert;
use ebla_client::v1;
use ebla_kernel::limits::VALUE_BYTES_MAX;
use ebla_schema::{Datum, Misfit, Schema, Type, members, object};
use std::sync::Arc;

/// The column of the new schema that a value fills.
#[derive(Clone, Copy)]
pub(super) struct Filled {
    pub place: usize,
    /// It takes the old column of its name, and no item of the `SELECT`.
    pub is_kept: bool,
}

pub(super) struct Conversion {
    old: Option<Arc<Schema>>,
    new: Schema,
    filled: Vec<Filled>,
    /// For each of them, the old and the new number of a protobuf field that keeps its bytes. SQL would cut nanoseconds.
    copied: Vec<Option<(u32, u32)>>,
}

impl Conversion {
    pub(super) fn new(old: Option<Arc<Schema>>, new: Schema, filled: Vec<Filled>) -> Self {
        let copy = |filled: &Filled| {
            old.as_ref().filter(|_| filled.is_kept)?.same_message(&new, &new.fields()[filled.place].name)
        };
        let copied = filled.iter().map(copy).collect();
        Self { old, new, filled, copied }
    }

    pub(super) fn value(&self, row: &v1::Row, values: Row, kinds: &[Type]) -> Result<Vec<u8>, String> {
        let (new, why) = (&self.new, |misfit: Misfit| misfit.to_string());
        // A field that does not fit would be lost as a NULL.
        self.old.iter().try_for_each(|old| old.check(Some(&row.key), &row.value)).map_err(why)?;
        let (mut base, mut fields) =
            (new.encode_json(self.undeclared(&row.value)?.as_bytes()).map_err(why)?, Vec::new());
        for ((value, from), (filled, copied)) in
            values.into_iter().zip(kinds).zip(self.filled.iter().zip(&self.copied))
        {
            let column = &new.fields()[filled.place];
            match copied {
                Some(numbers) => ebla_schema::copy_field(&row.value, *numbers, &mut base),
                None => fields.push((
                    filled.place,
                    recast(value, (from, &column.kind), filled.is_kept)
                        .map_err(|why| format!("{}: {why}", column.name))?,
                )),
            }
        }
        let value = new.encode(Some(&base), &fields).map_err(why)?;
        new.check(Some(&row.key), &value).map_err(why)?;
        Some(value)
            .filter(|value| value.len() <= VALUE_BYTES_MAX)
            .ok_or_else(|| format!("the new value has more than {VALUE_BYTES_MAX} bytes"))
    }

    /// The members of a JSON value that the old table does not declare, and for which the new one has room.
    fn undeclared(&self, value: &[u8]) -> Result<String, String> {
        let (old, new, mut kept) = (self.old.as_deref(), &self.new, Vec::new());
        if old.is_none_or(|old| old.is_open && old.message().is_none()) {
            let read = members(value, |name, json| {
                let is_free = |place| self.filled.iter().all(|filled| filled.place != place);
                let has_room =
                    new.fields().place(&name).map_or(new.is_open && new.message().is_none(), is_free);
                kept.extend(
                    (has_room && old.is_none_or(|old| old.fields().place(&name).is_none()))
                        .then_some((name, json)),
                );
            });
            if read.is_none() && self.filled.is_empty() {
                return Err("the value is no JSON object: compute the columns with --select".to_owned());
            }
        }
        Ok(object(kept))
    }
}

/// Structs keep the fields of the same name, as rows do. With `is_exact`, no number is rounded.
fn recast(
    value: Datum<'static>,
    (from, to): (&Type, &Type),
    is_exact: bool,
) -> Result<Datum<'static>, String> {
    match (value, from, to) {
        (value, ..) if from == to => Ok(value),
        (Datum::List(items), Type::Array(from), Type::Array(to)) => items
            .into_iter()
            .map(|item| recast(item, (from, to), is_exact))
            .collect::<Result<_, _>>()
            .map(Datum::List),
        (Datum::List(mut items), Type::Struct(from), Type::Struct(to)) if is_exact => {
            let fields = to.iter().map(|field| match from.place(&field.name) {
                Some(place) => {
                    recast(std::mem::take(&mut items[place]), (&from[place].kind, &field.kind), is_exact)
                }
                None => Ok(Datum::Null),
            });
            fields.collect::<Result<_, _>>().map(Datum::List)
        }
        (value, ..) => {
            let new = convert(value.clone(), from, to).map_err(|failure| failure.0.message().to_owned())?;
            let is_rounded = is_exact
                && from.is_number()
                && to.is_number()
                && convert(new.clone(), to, from).ok() != Some(value);
            if is_rounded {
                Err("the new type cannot hold the number: round it with --select".to_owned())
            } else {
                Ok(new)
            }
        }
    }
}
