//! The statements that change a session: transactions and settings.
//!
//! A transaction collects its writes at the worker. Nothing reaches a tablet before `COMMIT`, so `ROLLBACK` and a lost
//! connection have nothing to undo.

use crate::answer::Answer;
use crate::error::{Result, bad_query, failure, refuse_if, unsupported};
use crate::limits::SAVEPOINTS_MAX;
use crate::settings::{ISOLATION, READ_ONLY, Settings};
use crate::syntax::{folded, string_of};
use crate::write::changes::Changes;
use datafusion::sql::sqlparser::ast::{
    ContextModifier, DiscardObject, Expr, Ident, Reset, Set, Statement, TransactionAccessMode,
    TransactionMode,
};
use ebla_client::Reason;
use ebla_schema::{Column, Datum, Type};
use std::sync::Arc;

/// Whether a session is in a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Status {
    /// Autocommit: each statement is its own transaction.
    Idle,
    /// After `BEGIN`.
    Open,
    /// After an error in a transaction. Only a rollback continues.
    Failed,
}

#[derive(Default)]
pub(crate) struct Transaction {
    pub(crate) changes: Arc<Changes>,
    pub(crate) has_failed: bool,
    /// The timestamp of its first read; 0 before.
    pub(crate) ts: u64,
    /// Each has its name, the writes so far, the current settings, and those for after the commit.
    savepoints: Vec<(String, Arc<Changes>, Settings, Settings)>,
    settings_before: Settings,
    /// The current ones without those of `SET LOCAL`.
    settings_after: Settings,
}

/// What outlasts a statement.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) transaction: Option<Transaction>,
}

impl State {
    pub(crate) fn status(&self) -> Status {
        self.transaction
            .as_ref()
            .map_or(Status::Idle, |open| if open.has_failed { Status::Failed } else { Status::Open })
    }

    /// The open transaction, if all of its reads have one timestamp.
    pub(crate) fn snapshot(&mut self) -> Option<&mut Transaction> {
        self.transaction.as_mut().filter(|_| self.settings.is_repeatable())
    }

    /// Ends the transaction, and gives its writes.
    pub(crate) fn commit(&mut self) -> Arc<Changes> {
        let Some(ended) = self.transaction.take() else { return Arc::default() };
        self.settings = ended.settings_after;
        ended.changes
    }

    /// Runs a statement that needs no server. None for all others.
    pub(crate) fn control(&mut self, statement: &Statement) -> Result<Option<Answer>> {
        let has_failed = self.status() == Status::Failed;
        let command = match statement {
            Statement::Commit { chain: true, .. } | Statement::Rollback { chain: true, .. } => {
                return Err(unsupported("AND CHAIN"));
            }
            Statement::Rollback { savepoint: Some(name), .. } => {
                let (open, place) = self.savepoint(name)?;
                open.savepoints.truncate(place + 1);
                let (_, changes, settings, after) = open.savepoints[place].clone();
                (open.changes, open.settings_after, open.has_failed) = (changes, after, false);
                self.settings = settings;
                "ROLLBACK"
            }
            Statement::Commit { .. } if !has_failed => return Ok(None),
            Statement::Rollback { .. } | Statement::Commit { .. } => self.roll_back(),
            _ if has_failed => {
                return Err(failure(
                    Reason::BadRequest,
                    "25P02",
                    "the transaction has failed: end it with ROLLBACK",
                ));
            }
            Statement::StartTransaction { modes, .. } => {
                let (settings_before, settings_after) = (self.settings.clone(), self.settings.clone());
                self.settings = with_modes(self.settings.clone(), modes)?;
                self.transaction.get_or_insert_with(|| Transaction {
                    settings_before,
                    settings_after,
                    ..Transaction::default()
                });
                "BEGIN"
            }
            Statement::Savepoint { name } => {
                let open = self
                    .transaction
                    .as_mut()
                    .ok_or_else(|| bad_query("25P01", "a savepoint needs a transaction: send BEGIN first"))?;
                refuse_if(
                    open.savepoints.len() >= SAVEPOINTS_MAX,
                    &format!("a transaction with more than {SAVEPOINTS_MAX} savepoints"),
                )?;
                open.savepoints.push((
                    folded(name),
                    Arc::clone(&open.changes),
                    self.settings.clone(),
                    open.settings_after.clone(),
                ));
                "SAVEPOINT"
            }
            Statement::ReleaseSavepoint { name } => self
                .savepoint(name)
                .map(|(open, place)| open.savepoints.truncate(place))
                .map(|()| "RELEASE")?,
            Statement::Set(set) => self.set(set).map(|()| "SET")?,
            Statement::Reset(reset) => match &reset.reset {
                Reset::ConfigurationParameter(name) => {
                    self.assign(false, &name.to_string(), "default").map(|()| "RESET")?
                }
                _ => self.reset().map(|()| "RESET")?,
            },
            Statement::Discard { object_type: DiscardObject::ALL } => self.reset().map(|()| "DISCARD ALL")?,
            Statement::Deallocate { .. } => "DEALLOCATE",
            Statement::ShowVariable { variable } => return self.show(variable).map(Some),
            _ => return Ok(None),
        };
        Ok(Some(Answer::done(command)))
    }

