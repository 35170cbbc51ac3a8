//! Tries statements on the fast path, in the task of their session.

use super::Session;
use super::prepared::Prepared;
use crate::catalog::settings::{BOUNDED, FAST_PATH, PARTIAL, PUSHDOWN};
use crate::catalog::view::View;
use crate::error::Result;
use crate::limits::{
    FAST_PARAMETER_BYTES, FAST_ROWS_MAX, FAST_STATEMENTS_MAX, FAST_TEXT_BYTES, INLINE_VALUE_BYTES,
    RECENT_KEYS_MAX, SCHEMA_PROBE_TIMEOUT,
};
use crate::parse::references::table_names;
use crate::parse::{Command, Statement};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::fast_path::fetch::{Fetch, Reach};
use crate::run::fast_path::lookup::{Arguments, Lookup};
use crate::run::fast_path::{FastPath, candidates, gives_up};
use crate::run::statement::Idle;
use crate::run::transaction::changes::Expected;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Hlc, Reason, v1};
use ebla_feed::control::longest_word;
use ebla_kernel::meta::local_name;
use ebla_pgtypes::Context;
use ebla_schema::Type;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use tokio::time::timeout;

impl Session {
    fn allows_fast_path(&self) -> bool {
        let settings = self.state.settings();
        let reads_present = settings.at() == 0 && self.current.ago_ms == 0 && !settings.is_on(BOUNDED);
        settings.is_on(FAST_PATH)
            && self.state.changes().draft.is_empty()
            && self.confinement.is_none()
            && self.current.table_parameter.is_none()
            && reads_present
            && self.current.page.is_none()
    }

    async fn fast_path_of(&self, statement: &Statement) -> Option<Arc<FastPath>> {
        let settings = self.state.settings();
        let mut names = candidates::tables_of(statement)
            .filter(|_| settings.is_on(PUSHDOWN) && !settings.is_on(PARTIAL))?;
        let (mut tables, mut views) = (Vec::with_capacity(names.len()), Vec::new());
        while let Some(name) = names.get(tables.len() + views.len()) {
            // The planner would fetch its routes from a master.
            if self.client.internal().known_table(name).is_none() && !self.engine.tables.was_missing(name) {
                let fetched = timeout(SCHEMA_PROBE_TIMEOUT, self.client.internal().cached_table(name))
                    .boxed()
                    .await
                    .ok()?;
                if fetched.is_err_and(|error| error.reason() == Reason::TableNotFound) {
                    self.engine.tables.note_missing(name);
                }
            }
            if let Some(table) = self.engine.tables.get(&self.client, name) {
                if let Some(database) = settings.own_database() {
                    database.confirm(&self.engine.feeds, table.stored.as_deref()).await.ok()?;
                }
                tables.push(table);
                continue;
            }
            let is_target = tables.is_empty()
                && !matches!(statement.command(), Command::Query(_) | Command::Explain { .. });
            let view = self.view((!is_target).then_some(name)?).boxed().await?;
            names = candidates::with_names(names, &table_names(&*view.query().ok()?))?;
            views.push(view);
        }
        let mut path = FastPath::new(Some(tables).filter(|it| !it.is_empty())?);
        (path.views, path.reports_timestamp) = (views, self.current.reports_timestamp);
        path.steps = matches!(statement.command(), Command::Explain { .. } | Command::ExplainWrite(_))
            .then(Mutex::default);
        Some(Arc::new(path))
    }

    /// No leader vouches for the definition of a view, so a master tells it each time. A materialized one needs no master.
    async fn view(&self, name: &str) -> Option<View> {
        let is_feed = || self.engine.feeds.known().iter().any(|feed| feed.name() == name);
        if !self.engine.tables.was_missing(name) || is_feed() {
            return None;
        }
        let admin = self.client.admin();
        let own = local_name(name);
        let listed = timeout(
            SCHEMA_PROBE_TIMEOUT,
            admin.list_tables(v1::ListTablesRequest::mentioning(longest_word(&own))),
        )
        .await;
        View::all(&listed.ok()?.ok()?).find(|view| view.name == name && view.sql.len() <= FAST_TEXT_BYTES)
    }

    /// Describes a statement from its cached tables. None after any error.
    pub(super) async fn prepare_fast(
        &self,
        statement: &Statement,
        types: &[Option<Type>],
    ) -> Option<Prepared> {
        if !self.allows_fast_path() {
            return None;
        }
        let path = self.fast_path_of(statement).await?;
        for cached in &path.tables {
            self.recent_keys.get(&cached.table.name).into_iter().for_each(|key| cached.note_key(key));
        }
        let run = Run { caller: Some(self.state.caller.describing()), ..self.begin_on(Some(&path)) };
        let work = async {
            let prepared = Prepared::new(run, statement.clone(), types.to_vec()).await?;
            path.confirm(&self.client, 0).await.map(|()| prepared)
        };
        self.terms(true).inline(work.boxed()).await.ok()
    }

