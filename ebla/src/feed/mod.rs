//! Watches of tables whose rows are not what people write: they show messages of logs, points of series, cells
//! of wide rows (`cells.rs`), and files (`files.rs`).
//! `resume.rs` opens a watch, also behind a message of a log.

mod cells;
mod files;
mod resume;

pub use resume::{FeedEvent, FeedEvents, OpenWatch, WatchOptions, open_watch};

use crate::exit::Failure;
use crate::operations::log::{Message, message_text};
use crate::operations::points::{Point, point_text};
use crate::output::Notation;
use ebla_client::{Bytes, LogMessage, Names, Points, SeriesPoints, Shape, Since, Value, Watch, WatchChange};
use ebla_kernel::shape::log::topic_range;
use serde_json::{Value as Json, json};

/// What such a watch shows.
pub enum Feed {
    /// Messages.
    Log,
    /// Points of some series.
    Series {
        /// Which.
        names: Names,
        /// The shape of the table.
        shape: Shape,
    },
}

/// What a change has brought.
pub enum News {
    /// A message of a topic.
    Message(Bytes, LogMessage),
    /// Points, which may be none.
    Points(SeriesPoints),
    /// Cells that were set or deleted.
    Cells(cells::ChangedRow),
    /// A file that was stored or deleted.
    File(files::ChangedFile),
}

impl Feed {
    /// What `watch` is to show; none for a table whose rows have keys. In a log its key is a topic. Names of
    /// series stand within the keys, so the watch is for the whole table then.
    ///
    /// # Errors
    /// When the watch is for something that series do not have.
    pub fn of(shape: Shape, watch: &mut Watch) -> Result<Option<Self>, Failure> {
        match shape {
            Shape::Rows | Shape::Crdt { .. } | Shape::Dialect => Ok(None),
            Shape::Log { .. } => {
                if watch.prefix.is_empty()
                    && let Some(topic) = watch.key.take()
                {
                    watch.prefix = topic_range(&topic).start().clone();
                }
                Ok(Some(Self::Log))
            }
            Shape::Series { .. } => {
                let Watch { key, from, to, prefix, since } = std::mem::take(watch);
                if !from.is_empty() || !to.is_empty() || since == Since::Snapshot {
                    let hint = "a watch of series does not accept from, to or snapshot: choose series with a prefix, \
                                and see what is there with `ebla series query`";
                    return Err(Failure::usage(hint));
                }
                watch.since = since;
                Ok(Some(Self::Series { names: key.map_or(Names::Prefix(prefix), Names::One), shape }))
            }
        }
    }

    /// What a change has brought, which may be nothing: servers write rows of their own. Without any value
    /// the change is about the watch itself.
    pub fn news(&self, change: &WatchChange) -> Option<News> {
        let nothing = || News::Points(SeriesPoints { series: Bytes::new(), points: Points::default() });
        let brought = match change {
            WatchChange::Resolved { .. } | WatchChange::Break { .. } => return None,
            WatchChange::Set { key, value, .. } => match self {
                Self::Log => message(key, value),
                Self::Series { names, shape } => SeriesPoints::of_change(change, *shape)
                    .filter(|points| names.contain(&points.series))
                    .map(News::Points),
            },
            WatchChange::Delete { .. } | WatchChange::Expire { .. } | WatchChange::DeleteRange { .. } => None,
        };
        Some(brought.unwrap_or_else(nothing))
    }
}

/// The message that a row of a log has, if it is one.
fn message(key: &Bytes, value: &Value) -> Option<News> {
    let Value::Bytes(value) = value else { return None };
    LogMessage::of_row(key, value).map(|(topic, message)| News::Message(topic, message))
}

impl News {
    /// An object for each thing.
    pub fn objects(&self, notation: &Notation) -> Vec<Json> {
        match self {
            Self::Message(topic, message) => {
                let mut object = json!(Message::new(notation, topic, message));
                object["type"] = "message".into();
                vec![object]
            }
            Self::Points(SeriesPoints { series, points }) => {
                let object = |(time_us, values)| json!(Point::new(notation, series, time_us, values));
                points.iter().map(object).collect()
            }
            Self::Cells(row) => vec![row.object(*notation)],
            Self::File(file) => vec![json!(file)],
        }
    }

    /// A line for each thing.
    pub fn lines(&self, notation: &Notation) -> Vec<String> {
        match self {
            Self::Message(topic, message) => {
                vec![format!("{}\t{}", notation.text(topic), message_text(notation, message))]
            }
            Self::Points(SeriesPoints { series, points }) => {
                let line = |(time_us, values)| point_text(notation, series, time_us, values);
                points.iter().map(line).collect()
            }
            Self::Cells(row) => row.lines(*notation),
            Self::File(file) => vec![file.line()],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_client::{Hlc, Offset};
    use ebla_kernel::shape::log::{Message, Part, message_key, prefix};

    #[test]
    fn a_watch_of_series_is_for_the_whole_table() {
        let asked = Watch { prefix: "cpu/".into(), ..Watch::default() };
        let mut watch = asked.clone();
        assert!(Feed::of(Shape::Rows, &mut watch).unwrap().is_none());
        assert_eq!(watch, asked);
        assert!(Feed::of(Shape::SERIES, &mut watch).unwrap().is_some());
        assert_eq!(watch, Watch::default());
        for wrong in
            [Watch { from: "a".into(), ..asked.clone() }, Watch { since: Since::Snapshot, ..asked.clone() }]
        {
            assert!(Feed::of(Shape::SERIES, &mut wrong.clone()).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_watch_of_a_log_shows_messages() {
        let mut watch = Watch::key("paid");
        let feed = Feed::of(Shape::LOG, &mut watch).unwrap().unwrap();
        assert_eq!(watch, Watch::prefix(&b"paid\0"[..]));
        let value = Message { routing_key: "k".into(), value: "order 12".into() }.encode().unwrap();
        let set = |key| WatchChange::Set { key, value: Value::Bytes(value.clone()), ts: Hlc(7) };
        let offset = Offset { ts: Hlc(7), place: 0 };
        let told = feed.news(&set(message_key(b"paid", 3, offset))).unwrap();
        let objects = told.objects(&Notation::default());
        let [object] = &objects[..] else { panic!("{objects:?}") };
        assert_eq!((&object["type"], &object["value"]), (&"message".into(), &"order 12".into()));
        assert_eq!(told.lines(&Notation::default()), [format!("paid\t{offset}\tk\torder 12")]);
        // How far a group is.
        let place = feed.news(&set(prefix(b"paid", 3, Part::Groups))).unwrap();
        assert!(place.objects(&Notation::default()).is_empty());
        assert!(feed.news(&WatchChange::Resolved { ts: Hlc(7) }).is_none());
    }
}
