//! `ON CONFLICT` turns each proposed row into an insert, an update or nothing.
//!
//! The primary key names a conflicting row itself, and a unique constraint by its entry.

use super::batches;
use super::locking::{Locked, Rows, View, by_key, concealed, is_denied};
use super::path::{build_rows, check_no_exchange};
use super::target::{Edit, NewRow};
use crate::bind::source::Slot;
use crate::bind::write::{Arbiters, OnConflict, Target};
use crate::catalog::record::check_entries;
use crate::catalog::rules::Rule;
use crate::catalog::table::{Content, Table};
use crate::error::{Result, failed, refuse_if};
use crate::run::Run;
use crate::run::transaction::changes::Expected;
use bytes::Bytes;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::constraint::Claim;
use ebla_kernel::key::is_entry;
use futures::TryStreamExt as _;
use std::collections::{HashMap, HashSet};

/// What the earlier edits of a statement have done.
#[derive(Default)]
pub(super) struct Written {
    /// The former keys of the rows that they change.
    pub(super) rows: HashSet<Bytes>,
    /// The arbiter keys that their rows have now.
    keys: HashSet<Bytes>,
}

struct Proposal {
    edit: Edit,
    /// Its key and its entries, as far as they are arbiters.
    keys: Vec<Bytes>,
    /// The row that had one of them before the statement.
    conflict: Option<v1::Row>,
}

/// Finds and locks the rows that proposals conflict with.
struct Arbitration<'a> {
    view: View<'a>,
    table: &'a str,
    arbiters: &'a Arbiters,
    mode: LockMode,
    /// Whether the action is `DO UPDATE`.
    updates: bool,
}

impl OnConflict {
    /// The edits keep their order: applications match the rows of `RETURNING` with those of `VALUES` by position.
    pub(super) async fn upsert(
        &self,
        run: &mut Run,
        (target, edits): (&Target, Vec<Edit>),
        written: &mut Written,
        locks: bool,
    ) -> Result<Vec<Edit>> {
        let arbiters = &self.arbiters;
        refuse_if(
            !locks && !arbiters.uniques.is_empty(),
            "ON CONFLICT with a unique constraint in a partial write",
        )?;
        if !arbiters.uniques.is_empty() {
            check_entries(target.0.record())?;
        }
        if locks {
            run.take_snapshot().await?;
        }
        let (table, mode, updates) =
            (&target.0, target.lock_mode(&self.assigned.columns), self.update.is_some());
        let keys = arbiters.keys(table, &edits)?;
        let mut proposals: Vec<_> =
            edits.into_iter().zip(keys).map(|(edit, keys)| Proposal { edit, keys, conflict: None }).collect();
        let view =
            View { locker: run.locker.as_ref().filter(|_| locks), may_delegate: false, ..View::of(run) };
        let arbitration = Arbitration { view, table: &table.name, arbiters, mode, updates };
        match arbitration.find_conflicts(&mut proposals).await {
            Err(failure) if is_denied(&failure) && !arbiters.uniques.is_empty() => {
                // Otherwise a wait could reveal the values of rows that the caller may not write.
                let keys = proposals.iter().map(|it| it.edit.key().clone()).collect();
                let conceal = |failure| concealed(failure, table.title());
                view.authorize(&table.name, keys).await.map_err(conceal)?;
                let delegated = Arbitration { view: View { may_delegate: true, ..view }, ..arbitration };
                delegated.find_conflicts(&mut proposals).await.map_err(conceal)?;
            }
            found => found?,
        }
        let (mut proposals, mut resolved) = (proposals.into_iter().peekable(), Vec::new());
        while proposals.peek().is_some() {
            // A row may conflict again until it has changed, so a repetition waits for the outcome of the rows before it.
            let mut rows = HashSet::new();
            let mut is_first =
                |it: &Proposal| it.conflict.as_ref().is_none_or(|row| rows.insert(row.key.clone()));
            let mut batch: Vec<_> = std::iter::from_fn(|| proposals.next_if(&mut is_first)).collect();
            batch.iter_mut().for_each(|it| drop(it.conflict.take_if(|row| written.rows.contains(&row.key))));
            let edits = self.updates(run, target, &batch).await?;
            let keys = arbiters.keys(table, &edits)?;
            let mut updated: HashMap<_, _> =
                edits.into_iter().zip(keys).map(|it| (it.0.key().clone(), it)).collect();
            for Proposal { edit, keys, conflict } in batch {
                let (edit, keys) = match (keys.iter().any(|key| written.keys.contains(key)), conflict) {
                    (true, _) if updates => {
                        return Err(failed(
                            "21000",
                            "ON CONFLICT cannot update a row twice: give each key once",
                        ));
                    }
                    (true, _) => continue,
                    (false, None) => (edit, keys),
                    (false, Some(row)) => {
                        let Some(update) = updated.remove(&row.key) else { continue };
                        written.rows.insert(row.key);
                        update
                    }
                };
                written.keys.extend(keys);
                resolved.push(if locks { edit.holding(mode) } else { edit });
            }
        }
        if !locks && mode == LockMode::Update {
            check_no_exchange(table, &resolved)?;
        }
        Ok(resolved)
    }

