//! Fetches the defaults of a column for the thread that reads a file.

use ebla_schema::{Column, Datum, Misfit};
use ebla_sql::LoadTarget;
use std::io;
use std::sync::Arc;
use tokio::runtime::Handle;

/// A default, unless it does not fit its column.
type Computed = Result<Datum<'static>, Misfit>;

pub struct ColumnDefault {
    /// The index of its column.
    pub place: usize,
    target: Arc<LoadTarget>,
    fetched: usize,
    /// The value for all rows, as `now()` has one for a whole `COPY`.
    constant: Option<Computed>,
}

impl ColumnDefault {
    pub fn all(target: &Arc<LoadTarget>) -> Vec<Self> {
        let columns =
            target.schema().fields().iter().enumerate().filter(|(_, column)| target.has_default(column));
        columns
            .map(|(place, _)| Self { place, target: Arc::clone(target), fetched: 0, constant: None })
            .collect()
    }

    /// The values for the next rows. An error of the cluster is wrapped.
    pub fn values(&mut self, count: usize) -> io::Result<Vec<Computed>> {
        if count > 0 && self.constant.is_none() {
            if self.target.default_varies(self.column()) {
                return self.fetch(count);
            }
            self.constant = self.fetch(1)?.pop();
        }
        Ok(self.constant.iter().cycle().take(count).cloned().collect())
    }

    fn column(&self) -> &Column {
        &self.target.schema().fields()[self.place]
    }

    fn fetch(&mut self, count: usize) -> io::Result<Vec<Computed>> {
        let (target, column, rows) =
            (Arc::clone(&self.target), self.column().clone(), self.fetched..self.fetched + count);
        self.fetched += count;
        // A task ends with the runtime, which this thread may outlive.
        let task = tokio::spawn(async move { target.defaults(&column, rows).await });
        let column = self.column();
        let texts = Handle::current().block_on(task)?.map_err(|error| {
            io::Error::other(error.context(format!("cannot compute the default of column {:?}", column.name)))
        })?;
        let misfit = || Misfit::new(&column.name, "has a default that does not fit it: give a value");
        let parse = |text: String| LoadTarget::parse(&text, column).ok_or_else(misfit);
        Ok(texts.into_iter().map(|text| text.map_or(Ok(Datum::Null), parse)).collect())
    }
}
