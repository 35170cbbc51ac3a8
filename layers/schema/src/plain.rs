//! Encodes a new JSON row in one pass, if its values plainly fit. Such a row needs no check.

use crate::column::{Column, Type};
use crate::datum::{DAY_US, DAYS, Datum, push_quoted};
use crate::modifier::fitted;
use crate::schema::Schema;

/// Longer padding counts towards the limit of a row.
const PADDED_BYTES_MAX: usize = 1 << 10;

/// Room for the punctuation of a member, and for most values that are not text.
const MEMBER_BYTES: usize = 36;

fn plainly_fits(value: &Datum<'_>, Column { kind, modifier, not_null, .. }: &Column) -> bool {
    match (value, kind) {
        (Datum::Null, _) => !not_null,
        (Datum::Boolean(_), Type::Boolean)
        | (Datum::Double(_), Type::Double)
        | (Datum::Text(_), Type::Text) => true,
        (Datum::Integer(number), Type::Smallint | Type::Integer | Type::Bigint) => kind.holds(*number),
        (Datum::Decimal(number), Type::Decimal(digits, scale)) => number.exactly(*digits, *scale).is_some(),
        (Datum::Text(text), Type::Varchar | Type::Char) => {
            let read = fitted(Datum::Text((&**text).into()), kind, *modifier);
            matches!(read, Some(Datum::Text(text)) if *kind == Type::Varchar || text.len() <= PADDED_BYTES_MAX)
        }
        (Datum::Text(text), Type::Uuid | Type::Enum(_)) => Datum::parse(text, kind).is_some(),
        (Datum::Date(days), Type::Date) => DAYS.contains(days),
        (Datum::Timestamp(us), Type::Timestamp | Type::Timestamptz) => {
            DAYS.contains(&(us.div_euclid(DAY_US) as i32)) && fitted(value.clone(), kind, *modifier).is_some()
        }
        _ => false,
    }
}

impl Schema {
    /// What [`Self::encode`] gives for a value of each column. None unless that is sure to pass [`Self::check`].
    #[doc(hidden)]
    #[must_use]
    pub fn encode_plain(&self, row: &[Datum<'_>]) -> Option<Vec<u8>> {
        let members = || row.iter().zip(self.fields.iter());
        if self.protobuf.is_some() || !members().all(|(value, column)| plainly_fits(value, column)) {
            return None;
        }
        let present = || members().filter(|(value, _)| !value.is_null());
        let bytes = present().map(|(value, column)| match value {
            Datum::Text(text) => column.name.len() + text.len() + r#""":"","#.len(),
            _ => column.name.len() + MEMBER_BYTES,
        });
        let mut json = String::with_capacity(1 + bytes.sum::<usize>());
        for (value, column) in present() {
            json.push(if json.is_empty() { '{' } else { ',' });
            push_quoted(&mut json, &column.name);
            json.push(':');
            let text = value.text(&column.kind);
            if value.is_bare() { json.push_str(&text) } else { push_quoted(&mut json, &text) }
        }
        (!json.is_empty()).then(|| (json + "}").into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use crate::{Datum, Decimal, Schema};
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::{Config, RngSeed};

    const TYPES: &str = "bool not null;smallint;double;decimal(4,1);text;varchar(2);char(2);enum e('a');date;timestamp;timestamp(5)";

    proptest! {
        #![proptest_config(Config { cases: 3_000, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn it_agrees_with_the_general_encoder_and_passes_the_check(
            kind in select(TYPES.split(';').collect::<Vec<_>>()),
            number in (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift),
            text in "[aé\" \n]{0,3}",
        ) {
            let schema = Schema::json(format!("id int, x {kind}").parse().unwrap());
            for value in [
                Datum::Null,
                Datum::Boolean(number > 0),
                Datum::Integer(number),
                Datum::Double(f64::from_bits(number.cast_unsigned())),
                Datum::Decimal(Decimal(number.into(), text.len() as u8)),
                Datum::Date(number as i32),
                Datum::Timestamp(number),
                Datum::Text(text.into()),
            ] {
                if let Some(json) = schema.encode_plain(&[Datum::Integer(1), value.clone()]) {
                    prop_assert!(schema.check(None, &json).is_ok());
                    prop_assert_eq!(json, schema.encode(None, &[(0, Datum::Integer(1)), (1, value)]).unwrap());
                }
            }
        }
    }
}