    /// None if the statement must run in the usual way. It has had no effect then.
    pub(super) async fn run_fast(
        &mut self,
        prepared: &Prepared,
        values: &[Option<String>],
    ) -> Result<Option<Answer>> {
        if !self.allows_fast_path() {
            return Ok(None);
        }
        if let Some(lookup) = &prepared.lookup
            && let Some(answer) = self.look_up(lookup, &prepared.parameters, values).await?
        {
            return Ok(Some(answer));
        }
        if prepared.statement.command.is_commit()
            && let Some(open) = &self.state.transaction
            && !open.has_planned
            && open.statements <= FAST_STATEMENTS_MAX
            && open.changes.rows <= FAST_ROWS_MAX
        {
            return self.run_inline(prepared, values).await.inspect_err(|_| self.state.end(false)).map(Some);
        }
        if values.iter().flatten().map(String::len).sum::<usize>() > FAST_PARAMETER_BYTES {
            return Ok(None);
        }
        let Some(path) = self.fast_path_of(&prepared.statement).await else {
            return Ok(None);
        };
        if prepared.style.is_none()
            && path.views.is_empty()
            && let Some(lookup) = candidates::plain_query(&prepared.statement)
                .and_then(|it| Lookup::of(it, &path.first().table))
            && let Some(answer) = self.look_up(&lookup, &prepared.parameters, values).await?
        {
            return Ok(Some(answer));
        }
        self.current.fast_path = Some(Arc::clone(&path));
        match self.run_inline(prepared, values).await {
            Err(failure) if path.is_inconclusive(&failure) => {
                if let Some(open) = &self.state.transaction {
                    open.locks.release_after(open.statements - 1).boxed().await;
                }
                self.state.caller.backend.rewind().boxed().await;
                Ok(None)
            }
            answer => answer.inspect(|_| self.remember_key(&path)).map(Some),
        }
    }

    /// The error of a statement that may have written says so, and is conclusive.
    fn run_inline<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        values: &[Option<String>],
    ) -> BoxFuture<'a, Result<Answer>> {
        self.current.parameters = prepared.with_values(values);
        Box::pin(async move {
            let answer = self.terms(true).inline(self.run_attempts(prepared, Idle::new(false)).boxed()).await;
            (self.current.fast_path, self.current.parameters) = Default::default();
            let progress = std::mem::take(&mut self.current.progress);
            answer.map(Answer::detached).map_err(|failure| progress.explain(failure))
        })
    }

    /// None unless the newest stored rows, or one that the transaction has written, are the whole answer.
    async fn look_up(
        &mut self,
        lookup: &Lookup,
        types: &[Type],
        values: &[Option<String>],
    ) -> Result<Option<Answer>> {
        if self.current.reports_timestamp || self.state.snapshot().is_some() {
            return Ok(None);
        }
        let context = &Context { style: self.state.settings().style().clone(), ..Context::default() };
        let arguments = Arguments { types, values, context };
        let Some((range, count)) = lookup.range(&arguments).zip(lookup.count(&arguments)) else {
            return Ok(None);
        };
        let (changes, table) = (self.state.changes(), &lookup.table.name);
        if changes.touch(table) && (range.only_key().is_none() || changes.is_truncated(table)) {
            return Ok(None);
        }
        let path = Arc::new(FastPath::new([Arc::clone(&lookup.table)]));
        let read = async {
            if range.only_key().is_some() {
                let own = changes.get(table, range.start());
                // The change of a stored row has shown the right to read it, and has brought the current table.
                let was_read = own.is_some_and(|it| matches!(it.expected, Expected::Version(_)));
                let mut row = None;
                if !(was_read && path.first().is_current(&self.client)) {
                    row = path.first().get(&self.client, range.start()).await?;
                    self.state.caller.clock.observe(row.as_ref().map_or(Hlc::MIN, |row| Hlc(row.ts)));
                }
                return lookup.result(own.map_or(row, |it| it.written().cloned()).as_slice());
            }
            let run = &self.begin_on(Some(&path));
            let fetch = Fetch::new(run, &path, path.first(), true);
            let rows = fetch.scan(&range, Reach::rows(count, lookup.is_reverse)).boxed().await?;
            if rows.iter().map(|row| row.value.len()).sum::<usize>() > INLINE_VALUE_BYTES {
                return Err(gives_up());
            }
            lookup.result(&rows)
        };
        let rows = match self.terms(true).wait_for(read).await {
            Err(failure) if path.is_inconclusive(&failure) => return Ok(None),
            rows => rows?,
        };
        self.remember_key(&path);
        self.current.rows_read.iter().for_each(|read| _ = read.fetch_add(rows.len() as u64, Relaxed));
        Ok(Some(Answer::of("SELECT", Arc::clone(&lookup.columns), rows)))
    }

    fn remember_key(&mut self, path: &FastPath) {
        if self.recent_keys.len() > RECENT_KEYS_MAX {
            self.recent_keys.clear();
        }
        self.recent_keys
            .extend(path.tables.iter().filter_map(|it| Some((it.table.name.clone(), it.key()?.clone()))));
    }
}
