//! The functions that read or change the session.

use crate::objects::names::Namespace;
use crate::values::text;
use crate::{Call, Error, Function, Result, SettingUse, Value};
use ebla_schema::Datum;
use std::fmt::Debug;
use std::sync::LazyLock;

/// The name of the role and of the database, unless a client has given others.
pub const NAME: &str = ebla_kernel::meta::DEFAULT_DATABASE;

/// The setting that is on in the sessions of a standby.
pub const IN_HOT_STANDBY: &str = "in_hot_standby";

/// What a session calls the only role, and its database. Rights come from tokens.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// `current_user`.
    pub user: &'a str,
    /// `current_database()`.
    pub database: &'a str,
}

impl Default for Login<'_> {
    fn default() -> Self {
        Self { user: NAME, database: NAME }
    }
}

impl Login<'_> {
    /// The user as an access list has it.
    #[must_use]
    pub fn grantee(&self) -> String {
        let is_plain = self.user.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if is_plain { self.user.to_owned() } else { format!("\"{}\"", self.user.replace('"', "\"\"")) }
    }
}

const VERSION: &str = concat!("PostgreSQL 15.0 (Ebla ", env!("CARGO_PKG_VERSION"), ")");

/// The session that runs a statement.
pub trait Session: Debug + Send + Sync {
    /// The value of a setting, as `SHOW` prints it.
    ///
    /// # Errors
    /// 42704 if there is no such setting.
    fn setting(&self, name: &str) -> Result<String>;

    /// Changes a setting, or resets it if there is no value. A local change ends with the transaction.
    ///
    /// # Errors
    /// Those of `SET`.
    fn set(&self, name: &str, value: Option<&str>, is_local: bool) -> Result<()>;

    /// The schemas of `search_path`, whether they exist or not.
    fn schemas(&self) -> Vec<String>;

    /// The number that stands for its process ID.
    fn id(&self) -> i32;

    /// Its names.
    fn login(&self) -> Login<'_>;
}

/// `current_setting` for a statement that may change settings while it runs.
pub static CHANGING_SETTING: LazyLock<Function> =
    LazyLock::new(|| Function::scalar("current_setting(variadic any) text", current_setting).volatile());

pub(crate) fn functions() -> Vec<Function> {
    let stable = [
        Function::scalar("current_setting(text) text", current_setting).with(SettingUse::Reads),
        Function::scalar("current_setting(text, bool) text", current_setting).with(SettingUse::Reads),
        Function::scalar("pg_is_in_recovery() bool", |call| {
            Ok(Datum::Boolean(session(call)?.setting(IN_HOT_STANDBY)? == "on"))
        }),
        Function::scalar("current_user() name", |call| Ok(text(call.context.login().user))),
        Function::scalar("session_user() name", |call| Ok(text(call.context.login().user))),
        Function::scalar("current_database() name", |call| Ok(text(call.context.login().database))),
        Function::scalar("current_schema() name", |call| {
            session(call)?;
            Ok(Namespace::searched(call.context)
                .next()
                .map_or(Datum::Null, |schema| text(schema.name.to_string())))
        })
        .with(SettingUse::Depends),
        Function::scalar("current_schemas(bool) name[]", current_schemas).with(SettingUse::Depends),
        Function::scalar("version() text", |call| session(call).map(|_| text(VERSION))),
        Function::scalar("pg_backend_pid() int4", |call| Ok(Datum::Integer(session(call)?.id().into()))),
    ];
    let set = Function::scalar("set_config(text, text, bool) text", set_config)
        .with(SettingUse::Changes)
        .called_on_null()
        .with_effect();
    stable.into_iter().map(Function::stable).chain([set]).collect()
}

fn session<'a>(call: &Call<'a>) -> Result<&'a dyn Session> {
    call.context.session.as_deref().ok_or_else(|| Error::unsupported("the session in a stored expression"))
}

fn current_setting(call: &Call<'_>) -> Result<Value> {
    match session(call)?.setting(call.text(0)?) {
        Err(error) if error.state == "42704" && call.boolean(1) == Ok(true) => Ok(Datum::Null),
        value => Ok(Datum::Text(value?.into())),
    }
}

fn set_config(call: &Call<'_>) -> Result<Value> {
    let name = call.text(0).map_err(|_| Error::new("22004", "the name of a setting is NULL: give a name"))?;
    let session = session(call)?;
    session.set(name, call.text(1).ok(), call.boolean(2) == Ok(true))?;
    Ok(Datum::Text(session.setting(name)?.into()))
}

fn current_schemas(call: &Call<'_>) -> Result<Value> {
    let named: Vec<_> = session(call).map(|_| Namespace::searched(call.context).collect())?;
    let implicit = (call.boolean(0)? && !named.contains(&Namespace::CATALOG)).then_some(Namespace::CATALOG);
    Ok(Datum::List(implicit.into_iter().chain(named).map(|schema| text(schema.name.to_string())).collect()))
}
