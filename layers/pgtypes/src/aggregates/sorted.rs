//! `ORDER BY` and `DISTINCT` in the call of an aggregate.

use super::{State, bytes_of, record};
use crate::types::array_of;
use crate::{Call, Error, Function, Result, Value, sort_key};
use ebla_schema::{Datum, Type};
use std::collections::HashSet;
use std::sync::LazyLock;

/// Bytes that sort as a row does. Two booleans follow each value: whether it descends, and whether NULL comes first.
pub static ROW_KEY: LazyLock<Function> =
    LazyLock::new(|| Function::scalar("row_key(variadic any) bytea", row_key).called_on_null());

fn row_key(call: &Call<'_>) -> Result<Value> {
    let mut key = Vec::new();
    for (index, (value, kind)) in call.arguments.iter().zip(call.types).enumerate().step_by(3) {
        append_key(value, kind, call.boolean(index + 1)?, call.boolean(index + 2)?, &mut key)?;
    }
    Ok(Datum::Bytes(key.into()))
}

fn append_key(
    value: &Datum<'_>,
    kind: &Type,
    descends: bool,
    nulls_first: bool,
    key: &mut Vec<u8>,
) -> Result<()> {
    key.push(u8::from(value.is_null() != nulls_first));
    let start = key.len();
    if !value.is_null() {
        sort_key(value, kind, key)?;
    }
    if descends {
        key[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    Ok(())
}

/// Holds the rows, and gives them to an aggregate at the end. Rows with equal keys keep their order.
#[derive(Clone, Debug)]
pub(super) struct Sorted {
    empty: Box<dyn State>,
    /// The arguments and the key of each row.
    values: Vec<Value>,
    /// The keys, for `DISTINCT`.
    seen: Option<HashSet<Vec<u8>>>,
    bytes: usize,
}

impl Sorted {
    pub(super) fn new(empty: Box<dyn State>, is_distinct: bool) -> Self {
        Self { bytes: empty.bytes(), empty, values: Vec::new(), seen: is_distinct.then(HashSet::new) }
    }

    fn insert(&mut self, arguments: &[Datum<'_>], key: Vec<u8>) {
        if let Some(seen) = &mut self.seen {
            if seen.contains(&key) {
                return;
            }
            self.bytes += size_of_val(&key) + key.len();
            seen.insert(key.clone());
        }
        for value in arguments.iter().cloned().chain([Datum::Bytes(key.into())]) {
            self.bytes += bytes_of(&value);
            self.values.push(value.into_owned());
        }
    }

    fn rows(&self, call: &Call<'_>) -> impl Iterator<Item = &[Value]> {
        self.values.chunks(call.types.len() + 1)
    }
}

fn split<'a>(row: &'a [Datum<'a>]) -> Result<(&'a [Datum<'a>], &'a [u8])> {
    let [arguments @ .., Datum::Bytes(key)] = row else { return Err(Error::mistyped()) };
    Ok((arguments, key))
}

impl State for Sorted {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let (arguments, key) = split(call.arguments)?;
        let mut key = key.to_vec();
        if self.seen.is_some() {
            for (value, kind) in arguments.iter().zip(call.types) {
                append_key(value, kind, false, false, &mut key)?;
            }
        }
        self.insert(arguments, key);
        Ok(())
    }

    fn result(&self, call: &Call<'_>) -> Result<Value> {
        let mut rows = self.rows(call).map(|row| split(row)).collect::<Result<Vec<_>>>()?;
        rows.sort_by_key(|(_, key)| *key);
        let mut state = self.empty.clone();
        for (arguments, _) in rows {
            call.context.interrupt.check()?;
            state.add(&Call { arguments, ..*call })?;
        }
        state.result(call)
    }

    fn partial(&self, call: &Call<'_>) -> Result<Value> {
        Ok(Datum::List(self.rows(call).map(|row| Datum::List(row.to_vec())).collect()))
    }

    fn partial_type(&self, call: &Call<'_>) -> Type {
        array_of(record(call.types.iter().cloned().chain([Type::Bytea])))
    }

    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        for row in call.list(0)? {
            let Datum::List(row) = row else { return Err(Error::mistyped()) };
            let (arguments, key) = split(row)?;
            self.insert(arguments, key.to_vec());
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.bytes
    }

    fn grows(&self) -> bool {
        true
    }
}
