//! New keys for the rows of a migration. A new key has every value of the old one, so no two rows get the same.

use crate::column::Type;
use crate::datum::Datum;
use crate::key::{KeyColumn, KeyPattern};
use crate::lossless::Lossless;
use crate::schema::Schema;
use bytes::Bytes;

/// A column of the new schema that an expression of `--select` fills.
pub struct Computed {
    /// Its place in that schema.
    pub place: usize,
    /// The type of the expression.
    pub kind: Type,
    /// The old columns that the expression reads.
    pub reads: Vec<String>,
    /// The old column, if the expression is nothing else.
    pub renames: Option<String>,
}

/// Makes the new keys.
pub struct Rekey {
    pattern: KeyPattern,
    /// Each column of the old key, and the column of the new key that has its value.
    pairs: Vec<(KeyColumn, KeyColumn)>,
}

impl Rekey {
    /// None if rows keep their keys: the patterns agree, or the new one reads other columns from the same keys.
    #[must_use]
    pub fn new(old: Option<&Schema>, new: &Schema, computed: &[Computed]) -> Option<Self> {
        let (fields, from, to) = (old?.fields(), old?.key()?, new.key()?);
        let (item, has_as_many) = (
            |part: &KeyColumn| computed.iter().find(|it| it.place == part.place),
            from.columns.len() == to.columns.len(),
        );
        let continues = |was: &KeyColumn, is: &KeyColumn| {
            let (is_text, has_name) = (was.column.kind.is_string(), was.column.name == is.column.name);
            let has_value = match item(is) {
                None => has_name,
                Some(Computed { renames: Some(name), .. }) => *name == was.column.name,
                Some(_) => has_name && has_as_many && !is_text,
            };
            // The texts 7 and 007 are one number.
            has_value
                && (!is_text
                    || is.column.kind == was.column.kind
                    || matches!(is.column.kind, Type::Text | Type::Varchar))
        };
        let pair =
            |was: &KeyColumn| Some((was.clone(), to.columns.iter().find(|is| continues(was, is))?.clone()));
        let pairs: Vec<_> = from.columns.iter().map(pair).collect::<Option<_>>()?;
        let is_filled =
            to.columns.iter().all(|part| item(part).is_some() || fields.place(&part.column.name).is_some());
        let is_same = from.prefix == to.prefix
            && has_as_many
            && pairs.iter().zip(&to.columns).all(|((was, is), part)| is == part && was.formats_as(is));
        (is_filled && !is_same).then(|| Self { pattern: to.clone(), pairs })
    }

    /// The key for the columns of a row, before and after its conversion.
    pub(crate) fn key(&self, lossless: Lossless<'_>, [old, new]: [&[Datum<'_>]; 2]) -> Result<Bytes, String> {
        for (was, is) in &self.pairs {
            if lossless.datum(old[was.place].clone().into_owned(), &was.column.kind, &is.column.kind)?
                != new[is.place]
            {
                return Err(format!(
                    "{}: a column of the key must keep its value: leave it out of --select",
                    is.column.name
                ));
            }
        }
        let key = self.pattern.format(new).map_err(|misfit| misfit.to_string())?;
        ebla_kernel::op::check_key(key.as_bytes()).map_err(|bad| bad.to_string())?;
        Ok(key.into())
    }
}
