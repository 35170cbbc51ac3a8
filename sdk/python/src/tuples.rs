//! Keys made of several values. Python has checked their types.

use crate::call::raise;
use ebla_client::{Bytes, tuple};
use pyo3::prelude::*;

#[derive(FromPyObject, IntoPyObject)]
pub(crate) enum Element {
    Text(String),
    Integer(i64),
    Bytes(Vec<u8>),
}

#[pyfunction]
pub(crate) fn pack(elements: Vec<Element>) -> Bytes {
    let convert = |element: Element| match element {
        Element::Text(text) => tuple::Element::Text(text),
        Element::Integer(number) => tuple::Element::Integer(number),
        Element::Bytes(bytes) => tuple::Element::Bytes(bytes.into()),
    };
    tuple::pack(&elements.into_iter().map(convert).collect::<Vec<_>>())
}

#[pyfunction]
pub(crate) fn unpack(key: &[u8]) -> PyResult<Vec<Element>> {
    let convert = |element: tuple::Element| match element {
        tuple::Element::Text(text) => Element::Text(text),
        tuple::Element::Integer(number) => Element::Integer(number),
        tuple::Element::Bytes(bytes) => Element::Bytes(bytes.to_vec()),
    };
    Ok(tuple::unpack(key).map_err(raise)?.into_iter().map(convert).collect())
}
