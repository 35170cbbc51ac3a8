//! A statement with writes in its `WITH` has several *parts*. Later parts read the result of each from a [`Slot`].

use super::Write;
use crate::bind::source::Slot;
use crate::bind::{Analysis, Binder, Environment, Planned, analyze};
use crate::error::{Result, refuse_if, unsupported};
use crate::parse::writes::Compound;
use crate::parse::{Command, unqualified};
use datafusion::sql::sqlparser::ast::With;
use ebla_schema::Column;
use std::collections::HashSet;
use std::sync::Arc;

pub(crate) enum Part {
    Query(Box<Planned>),
    Write(Box<Write>),
}

impl Part {
    pub(crate) fn columns(&self) -> Arc<[Column]> {
        match self {
            Self::Query(planned) => planned.columns.as_slice().into(),
            Self::Write(write) => Arc::clone(&write.columns),
        }
    }
}

/// The names that may be common tables.
fn reads(body: &Command) -> HashSet<String> {
    let names = if let Command::Write(write) = body { write.table_names() } else { body.relations() };
    names.iter().filter(|name| name.0.len() == 1).map(unqualified).collect()
}

/// The last part is the main statement. A query with several readers is a part too, so that it runs once.
pub(crate) fn bind(env: &Environment<'_>, compound: &Compound) -> Result<Analysis<Vec<Part>>> {
    let Compound { with, tables, main } = compound;
    refuse_if(with.recursive, "a write within WITH RECURSIVE")?;
    let bodies: Vec<_> = tables.iter().map(|it| &it.1).chain([main]).map(|it| (it, reads(it))).collect();
    let changes_rows = |body: &Command| matches!(body, Command::Write(it) if it.as_insert().is_none());
    analyze(env, &|binder| {
        let mut parts = Vec::new();
        for (place, (heading, body)) in tables.iter().enumerate() {
            env.context.interrupt.check()?;
            let (name, later) = (binder.new_name(0, &heading.alias)?, &bodies[place + 1..]);
            let readers = later.iter().filter(|(_, names)| names.contains(&name)).count();
            if let (Command::Query(query), 0 | 1) = (body, readers) {
                let own = With { cte_tables: vec![heading.clone().with_body(query.clone())], ..with.clone() };
                binder.admit(Some(&own), &own)?;
                binder.rechecks = later.iter().any(|it| changes_rows(it.0));
                binder.declare(&own)?;
                binder.rechecks = false;
            } else {
                let part = binder.part(body)?;
                binder.declare_part(Slot::Part(parts.len()), part.columns(), &heading.alias);
                parts.push(part);
            }
        }
        parts.push(binder.part(main)?);
        Ok(parts)
    })
}

impl Binder<'_> {
    fn part(&mut self, body: &Command) -> Result<Part> {
        match body {
            Command::Query(query) => {
                self.admit(None, &**query)?;
                let rows = self.query(query)?;
                self.finish(rows).map(Box::new).map(Part::Query)
            }
            Command::Write(write) => self.write(write, true).map(Box::new).map(Part::Write),
            Command::Unsupported(what) | Command::UnsupportedForm(what) => Err(unsupported(what)),
            _ => Err(unsupported("a write within a query")),
        }
    }
}
