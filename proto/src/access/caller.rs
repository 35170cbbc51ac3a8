//! The caller of one call, as services see it: they ask [`Caller::check`] before they do anything.
//!
//! The identity is found once for each call or stream. A check then costs one look at the token and the
//! decision of `ebla_kernel::access`.

use super::audit::Event;
use super::calls::Call;
use super::gate::{Gate, Mode};
use super::jwt::User;
use super::limits::{EXPIRY_LOOK_EVERY, JWT_EXPIRY_LOOK_EVERY};
use super::usage::Usage;
use crate::error::{ApiError, Reason};
use ebla_kernel::access::{Action, Denied, Identity, Keys, Object, decide, decide_known};
use ebla_kernel::ids::AccessTokenId;
use ebla_kernel::meta::SecretHash;
use ebla_kernel::range::KeyRange;
use ebla_kernel::text::escape;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tonic::Request;

/// The caller of one call. Clones are cheap. None: the server asks for no tokens, and writes nothing down
/// about the call.
#[derive(Clone)]
pub struct Caller(Option<Arc<Parts>>);

struct Parts {
    record: Record,
    identity: Arc<Identity>,
    /// None: the identity does not come from an access token.
    pass: Option<Pass>,
    /// Whether anything is asked of it at all.
    is_checked: bool,
    was_asked: AtomicBool,
    /// What a server that refuses nothing has written down last about this call: see [`Parts::was_told`].
    told: AtomicU64,
    /// What an administrative call is about: the object of its first check ...
    checked: OnceLock<String>,
    /// ... or what its service says.
    noted: OnceLock<String>,
}

/// The parts of an audit line that do not depend on the caller.
pub(super) struct Record {
    pub gate: Gate,
    pub call: &'static Call,
    pub address: Option<SocketAddr>,
}

/// An access token that was accepted at the beginning of a call.
#[derive(Clone)]
pub(super) struct Pass {
    pub id: AccessTokenId,
    /// None: the caller showed a certificate.
    pub secret: Option<SecretHash>,
    /// The user, if the caller showed a JWT.
    pub user: Option<Arc<User>>,
    /// What the token, or its user, uses of this server.
    pub usage: Arc<Usage>,
}

impl Record {
    /// Writes a refusal down. Gives the error back where the server refuses.
    pub fn refuse(&self, identity: &str, object: &str, error: ApiError) -> Result<(), ApiError> {
        let is_refused = self.gate.mode() == Mode::Required;
        metrics::counter!("ebla_access_refused_total", "reason" => error.reason.as_str()).increment(1);
        let result = if is_refused { "refused" } else { "would be refused" };
        let call = self.call.name();
        let event = self.event(identity, &call, object, result);
        self.gate.audit().write_refusal(&Event { reason: Some(&error.message), ..event });
        if is_refused { Err(error) } else { Ok(()) }
    }

    fn event<'a>(&self, identity: &'a str, call: &'a str, object: &'a str, result: &'a str) -> Event<'a> {
        let (time_ms, address) = (self.gate.now_ms(), self.address);
        Event { time_ms, identity, address, call, object, result, reason: None, repeats: 0 }
    }
}

impl Caller {
    /// A caller of whom nothing is asked, and about whom nothing is written down.
    pub(super) const FREE: Self = Self(None);

    pub(super) fn new(record: Record, identity: Arc<Identity>, pass: Option<Pass>) -> Self {
        Self::with(record, identity, pass, true)
    }

    /// A caller of whom nothing is asked.
    pub(super) fn unchecked(record: Record) -> Self {
        Self::with(record, Arc::new(Identity::Anonymous), None, false)
    }

    fn with(record: Record, identity: Arc<Identity>, pass: Option<Pass>, is_checked: bool) -> Self {
        let (was_asked, told) = (AtomicBool::new(false), AtomicU64::new(0));
        let (checked, noted) = (OnceLock::new(), OnceLock::new());
        Self(Some(Arc::new(Parts { record, identity, pass, is_checked, was_asked, told, checked, noted })))
    }

    /// The caller of a request.
    ///
    /// # Errors
    /// `INTERNAL` when the server has no gate: then the rights of the caller are not known.
    pub fn of<T>(request: &Request<T>) -> Result<Self, ApiError> {
        request.extensions().get::<Self>().cloned().ok_or_else(|| {
            let hint = "this call did not come through the gate of the server: report this as a bug";
            ApiError::new(Reason::Internal, hint)
        })
    }

    /// The same caller in another call.
    pub(super) fn of_call(&self, call: &'static Call) -> Self {
        let Some(parts) = self.0.as_deref() else { return Self::FREE };
        let record = Record { gate: parts.record.gate.clone(), call, address: parts.record.address };
        Self::with(record, Arc::clone(&parts.identity), parts.pass.clone(), parts.is_checked)
    }

