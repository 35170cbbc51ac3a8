//! Brings a dropped table back, with the sequences that it owned, and links its foreign keys.

use super::relink_table;
use super::rename::follow;
use crate::catalog::record::editing;
use crate::catalog::rules::Rules;
use crate::catalog::view::VIEW;
use ebla_client::internal::AsInternal as _;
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
    let all: Vec<_> = client
        .admin()
        .list_tables(v1::ListTablesRequest::with_system())
        .await?
        .into_iter()
        .filter_map(|it| it.table)
        .collect();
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
    let (mut rules, mut edits, mut warnings) = (Rules::of(table)?, Vec::new(), Vec::new());
    for other in all.iter().filter(|other| dropped_ms(other) == dropped_ms(table)) {
        let mut counter = Rules::of(other)?;
        let owner = counter.sequence.as_ref().and_then(|sequence| sequence.owner.as_ref());
        let Some(old) = retired_of(&other.name).filter(|_| owner.is_some_and(|(owner, _)| owner == name))
        else {
            continue;
        };
        let sequence = old.replacen(name, new, 1);
        if all.iter().any(|it| it.name == sequence) {
            warnings.push(format!(
                "another sequence has the name {sequence:?}: check its next value, or get the old one with `ebla table undrop {old} --as NEW`"
            ));
            continue;
        }
        follow(&mut rules, old, &sequence);
        follow(&mut counter, old, &sequence);
        follow(&mut counter, name, new);
        edits.push(returning(other, &sequence, &counter));
    }
    let edit = edits.push_mut(returning(table, new, &rules));
    if new != name && (table.definitions.iter().any(|it| it.kind == VIEW) || !rules.links().is_empty()) {
        warnings.push(format!(
            "table {new} lacks its views and foreign keys: they return if you rename it to {name}"
        ));
    }
    // A worker links it if this call ends early.
    if !rules.for_name(new).links().is_empty() && definitions(table).read_only().is_none() {
        edit.set.push(to_wire(&Definition::new(TABLE, READ_ONLY, UNLINKED)));
    }
    client.admin().edit_tables(edits).await?;
    // Workers have begun to delete what its feeds derived.
    for feed in Feed::all(&client.internal().current_table(new).await?) {
        control::change(client, &feed.name(), Spec::rebuild).await?;
    }
    let left = |error| vec![format!("a worker has yet to link table {new}: {error}")];
    warnings.extend(relink_table(client, new).await.unwrap_or_else(left));
    Ok(warnings)
}

/// The edit that gives a retired table a name and these rules.
fn returning(table: &v1::Table, name: &str, rules: &Rules) -> v1::TableEdit {
    let mut changed = table.clone();
    rules.store(&mut changed);
    changed.definitions.retain(|definition| !table.definitions.contains(definition));
    v1::TableEdit { new_name: name.to_owned(), set: changed.definitions, ..editing(table) }
}
