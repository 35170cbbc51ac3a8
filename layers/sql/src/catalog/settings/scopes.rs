//! How long the value of a setting lasts: for the connection, the session or the transaction.

use super::known::known;
use super::{DEFERRABLE, Database, Home, ISOLATION, READ_ONLY, Settings};
use ebla_pgtypes::objects::names::truncated;
use ebla_pgtypes::session::{IN_HOT_STANDBY, Login, Session};
use ebla_pgtypes::{Error, Result};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// The modes of a transaction, and the settings from which it takes them when it begins.
const MODES: [(&str, &str); 3] = [
    (ISOLATION, "default_transaction_isolation"),
    (READ_ONLY, "default_transaction_read_only"),
    (DEFERRABLE, "default_transaction_deferrable"),
];

/// Checks that every session can start with these names and values.
///
/// # Errors
/// Those of `SET`, and 55P02 for a setting that each login or transaction overwrites.
pub fn check_default_settings(defaults: &[(String, String)]) -> Result<()> {
    let mut settings = Settings::default();
    for (name, value) in defaults {
        if let Some((_, default)) = MODES.iter().find(|(mode, _)| name.eq_ignore_ascii_case(mode)) {
            return Err(Error::new("55P02", format!("{name} lasts for one transaction: set {default}")));
        }
        if name.eq_ignore_ascii_case("session_authorization") {
            return Err(Error::new("55P02", format!("the login decides {name}: remove the assignment")));
        }
        settings = settings.with(name, value)?;
    }
    Ok(())
}

/// The settings of a session. Its running statements share them, since they can call `set_config`.
#[derive(Debug)]
pub(crate) struct Shared {
    id: i32,
    /// The user and the database.
    login: OnceLock<[String; 2]>,
    /// Unset in the default database.
    pub(crate) database: OnceLock<Arc<Database>>,
    /// The stored name of the schema `$user`. Unset for a request in the default database.
    pub(crate) user_record: OnceLock<String>,
    scopes: Mutex<Scopes>,
}

#[derive(Debug, Default)]
struct Scopes {
    /// What `RESET` returns to. A custom setting stays here, empty, once it has been assigned.
    initial: Settings,
    /// What a rollback returns to.
    committed: Settings,
    open: Saved,
    /// Whether the transaction has run a query.
    has_queried: bool,
}

/// What a savepoint restores.
#[derive(Clone, Debug, Default)]
pub(crate) struct Saved {
    current: Settings,
    /// The current ones without those of `SET LOCAL`.
    lasting: Settings,
    /// Whether a savepoint is open.
    is_nested: bool,
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            id: rand::random_range(1..=i32::MAX),
            login: OnceLock::new(),
            database: OnceLock::new(),
            user_record: OnceLock::new(),
            scopes: Mutex::default(),
        }
    }
}

impl Shared {
    fn scopes(&self) -> MutexGuard<'_, Scopes> {
        self.scopes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn current(&self) -> Settings {
        self.scopes().open.current.clone()
    }

    /// Sets the value with which the session starts.
    pub(crate) fn initialize(&self, name: &str, value: &str) -> Result<()> {
        let mut scopes = self.scopes();
        scopes.initial = scopes.initial.with(name, value)?;
        let settings = scopes.committed.with(name, value)?;
        scopes.begin(&settings);
        Ok(())
    }

    pub(crate) fn log_in(&self, Login { user, database }: Login<'_>) {
        let [user, _] = self.login.get_or_init(|| [user, database].map(|name| truncated(name).to_owned()));
        let scopes = &mut *self.scopes();
        scopes.initial.put("session_authorization", user);
        scopes.begin(&scopes.initial.clone());
    }

    /// Tells the session whether its cluster is a standby. No rollback or `RESET` undoes that.
    pub(crate) fn set_standby(&self, is_standby: bool) {
        let Scopes { initial, committed, open, .. } = &mut *self.scopes();
        if open.current.is_on(IN_HOT_STANDBY) != is_standby {
            for settings in [initial, committed, &mut open.current, &mut open.lasting] {
                settings.put(IN_HOT_STANDBY, if is_standby { "on" } else { "off" });
            }
        }
    }

