//! Counts the memory of expressions: constants, and the results of functions until their operator returns a batch.

use super::memory::Charge;
use super::{CURRENT, batching, checkpoint, lock, memory, sizes};
use crate::error::Result;
use crate::limits::{CONSTANT_COPIES, UNCOUNTED_BYTES};
use datafusion::arrow::array::{Array, ArrayRef};
use std::cell::RefCell;
use std::sync::{Arc, Weak};

tokio::task_local! {
    static SCRATCH: RefCell<Scratch>;
}

#[derive(Default)]
struct Scratch {
    /// The result that a function is computing.
    pending: Option<Charge>,
    /// The results of window functions.
    frames: Option<Charge>,
    results: Vec<(Weak<dyn Array>, Charge)>,
}

/// What `work` reserves is released at its end.
pub(crate) fn scope<T>(work: impl FnOnce() -> T) -> T {
    SCRATCH.sync_scope(RefCell::default(), work)
}

/// An operator counts what it keeps of its earlier batches.
pub(super) fn release() {
    _ = SCRATCH.try_with(RefCell::take);
}

/// Makes sure that the current function may hold `bytes`.
pub(super) fn reserve(bytes: usize) -> ebla_pgtypes::Result<()> {
    if bytes <= UNCOUNTED_BYTES {
        return Ok(());
    }
    let reserve = |scratch: &RefCell<Scratch>| {
        let Scratch { pending, results, .. } = &mut *scratch.borrow_mut();
        let pending = pending.get_or_insert_with(|| Charge::to(&memory()));
        if bytes <= pending.bytes() {
            return Ok(());
        }
        results.retain(|(result, _)| result.strong_count() > 0);
        pending.resize(bytes.saturating_add(UNCOUNTED_BYTES))
    };
    SCRATCH.try_with(reserve).unwrap_or(Ok(()))
}

/// Counts the `bytes` that a function needs for so many `rows`.
pub(crate) fn grow(bytes: usize, rows: usize) -> Result<()> {
    batching::check(bytes, rows)?;
    Ok(reserve(bytes)?)
}

/// Ends a set-returning function, and returns what it has reserved for its rows.
pub(crate) fn take() -> Option<Charge> {
    SCRATCH.try_with(|scratch| scratch.borrow_mut().pending.take()).ok()?
}

/// Fails unless a function could copy its arguments. They may all be the same wide column.
pub(crate) fn check_copies(arguments: &[ArrayRef], rows: usize) -> Result<()> {
    let columns = arguments.iter().filter(|argument| argument.len() == rows);
    let bytes = columns.map(|column| sizes::of_slice(column, 0..rows)).sum();
    batching::check(bytes, rows)?;
    Ok(Charge::to(&memory()).check(bytes)?)
}

/// Counts results of a window function.
pub(crate) fn add(bytes: usize) -> Result<()> {
    let add = |scratch: &RefCell<Scratch>| {
        let mut scratch = scratch.borrow_mut();
        let frames = scratch.frames.get_or_insert_with(|| Charge::to(&memory()));
        frames.resize(frames.bytes() + bytes)
    };
    Ok(SCRATCH.try_with(add).unwrap_or(Ok(()))?)
}

/// Ends a function. Its result counts until it is dropped.
pub(crate) fn keep(result: &ArrayRef) -> Result<()> {
    let keep = |scratch: &RefCell<Scratch>| {
        let Scratch { pending, results, .. } = &mut *scratch.borrow_mut();
        let Some(charge) = pending.take() else { return Ok(()) };
        results.push((Arc::downgrade(result), charge));
        batching::check(results.iter().map(|(_, charge)| charge.bytes()).sum(), result.len())
    };
    SCRATCH.try_with(keep).unwrap_or(Ok(()))
}

/// Counts a constant of the plan until the statement ends.
pub(crate) fn add_constant(bytes: usize) -> Result<()> {
    checkpoint()?;
    change_constants(|held| held + CONSTANT_COPIES * bytes)
}

/// Releases constants that have been folded into another, or whose plan is gone.
pub(crate) fn remove_constants(bytes: usize) {
    _ = change_constants(|held| held.saturating_sub(bytes.saturating_mul(CONSTANT_COPIES)));
}

fn change_constants(change: impl FnOnce(usize) -> usize) -> Result<()> {
    let changed = CURRENT.try_with(|activity| {
        let mut constants = lock(&activity.constants);
        let bytes = change(constants.bytes());
        constants.resize(bytes)
    });
    Ok(changed.unwrap_or(Ok(()))?)
}
