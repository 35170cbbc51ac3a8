//! The functions that act outside of their statement. The SQL layer carries them out.
//!
//! There is no type `void`. Where PostgreSQL returns it, these return an empty `text`, which prints the same.

use crate::{Call, Error, Function, Interrupt, Result, Value};
use std::fmt::Debug;
use std::time::Duration;

/// What such a function asks for.
#[derive(Debug)]
pub enum Effect {
    /// `nextval` of a sequence.
    NextValue(String),
    /// `currval`, or `lastval`.
    CurrentValue(Option<String>),
    /// `setval`.
    SetValue(String, i64, bool),
    /// Takes a lock.
    Lock {
        /// Which.
        lock: AdvisoryLock,
        /// Otherwise it tells whether the lock was free.
        waits: bool,
    },
    /// Releases a lock once.
    Unlock(AdvisoryLock),
    /// Releases all locks that outlast the transaction.
    UnlockAll,
    /// Sends a payload to a channel.
    Notify(String, String),
    /// Cancels the statement of a session.
    Signal {
        /// Its process ID.
        id: i64,
        /// Whether it ends the session too.
        terminates: bool,
        /// How long to wait for that end. Zero does not wait.
        timeout: Duration,
    },
    /// `pg_blocking_pids` of a process ID.
    Blockers(i64),
    /// `pg_stat_statements_reset`. 0 stands for all.
    ResetStatements {
        /// The OID of a role.
        user: u32,
        /// That of a database.
        database: u32,
        /// The ID of a statement.
        query: i64,
    },
    /// Waits.
    Sleep(Duration),
    /// `pg_export_snapshot`.
    ExportSnapshot,
}

/// A lock whose meaning the application decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AdvisoryLock {
    /// One number, or two.
    pub key: (i64, Option<i64>),
    /// Whether several sessions can hold it.
    pub is_shared: bool,
    /// Otherwise it lasts as long as its session.
    pub ends_with_transaction: bool,
}

/// Carries out the effects of a statement.
pub trait Effects: Debug + Send + Sync {
    /// Blocks until the effect has its result, or the interrupt is raised.
    ///
    /// # Errors
    /// Those of its function.
    fn apply(&self, effect: Effect, interrupt: &Interrupt) -> Result<Value>;
}

type Body = fn(&Call<'_>) -> Result<Value>;

pub(crate) fn functions() -> Vec<Function> {
    let set: Body =
        |call| apply(call, Effect::SetValue(sequence(call)?, call.integer(1)?, call.boolean(2) != Ok(false)));
    let mut all = vec![
        Function::scalar("nextval(regclass) int8", |call| apply(call, Effect::NextValue(sequence(call)?))),
        Function::scalar("currval(regclass) int8", |call| {
            apply(call, Effect::CurrentValue(Some(sequence(call)?)))
        }),
        Function::scalar("lastval() int8", |call| apply(call, Effect::CurrentValue(None))),
        Function::scalar("setval(regclass, int8) int8", set),
        Function::scalar("setval(regclass, int8, bool) int8", set),
        Function::scalar("pg_advisory_unlock_all() text", |call| apply(call, Effect::UnlockAll)),
        Function::scalar("pg_export_snapshot() text", |call| apply(call, Effect::ExportSnapshot)),
        Function::scalar("pg_cancel_backend(int4) bool", signal::<false>),
        Function::scalar("pg_terminate_backend(pid int4, timeout int8 = 0) bool", signal::<true>),
        Function::scalar("pg_blocking_pids(int4) int4[]", |call| {
            apply(call, Effect::Blockers(call.integer(0)?))
        }),
        Function::scalar(
            "pg_stat_statements_reset(userid oid = 0, dbid oid = 0, queryid int8 = 0) text",
            |call| {
                apply(
                    call,
                    Effect::ResetStatements {
                        user: call.oid(0)?,
                        database: call.oid(1)?,
                        query: call.integer(2)?,
                    },
                )
            },
        ),
        Function::scalar("pg_sleep(float8) text", |call| {
            apply(
                call,
                Effect::Sleep(Duration::try_from_secs_f64(call.float(0)?.max(0.0)).unwrap_or(Duration::MAX)),
            )
        }),
        Function::scalar("pg_notify(text, text) text", |call| {
            let [channel, payload] = [0, 1].map(|index| call.text(index).unwrap_or_default().to_owned());
            apply(call, Effect::Notify(channel, payload))
        })
        .called_on_null(),
    ];
    all.extend(locks::<false>("").into_iter().chain(locks::<true>("_shared")));
    all.into_iter().map(Function::with_effect).collect()
}

fn locks<const SHARED: bool>(suffix: &str) -> Vec<Function> {
    let all: [(_, _, Body); 5] = [
        ("advisory_lock", "text", |call| {
            apply(call, Effect::Lock { lock: lock(call, SHARED, false)?, waits: true })
        }),
        ("advisory_xact_lock", "text", |call| {
            apply(call, Effect::Lock { lock: lock(call, SHARED, true)?, waits: true })
        }),
        ("try_advisory_lock", "bool", |call| {
            apply(call, Effect::Lock { lock: lock(call, SHARED, false)?, waits: false })
        }),
        ("try_advisory_xact_lock", "bool", |call| {
            apply(call, Effect::Lock { lock: lock(call, SHARED, true)?, waits: false })
        }),
        ("advisory_unlock", "bool", |call| apply(call, Effect::Unlock(lock(call, SHARED, false)?))),
    ];
    let overloads = |(name, result, body)| {
        ["int8", "int4, int4"]
            .map(|key| Function::scalar(&format!("pg_{name}{suffix}({key}) {result}"), body))
    };
    all.into_iter().flat_map(overloads).collect()
}

fn lock(call: &Call<'_>, is_shared: bool, ends_with_transaction: bool) -> Result<AdvisoryLock> {
    Ok(AdvisoryLock { key: (call.integer(0)?, call.integer(1).ok()), is_shared, ends_with_transaction })
}

fn signal<const TERMINATES: bool>(call: &Call<'_>) -> Result<Value> {
    let negative = |_| Error::new("22003", "the timeout is negative: give milliseconds, or 0");
    let timeout = Duration::from_millis(call.integer(1).unwrap_or(0).try_into().map_err(negative)?);
    apply(call, Effect::Signal { id: call.integer(0)?, terminates: TERMINATES, timeout })
}

fn sequence(call: &Call<'_>) -> Result<String> {
    let all = call.context.catalog.loaded()?;
    match all.get(call.oid(0)?) {
        Some(relation) if matches!(relation.kind, crate::objects::relations::Kind::Sequence) => {
            Ok(all.stored_name(relation))
        }
        _ => Err(Error::new("42809", "the relation is not a sequence: name one")),
    }
}

fn apply(call: &Call<'_>, effect: Effect) -> Result<Value> {
    let effects = call
        .context
        .effects
        .as_ref()
        .ok_or_else(|| Error::unsupported("this function in a stored expression"))?;
    effects.apply(effect, &call.context.interrupt)
}
