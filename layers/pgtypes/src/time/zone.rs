//! Time zones. An offset is a number of seconds east of Greenwich.

use super::calendar::{DAY_SECONDS, Local, SECOND};
use super::posix::{self, Seasons};
use crate::{Error, Result};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};
use tz::{LocalTimeType, TimeZoneRef};
use tzdb_data::{TZ_NAMES, find_tz, time_zone};

static MOSCOW: History = History { name: "Europe/Moscow", rules: &time_zone::europe::MOSCOW };
const MOSCOW_OFFSET: i64 = 3 * 3600;

pub static UTC: Zone = Zone::Fixed(0, Cow::Borrowed("UTC"));
static ZONES: LazyLock<Names<History>> = LazyLock::new(|| {
    Names::new(
        TZ_NAMES.iter().filter_map(|&name| Some((name, History { name, rules: find_tz(name.as_bytes())? }))),
    )
});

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

    pub fn all(&self) -> impl Iterator<Item = &(&'static str, T)> {
        self.0.iter()
    }

    fn order(a: &str, b: &str) -> Ordering {
        let fold = |byte: u8| byte.to_ascii_lowercase();
        a.len().cmp(&b.len()).then_with(|| a.bytes().map(fold).cmp(b.bytes().map(fold)))
    }
}

/// A zone of the IANA database, with the data of its file `backzone`.
#[derive(Clone, Copy, Debug)]
pub struct History {
    name: &'static str,
    rules: &'static TimeZoneRef<'static>,
}

impl History {
    /// The lookup fails only for a year beyond 32 bits, which no value has.
    fn at(self, second: i64) -> &'static LocalTimeType {
        self.rules.find_local_time_type(second).unwrap_or(const { &LocalTimeType::utc() })
    }
}

/// The name of each zone, and at a timestamp its abbreviation, its offset and whether that is daylight-saving time.
pub fn zone_names(timestamp: i64) -> impl Iterator<Item = (&'static str, &'static str, i64, bool)> {
    ZONES.all().map(move |(name, zone)| {
        let now = zone.at(timestamp.div_euclid(SECOND));
        (*name, now.time_zone_designation(), now.ut_offset().into(), now.is_dst())
    })
}

impl PartialEq for History {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

#[derive(Clone, PartialEq, Debug)]
pub enum Zone {
    /// An offset and its abbreviation.
    Fixed(i64, Cow<'static, str>),
    Named(History),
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
        Ok(match zone.rules.local_time_types() {
            [only] => Self::Fixed(only.ut_offset().into(), only.time_zone_designation().into()),
            _ => Self::Named(zone),
        })
    }

    /// The spelling of a name in `SHOW`.
    pub fn canonical(name: &str) -> String {
        ZONES.get(name).map_or_else(|| name.to_ascii_uppercase(), |zone| zone.name.to_owned())
    }

    /// The zone that an abbreviation belongs to, with its summer time.
    pub fn place(self) -> Self {
        if self == Self::MoscowStandard { Self::Named(MOSCOW) } else { self }
    }

    pub fn is_fixed(&self) -> bool {
        matches!(self, Self::Fixed(..))
    }

    #[inline]
    fn offset_at_second(&self, second: i64) -> i64 {
        match self {
            Self::Fixed(offset, _) => *offset,
            Self::Named(zone) => zone.at(second).ut_offset().into(),
            Self::Seasonal(seasons) => seasons.at(second).offset,
            Self::MoscowStandard => {
                let found = MOSCOW.at(second);
                if found.time_zone_designation() == "MSK" { found.ut_offset().into() } else { MOSCOW_OFFSET }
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
            Self::Named(zone) => zone.at(second).time_zone_designation().into(),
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
