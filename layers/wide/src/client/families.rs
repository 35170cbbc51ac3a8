//! Creates a wide table, and reads and changes its families.

use super::WideTable;
use crate::family::{Dropped, Families, Family, WIDE};
use crate::key::{GROUPS, HeadKey};
use ebla_client::{Error, Reason, v1};
use ebla_kernel::definition::{self, Definition, TABLE};
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::definition::{definitions, to_wire};

impl WideTable {
    /// Creates the table. Its name and shape in `request` do not count, and its split keys are row keys. An empty
    /// `zone` leaves the place of leaders open.
    ///
    /// # Errors
    /// As [`ebla_client::Admin::create_table`].
    pub async fn create(
        &self,
        mut request: v1::CreateTableRequest,
        families: &Families,
    ) -> Result<v1::Table, Error> {
        request.name.clone_from(&self.name);
        request.spec.get_or_insert_default().set_shape(v1::TableShape::Dialect);
        request.split_keys = request.split_keys.iter().map(|row| HeadKey::of(row).0).collect();
        let definitions =
            [Definition::new(TABLE, definition::DIALECT, WIDE), GROUPS.definition(), families.definition(0)];
        request.definitions.extend(definitions.iter().map(to_wire));
        self.client.admin().create_table(request).await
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
            match self.keep_cells(&table, &before, &families).await {
                Err(error) if error.reason() == Reason::ConditionFailed => continue,
                kept => kept?,
            }
            let version = Families::within(&definitions(&table)).map_or(0, |(_, version)| version);
            match self.define(&table, &families.definition(version)).await {
                // The change that came first may be this one, if an answer was lost.
                Err(error) if error.reason() == Reason::ConditionFailed => {
                    tried = (!error.is_definite()).then_some(families);
                }
                defined => return defined,
            }
        }
    }

    /// Brings back the family that was dropped last with this `name`, with its cells. It is then called `new_name`.
    ///
    /// # Errors
    /// As [`Self::change_families`] and [`Families::create`]; `TABLE_NOT_FOUND` if its cells may have been removed.
    pub async fn undrop_family(&self, name: &str, new_name: &str) -> Result<v1::Table, Error> {
        let gone = || {
            let hint = format!(
                "table {:?} has no dropped family {name:?} that can return: restore a backup, see `ebla backup list`",
                self.name
            );
            Error::new(Reason::TableNotFound, hint)
        };
        let table = self.client.admin().table(&self.name).await?;
        let (families, known) = (Families::of(&table)?, definitions(&table));
        let is_wanted = |it: &Dropped| it.family.name == name && families.is_dropped(it.id);
        let Dropped { id, family, until_ms } =
            Dropped::within(&known).into_iter().rfind(is_wanted).ok_or_else(gone)?;
        let until_ms = until_ms.min(known.grace_until_ms());
        // The first period may end before the leaders know the family again. The second must begin within it.
        if self.client.now(&self.name).await?.ms() >= until_ms {
            return Err(gone());
        }
        self.begin_grace(&table).await?;
        if self.client.now(&self.name).await?.ms() >= until_ms {
            return Err(gone());
        }
        let family = Family { name: new_name.to_owned(), ..family };
        self.change_families(|families| match families.is_dropped(id) {
            true => families.insert(id, family.clone()),
            false => Err(gone()),
        })
        .await
    }

    /// Prepares a change that hides cells, so that it can be taken back.
    async fn keep_cells(&self, table: &v1::Table, before: &Families, after: &Families) -> Result<(), Error> {
        let hides_cells = |(id, old): (u32, &Family)| {
            after.with_id(id).is_none_or(|new| new.rule.is_stricter_than(&old.rule))
        };
        if !before.with_ids().any(hides_cells) {
            return Ok(());
        }
        let known = definitions(&self.begin_grace(table).await?);
        let dropped: Vec<_> = (before.with_ids().filter(|(id, _)| after.is_dropped(*id)))
            .map(|(id, family)| Dropped { id, family: family.clone(), until_ms: known.grace_until_ms() })
            .collect();
        if dropped.is_empty() {
            return Ok(());
        }
        // A tablet server of release 0.5.0 removes the cells at once.
        match self.client.admin().status().await {
            Ok(status) if status.cluster_version < ClusterVersion::SIXTH.0 => Ok(()),
            Err(error) if error.reason() != Reason::PermissionDenied => Err(error),
            Ok(_) | Err(_) => self.define(table, &Dropped::definition(&known, dropped)).await.map(drop),
        }
    }

    async fn begin_grace(&self, table: &v1::Table) -> Result<v1::Table, Error> {
        // A master of release 0.5.0 stores it as it is, and only with the present version.
        let present = definitions(table).get(TABLE, definition::GRACE).cloned();
        self.define(table, &present.unwrap_or_else(|| Definition::new(TABLE, definition::GRACE, ""))).await
    }

    async fn define(&self, table: &v1::Table, definition: &Definition) -> Result<v1::Table, Error> {
        let (table, definition) = (table.name.clone(), Some(to_wire(definition)));
        self.client.admin().define(v1::DefineRequest { table, definition, remove: false }).await
    }
}
