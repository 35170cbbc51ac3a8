//! Short ways to write the common requests about tables.

use crate::clock::whole_ms;
use crate::definition::to_wire;
use crate::v1;
use ebla_kernel::definition::{Definition, TABLE, TTL};
use ebla_kernel::shape::row_groups::RowGroups;
use std::time::Duration;

impl v1::CreateTableRequest {
    /// Gives the table row groups: keys that agree up to their `slashes`-th `/` stay in one tablet. With 0, the whole
    /// table does.
    #[must_use]
    pub fn together(mut self, slashes: u8) -> Self {
        self.definitions.push(to_wire(&RowGroups::by_slashes(slashes).definition()));
        self
    }

    /// Gives the table a default time to live, for the rows and counters that are written without one.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.definitions.push(to_wire(&Definition::new(TABLE, TTL, whole_ms(ttl).to_be_bytes().to_vec())));
        self
    }
}

impl v1::ListTablesRequest {
    /// All tables, those that the cluster keeps for itself included.
    #[must_use]
    pub fn with_system() -> Self {
        Self { system: true, ..Self::default() }
    }

    /// The tables of users that have this text in their names or definitions.
    #[must_use]
    pub fn mentioning(text: &str) -> Self {
        Self { mentioning: text.to_owned(), ..Self::default() }
    }
}

impl v1::DropTableRequest {
    /// A drop that deletes the rows at once.
    #[must_use]
    pub fn purging(name: &str) -> Self {
        Self { purge: true, ..name.into() }
    }

    /// A drop of this table, and never of a later one of the same name.
    #[must_use]
    pub fn only(table: &v1::Table) -> Self {
        Self { table_id: table.id, ..(&table.name).into() }
    }
}

/// A drop of the table with this name, without options.
impl<T: AsRef<str> + ?Sized> From<&T> for v1::DropTableRequest {
    fn from(name: &T) -> Self {
        Self { name: name.as_ref().to_owned(), ..Self::default() }
    }
}
