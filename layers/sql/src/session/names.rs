//! Opens the database of a session, and puts stored names into its statements. No later stage knows `search_path`.
//!
//! In the default database and with the default path, a query has its stored names already.

use super::Session;
use super::prepared::Prepared;
use crate::catalog::settings::Database;
use crate::catalog::system;
use crate::error::{Result, bad_query, unsupported};
use crate::parse::mentions::{self, Mention, Role, SEPARATOR};
use crate::parse::names::{DEFAULT_NAMES, STATISTICS_VIEW, is_of_users, no_schema, qualified_temporary};
use crate::parse::{Command, Statement, parts, table_name};
use crate::run::databases;
use crate::write::definitions::is_taken;
use crate::write::definitions::namespaces::no_database;
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::ObjectName;
use ebla_client::Error;
use ebla_client::internal::AsInternal as _;
use ebla_kernel::meta::{DEFAULT_DATABASE, PUBLIC_SCHEMA, QualifiedName, namespace_name, stored_name};
use ebla_pgtypes::objects::names;
use ebla_pgtypes::session::{Login, Session as _};
use ebla_pgtypes::strings::quote_ident;
use futures::FutureExt as _;
use std::sync::Arc;

/// A statement with stored names.
#[derive(Debug)]
pub(crate) struct Resolved {
    mentions: Vec<Mention>,
    /// For each mention. None if it stays as it is written.
    names: Vec<Option<String>>,
    pub(super) statement: Statement,
}

impl Session {
    /// Opens the database of its login, after its settings are given.
    ///
    /// # Errors
    /// 42501 if its token has no right in that database, and 3D000 if that does not exist.
    pub async fn open_database(&self) -> Result<(), Error> {
        let shared = &self.state.caller.settings;
        let Login { user, database: name } = shared.login();
        // Tools connect to the default database to create or drop their own.
        if !DEFAULT_NAMES.contains(&name) {
            databases::check_right(&self.client, name).await?;
            let record = namespace_name(&[name]);
            let own =
                databases::record(&self.engine.feeds, &record).await?.ok_or_else(|| no_database(name))?;
            let database = Database { name: name.to_owned(), record, oid: system::load::oid_of(&own) };
            let database = shared.database.get_or_init(|| Arc::new(database));
            shared.change_home(|home| home.database = Some(Arc::clone(database)));
            self.state.caller.backend.enter(name).await;
        }
        shared.user_record.get_or_init(|| namespace_name(&[self.state.settings().database(), user]));
        Ok(())
    }

    /// Puts the schema `$user` into the path, once another session has created it.
    pub(super) fn notice_user_schema(&self) {
        let shared = &self.state.caller.settings;
        if shared.user_record.get().is_some_and(|record| !databases::lacks_schema(&self.engine.feeds, record))
            && !self.state.settings().has_user_schema()
        {
            shared.change_home(|home| home.user_schema = Some(shared.login().user.to_owned()));
        }
    }

    /// A request has no login. Unless it has a `database`, it runs in the first that its statement names.
    pub(super) async fn open_named_database(
        &self,
        database: &str,
        statement: &Statement,
    ) -> Result<(), Error> {
        let mentions = if statement.has_long_path { collect(statement.command()) } else { Vec::new() };
        let named = mentions.iter().filter(|it| it.parts.len() == 3).map(|it| it.parts[0].as_str());
        let Some(database) = [database].into_iter().chain(named).find(|name| !name.is_empty()) else {
            return Ok(());
        };
        self.log_in(Login { database, ..Login::default() });
        self.open_database().boxed().await
    }

    /// Whether a query or a write has its stored names, unless they have three parts.
    fn has_bare_names(&self) -> bool {
        self.state.settings().has_bare_names() && !self.state.changes().draft.has_temporary()
    }

    /// None if it has its stored names.
    pub(super) async fn resolve(&self, statement: &Statement) -> Result<Option<Arc<Resolved>>> {
        let is_bare = match statement.command() {
            Command::Transaction(_) | Command::Setting(_) => true,
            Command::Query(_) | Command::Write(_) => !statement.has_long_path && self.has_bare_names(),
            _ => false,
        };
        if is_bare { Ok(None) } else { self.rewrite(statement).boxed().await.map(Some) }
    }

