//! The signatures of aggregate and window functions. The SQL layer computes them.

use crate::{Body, Function};

pub(crate) fn functions() -> Vec<Function> {
    // SKELETON
    vec![Function::new("count() int8", Body::Aggregate), Function::new("row_number() int8", Body::Window)]
}
