//! The named statements of a session, as `pg_prepared_statements` lists them. Their gateway keeps them.

use crate::catalog::system::facts::{Facts, facts};
use crate::governor::lock;
use std::sync::{Arc, Mutex, Weak};

/// A row of `pg_prepared_statements`. It is listed until it is dropped.
#[derive(Debug)]
pub struct NamedStatement {
    pub(crate) name: String,
    pub(crate) sql: String,
    pub(crate) oids: Vec<u32>,
    pub(crate) is_from_sql: bool,
}

/// Each with the time at which it was prepared.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamedStatements(Arc<Mutex<Vec<Entry>>>);

type Entry = (Weak<NamedStatement>, u64);

impl NamedStatements {
    pub(crate) fn add(&self, statement: NamedStatement) -> Arc<NamedStatement> {
        let (mut all, statement) = (lock(&self.0), Arc::new(statement));
        all.retain(|(statement, _)| statement.strong_count() > 0);
        all.push((Arc::downgrade(&statement), ebla_proto::clock::wall_ms() * 1_000));
        statement
    }

    pub(crate) fn facts(&self) -> Vec<Facts> {
        let row = |(statement, us): &Entry| {
            let it = statement.upgrade()?;
            Some(
                facts! { name: it.name, statement: it.sql, prepare_time: us, parameter_types: it.oids, from_sql: it.is_from_sql },
            )
        };
        lock(&self.0).iter().filter_map(row).collect()
    }
}
