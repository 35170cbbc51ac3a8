//! The edits with which the masters rename, define and drop all tables of a draft.

use super::loader::write;
use crate::catalog::record::set_rewritten;
use crate::catalog::rules::Rules;
use crate::error::{CONFLICT, Failure, Result, changed, failure};
use crate::limits::{CONDITIONS_AT_ONCE, VIEW_BUILD_PATIENCE};
use crate::run::read::Reading;
use crate::run::transaction::changes::{Change, Changes, Expected};
use crate::run::transaction::draft::{Draft, Drafted};
use crate::run::transaction::lease::delete_entries;
use crate::run::transaction::locks::Held;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::span_check::Test;
use ebla_client::{Client, Error, Reason, v1};
use ebla_feed::{Feed, Kind, control};
use ebla_kernel::definition::{CONSTRAINTS, Definition, FEED, LEASE, PROTECTED, SET_BY_MASTERS, TABLE};
use ebla_kernel::meta::{draft_of, is_namespace};
use ebla_proto::definition::{definitions, to_wire};
use ebla_proto::hooks::SCHEMA;
use ebla_schema::RULES;
use std::sync::Arc;

impl Changes {
    /// Writes the buffered rows of private tables, which then appear with their tables. A foreign key from or to another
    /// table needs the checks of a commit, so its rows stay.
    pub(crate) async fn flush(&mut self, client: &Client, held: &mut Held) -> Result<()> {
        let (draft, mut private) = (Arc::clone(&self.draft), Vec::new());
        for Drafted { stored, wanted, is_committed, .. } in draft.0.values() {
            let (name, Some(wanted)) = (&*stored.name, wanted) else { continue };
            if !is_committed && draft_of(name).is_some() && self.has_rows_of(name) {
                private.push((name, wanted, Rules::of(wanted)?.links()));
            }
        }
        let mut links = private.iter().flat_map(|(.., links)| links);
        let are_closed = links.all(|(child, parent)| draft.is_private(child) && draft.is_private(parent));
        private.retain(|(.., links)| are_closed || links.is_empty());
        let are_new = draft.0.values().all(|it| !it.is_replaced);
        for (name, wanted, _) in private {
            // A plain write would wait for the locks.
            held.unlock_table(name).await;
            self.store_private(client, (name, wanted), are_new).await?;
        }
        Ok(())
    }

    /// Fails unless the stored rows of a table are what its changes expect. A plain write can break their locks.
    pub(crate) async fn check_conditions(&self, client: &Client, table: &str) -> Result<()> {
        let rows = self.tables.get(table).filter(|rows| !rows.is_truncated && draft_of(table).is_none());
        let changes: Vec<_> = rows.iter().flat_map(|rows| rows.by_operation().flatten()).collect();
        for changes in changes.chunks(CONDITIONS_AT_ONCE) {
            let check = |Change { expected, row, .. }: &&Change| v1::SpanCheck {
                span: Some(v1::Span { key: row.key.clone(), to: None }),
                test: Some(match expected {
                    Expected::Version(ts) => Test::IfTs(ts.0),
                    Expected::Unique | Expected::Absent => Test::Absent(true),
                }),
            };
            let reads = changes.iter().map(check).collect();
            let parts = vec![v1::CommitPart { table: table.to_owned(), reads, ..Default::default() }];
            match client.commit(v1::CommitRequest { parts, ..Default::default() }).await {
                Err(error) if error.reason() == Reason::Conflict => return Err(changed()),
                checked => drop(checked?.committed()?),
            }
        }
        Ok(())
    }

    pub(super) async fn store_private(
        &mut self,
        client: &Client,
        (name, wanted): (&str, &v1::Table),
        is_new: bool,
    ) -> Result<()> {
        let ops = self.forget(name).unconditional(client, name).await?;
        write(client, (name, wanted), ops).await.map_err(|(error, _)| error)?;
        let (now, drafted) = (client.now(name).await?, Arc::make_mut(&mut self.draft).entry(wanted));
        drafted.wanted.iter_mut().for_each(|it| set_rewritten(Arc::make_mut(it), now, is_new));
        Ok(())
    }
}

pub(crate) fn overtaken() -> Failure {
    let hint =
        "another transaction has changed one of the tables, and nothing was written: run this one again";
    failure(Reason::ConditionFailed, CONFLICT, hint)
}

pub(crate) async fn edit_tables(client: &Client, edits: Vec<v1::TableEdit>) -> Result<()> {
    client.admin().edit_tables(edits).await.map_err(refusal)
}

/// Why the masters have not taken some edits.
pub(super) fn refusal(error: Error) -> Failure {
    // They see dependents that the caller may not know.
    if error.reason() == Reason::SchemaConflict {
        return failure(Reason::SchemaConflict, "2BP01", error.message().to_owned());
    }
    if error.reason() == Reason::ConditionFailed && error.is_definite() { overtaken() } else { error.into() }
}

