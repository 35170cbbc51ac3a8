//! Changes of files, as a watch prints them.

use crate::operations::files::FileObject;
use ebla_client::Hlc;
use serde::Serialize;

/// What one commit has done to a file.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum ChangedFile {
    Set(FileObject),
    Delete { path: String, ts: String },
}

impl ChangedFile {
    pub fn deleted(path: &[u8], ts: Hlc) -> Self {
        Self::Delete { path: String::from_utf8_lossy(path).into_owned(), ts: ts.0.to_string() }
    }

    /// With tabs between its fields.
    pub fn line(&self) -> String {
        match self {
            Self::Set(file) => {
                format!("set\t{}\t{}\t{}\t{}", file.path, file.size, file.content_type, file.sha256)
            }
            Self::Delete { path, .. } => format!("delete\t{path}"),
        }
    }
}
