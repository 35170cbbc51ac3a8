//! Writes the XML of responses.

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat, Utc};
use std::fmt::{self, Display, Write};

pub(crate) const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

pub(crate) struct Xml {
    text: String,
    open: Vec<&'static str>,
}

impl Xml {
    pub fn new(root: &'static str) -> Self {
        Self {
            text: format!("{DECLARATION}<{root} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"),
            open: vec![root],
        }
    }

    /// Clients recognize an error only without a namespace.
    pub fn error() -> Self {
        Self { text: format!("{DECLARATION}<Error>"), open: vec!["Error"] }
    }

    /// Attributes may follow the name.
    pub fn open(&mut self, name: &'static str) -> &mut Self {
        self.text.extend(["<", name, ">"]);
        self.open.extend(name.split(' ').next());
        self
    }

    pub fn close(&mut self) -> &mut Self {
        if let Some(name) = self.open.pop() {
            self.text.extend(["</", name, ">"]);
        }
        self
    }

    pub fn text(&mut self, value: impl Display) -> &mut Self {
        write!(Escaped(&mut self.text), "{value}").expect("a write to a string succeeds");
        self
    }

    pub fn add(&mut self, name: &'static str, value: impl Display) -> &mut Self {
        self.open(name).text(value).close()
    }

    pub fn add_some(&mut self, name: &'static str, value: Option<impl Display>) -> &mut Self {
        match value {
            Some(value) => self.add(name, value),
            None => self,
        }
    }

    /// In whole seconds, because mirrors compare it with `Last-Modified`.
    pub fn add_time(&mut self, name: &'static str, ms: u64) -> &mut Self {
        self.add(name, date(ms - ms % 1_000).to_rfc3339_opts(SecondsFormat::Millis, true))
    }

    pub fn add_etag(&mut self, etag: &str) -> &mut Self {
        self.add("ETag", format_args!("\"{etag}\""))
    }

    /// Files have no owners, but clients expect one.
    pub fn add_owner(&mut self, name: &'static str) -> &mut Self {
        self.open(name).add("ID", "ebla").add("DisplayName", "ebla").close()
    }

    pub fn finish(mut self) -> Bytes {
        self.close();
        self.text.into()
    }
}

pub(crate) fn date(ms: u64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(ms.cast_signed()).unwrap_or_default()
}

struct Escaped<'a>(&'a mut String);

impl Write for Escaped<'_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some(place) = text.bytes().position(|byte| matches!(byte, b'&' | b'<' | b'>' | ..b' ')) {
            self.0.push_str(&text[..place]);
            match text.as_bytes()[place] {
                b'&' => self.0.push_str("&amp;"),
                b'<' => self.0.push_str("&lt;"),
                b'>' => self.0.push_str("&gt;"),
                control => write!(self.0, "&#{control};")?,
            }
            text = &text[place + 1..];
        }
        self.0.write_str(text)
    }
}