    async fn rewrite(&self, written: &Statement) -> Result<Arc<Resolved>> {
        let mentions = collect(written.command());
        let (names, mut statement) = (self.stored_names(&mentions).await?, written.clone());
        // The names of a definition lose their schemas too.
        if names.iter().any(Option::is_some) || matches!(written.command(), Command::Define(_)) {
            let mut names = names.iter().cloned();
            mentions::replace(Arc::make_mut(&mut statement.command), &mut |_| names.next().flatten());
        }
        Ok(Arc::new(Resolved { mentions, names, statement }))
    }

    /// A prepared statement with the names that it has now. None if it has its stored names.
    pub(super) async fn with_stored_names(&self, prepared: &Prepared) -> Result<Option<Prepared>> {
        if let Some(known) = &prepared.resolved
            && self.stored_names(&known.mentions).boxed().await? == known.names
        {
            return Ok(Some(prepared.of(&known.statement)));
        }
        Ok(match (self.resolve(&prepared.statement).await?, &prepared.resolved) {
            (None, None) => None,
            (now, _) => {
                let statement = now.as_ref().map_or(&prepared.statement, |now| &now.statement);
                Some(Prepared { lookup: None, ..prepared.of(statement) })
            }
        })
    }

    /// The stored name of one relation that exists.
    pub(super) async fn stored_name(&self, name: &ObjectName) -> Result<String> {
        if self.has_bare_names() && name.0.len() < 3 {
            return table_name(name);
        }
        let mention = [Mention { parts: parts(name), role: Role::Read }];
        self.stored_names(&mention).boxed().await?.pop().flatten().map_or_else(|| table_name(name), Ok)
    }

    async fn stored_names(&self, mentions: &[Mention]) -> Result<Vec<Option<String>>> {
        let settings = self.state.settings();
        let mut search =
            Search { session: self, database: settings.database(), path: settings.path(), new: None };
        let all = async {
            let mut names: Vec<Option<String>> = Vec::with_capacity(mentions.len());
            for mention in mentions {
                names.push(search.replacement(mention).await?);
            }
            Ok(names)
        };
        self.terms(true).wait_for(all).await
    }
}

fn collect(command: &Command) -> Vec<Mention> {
    let mut all = Vec::new();
    mentions::replace(&mut command.clone(), &mut |mention| {
        all.push(mention);
        None
    });
    all
}

/// The search for the names of one statement.
struct Search<'a> {
    session: &'a Session,
    database: &'a str,
    path: Vec<String>,
    /// The table that the statement creates. Its foreign keys may name it.
    new: Option<String>,
}

