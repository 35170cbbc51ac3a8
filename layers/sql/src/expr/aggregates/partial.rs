//! The aggregates that leaders compute in part, as a fragment names them.

use super::function::{Function, own_aggregate};
use crate::expr::arrays::data_type;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::AggregateUDF;
use ebla_pgtypes::aggregates::{ANY_VALUE, Input};
use ebla_pgtypes::types::{oid_of, type_of_oid};
use ebla_schema::Type;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

const PLAIN: [&str; 4] = ["count", "sum", "min", "max"];
const TYPED: [&str; 4] = [ANY_VALUE, "sum", "min", "max"];

/// An aggregate that also merges its own results. Only counts are merged by a sum.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Partial {
    /// A name. The Arrow type of the argument decides its meaning.
    Plain(String),
    /// A name and the OID of a type. Release 0.3.0 cannot parse this form, and so refuses the fragment.
    Typed(String, u32),
}

impl fmt::Display for Partial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Partial {
    pub(crate) fn of(function: &AggregateUDF) -> Option<Self> {
        let Some(ours) = own_aggregate(function) else {
            return PLAIN.contains(&function.name()).then(|| Self::Plain(function.name().to_owned()));
        };
        let (name, kind) = (ours.name.as_str(), &ours.result);
        if ours.input != Input::Unsorted || !TYPED.contains(&name) {
            None
        } else if *kind == Type::Double && PLAIN.contains(&name) {
            Some(Self::Plain(name.to_owned()))
        } else {
            (type_of_oid(oid_of(kind))? == ours.types[0]).then(|| Self::Typed(name.to_owned(), oid_of(kind)))
        }
    }

    pub(crate) fn name(&self) -> &str {
        let (Self::Plain(name) | Self::Typed(name, _)) = self;
        name
    }

    /// None for what this release does not know.
    pub(crate) fn function(&self, argument: &DataType) -> Option<Arc<AggregateUDF>> {
        let name = self.name();
        let kind = match self {
            Self::Plain(_) if *argument == DataType::Float64 && name != "count" => Type::Double,
            Self::Plain(_) => return super::foreign::named(name).filter(|_| PLAIN.contains(&name)),
            Self::Typed(_, oid) => type_of_oid(*oid).filter(|kind| data_type(kind) == *argument)?,
        };
        Function::closed(name, &kind, &Arc::default()).ok().filter(|_| TYPED.contains(&name))
    }
}