    /// What `DO UPDATE` makes of the conflicting rows that meet its condition.
    async fn updates(&self, run: &mut Run, target: &Target, batch: &[Proposal]) -> Result<Vec<Edit>> {
        let pair = |Proposal { edit, conflict, .. }: &Proposal| {
            let row = conflict.as_ref()?;
            Some((row.clone(), v1::Row { key: row.key.clone(), ..edit.change.row.clone() }))
        };
        let (existing, excluded): (Vec<_>, Vec<_>) = batch.iter().filter_map(pair).unzip();
        let (Some(update), false) = (&self.update, existing.is_empty()) else { return Ok(Vec::new()) };
        run.slots.insert(Slot::Existing, Content::Given(existing.into()));
        run.slots.insert(Slot::Excluded, Content::Given(excluded.into()));
        let plan = run.ready(update).await?;
        let rows = batches(run, plan).await?.try_concat().await?;
        build_rows(run, target, &self.assigned, NewRow::updated(rows, &self.assigned.columns)).await
    }
}

impl Arbiters {
    /// The key and the entries of each new row, as far as they are arbiters. As in PostgreSQL, it must pass `CHECK`
    /// even if it conflicts.
    fn keys(&self, table: &Table, edits: &[Edit]) -> Result<Vec<Vec<Bytes>>> {
        let rows: Vec<_> = edits.iter().map(|edit| &edit.change.row).collect();
        let mut all: Vec<_> =
            rows.iter().map(|row| Vec::from_iter(self.has_primary_key.then(|| row.key.clone()))).collect();
        if !self.uniques.is_empty()
            || table.rules.constraints.iter().any(|it| matches!(it.rule, Rule::Check(_)))
        {
            for (keys, claims) in all.iter_mut().zip(table.enforcer()?.claims_of(&rows, true)?) {
                let arbiters = claims
                    .iter()
                    .filter(|claim| matches!(claim, Claim::Unique(_)) && self.uniques.contains(&claim.id()));
                keys.extend(arbiters.filter_map(Claim::entry).cloned());
            }
        }
        Ok(all)
    }
}

impl Proposal {
    fn entries(&self) -> impl Iterator<Item = Bytes> {
        self.keys.iter().filter(|key| is_entry(key)).cloned()
    }

    /// The key of the first row that has one of its entries.
    fn owner<'a>(&self, entries: &'a Rows) -> Option<&'a Bytes> {
        self.keys.iter().find_map(|key| Some(&entries.get(key)?.value))
    }
}

impl Arbitration<'_> {
    async fn find_conflicts(&self, proposals: &mut [Proposal]) -> Result<()> {
        let &Self { view, table, arbiters, mode, updates } = self;
        let (mut locked, entries) = self.lock(proposals).await?;
        let candidates = |it: &Proposal| {
            let own = arbiters.has_primary_key.then(|| it.edit.key().clone());
            own.into_iter().chain(it.owner(&entries).cloned())
        };
        let keys = proposals.iter().flat_map(candidates).collect();
        // `DO NOTHING` can skip for a row that the caller may not read, unless its commit must validate that row.
        let rows = if view.may_delegate && !updates && !view.reading.settings.is_serializable() {
            view.peek(table, keys, None).await?
        } else {
            view.read(table, keys, &locked).await?
        };
        for proposal in &mut *proposals {
            let conflict = candidates(proposal).find_map(|key| rows.get(&key));
            if let Some(row) = conflict {
                view.check_snapshot(table, row)?;
                proposal.conflict = Some(row.clone());
                continue;
            }
            proposal.edit.reserved = proposal.entries().collect();
            let edit = &mut proposal.edit;
            if arbiters.has_primary_key || matches!(locked.rows.get(edit.key()), Some(None)) {
                edit.reserved.push(edit.change.row.key.clone());
                edit.change.expected = Expected::Absent;
            }
        }
        if !updates {
            let reserved: HashSet<_> = proposals.iter().flat_map(|it| &it.edit.reserved).collect();
            locked.fresh.retain(|key| !reserved.contains(key));
            view.unlock(table, locked.fresh, mode).await;
        }
        Ok(())
    }

    /// Locks the row that each proposal would update, or else its keys. Also gives the entries that exist.
    ///
    /// The holder of a row may need its entries, and the holder of an entry the proposed key. So it waits for either
    /// without the other. Only after one such wait does it queue for both, because it could starve otherwise.
    async fn lock(&self, proposals: &[Proposal]) -> Result<(Locked, Rows)> {
        let &Self { view, table, arbiters, mode, updates } = self;
        let mut has_waited = false;
        loop {
            let all: Vec<_> = proposals.iter().flat_map(Proposal::entries).collect();
            let (before, mut rows, mut wanted) =
                (view.peek(table, all.clone(), None).await?, Vec::new(), Vec::new());
            for proposal in proposals {
                let owner = proposal.owner(&before);
                rows.extend(
                    (arbiters.has_primary_key || owner.is_none()).then(|| proposal.edit.key().clone()),
                );
                match owner {
                    Some(row) if updates => rows.push(row.clone()),
                    Some(_) | None => wanted.extend(proposal.entries()),
                }
            }
            let mut locked = view.lock(table, rows, mode).await?;
            let entries = if has_waited || locked.fresh.is_empty() {
                view.lock(table, wanted.clone(), mode).await.map(Some)
            } else {
                view.try_lock(table, wanted.clone(), mode).await
            };
            let entries = match entries {
                Ok(Some(entries)) => entries,
                refused => {
                    view.unlock(table, locked.fresh, mode).await;
                    refused?;
                    view.unlock(table, view.lock(table, wanted, mode).await?.fresh, mode).await;
                    has_waited = true;
                    continue;
                }
            };
            let unlocked = all.into_iter().filter(|key| !entries.rows.contains_key(key)).collect();
            let mut now = view.peek(table, unlocked, None).await?;
            now.extend(by_key(entries.rows.into_values().collect()));
            locked.fresh.extend(entries.fresh);
            if now == before {
                return Ok((locked, now));
            }
            view.unlock(table, locked.fresh, mode).await;
        }
    }
}
