//! Time zones. An offset is a number of seconds east of Greenwich.

use super::calendar::{DAY_SECONDS, Local, SECOND, civil, days_of, weekday};
use super::posix::{self, Seasons};
use crate::{Error, Result};
use chrono::{DateTime, NaiveDateTime, Offset, TimeZone};
use chrono_tz::{OffsetName, TZ_VARIANTS, Tz, TzOffset};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

/// The last years that `chrono-tz` lists. They follow only perpetual rules, and March begins on every weekday.
const LAST_YEARS: Range<i64> = 2088..2099;
const MOSCOW_OFFSET: i64 = 3 * 3600;

pub static UTC: Zone = Zone::Fixed(0, Cow::Borrowed("UTC"));
static ZONES: LazyLock<Names<Tz>> =
    LazyLock::new(|| Names::new(TZ_VARIANTS.iter().map(|zone| (zone.name(), *zone))));

/// A map that ignores case and does not allocate in lookups.
pub struct Names<T>(Vec<(&'static str, T)>);

impl<T> Names<T> {
    pub fn new(entries: impl Iterator<Item = (&'static str, T)>) -> Self {
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by(|a, b| Self::order(a.0, b.0));
        Self(entries)
    }

    pub fn get(&self, name: &str) -> Option<&T> {
        self.0.binary_search_by(|entry| Self::order(entry.0, name)).ok().map(|index| &self.0[index].1)
    }

    fn order(a: &str, b: &str) -> Ordering {
        let fold = |byte: u8| byte.to_ascii_lowercase();
        a.len().cmp(&b.len()).then_with(|| a.bytes().map(fold).cmp(b.bytes().map(fold)))
    }
}

#[derive(Clone, PartialEq, Debug)]
pub enum Zone {
    /// An offset and its abbreviation.
    Fixed(i64, Cow<'static, str>),
    /// A zone of the IANA database.
    Named(Tz),
    /// A POSIX specification with daylight-saving time.
    Seasonal(Arc<Seasons>),
    /// `MSK`. Its offset has changed, but it ignores Moscow's summer time.
    MoscowStandard,
}

impl Default for Zone {
    fn default() -> Self {
        UTC.clone()
    }
}

impl Zone {
    pub fn fixed(offset: i64) -> Self {
        Self::Fixed(offset, Cow::Borrowed(""))
    }

    /// A full name or a POSIX specification.
    pub fn named(name: &str) -> Result<Self> {
        let Some(&zone) = ZONES.get(name) else {
            return posix::parse(name).ok_or_else(|| {
                Error::new(
                    "22023",
                    format!("time zone \"{name:.100}\" not recognized: give a name such as Europe/Paris"),
                )
            });
        };
        // The history of every place begins with local mean time, or with "-00" while it was uninhabited.
        let first = lookup(zone, i64::MIN);
        Ok(match first.abbreviation() {
            Some("UTC") => Self::default(),
            name if name == Some("GMT") || zone.name().starts_with("Etc/") => {
                Self::Fixed(seconds(first), first.to_string().into())
            }
            _ => Self::Named(zone),
        })
    }

    /// The spelling of a name in `SHOW`.
    pub fn canonical(name: &str) -> String {
        ZONES.get(name).map_or_else(|| name.to_ascii_uppercase(), |zone| zone.name().to_owned())
    }

    /// The zone that an abbreviation belongs to, with its summer time.
    pub fn place(self) -> Self {
        if self == Self::MoscowStandard { Self::Named(Tz::Europe__Moscow) } else { self }
    }

    pub fn is_fixed(&self) -> bool {
        matches!(self, Self::Fixed(..))
    }

    #[inline]
    fn offset_at_second(&self, second: i64) -> i64 {
        match self {
            Self::Fixed(offset, _) => *offset,
            Self::Named(zone) => seconds(lookup(*zone, second)),
            Self::Seasonal(seasons) => seasons.at(second).offset,
            Self::MoscowStandard => {
                let found = lookup(Tz::Europe__Moscow, second);
                if found.abbreviation() == Some("MSK") { seconds(found) } else { MOSCOW_OFFSET }
            }
        }
    }

    pub fn offset(&self, timestamp: i64) -> i64 {
        self.offset_at_second(timestamp.div_euclid(SECOND))
    }

    pub fn abbreviation(&self, timestamp: i64) -> Cow<'_, str> {
        let second = timestamp.div_euclid(SECOND);
        match self {
            Self::Fixed(_, name) => Cow::Borrowed(name),
            Self::Named(zone) => lookup(*zone, second).to_string().into(),
            Self::Seasonal(seasons) => Cow::Borrowed(&seasons.at(second).name),
            Self::MoscowStandard => "MSK".into(),
        }
    }

    pub fn local(&self, timestamp: i64) -> Local {
        Local::new(timestamp, self.offset(timestamp))
    }

    /// A skipped time has the offset before the transition. A repeated time has the offset after it.
    pub fn timestamp(&self, local: Local) -> Result<i64> {
        let second = local.days * DAY_SECONDS + local.time / SECOND;
        let after = self.offset_at_second(second + DAY_SECONDS);
        let is_after = self.offset_at_second(second - after) == after;
        let offset = if is_after { after } else { self.offset_at_second(second - DAY_SECONDS) };
        // An abbreviation has the meaning that it had at the resulting instant.
        local.timestamp(if matches!(self, Self::MoscowStandard) {
            self.offset_at_second(second - offset)
        } else {
            offset
        })
    }
}

fn seconds(offset: TzOffset) -> i64 {
    offset.fix().local_minus_utc().into()
}

/// A year after the listed ones has the transitions of a listed year with the same weekdays.
fn lookup(zone: Tz, mut second: i64) -> TzOffset {
    if second >= days_of(LAST_YEARS.end, 1, 1) * DAY_SECONDS {
        let march = days_of(civil(second / DAY_SECONDS).0, 3, 1);
        let listed = LAST_YEARS.map(|year| days_of(year, 3, 1)).find(|day| weekday(*day) == weekday(march));
        second -= listed.map_or(0, |listed| (march - listed) * DAY_SECONDS);
    }
    zone.offset_from_utc_datetime(
        &DateTime::from_timestamp(second, 0).map_or(NaiveDateTime::MIN, |at| at.naive_utc()),
    )
}