    fn reset(&mut self) -> Result<()> {
        refuse_if(self.transaction.is_some(), "a reset of all settings in a transaction")
            .map(|()| self.settings = Settings::default())
    }

    fn roll_back(&mut self) -> &'static str {
        if let Some(ended) = self.transaction.take() {
            self.settings = ended.settings_before;
        }
        "ROLLBACK"
    }

    fn savepoint(&mut self, name: &Ident) -> Result<(&mut Transaction, usize)> {
        let found = self.transaction.as_mut().and_then(|open| {
            open.savepoints.iter().rposition(|(known, ..)| *known == folded(name)).map(|place| (open, place))
        });
        found.ok_or_else(|| bad_query("3B001", format!("there is no savepoint {name}: check its name")))
    }

    fn set(&mut self, set: &Set) -> Result<()> {
        let text = |value: &Expr| string_of(value).unwrap_or_else(|| value.to_string());
        match set {
            Set::SingleAssignment { scope, variable, values, .. } => self.assign(
                *scope == Some(ContextModifier::Local),
                &variable.to_string(),
                &values.iter().map(text).collect::<Vec<_>>().join(", "),
            ),
            Set::SetTimeZone { local, value } => self.assign(*local, "timezone", &text(value)),
            Set::SetNames { charset_name, .. } => self.assign(false, "client_encoding", &charset_name.value),
            Set::SetTransaction { modes, snapshot: None, session } => {
                self.change(!session, |settings| with_modes(settings, modes))
            }
            _ => Err(unsupported("this form of SET")),
        }
    }

    fn assign(&mut self, is_local: bool, name: &str, value: &str) -> Result<()> {
        self.change(is_local, |mut settings| settings.set(name, value).map(|()| settings))
    }

    fn change(&mut self, is_local: bool, change: impl Fn(Settings) -> Result<Settings>) -> Result<()> {
        let changed = change(self.settings.clone())?;
        match &mut self.transaction {
            None if is_local => return Ok(()),
            Some(open) if !is_local => open.settings_after = change(open.settings_after.clone())?,
            None | Some(_) => {}
        }
        self.settings = changed;
        Ok(())
    }

    pub(crate) fn show(&self, words: &[Ident]) -> Result<Answer> {
        let name = words.iter().map(folded).collect::<Vec<_>>().join(".");
        let value = self.settings.get(match name.as_str() {
            "transaction.isolation.level" | "transaction_isolation" => ISOLATION,
            "transaction_read_only" => READ_ONLY,
            "time.zone" => "timezone",
            name => name,
        })?;
        Ok(Answer::of(
            "SHOW",
            [Column::new(&name, Type::Text)],
            vec![vec![Datum::Text(value.to_owned().into())]],
        ))
    }
}

fn with_modes(mut settings: Settings, modes: &[TransactionMode]) -> Result<Settings> {
    for mode in modes {
        match mode {
            TransactionMode::AccessMode(access) => settings
                .set(READ_ONLY, if *access == TransactionAccessMode::ReadOnly { "on" } else { "off" })?,
            TransactionMode::IsolationLevel(level) => {
                settings.set(ISOLATION, &level.to_string().to_lowercase()).map_err(|_| unsupported(mode))?
            }
        }
    }
    Ok(settings)
}
