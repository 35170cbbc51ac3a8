//! A cursor is the answer of a query that is read in steps. It stores no rows, so it moves only forward.

use super::answer::Answer;
use crate::catalog::system::facts::{Facts, facts};
use crate::error::unsupported;
use crate::expr::arrays::Row;
use crate::governor::lock;
use crate::parse::commands::{BACKWARD, Declaration, Motion};
use ebla_client::Error;
use std::sync::{Arc, Mutex, Weak};

/// An answer with its position.
pub struct Cursor {
    /// Its rows must be taken through the cursor.
    pub answer: Answer,
    /// The number of the last row that was taken, or of the one after the end.
    position: u64,
    has_ended: bool,
    listing: Option<Arc<Listing>>,
}

/// A row of `pg_cursors`.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) declaration: Declaration,
    pub(crate) sql: String,
    pub(crate) created_us: i64,
}

/// The declared cursors of a session.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cursors(Arc<Mutex<Vec<Weak<Listing>>>>);

impl Cursors {
    pub(crate) fn add(&self, answer: Answer, listing: Listing) -> Cursor {
        let (mut all, listing) = (lock(&self.0), Arc::new(listing));
        all.retain(|cursor| cursor.strong_count() > 0);
        all.push(Arc::downgrade(&listing));
        Cursor { listing: Some(listing), ..answer.into() }
    }

    /// The rows of `pg_cursors`.
    pub(crate) fn facts(&self) -> Vec<Facts> {
        let row = |cursor: Arc<Listing>| {
            let declared = &cursor.declaration;
            facts! {
                name: declared.name, statement: cursor.sql, is_holdable: declared.is_holdable,
                is_binary: declared.is_binary, creation_time: cursor.created_us,
            }
        };
        lock(&self.0).iter().filter_map(Weak::upgrade).map(row).collect()
    }
}

impl From<Answer> for Cursor {
    fn from(answer: Answer) -> Self {
        Self { answer, position: 0, has_ended: false, listing: None }
    }
}

impl Cursor {
    /// None unless it comes from `DECLARE`.
    #[must_use]
    pub fn declaration(&self) -> Option<&Declaration> {
        self.listing.as_ref().map(|listing| &listing.declaration)
    }

    /// How many rows a motion skips, and how many it takes after those.
    ///
    /// # Errors
    /// 0A000 if it does not lead forward.
    pub fn steps(&self, motion: Motion) -> Result<(u64, u64), Error> {
        match motion {
            Motion::Forward(count) => Ok((0, count)),
            Motion::Relative(count) => Ok((count - 1, 1)),
            Motion::Absolute(row) if row > self.position => Ok((row - self.position - 1, 1)),
            Motion::Absolute(_) => Err(unsupported(BACKWARD).into()),
        }
    }

    /// The next row.
    ///
    /// # Errors
    /// As [`Answer::next_row`].
    pub async fn next_row(&mut self) -> Result<Option<Row>, Error> {
        let row = self.answer.next_row().await?;
        self.position += u64::from(!std::mem::replace(&mut self.has_ended, row.is_none()));
        Ok(row)
    }
}
