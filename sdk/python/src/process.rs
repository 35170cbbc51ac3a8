//! The runtime of this process.
//!
//! A forked child has none of its parent's threads, but shares its sockets. So it starts its own runtime, and neither
//! uses nor drops what the parent has made.

use crate::{Result, bad_request};
use std::cell::Cell;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::runtime::{Builder, Runtime};

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The caller holds the GIL, so no fork copies a locked mutex.
pub(crate) fn runtime() -> io::Result<&'static Runtime> {
    static RUNTIME: Mutex<Option<(u32, &'static Runtime)>> = Mutex::new(None);
    thread_local!(static SEEDED_IN: Cell<u32> = const { Cell::new(0) });
    let pid = std::process::id();
    if SEEDED_IN.replace(pid) != pid {
        // Children would draw the same client id, and servers would take their writes for each other's retries.
        rand::rng().reseed().map_err(io::Error::other)?;
    }
    let mut current = lock(&RUNTIME);
    match *current {
        Some((owner, runtime)) if owner == pid => Ok(runtime),
        Some(_) | None => {
            let runtime =
                Builder::new_multi_thread().worker_threads(1).thread_name("ebla").enable_all().build()?;
            Ok(current.insert((pid, Box::leak(Box::new(runtime)))).1)
        }
    }
}

/// A value of the process that has made it.
pub(crate) struct Local<T> {
    /// None only while it is dropped.
    value: Option<T>,
    pid: u32,
    pub runtime: &'static Runtime,
}

impl<T> Local<T> {
    pub(crate) fn new(value: T) -> io::Result<Self> {
        Ok(Self { value: Some(value), pid: std::process::id(), runtime: runtime()? })
    }

    pub(crate) fn get(&self) -> Result<&T> {
        let own = self.value.as_ref().filter(|_| self.pid == std::process::id());
        own.ok_or_else(|| bad_request("this object was opened before the process forked: open it again"))
    }
}

impl<T> Drop for Local<T> {
    fn drop(&mut self) {
        if self.pid == std::process::id() {
            // It may start a task that cleans up.
            let _entered = self.runtime.enter();
            self.value = None;
        } else {
            std::mem::forget(self.value.take());
        }
    }
}