impl Draft {
    pub(crate) async fn edits(&self, client: &Client) -> Result<Vec<v1::TableEdit>> {
        self.check_dependents(client).await?;
        let mut edits = Vec::new();
        for drafted in self.0.values() {
            edits.push(drafted.edit(client).await?);
        }
        Ok(edits)
    }

    /// Releases the locks of its transaction, after its commit.
    pub(crate) async fn unlock(&self, held: Held) {
        if let Some(mut owner) = held.owner {
            owner.internal_mut().follow_renames(&self.renames()).await;
            owner.release().await;
        }
    }

    /// The stored name of each table, and its name after the commit.
    fn renames(&self) -> Vec<(&str, Option<&str>)> {
        self.outcomes().map(|(old, new)| (old, new.map(|it| &*it.name))).collect()
    }

    /// What follows its commit. None of it can fail the transaction.
    pub(crate) async fn complete(&self, Reading { client, feeds, .. }: &Reading) {
        let (mut views, mut is_news) = (Vec::new(), false);
        for Drafted { stored, wanted, lease, .. } in self.0.values() {
            let mut ids = lease.as_ref().and_then(|lease| lease.built.send_replace(None)).unwrap_or_default();
            let is_feed = |it: &&v1::Definition| it.kind == FEED;
            let after = wanted.iter().flat_map(|it| &it.definitions).filter(is_feed);
            is_news |= stored.definitions.iter().filter(is_feed).ne(after);
            // Sessions trust their worker's list that a schema does not exist.
            is_news |= wanted.as_ref().is_some_and(|it| is_namespace(&it.name) && it.name != stored.name);
            let Some(wanted) = wanted else { continue };
            ids.extend(definitions(stored).constraints());
            ids.retain(|id| definitions(wanted).constraints().all(|kept| kept != *id));
            delete_entries(client, &wanted.name, ids).await;
            let is_new = |feed: &Feed| {
                feed.spec.sink == Kind::View && Feed::all(stored).all(|old| old.spec.id != feed.spec.id)
            };
            views.extend(Feed::all(wanted).filter(is_new).map(|feed| feed.name()));
        }
        if is_news {
            control::tell_workers(client).await;
        }
        futures::future::join_all(views.iter().map(|view| feeds.wait(client, view, VIEW_BUILD_PATIENCE)))
            .await;
    }
}

impl Drafted {
    async fn edit(&self, client: &Client) -> Result<v1::TableEdit> {
        let (name, mut stored) = (self.stored.name.clone(), definitions(&self.stored));
        let remove = self.lease.iter().map(|lease| lease.definition.clone()).collect();
        let mut edit = v1::TableEdit { name, table_id: self.stored.id, remove, ..Default::default() };
        // A dropped table keeps its definitions for its return.
        let mut wanted = definitions(self.wanted.as_ref().unwrap_or(&self.stored));
        if self.is_replaced {
            wanted.remove(TABLE, PROTECTED);
        }
        for all in [&mut stored, &mut wanted] {
            for name in SET_BY_MASTERS.into_iter().chain([LEASE]) {
                all.remove(TABLE, name);
            }
        }
        // These three change together. So concurrent changes conflict, and a worker notices that its cached schema is stale.
        let guards = [(SCHEMA, SCHEMA), (RULES, RULES), (TABLE, CONSTRAINTS)];
        let differs = |(kind, name): (&str, &str)| {
            stored.get(kind, name).map(|it| &it.bytes) != wanted.get(kind, name).map(|it| &it.bytes)
        };
        let is_guarded = guards.into_iter().any(differs) || self.wanted.is_none() && self.lease.is_none();
        let mut changed = if is_guarded { guards.to_vec() } else { Vec::new() };
        if let Some(table) = &self.wanted {
            edit.new_name.clone_from(&table.name);
            changed.extend(
                stored.iter().chain(wanted.iter()).map(|it| (&*it.kind, &*it.name)).filter(|it| differs(*it)),
            );
        }
        changed.extend(self.is_replaced.then_some((TABLE, PROTECTED)));
        changed.sort_unstable();
        changed.dedup();
        for (kind, name) in changed {
            let mut version = stored.get(kind, name).map(|it| it.version);
            if (kind, name) == (TABLE, CONSTRAINTS) && version.is_none() {
                // A build may have set it since, and its entries must stay hidden.
                if wanted.get(kind, name).is_none() {
                    continue;
                }
                version = definitions(&client.admin().table(&edit.name).await?)
                    .get(kind, name)
                    .map(|it| it.version);
            }
            let content = wanted.get(kind, name).map(|it| it.bytes.clone());
            let list = if content.is_some() { &mut edit.set } else { &mut edit.remove };
            list.push(to_wire(&Definition {
                version: version.unwrap_or(0),
                ..Definition::new(kind, name, content.unwrap_or_default())
            }));
        }
        Ok(edit)
    }
}
