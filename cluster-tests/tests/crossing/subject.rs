//! One table beside its model. Every change goes to both.

use crate::kinds::Kind;
use crate::matrix::Cell;
use crate::model::{Entry, Model, Write};
use crate::shell::{Refusal, ebla, eventually, patiently};
use crate::table::Table;
use anyhow::{Result, ensure};
use ebla_sim::rng::Rng;

#[derive(Clone)]
pub struct Subject {
    pub kind: &'static dyn Kind,
    /// What the current event expects of it.
    pub cell: Cell,
    pub table: Table,
    pub model: Model,
    /// The model with a write whose outcome is unknown. The next comparison decides between the two.
    pub in_doubt: Option<Model>,
    pub rng: Rng,
}

impl Subject {
    /// Continues the history by one round, and checks the result.
    pub fn advance(&mut self) -> Result<()> {
        self.model.next_round(&mut self.rng).iter().try_for_each(|write| self.write(write))?;
        self.check()
    }

    pub fn put(&mut self, key: &str) -> Result<()> {
        let write = Write::put(key, &mut self.rng);
        self.write(&write)
    }

    /// Makes a write take effect. After an unknown outcome, it reads before it writes again.
    pub fn write(&mut self, write: &Write) -> Result<()> {
        let wanted = self.model_after(write);
        patiently(|| {
            self.try_write(write).or_else(|error| {
                self.check()?;
                let is_transient = error.downcast_ref().is_some_and(|refusal: &Refusal| refusal.is_transient);
                if is_transient && self.model == wanted { Ok(()) } else { Err(error) }
            })
        })
    }

    /// Sends a write once. The model believes its outcome.
    pub fn try_write(&mut self, write: &Write) -> Result<()> {
        let outcome = self.kind.write(&self.table, write);
        if outcome.is_ok() {
            self.model = self.model_after(write);
        } else if Refusal::of(&outcome).is_some_and(|refusal| !refusal.is_definite) {
            self.in_doubt = Some(self.model_after(write));
        }
        outcome
    }

    pub fn model_after(&self, write: &Write) -> Model {
        let mut model = self.model.clone();
        self.kind.apply(&mut model, write);
        model
    }

    pub fn redefine(&mut self) -> Result<()> {
        self.model.version += 1;
        self.table.version = self.model.version;
        self.kind.redefine(&self.table, &mut self.model)
    }

    /// The first answer that the table gives must equal the model.
    pub fn check(&mut self) -> Result<()> {
        patiently(|| self.compare(""))
    }

    /// The same for a table that has not gone back, but whose feed may need time.
    pub fn check_after_feed(&mut self) -> Result<()> {
        if let Some(feed) = self.kind.feed() {
            patiently(|| ebla!(self.table, "feed wait {feed}"))?;
        }
        self.check()
    }

    /// Reads the keys with a prefix once, and compares them with the model.
    pub fn compare(&mut self, prefix: &str) -> Result<()> {
        let mut found = self.kind.read(&self.table, prefix)?;
        found.sort();
        if let Some(model) = self.in_doubt.take().filter(|model| model.below(prefix) == found) {
            self.model = model;
        }
        let expected = self.model.below(prefix);
        ensure!(
            found == expected,
            "the table differs from its model\n  table: {found:?}\n  model: {expected:?}"
        );
        Ok(())
    }

    /// Checks a table that has gone back to another state.
    pub fn rewind(&mut self, model: Model) -> Result<()> {
        let is_lost = |(key, number): &Entry| model.entries.get(key) != Some(number);
        let lost: Vec<_> = self.model.below("").into_iter().filter(is_lost).collect();
        self.table.version = model.version;
        self.model = model;
        patiently(|| self.kind.recover(&self.table, &lost))?;
        self.check()
    }

    /// Checks what reads do not show: all copies are equal, and a feed's sink matches its table.
    pub fn verify(&mut self) -> Result<()> {
        self.verify_copies()?;
        self.kind.verify(&self.table, &self.model)
    }

    /// The part of [`Self::verify`] that writes nothing.
    pub fn verify_copies(&self) -> Result<()> {
        for tablet in self.table.tablets()? {
            eventually(|| ebla!(self.table, "tablet verify {} --dry-run", tablet["id"]))?;
        }
        if let Some(feed) = self.kind.feed() {
            patiently(|| ebla!(self.table, "feed verify {feed}"))?;
        }
        Ok(())
    }
}