    /// What is known of the caller, now that its service asks.
    fn asked(&self) -> Option<&Parts> {
        let parts = self.0.as_deref()?;
        parts.was_asked.store(true, Ordering::Relaxed);
        Some(parts)
    }

    /// Insists that the caller may do something. Each call asks before it reads or changes anything.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` with the right that is missing; `UNAUTHENTICATED` when there is no token, or
    /// when it is no longer accepted.
    pub fn check(&self, action: Action, object: Object<'_>) -> Result<(), ApiError> {
        self.check_by(action, object, |identity| decide(identity, action, object))
    }

    /// The same with another decision for those who lack the right.
    fn check_by(
        &self,
        action: Action,
        object: Object<'_>,
        decided: impl FnOnce(&Identity) -> Result<(), Denied>,
    ) -> Result<(), ApiError> {
        let Some(parts) = self.asked() else { return Ok(()) };
        if parts.record.call.is_act {
            let _ = parts.checked.get_or_init(|| parts.text_of(object));
        }
        if parts.is_allowed(action, object) || parts.was_told(action, object) {
            return Ok(());
        }
        match parts.decide(decided) {
            Ok(()) => Ok(()),
            Err(error) => parts.record.refuse(parts.name(), &parts.text_of(object), error),
        }
    }

    /// Insists on a token, whatever it allows.
    pub(super) fn check_token(&self) -> Result<(), ApiError> {
        match self.0.as_deref() {
            Some(parts) if parts.is_checked && *parts.identity == Identity::Anonymous => {
                parts.record.refuse(parts.name(), "", parts.denied(&Denied::NoToken))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the caller may do something. For lists, from which the rest is left out without a word.
    #[must_use]
    pub fn may(&self, action: Action, object: Object<'_>) -> bool {
        self.asked().is_none_or(|parts| !parts.is_limited() || parts.is_allowed(action, object))
    }

    /// Whether the caller may do something with at least some rows of the table `name`. For lists, too.
    #[must_use]
    pub fn may_with_some(&self, action: Action, name: &str) -> bool {
        self.asked().is_none_or(|parts| match &*parts.identity {
            Identity::Token(holder) if parts.is_limited() => holder.rights.allow_some(action, name),
            Identity::Anonymous | Identity::Cluster | Identity::Token(_) => !parts.is_limited(),
        })
    }

    /// What the caller may know of a tablet of the table `name`; none when that is nothing.
    #[must_use]
    pub fn seen_of(&self, name: &str, tablet: &KeyRange) -> Option<KeyRange> {
        let Some(parts) = self.asked().filter(|parts| parts.is_limited()) else {
            return Some(tablet.clone());
        };
        match &*parts.identity {
            Identity::Token(holder) => holder.rights.seen_of(name, tablet),
            Identity::Anonymous | Identity::Cluster => None,
        }
    }

    /// The keys of the table `name` whose tablets the caller may know, in order.
    #[must_use]
    pub fn known_keys(&self, name: &str) -> Vec<KeyRange> {
        match self.asked().filter(|parts| parts.is_limited()).map(|parts| &*parts.identity) {
            None => vec![KeyRange::all()],
            Some(Identity::Token(holder)) => holder.rights.known_keys(name),
            Some(Identity::Anonymous | Identity::Cluster) => Vec::new(),
        }
    }

    /// Whether those are all keys.
    #[must_use]
    pub fn knows_whole(&self, name: &str) -> bool {
        !name.is_empty() && self.known_keys(name) == [KeyRange::all()]
    }

    /// Whether the caller may do anything in the database of this stored name.
    pub(super) fn knows_database(&self, name: &str) -> bool {
        self.asked().filter(|parts| parts.is_limited()).is_none_or(|parts| match &*parts.identity {
            Identity::Token(holder) => holder.rights.know_database(name),
            Identity::Anonymous | Identity::Cluster => false,
        })
    }

    /// The keys with which the caller may do something, by table. None if it may in all tables of users.
    pub(super) fn ranges(&self, action: Action) -> Option<Vec<(&str, &KeyRange)>> {
        match &*self.asked().filter(|parts| parts.is_limited())?.identity {
            Identity::Token(holder) => holder.rights.ranges(action),
            Identity::Anonymous | Identity::Cluster => Some(Vec::new()),
        }
    }

    /// Insists that the caller has some right to a table.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, whether there is such a table or not.
    pub fn check_knows(&self, table: &str) -> Result<(), ApiError> {
        match self.asked().map(|parts| &*parts.identity) {
            Some(Identity::Token(holder)) if holder.rights.know_table(table) => Ok(()),
            Some(Identity::Anonymous | Identity::Cluster | Identity::Token(_)) | None => {
                let rows = Object::Table(table, Keys::All);
                self.check_by(Action::Read, rows, |identity| decide_known(identity, table))
            }
        }
    }

    /// The same, but for a hashed table a right to some of its rooms is enough. Its leaders publish to them.
    ///
    /// # Errors
    /// As [`Self::check_knows`].
    pub fn check_reaches(&self, table: &str, is_hashed: impl FnOnce() -> bool) -> Result<(), ApiError> {
        match self.asked().map(|parts| &*parts.identity) {
            Some(Identity::Token(holder)) if holder.rights.know_table(table) => Ok(()),
            Some(Identity::Token(holder)) if holder.rights.allow_rooms_of(table) && is_hashed() => Ok(()),
            Some(Identity::Anonymous | Identity::Cluster | Identity::Token(_)) | None => {
                self.check_knows(table)
            }
        }
    }

    /// The id of its token, if it has one.
    #[doc(hidden)]
    #[must_use]
    pub fn token_id(&self) -> Option<AccessTokenId> {
        Some(self.0.as_deref()?.pass.as_ref()?.id)
    }

    /// The name under which it publishes: the `sub` of its JWT, or else the name of its token. Empty without a token.
    #[doc(hidden)]
    #[must_use]
    pub fn sender(&self) -> &str {
        let Some(parts) = self.0.as_deref().filter(|parts| *parts.identity != Identity::Anonymous) else {
            return "";
        };
        parts
            .pass
            .as_ref()
            .and_then(|pass| pass.user.as_deref())
            .map_or_else(|| parts.name(), |user| &user.subject)
    }

    /// Whether its token allows some room that begins with `TABLE/`.
    pub(super) fn has_rooms_of(&self, table: &str) -> bool {
        let identity = self.asked().map(|parts| &*parts.identity);
        matches!(identity, Some(Identity::Token(holder)) if holder.rights.allow_rooms_of(table))
    }

    /// Insists that the caller has a right to at least something.
    ///
    /// # Errors
    /// As [`Self::check`] for the whole cluster.
    pub fn check_somewhere(&self, action: Action) -> Result<(), ApiError> {
        match self.asked().map(|parts| &*parts.identity) {
            Some(Identity::Token(holder)) if holder.rights.allow_somewhere(action) => Ok(()),
            Some(Identity::Anonymous | Identity::Cluster | Identity::Token(_)) | None => {
                self.check(action, Object::Cluster)
            }
        }
    }

    /// Whether nothing is asked of the caller: a service may leave out its checks.
    #[must_use]
    pub fn is_free(&self) -> bool {
        self.asked().is_none_or(|parts| !parts.is_checked)
    }

    /// Whether there may be something that the caller may not know.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.0.as_deref().is_some_and(Parts::is_limited)
    }

    /// Says what an administrative call is about, if that is more than the object of its first check.
    pub fn note(&self, object: impl FnOnce() -> String) {
        if let Some(parts) = self.0.as_deref().filter(|parts| parts.record.call.is_act) {
            let _ = parts.noted.get_or_init(object);
        }
    }

    /// What the token of the caller uses of this server. None without a token, and for a call between
    /// servers: all clients would wait for one that waits.
    pub(super) fn usage(&self) -> Option<&Arc<Usage>> {
        let parts = self.0.as_deref().filter(|parts| !parts.record.call.is_between_servers)?;
        Some(&parts.pass.as_ref()?.usage)
    }

    /// Counts admitted requests for `ebla top`. The users of a JWT issuer count for its token.
    pub(super) fn tally(&self, requests: u32) {
        if let Some(parts) = self.0.as_deref()
            && let Identity::Token(holder) = &*parts.identity
        {
            parts.record.gate.tally().note(|| &holder.name, requests);
        }
    }

    /// Whether its server refuses anything.
    pub(super) fn mode(&self) -> Mode {
        self.0.as_deref().map_or(Mode::Off, |parts| parts.record.gate.mode())
    }

    /// The name of the caller, for people.
    pub(super) fn name(&self) -> &str {
        self.0.as_deref().map_or("", Parts::name)
    }

    /// Writes a refusal down that is about no object. Gives the error back where the server refuses.
    pub(super) fn refuse(&self, error: ApiError) -> Result<(), ApiError> {
        self.0.as_deref().map_or(Ok(()), |parts| parts.record.refuse(parts.name(), "", error))
    }

    /// Whether the service has asked for any right.
    pub(super) fn was_asked(&self) -> bool {
        self.0.as_deref().is_none_or(|parts| parts.was_asked.load(Ordering::Relaxed))
    }

    /// Writes down how an administrative call ended.
    pub(super) fn note_act(&self, result: &str) {
        let Some(parts) = self.0.as_deref() else { return };
        let object = parts.noted.get().or(parts.checked.get()).map_or("", String::as_str);
        let call = parts.record.call.name();
        parts.record.gate.audit().write(&parts.record.event(parts.name(), &call, object, result));
    }

    /// Whether the streams of the caller end before it wants them to.
    pub(super) fn may_end(&self) -> bool {
        self.0.as_deref().is_some_and(|parts| parts.pass.is_some()) && self.mode() == Mode::Required
    }

    /// Resolves when the token of the caller is no longer accepted.
    pub(super) async fn ended(self) -> ApiError {
        let held = self.0.as_deref().and_then(|parts| Some((parts, parts.pass.as_ref()?)));
        let Some((parts, pass)) = held else { return std::future::pending().await };
        let gate = &parts.record.gate;
        let mut lists = gate.watch_lists();
        let look_every = if pass.user.is_some() { JWT_EXPIRY_LOOK_EVERY } else { EXPIRY_LOOK_EVERY };
        loop {
            let until_ms = match gate.accepted_until(pass) {
                Ok(until_ms) => until_ms,
                Err(stranger) => {
                    let error = ApiError::from(stranger);
                    // The stream ends in either case.
                    let _ = parts.record.refuse(parts.name(), "", error.clone());
                    return error;
                }
            };
            let left = Duration::from_millis(until_ms.saturating_sub(gate.now_ms()));
            let look_again = tokio::time::sleep(left.clamp(Duration::from_millis(1), look_every));
            tokio::select! {
                // The sender lives in the gate.
                _ = lists.changed() => {}
                () = look_again, if until_ms != u64::MAX => {}
            }
        }
    }
}

impl Parts {
    fn is_allowed(&self, action: Action, object: Object<'_>) -> bool {
        let is_accepted = |pass: &Pass| self.record.gate.accepted_until(pass).is_ok();
        !self.is_checked
            || (self.pass.as_ref().is_none_or(is_accepted) && self.identity.is_allowed(action, object))
    }

    fn is_limited(&self) -> bool {
        let is_refused = self.is_checked && self.record.gate.mode() == Mode::Required;
        is_refused && !self.identity.is_allowed(Action::Admin, Object::Cluster)
    }

    /// Whether a server that refuses nothing has just written down the same about this call. A stream of
    /// writes then costs no line for each row.
    fn was_told(&self, action: Action, object: Object<'_>) -> bool {
        if self.record.gate.mode() != Mode::Optional {
            return false;
        }
        let table = match object {
            Object::Table(name, _) => name,
            Object::Cluster | Object::Room(_) | Object::Rooms(_) => "",
        };
        let mut hasher = DefaultHasher::new();
        (action.name(), table).hash(&mut hasher);
        let told = hasher.finish();
        self.told.swap(told, Ordering::Relaxed) == told
    }

    fn decide(&self, decided: impl FnOnce(&Identity) -> Result<(), Denied>) -> Result<(), ApiError> {
        if !self.is_checked {
            return Ok(());
        }
        if let Some(pass) = &self.pass {
            self.record.gate.accepted_until(pass)?;
        }
        decided(&self.identity).map_err(|denied| self.denied(&denied))
    }

    fn denied(&self, denied: &Denied) -> ApiError {
        let reason = match denied {
            Denied::NoToken => Reason::Unauthenticated,
            Denied::NoRight { .. } | Denied::NoTable { .. } => Reason::PermissionDenied,
        };
        // A client that may read some keys only asks any server for the time.
        ApiError::new(reason, denied.to_string()).with("time_ms", self.record.gate.present_ms())
    }

    fn name(&self) -> &str {
        match &*self.identity {
            Identity::Anonymous => "anonymous",
            Identity::Cluster => "cluster",
            Identity::Token(holder) => &holder.name,
        }
    }

    /// What a call is about, for the audit log: keys stand there only where the server is told so.
    fn text_of(&self, object: Object<'_>) -> String {
        let has_keys = self.record.gate.audit().has_keys();
        match object {
            Object::Cluster => "cluster".to_owned(),
            Object::Room(name) if has_keys => format!("room {}", escape(name)),
            Object::Rooms(names) if has_keys => format!("rooms {names}"),
            Object::Room(_) | Object::Rooms(_) => "room".to_owned(),
            Object::Table(name, Keys::One(key)) if has_keys => format!("table {name} key {}", escape(key)),
            Object::Table(name, Keys::Range(range)) if has_keys => format!("table {name} keys {range}"),
            Object::Table(name, Keys::All | Keys::One(_) | Keys::Range(_)) => format!("table {name}"),
        }
    }
}