impl Search<'_> {
    /// None if it stays as it is written.
    async fn replacement(&mut self, Mention { parts, role }: &Mention) -> Result<Option<String>> {
        let stored = match (&parts[..], role) {
            ([name], Role::Literal) => return self.with_schema(name).boxed().await,
            (_, Role::Literal) => None,
            ([text], Role::Searched) => self.find(&self.parts_of(text).boxed().await?, Role::Used).await?,
            _ => self.find(parts, *role).await?,
        };
        // The extension is in `public`, so tools look for its view there.
        if let ([.., schema, name], Role::Read, Some(stored)) = (&parts[..], role, &stored)
            && (schema.as_str(), name.as_str()) == (PUBLIC_SCHEMA, STATISTICS_VIEW)
            && !self.has(schema, stored).boxed().await?
        {
            return Ok(Some(["pg_catalog", name].join(SEPARATOR)));
        }
        Ok(stored.filter(|stored| Some(stored) != parts.last()))
    }

    /// A name that means the same with any path. None if it does already, or if it is a temporary one.
    async fn with_schema(&self, name: &str) -> Result<Option<String>> {
        if self.is_stored(name) || system::has(&TableReference::bare(name)) {
            return Ok(None);
        }
        let stored = self.in_path(name, Role::Required).await?;
        let is_temporary = self.session.state.changes().draft.is_temporary(&stored);
        let schema = QualifiedName::of(&stored).schema;
        Ok((!is_temporary).then(|| format!("{}.{}", quote_ident(&schema), quote_ident(name))))
    }

    /// The text is a qualified name only if no table has all of it as its name.
    async fn parts_of(&self, text: &str) -> Result<Vec<String>> {
        let whole = vec![text.to_owned()];
        let parts = names::parts(text).unwrap_or_default();
        let [.., schema, _] = &parts[..] else { return Ok(whole) };
        for other in &self.path {
            if self.has(other, &stored_name(self.database, other, text)).await? {
                return Ok(whole);
            }
        }
        Ok(if !self.is_stored(text) && self.has_schema(schema).await? { parts } else { whole })
    }

    /// None for a name that later stages read or refuse themselves.
    async fn find(&mut self, parts: &[String], role: Role) -> Result<Option<String>> {
        let login = self.session.state.caller.settings.login().database;
        let stored = match parts {
            [database, _, _] if database != self.database && database != login => {
                return Err(unsupported(format!(
                    "a session of {database:?} reaches it, but a reference to another database"
                )));
            }
            [_, schema, name] | [schema, name] if is_of_users(schema) => {
                self.qualified(schema, name, role).await?
            }
            [name] if self.is_stored(name) => return Ok(None),
            [name] => match role {
                Role::Temporary => stored_name(self.database, PUBLIC_SCHEMA, name),
                Role::New => stored_name(self.database, self.first_schema().boxed().await?, name),
                // Later stages take the target of a change for a table of the default database.
                Role::Read | Role::Used | Role::Required
                    if (role == Role::Read || self.database == DEFAULT_DATABASE)
                        && system::has(&TableReference::bare(name.as_str())) =>
                {
                    return Ok(None);
                }
                Role::Read | Role::Used | Role::Required | Role::Searched | Role::Literal => {
                    self.in_path(name, role).await?
                }
            },
            _ => return Ok(None),
        };
        if matches!(role, Role::New | Role::Temporary) {
            self.new = Some(stored.clone());
        }
        Ok(Some(stored))
    }

    /// The default database reaches all tables by their stored names.
    fn is_stored(&self, name: &str) -> bool {
        QualifiedName::parse(name)
            .is_some_and(|it| self.database == DEFAULT_DATABASE || it.database == self.database)
    }

    async fn qualified(&self, schema: &str, name: &str, role: Role) -> Result<String> {
        let stored = stored_name(self.database, schema, name);
        if self.session.state.changes().draft.is_temporary(&stored) {
            return Err(qualified_temporary());
        }
        if role == Role::Temporary && schema != PUBLIC_SCHEMA {
            return Err(bad_query("42P16", "a temporary table has no schema: leave it out"));
        }
        if !matches!(role, Role::Read | Role::Used) && !self.has_schema(schema).boxed().await? {
            return Err(no_schema(schema));
        }
        Ok(stored)
    }

    async fn has_schema(&self, schema: &str) -> Result<bool> {
        self.session.begin().has_namespace(&namespace_name(&[self.database, schema])).await
    }

    async fn first_schema(&self) -> Result<&str> {
        for schema in &self.path {
            if self.has_schema(schema).await? {
                return Ok(schema);
            }
        }
        Err(bad_query("3F000", "no schema of search_path exists: name a schema, or set search_path"))
    }

    /// If no earlier schema has the name, the last one is taken without a look. An empty path gives a name that no table has.
    async fn in_path(&self, name: &str, role: Role) -> Result<String> {
        let temporary = stored_name(self.database, PUBLIC_SCHEMA, name);
        if self.session.state.changes().draft.is_temporary(&temporary) {
            return Ok(temporary);
        }
        let Some((last, earlier)) = self.path.split_last() else {
            return Ok(stored_name(self.database, "", name));
        };
        for schema in earlier {
            let stored = stored_name(self.database, schema, name);
            if role == Role::Required && self.new.as_ref() == Some(&stored)
                || self.has(schema, &stored).boxed().await?
            {
                return Ok(stored);
            }
        }
        Ok(stored_name(self.database, last, name))
    }

    /// The leaders of a cached table confirm it. Only a master knows that a schema lacks a name.
    async fn has(&self, schema: &str, stored: &str) -> Result<bool> {
        let (session, feeds) = (self.session, &self.session.engine.feeds);
        let is_drafted = !session.state.changes().draft.is_empty();
        if !is_drafted && session.client.internal().known_table(stored).is_some() {
            return Ok(true);
        }
        let is_absent =
            !is_drafted && databases::lacks_schema(feeds, &namespace_name(&[self.database, schema]));
        if is_absent || !self.has_schema(schema).await? {
            if !is_drafted && session.state.caller.settings.login().user == schema {
                session.state.caller.settings.change_home(|home| home.user_schema = None);
            }
            return Ok(false);
        }
        // Tablet servers confirm a table while the masters are down.
        let was_listed = databases::find(&feeds.known_tables(), stored).is_some();
        if !is_drafted && was_listed && databases::record(feeds, stored).await?.is_some() {
            return Ok(true);
        }
        is_taken(&mut session.begin(), stored).await
    }
}
