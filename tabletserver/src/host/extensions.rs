//! State that a feature keeps for a tablet or for the server, found by its type.
//!
//! The holder does not import the feature, and the state is dropped with its holder. A look-up takes a lock, so
//! state that a write or a point read needs does not belong here.

use std::any::Any;
use std::sync::{Arc, Mutex};

/// At most one value of each type.
#[derive(Default)]
pub struct Extensions {
    /// A list, because every tablet has one and the types are few.
    values: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

impl Extensions {
    /// The value of this type; the first call creates it. The value must not keep its holder alive, or neither is
    /// ever dropped.
    #[must_use]
    pub fn get<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut values = self.values.lock().expect("no holder of this lock panics");
        if let Some(value) = values.iter().find_map(|value| Arc::clone(value).downcast().ok()) {
            return value;
        }
        let value = Arc::new(T::default());
        values.push(Arc::clone(&value) as _);
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

    #[test]
    fn each_holder_has_one_value_of_each_type() {
        let (first, second) = (Extensions::default(), Extensions::default());
        first.get::<AtomicU64>().store(7, Ordering::Relaxed);
        assert_eq!(first.get::<AtomicU32>().load(Ordering::Relaxed), 0);
        assert_eq!(first.get::<AtomicU64>().load(Ordering::Relaxed), 7);
        assert_eq!(second.get::<AtomicU64>().load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_value_is_dropped_with_its_holder() {
        let holder = Extensions::default();
        let value = Arc::downgrade(&holder.get::<AtomicU64>());
        assert!(value.upgrade().is_some());
        drop(holder);
        assert!(value.upgrade().is_none());
    }
}
