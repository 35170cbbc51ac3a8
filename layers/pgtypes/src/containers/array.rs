//! Nested lists, seen as one multidimensional array.

use super::{Marker, member_key};
use crate::types::array_of;
use crate::{Call, Error, Result};
use ebla_schema::{Datum, Type};

/// The number of dimensions of a type. It is 0 unless the type is an array.
#[must_use]
pub fn dimension_count(kind: &Type) -> usize {
    if let Type::Array(item) = kind { 1 + dimension_count(item) } else { 0 }
}

/// Whether a type has an array of arrays, at any depth.
#[must_use]
pub fn has_nested_array(kind: &Type) -> bool {
    match kind {
        _ if dimension_count(kind) > 1 => true,
        Type::Array(inner) | Type::Map(_, inner) => has_nested_array(inner),
        Type::Struct(fields) => fields.iter().any(|field| has_nested_array(&field.kind)),
        _ => false,
    }
}

/// The array type that has these elements and so many dimensions.
#[must_use]
pub fn with_dimensions(element: Type, count: usize) -> Type {
    (0..count).fold(element, |item, _| array_of(item))
}

pub(super) fn other_dimensions() -> Error {
    Error::unsupported("an array whose number of dimensions differs from that of its type")
}

pub(super) fn other_bound() -> Error {
    Error::unsupported("an array whose lower bound is not 1")
}

#[derive(Clone, Copy)]
pub(super) struct Array<'a> {
    /// The first dimension: elements or subarrays.
    pub items: &'a [Datum<'a>],
    pub item_type: &'a Type,
}

impl<'a> Array<'a> {
    /// NULL counts as an empty array.
    pub fn new(value: &'a Datum<'a>, kind: &'a Type) -> Result<Self> {
        match (value, kind) {
            (Datum::List(items), Type::Array(item_type)) => Ok(Self { items, item_type }),
            (Datum::Null, Type::Array(item_type)) => Ok(Self { items: &[], item_type }),
            _ => Err(Error::mistyped()),
        }
    }

    pub fn argument(call: &Call<'a>, index: usize) -> Result<Self> {
        Self::new(&call.arguments[index], &call.types[index])
    }

    pub fn element_type(self) -> &'a Type {
        self.item_type.element()
    }

    pub fn is_nested(self) -> bool {
        matches!(self.item_type, Type::Array(_))
    }

    /// An empty array of any type has no dimensions.
    pub fn is_multidimensional(self) -> bool {
        self.is_nested() && !self.is_empty()
    }

    pub fn is_empty(self) -> bool {
        if self.is_nested() { self.subarrays().all(Self::is_empty) } else { self.items.is_empty() }
    }

    fn subarrays(self) -> impl Iterator<Item = Self> {
        let items = if self.is_nested() { self.items } else { &[] };
        items.iter().flat_map(move |item| Self::new(item, self.item_type))
    }

    /// In row-major order.
    pub fn elements(self) -> Box<dyn Iterator<Item = &'a Datum<'a>> + 'a> {
        if self.is_nested() {
            Box::new(self.subarrays().flat_map(Self::elements))
        } else {
            Box::new(self.items.iter())
        }
    }

    /// The length of each dimension.
    pub fn dimensions(self) -> Result<Vec<usize>> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        let mut inner = self.subarrays().map(Self::dimensions);
        let mut lengths = inner.next().transpose()?.unwrap_or_default();
        if inner.any(|other| other.as_ref() != Ok(&lengths)) {
            return Err(Error::unsupported("measuring an array whose subarrays differ in length"));
        }
        lengths.insert(0, self.items.len());
        Ok(lengths)
    }

    /// The length of a dimension, if it exists. Even a ragged array has a first one.
    pub fn length(self, dimension: i64) -> Result<Option<usize>> {
        Ok(match usize::try_from(dimension) {
            Ok(0) | Err(_) => None,
            Ok(1) => (!self.is_empty()).then_some(self.items.len()),
            Ok(dimension) => self.dimensions()?.get(dimension - 1).copied(),
        })
    }

    /// Arrays sort by their elements, then by the number and the lengths of their dimensions.
    pub fn sort_key(self, key: &mut Vec<u8>) -> Result<()> {
        self.elements().try_for_each(|element| member_key(element, self.element_type(), key))?;
        key.push(Marker::End as u8);
        if self.is_multidimensional() {
            key.push(Marker::Value as u8);
            key.extend(dimension_count(self.item_type).to_be_bytes());
            self.shape_key(key);
        }
        key.push(Marker::End as u8);
        Ok(())
    }

    fn shape_key(self, key: &mut Vec<u8>) {
        key.extend(self.items.len().to_be_bytes());
        for (subarray, item) in self.subarrays().zip(self.items) {
            key.push(item.is_null().into());
            subarray.shape_key(key);
        }
    }
}
