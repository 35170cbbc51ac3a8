//! Creates a wide table, and reads and changes its families.

use super::WideTable;
use crate::family::{Families, Family, WIDE};
use crate::key::{GROUPS, HeadKey};
use ebla_client::{Error, Reason, v1};
use ebla_kernel::definition::{self, Definition, TABLE};
use ebla_proto::definition::{definitions, to_wire};

impl WideTable {
    /// Creates the table. Its name and shape in `request` do not count, and its split keys are row keys. An empty
    /// `zone` leaves the place of leaders open.
    ///
    /// # Errors
    /// As [`ebla_client::Admin::create_defined_table`].
    pub async fn create(
        &self,
        mut request: v1::CreateTableRequest,
        families: &Families,
        zone: &str,
    ) -> Result<v1::Table, Error> {
        request.name.clone_from(&self.name);
        request.spec.get_or_insert_default().set_shape(v1::TableShape::Dialect);
        request.split_keys = request.split_keys.iter().map(|row| HeadKey::of(row).0).collect();
        let definitions =
            [Definition::new(TABLE, definition::DIALECT, WIDE), GROUPS.definition(), families.definition(0)];
        let (leader_zone, definitions) = (zone.to_owned(), definitions.iter().map(to_wire).collect());
        let request = v1::CreateDefinedTableRequest { table: Some(request), leader_zone, definitions };
        self.client.admin().create_defined_table(request).await
    }

    /// Its families.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `WRONG_SHAPE`, `UNAVAILABLE` and what a master reports.
    pub async fn families(&self) -> Result<Families, Error> {
        Families::of(&self.client.admin().table(&self.name).await?)
    }

    /// Changes its families atomically. `change` runs again if another change came first. Returns when the connected
    /// servers know the new families.
    ///
    /// # Errors
    /// As [`Self::families`], those of `change`, and `TABLE_PROTECTED` if it drops a family of such a table.
    pub async fn change_families(
        &self,
        change: impl Fn(&mut Families) -> Result<(), Error>,
    ) -> Result<v1::Table, Error> {
        let (admin, mut tried) = (self.client.admin(), None);
        loop {
            let table = admin.table(&self.name).await?;
            let mut families = Families::of(&table)?;
            if tried.as_ref() == Some(&families) {
                return Ok(table);
            }
            let before = families.clone();
            change(&mut families)?;
            if definitions(&table).is_protected() && before.with_ids().any(|(id, _)| families.is_dropped(id))
            {
                let hint = format!(
                    "table {0:?} is protected, and keeps its families: run `ebla table unprotect {0}`",
                    self.name
                );
                return Err(Error::new(Reason::TableProtected, hint));
            }
            let is_stricter = |(id, old): (u32, &Family)| {
                families.with_id(id).is_some_and(|new| new.rule.is_stricter_than(&old.rule))
            };
            if before.with_ids().any(is_stricter) {
                // A master of release 0.5.0 stores it as it is, and only with the present version.
                let present = definitions(&table).get(TABLE, definition::GRACE).cloned();
                let grace = present.unwrap_or_else(|| Definition::new(TABLE, definition::GRACE, ""));
                let definition = Some(to_wire(&grace));
                match admin
                    .define(v1::DefineRequest { table: table.name.clone(), definition, remove: false })
                    .await
                {
                    Err(error) if error.reason() == Reason::ConditionFailed => continue,
                    begun => drop(begun?),
                }
            }
            let version = Families::within(&definitions(&table)).map_or(0, |(_, version)| version);
            let definition = Some(to_wire(&families.definition(version)));
            match admin.define(v1::DefineRequest { table: table.name, definition, remove: false }).await {
                // The change that came first may be this one, if an answer was lost.
                Err(error) if error.reason() == Reason::ConditionFailed => {
                    tried = (!error.is_definite()).then_some(families);
                }
                defined => return defined,
            }
        }
    }
}
