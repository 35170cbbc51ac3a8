//! The settings `TimeZone`, `DateStyle` and `IntervalStyle`.

use super::calendar::{POSTGRES_EPOCH, SECOND};
use super::output::Offset;
use super::{UTC, Zone, interval_input};
use crate::{Context, Error, Result};
use ebla_schema::{Datum, Type};

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub enum DateFormat {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub enum IntervalFormat {
    #[default]
    Postgres,
    Verbose,
    Sql,
    Iso,
}

/// `TimeZone`, `DateStyle` and `IntervalStyle`. The defaults are `UTC`, `ISO, MDY` and `postgres`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct TimeStyle {
    pub(super) zone: Zone,
    pub(super) format: DateFormat,
    pub(super) order: DateOrder,
    pub(super) intervals: IntervalFormat,
}

impl TimeStyle {
    /// Whether the zone has always had one offset.
    #[must_use]
    pub fn has_fixed_offset(&self) -> bool {
        self.zone.is_fixed()
    }

    /// Changes `timezone`, `datestyle` or `intervalstyle`. Returns the value as `SHOW` prints it.
    ///
    /// # Errors
    /// 22023 for an invalid value, and 42704 for another name.
    pub fn set(&mut self, name: &str, value: &str) -> Result<String> {
        let folded = value.to_ascii_lowercase();
        let (shown, example) = match name.to_ascii_lowercase().as_str() {
            "timezone" => (self.set_zone(folded), "Europe/Paris"),
            "datestyle" => (self.set_dates(&folded), "ISO, MDY"),
            "intervalstyle" => (self.set_intervals(folded), "iso_8601"),
            _ => return Err(Error::new("42704", format!("unrecognized parameter {name:?}: see SHOW ALL"))),
        };
        shown.ok_or_else(|| {
            Error::new(
                "22023",
                format!("invalid value \"{value:.100}\" for {name}: give one such as '{example}'"),
            )
        })
    }

    /// The zone in which values of a type have their fields.
    pub(super) fn zone_of(&self, kind: &Type) -> &Zone {
        if matches!(kind, Type::Timestamptz) { &self.zone } else { &UTC }
    }

    fn set_zone(&mut self, value: String) -> Option<String> {
        let offset = if let Some(quoted) = value.strip_prefix("interval") {
            let text = quoted.trim_start().strip_prefix('\'')?.strip_suffix('\'')?;
            let Ok(Datum::Interval(0, 0, us)) = interval_input(text, None, &Context::default()) else {
                return None;
            };
            Some(us / SECOND)
        } else {
            let hours = value.trim_start().parse::<f64>().ok().filter(|hours| hours.is_finite());
            hours.map(|hours| i64::from((hours * 3600.0) as i32))
        };
        let name = match offset {
            Some(offset @ 0..) => format!("<{}>-{}", Offset(offset), &Offset(offset).to_string()[1..]),
            Some(offset) => format!("<{}>{}", Offset(offset), Offset(-offset)),
            None => value,
        };
        self.zone = Zone::named(&name)
            .ok()
            .filter(|zone| offset.is_some() || zone.offset(POSTGRES_EPOCH) % 60 == 0)?;
        Some(Zone::canonical(&name))
    }

    fn set_dates(&mut self, value: &str) -> Option<String> {
        fn agree<T: Copy + PartialEq>(chosen: &mut Option<T>, value: T) -> Option<()> {
            (*chosen.get_or_insert(value) == value).then_some(())
        }
        let (mut format, mut order, mut implied) = (None, None, (self.format, self.order));
        for word in value.split(',').filter(|_| !value.trim().is_empty()) {
            match word.trim().trim_matches('"') {
                "iso" => agree(&mut format, DateFormat::Iso)?,
                "sql" => agree(&mut format, DateFormat::Sql)?,
                "german" => {
                    agree(&mut format, DateFormat::German)?;
                    implied.1 = DateOrder::Dmy;
                }
                "ymd" => agree(&mut order, DateOrder::Ymd)?,
                "dmy" => agree(&mut order, DateOrder::Dmy)?,
                "mdy" | "us" => agree(&mut order, DateOrder::Mdy)?,
                "default" => implied = Default::default(),
                word if word.contains(' ') => return None,
                word if word.starts_with("postgres") => agree(&mut format, DateFormat::Postgres)?,
                word if word.starts_with("euro") => agree(&mut order, DateOrder::Dmy)?,
                word if word.starts_with("noneuro") => agree(&mut order, DateOrder::Mdy)?,
                _ => return None,
            }
        }
        (self.format, self.order) = (format.unwrap_or(implied.0), order.unwrap_or(implied.1));
        let format = ["ISO", "SQL", "Postgres", "German"][self.format as usize];
        Some(format!("{format}, {}", ["MDY", "DMY", "YMD"][self.order as usize]))
    }

    fn set_intervals(&mut self, value: String) -> Option<String> {
        self.intervals = match value.as_str() {
            "postgres" => IntervalFormat::Postgres,
            "postgres_verbose" => IntervalFormat::Verbose,
            "sql_standard" => IntervalFormat::Sql,
            "iso_8601" => IntervalFormat::Iso,
            _ => return None,
        };
        Some(value)
    }
}
