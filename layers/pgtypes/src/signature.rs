//! The text that declares a function or an operator. Types have their names of `pg_type`.
//!
//! ```text
//! +(int4, int4) int4
//! concat(variadic any) text
//! jsonb_set(jsonb_in jsonb, path text[], replacement jsonb, create_if_missing bool = true) jsonb
//! jsonb_each(jsonb) (key text, value jsonb)
//! ```

use crate::types::{category, is_preferred, named};
use ebla_schema::{Column, Type};

/// PostgreSQL's types that Ebla lacks, with their categories. Their overloads can make a call ambiguous.
const MISSING: [(&str, char); 9] = [
    ("timetz", 'D'),
    ("money", 'N'),
    ("bit", 'V'),
    ("point", 'G'),
    ("tsvector", 'U'),
    ("pg_lsn", 'U'),
    ("macaddr", 'U'),
    ("void", 'P'),
    ("anyrange", 'P'),
];

/// The types that a parameter takes, or the type of a result.
#[derive(Clone, PartialEq, Debug)]
pub enum Pattern {
    /// One type.
    Exact(Type),
    /// `"any"`.
    Any,
    /// `record`.
    Record,
    /// `anyelement`.
    Element,
    /// `anynonarray`.
    NonArray,
    /// `anyenum`.
    Enum,
    /// `anyarray`.
    Array,
    /// `anycompatible`.
    Compatible,
    /// `anycompatiblearray`.
    CompatibleArray,
    /// A type that Ebla lacks, and its category.
    Missing(char),
}

impl Pattern {
    fn parse(name: &str) -> Option<Self> {
        if let Some(columns) = name.strip_prefix('(') {
            let column = |text: &str| {
                text.split_once(' ').and_then(|(name, kind)| Some(Column::new(name, named(kind)?)))
            };
            let fields = columns.strip_suffix(')')?.split(", ").map(column).collect::<Option<_>>()?;
            return Some(Self::Exact(Type::Record(Box::new(fields))));
        }
        Some(match name {
            "any" => Self::Any,
            "record" => Self::Record,
            "anyelement" => Self::Element,
            "anynonarray" => Self::NonArray,
            "anyenum" => Self::Enum,
            "anyarray" => Self::Array,
            "anycompatible" => Self::Compatible,
            "anycompatiblearray" => Self::CompatibleArray,
            _ => match named(name) {
                Some(kind) => Self::Exact(kind),
                None => Self::Missing(MISSING.iter().find(|missing| missing.0 == name)?.1),
            },
        })
    }

    pub(crate) fn category(&self) -> char {
        match self {
            Self::Exact(kind) => category(kind),
            Self::Missing(category) => *category,
            Self::Any | Self::Record | Self::Element | Self::NonArray | Self::Array => 'P',
            Self::Enum | Self::Compatible | Self::CompatibleArray => 'P',
        }
    }

    pub(crate) fn is(&self, kind: &Type) -> bool {
        matches!(self, Self::Exact(own) if own == kind)
    }

    pub(crate) fn is_preferred(&self) -> bool {
        matches!(self, Self::Exact(kind) if is_preferred(kind))
    }
}

/// A parameter of a function.
#[derive(Debug)]
#[non_exhaustive]
pub struct Parameter {
    /// Its name, for calls in named notation.
    pub name: Option<String>,
    /// What it takes.
    pub pattern: Pattern,
    /// The text of its default.
    pub default: Option<String>,
}

impl Parameter {
    fn parse(text: &str) -> Option<Self> {
        let (text, default) =
            text.split_once(" = ").map_or((text, None), |(text, value)| (text, Some(value)));
        let text = text.trim_start_matches("variadic ");
        let (name, kind) = text.split_once(' ').map_or((None, text), |(name, kind)| (Some(name), kind));
        Some(Self {
            name: name.map(str::to_owned),
            pattern: Pattern::parse(kind)?,
            default: default.map(str::to_owned),
        })
    }
}

/// The name, parameters and result of a function or an operator.
#[derive(Debug)]
#[non_exhaustive]
pub struct Signature {
    /// The whole declaration.
    pub text: String,
    /// A word, or the symbol of an operator.
    pub name: String,
    /// Its parameters.
    pub parameters: Vec<Parameter>,
    /// Whether the last parameter takes one or more arguments.
    pub is_variadic: bool,
    /// Its result, or each row of it.
    pub result: Pattern,
    /// The name of its only output parameter, as in `jsonb_array_elements(jsonb) value jsonb`.
    pub result_name: Option<String>,
}

impl Signature {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.split_once('(')?;
        let (parameters, result) = rest.split_once(") ")?;
        let named = result.split_once(' ').filter(|_| !result.starts_with('('));
        Some(Self {
            text: text.to_owned(),
            name: name.to_owned(),
            parameters: parameters.split_terminator(", ").map(Parameter::parse).collect::<Option<_>>()?,
            is_variadic: parameters.contains("variadic "),
            result: Pattern::parse(named.map_or(result, |(_, kind)| kind))?,
            result_name: named.map(|(name, _)| name.to_owned()),
        })
    }

    /// Whether it declares an operator.
    #[must_use]
    pub fn is_operator(&self) -> bool {
        is_operator(&self.name)
    }
}

pub(crate) fn is_operator(name: &str) -> bool {
    !name.starts_with(|c: char| c.is_alphabetic() || c == '_')
}
