//! Brings a dropped table back, with the sequences that it owned, and links its foreign keys.

use super::relink_table;
use crate::catalog::record::editing;
use crate::catalog::rules::Rules;
use ebla_client::{Client, Error, Reason, v1};
use ebla_feed::{Feed, Spec, control};
use ebla_kernel::definition::{Definition, READ_ONLY, TABLE, UNLINKED};
use ebla_kernel::meta::retired_of;
use ebla_proto::definition::{definitions, to_wire};

/// Gives the table that was last dropped as `name` the name `new`. It needs no worker. Returns warnings.
///
/// # Errors
/// `TABLE_NOT_FOUND` after the purge, or `TABLE_EXISTS`.
pub async fn undrop_table(client: &Client, name: &str, new: &str) -> Result<Vec<String>, Error> {
    let all: Vec<_> = client.admin().list_all_tables().await?.into_iter().filter_map(|it| it.table).collect();
    let dropped_ms =
        |table: &v1::Table| Some(definitions(table).retirement().filter(|it| !it.is_replaced)?.time_ms);
    let named =
        all.iter().filter(|table| retired_of(&table.name) == Some(name) && dropped_ms(table).is_some());
    let table = named.max_by_key(|table| dropped_ms(table)).ok_or_else(|| {
        let hint = format!(
            "no dropped table {name:?} is kept: see `ebla table list --dropped`, or use `ebla backup restore`"
        );
        Error::new(Reason::TableNotFound, hint)
    })?;
    let (mut edits, mut warnings) =
        (vec![v1::TableEdit { new_name: new.to_owned(), ..editing(table) }], Vec::new());
    for other in all.iter().filter(|other| dropped_ms(other) == dropped_ms(table)) {
        let owner = Rules::of(other)?.sequence.and_then(|sequence| sequence.owner);
        match retired_of(&other.name).filter(|_| owner.is_some_and(|(owner, _)| owner == name)) {
            Some(sequence) if all.iter().any(|it| it.name == sequence) => warnings.push(format!(
                "another sequence has the name {sequence:?}: check its next value, or get the old one with `ebla table undrop {sequence} --as NEW`"
            )),
            Some(sequence) => edits.push(v1::TableEdit { new_name: sequence.to_owned(), ..editing(other) }),
            None => {}
        }
    }
    // A worker links it if this call ends early.
    if !Rules::of(table)?.for_name(new).links().is_empty() && definitions(table).read_only().is_none() {
        edits[0].set.push(to_wire(&Definition::new(TABLE, READ_ONLY, UNLINKED)));
    }
    client.admin().edit_tables(edits).await?;
    // Workers have begun to delete what its feeds derived.
    for feed in Feed::all(&client.current_table(new).await?) {
        control::change(client, &feed.name(), Spec::rebuild).await?;
    }
    let left = |error| vec![format!("a worker has yet to link table {new}: {error}")];
    warnings.extend(relink_table(client, new).await.unwrap_or_else(left));
    Ok(warnings)
}
