//! Reads the protobuf files that flags name.

use super::sql::ProtoFiles;
use crate::exit::Failure;
use crate::operations::schema::Declaration;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use std::path::Path;

impl ProtoFiles {
    /// Gives a declaration the descriptors of the files.
    pub fn add_to(&self, declaration: &mut Declaration) -> Result<(), Failure> {
        let set = descriptors(self).map_err(Failure::usage)?;
        declaration.descriptors =
            set.map(|bytes| BASE64_STANDARD.encode(bytes)).or(declaration.descriptors.take());
        Ok(())
    }
}

/// The descriptor set of the files that the flags name.
fn descriptors(from: &ProtoFiles) -> Result<Option<Vec<u8>>, String> {
    let Some(proto) = &from.proto else {
        let read = |path: &Path| {
            std::fs::read(path)
                .map_err(|error| format!("cannot read {} ({error}): name a readable file", path.display()))
        };
        return from.descriptor_set.as_deref().map(read).transpose();
    };
    let includes = from.include.iter().map(AsRef::as_ref).chain(proto.parent());
    let mut set = protox::compile([proto], includes)
        .map_err(|error| format!("{error:?}: correct the file, or give --include DIR"))?;
    set.file.iter_mut().for_each(|file| file.source_code_info = None);
    Ok(Some(set.encode_to_vec()))
}
