//! Backups at real targets, without a cluster.

mod damage;
mod made;
mod safety;
mod targets;

use ebla_bucket::{ACCESS_KEY, SECRET_KEY};
use std::sync::Once;
use tempfile::TempDir;

/// A directory for a test. The first call puts the test bucket's credentials into the environment.
fn scratch() -> TempDir {
    static CREDENTIALS: Once = Once::new();
    CREDENTIALS.call_once(|| {
        for (name, value) in [("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY)] {
            // SAFETY: every test begins with this function, so none runs C code that reads the environment yet.
            unsafe { std::env::set_var(name, value) };
        }
    });
    tempfile::tempdir().unwrap()
}