    pub(crate) fn change_home(&self, change: impl Fn(&mut Home)) {
        let Scopes { initial, committed, open, .. } = &mut *self.scopes();
        for settings in [initial, committed, &mut open.current, &mut open.lasting] {
            change(&mut Arc::make_mut(&mut settings.0).home);
        }
    }

    /// Ends the transaction.
    pub(crate) fn end(&self, commits: bool) {
        let mut scopes = self.scopes();
        let settings = if commits { &scopes.open.lasting } else { &scopes.committed }.clone();
        scopes.begin(&settings);
    }

    pub(crate) fn note_query(&self) {
        self.scopes().has_queried = true;
    }

    /// Opens a savepoint.
    pub(crate) fn save(&self) -> Saved {
        let open = &mut self.scopes().open;
        std::mem::replace(open, Saved { is_nested: true, ..open.clone() })
    }

    /// Rolls back to a savepoint, which stays open.
    pub(crate) fn restore(&self, saved: &Saved) {
        self.scopes().open = Saved { is_nested: true, ..saved.clone() };
    }

    /// Releases a savepoint. A `READ ONLY` that was set within it ends.
    pub(crate) fn release(&self, saved: &Saved) {
        self.scopes().open.is_nested = saved.is_nested;
        self.copy_modes(&saved.current);
    }

    pub(crate) fn copy_modes(&self, from: &Settings) {
        let current = &mut self.scopes().open.current;
        MODES.iter().for_each(|(mode, _)| current.put(mode, from.value(mode)));
    }

    /// Resets all but the modes of the transaction.
    pub(crate) fn reset_all(&self) {
        let mut scopes = self.scopes();
        let initial = scopes.initial.clone();
        let before = std::mem::replace(&mut scopes.open.current, initial.clone());
        scopes.open.lasting = initial;
        drop(scopes);
        self.copy_modes(&before);
    }
}

impl Scopes {
    fn begin(&mut self, settings: &Settings) {
        self.committed = settings.clone();
        MODES.iter().for_each(|(mode, default)| self.committed.put(mode, settings.value(default)));
        self.open =
            Saved { current: self.committed.clone(), lasting: self.committed.clone(), is_nested: false };
        self.has_queried = false;
    }

    /// After its first query, a transaction can only become read-only.
    fn check_modes(&self, changed: &Settings) -> Result<()> {
        let differs = |mode| self.open.current.value(mode) != changed.value(mode);
        if (self.has_queried || self.open.is_nested)
            && (differs(ISOLATION) || differs(DEFERRABLE) || differs(READ_ONLY) && !changed.is_on(READ_ONLY))
        {
            return Err(Error::new(
                "25001",
                "this mode cannot change after a query or savepoint: give it with BEGIN",
            ));
        }
        Ok(())
    }
}

impl Session for Shared {
    fn setting(&self, name: &str) -> Result<String> {
        let scopes = self.scopes();
        // Drivers look for the primary with this. The tablet servers refuse the writes, because they know the role first.
        if name.eq_ignore_ascii_case(READ_ONLY) && scopes.open.current.is_on(IN_HOT_STANDBY) {
            return Ok("on".to_owned());
        }
        scopes.open.current.get(name).or_else(|_| scopes.initial.get(name)).map(str::to_owned)
    }

    fn set(&self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let mut scopes = self.scopes();
        let (current, value) = (&scopes.open.current, value.unwrap_or_else(|| scopes.initial.value(name)));
        let changed = current.with(name, value)?;
        scopes.check_modes(&changed)?;
        if known(name).is_none() && scopes.initial.get(name).is_err() {
            scopes.initial = scopes.initial.with(name, "")?;
        }
        if !is_local {
            scopes.open.lasting = scopes.open.lasting.with(name, changed.value(name))?;
        }
        scopes.open.current = changed;
        Ok(())
    }

    fn schemas(&self) -> Vec<String> {
        self.current().schemas()
    }

    fn login(&self) -> Login<'_> {
        self.login.get().map(|[user, database]| Login { user, database }).unwrap_or_default()
    }

    fn id(&self) -> i32 {
        self.id
    }
}
