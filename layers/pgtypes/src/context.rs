//! What a function knows of its session and its statement.

use crate::limits::VALUE_BYTES_MAX;
use crate::objects::Catalog;
use crate::session::{Login, Session};
use crate::time::TimeStyle;
use crate::types::category;
use crate::{Error, Result};
use ebla_schema::Type;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// The settings that change how values are read, printed and converted.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Style {
    /// `TimeZone`, `DateStyle` and `IntervalStyle`.
    pub time: TimeStyle,
    /// `extra_float_digits`, if it is 0 or less. Otherwise a float prints its shortest exact form.
    pub float_digits: Option<i8>,
    /// Whether `bytea_output` is `escape`.
    pub escapes_bytea: bool,
}

/// Whether a call or a cast with these types may read the [`Style`].
/// The time zone matters for `timestamptz`. The other settings matter where a value meets its text.
#[must_use]
pub fn depends_on_style<'a>(types: impl Iterator<Item = &'a Type> + Clone) -> bool {
    fn has(kind: &Type, is_wanted: fn(&Type) -> bool) -> bool {
        match kind {
            Type::Array(element) => has(element, is_wanted),
            Type::Struct(fields) | Type::Record(fields) => {
                fields.iter().any(|field| has(&field.kind, is_wanted))
            }
            _ => is_wanted(kind),
        }
    }
    let any = |is_wanted| types.clone().any(|kind| has(kind, is_wanted));
    any(|kind| *kind == Type::Timestamptz)
        || any(|kind| {
            matches!(category(kind), 'D' | 'T') || matches!(kind, Type::Real | Type::Double | Type::Bytea)
        }) && any(|kind| category(kind) == 'S' || matches!(kind, Type::Json | Type::Jsonb))
}

/// Decides about the CPU and the memory of functions. It is called on their thread.
pub trait Supervisor: std::fmt::Debug + Sync {
    /// Called at each check during an alert. It may block, or raise the interrupt.
    fn attend(&self);

    /// Called before a result grows to `bytes`.
    ///
    /// # Errors
    /// 53200 if there is not enough memory.
    fn reserve(&self, bytes: usize) -> Result<()>;
}

/// Tells the work of a statement to stop. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Interrupt {
    flags: Arc<AtomicU8>,
    supervisor: Option<&'static dyn Supervisor>,
}

impl Interrupt {
    const RAISED: u8 = 1;
    const ALERT: u8 = 2;

    /// One whose checks reach a supervisor.
    #[must_use]
    pub fn supervised(supervisor: &'static dyn Supervisor) -> Self {
        Self { flags: Arc::default(), supervisor: Some(supervisor) }
    }

    /// Makes every later check fail.
    pub fn raise(&self) {
        self.flags.fetch_or(Self::RAISED, Ordering::Relaxed);
    }

    /// Whether checks fail.
    #[must_use]
    pub fn is_raised(&self) -> bool {
        self.flags.load(Ordering::Relaxed) & Self::RAISED != 0
    }

    /// Whether checks call [`Supervisor::attend`].
    #[must_use]
    pub fn is_alert(&self) -> bool {
        self.flags.load(Ordering::Relaxed) & Self::ALERT != 0
    }

    /// Sets whether checks call [`Supervisor::attend`].
    pub fn set_alert(&self, is_alert: bool) {
        if is_alert {
            self.flags.fetch_or(Self::ALERT, Ordering::Relaxed);
        } else {
            self.flags.fetch_and(!Self::ALERT, Ordering::Relaxed);
        }
    }

    /// Every loop that can take more than linear time calls this.
    ///
    /// # Errors
    /// 57014 once it is raised.
    #[inline]
    pub fn check(&self) -> Result<()> {
        if self.flags.load(Ordering::Relaxed) == 0 { Ok(()) } else { self.attend() }
    }

    #[cold]
    fn attend(&self) -> Result<()> {
        if let Some(supervisor) = self.supervisor {
            supervisor.attend();
        }
        if self.is_raised() { Err(Error::new("57014", "the statement was cancelled")) } else { Ok(()) }
    }
}

/// The session and the statement of a call. Feeds and fragments have the default.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The settings for values.
    pub style: Style,
    /// What `now()` returns, in microseconds since 1970. None where results must not depend on the time.
    pub transaction_us: Option<i64>,
    /// What `statement_timestamp()` returns.
    pub statement_us: Option<i64>,
    /// Set once an input such as `'now'` has read the time. Clones share it.
    pub has_read_time: Arc<AtomicBool>,
    /// None where results must not depend on a session.
    pub session: Option<Arc<dyn Session>>,
    /// None where a statement must have no effect.
    pub effects: Option<Arc<dyn crate::effects::Effects>>,
    /// The objects that OIDs stand for.
    pub catalog: Arc<Catalog>,
    /// Stops long computations.
    pub interrupt: Interrupt,
}

impl Context {
    pub(crate) fn login(&self) -> Login<'_> {
        self.session.as_deref().map(Session::login).unwrap_or_default()
    }

    /// A function calls this before its result grows far beyond its arguments.
    ///
    /// # Errors
    /// 54000 for a value that is too large, 53200 without the memory for it, and 57014 after an interrupt.
    pub fn check_size(&self, bytes: usize) -> Result<()> {
        if bytes > VALUE_BYTES_MAX {
            let limit = VALUE_BYTES_MAX >> 20;
            return Err(Error::new("54000", format!("a value has at most {limit} MiB: compute it in parts")));
        }
        self.interrupt.check()?;
        self.interrupt.supervisor.map_or(Ok(()), |supervisor| supervisor.reserve(bytes))
    }
}
