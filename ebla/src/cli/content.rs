//! Bytes that a person gives: on the command line, or in a file when they are too many for that.

use crate::exit::Failure;
use crate::output::optional_bytes;
use bytes::Bytes;
use clap::Args;
use ebla_kernel::limits::VALUE_BYTES_MAX;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;

/// A value or a message.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub struct Content {
    /// The value or message
    #[arg(allow_hyphen_values = true, value_name = "VALUE")]
    pub value: Option<OsString>,
    /// Read the value from this file instead, byte for byte; - for stdin
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
}

impl Content {
    /// The bytes; of a file no more than any value may have.
    ///
    /// # Errors
    /// When the file cannot be read, or is larger.
    pub fn read(&self, hex: bool) -> anyhow::Result<Bytes> {
        let Some(path) = &self.file else {
            return Ok(optional_bytes(self.value.as_ref(), hex));
        };
        let mut bytes = Vec::new();
        let most = VALUE_BYTES_MAX as u64 + 1;
        let read = if path.as_os_str() == "-" {
            io::stdin().lock().take(most).read_to_end(&mut bytes)
        } else {
            File::open(path).and_then(|file| file.take(most).read_to_end(&mut bytes))
        };
        let shown = path.display();
        match read {
            Ok(_) if bytes.len() <= VALUE_BYTES_MAX => Ok(bytes.into()),
            Ok(_) => Err(Failure::usage(format!(
                "{shown} has more than {VALUE_BYTES_MAX} bytes, the limit of one value: split it into \
                 several"
            ))
            .into()),
            Err(error) => {
                Err(Failure::usage(format!("cannot read {shown}: {error}: name a readable file")).into())
            }
        }
    }
}
