//! Commands and flags of `ebla table`.

use super::DestroyKey;
use crate::operations::dry_run::Checked;
use crate::operations::table::{DropTable, ListTables, PurgeTable, RenameTable, TableName, UndropTable};
use crate::operations::table_create::CreateTable;
use crate::operations::table_set::SetTable;
use clap::Subcommand;

#[derive(Subcommand, Debug)]
pub enum Table {
    /// Create a table and wait until it is available
    Create(Checked<CreateTable>),
    /// List all tables
    List(ListTables),
    /// Describe one table
    Describe(TableName),
    /// Show the rows and bytes of each prefix, such as those of tenants
    Usage(crate::operations::tenants::TableUsage),
    /// Change a table's settings online, such as its replication factor
    Set(SetTable),
    /// Rotate the key of an encrypted table; new writes use the new key
    RotateKey(TableName),
    /// Destroy the keys of an encrypted table; its values become permanently unreadable
    DestroyKey(DestroyKey),
    /// Refuse to drop a table, its columns or its families, to truncate it, or to destroy its keys, until it is unprotected
    Protect(TableName),
    /// Allow a protected table to be dropped
    Unprotect(TableName),
    /// Give a table another name; the rights of access tokens refer to names, and do not follow it
    Rename(RenameTable),
    /// Drop a table; it can return within its retention
    Drop(Checked<DropTable>),
    /// Bring back a dropped table, with its sequences
    Undrop(UndropTable),
    /// Delete the rows that drops and rewrites of a table have kept; a backup that reads them fails
    Purge(PurgeTable),
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;
    use clap::Parser as _;

    #[test]
    fn a_table_keeps_its_shape_and_may_change_its_zone() {
        let set = |flags: [&str; 2]| {
            let line = [&["ebla", "table", "set", "t"][..], &flags].concat();
            Cli::try_parse_from(line).map_err(|error| error.to_string())
        };
        assert!(set(["--leader-zone", "west"]).is_ok() && set(["--keep-lane", "off"]).is_ok());
        let refused = set(["--shape", "rows"]).unwrap_err();
        assert!(refused.contains("create another table"), "{refused}");
    }
}
