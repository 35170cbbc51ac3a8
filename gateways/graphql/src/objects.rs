//! The JSON of a response. All objects of one field are built together, member by member.

use crate::Result;
use crate::document::Field;
use crate::limits::{RESPONSE_BYTES_MAX, check};
use crate::scalar::string;

pub(crate) struct Objects<'a> {
    field: &'a Field,
    /// Without their closing braces.
    texts: Vec<String>,
    bytes: usize,
}

impl<'a> Objects<'a> {
    pub(crate) fn new(field: &'a Field, count: usize) -> Self {
        Self { field, texts: vec!["{".to_owned(); count], bytes: 0 }
    }

    /// Gives each object a member.
    pub(crate) fn add(
        &mut self,
        member: &Field,
        values: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<()> {
        for (text, value) in self.texts.iter_mut().zip(values) {
            let before = text.len();
            text.extend([if before > 1 { ",\"" } else { "\"" }, &member.key, "\":", value.as_ref()]);
            self.bytes += text.len() - before;
            check(self.bytes, RESPONSE_BYTES_MAX, "bytes in the response")?;
        }
        Ok(())
    }

    /// Adds `__typename`.
    pub(crate) fn add_type(&mut self, member: &Field) -> Result<()> {
        self.add(member, std::iter::repeat(&string(&self.field.type_name)))
    }

    pub(crate) fn finish(mut self) -> Vec<String> {
        self.texts.iter_mut().for_each(|text| text.push('}'));
        self.texts
    }
}
