//! `CREATE TABLE` with `LIKE`.

use super::alter::Alteration;
use super::check_distinct;
use crate::catalog::derived::index::Index;
use crate::catalog::rules::expressions::parse;
use crate::catalog::rules::{Constraint, Rule};
use crate::error::{Result, unsupported};
use crate::parse::definitions::{ColumnChange, Included, NewConstraint, NewRule, SequenceOption};
use crate::run::effects::sequences::settings;
use crate::run::{Relation, Run};
use ebla_schema::Column;

impl Alteration {
    pub(super) async fn copy_from(
        &mut self,
        run: &mut Run,
        source: &str,
        included: &[Included],
    ) -> Result<()> {
        let Relation::Table(table) = run.relation(source).await? else {
            return Err(unsupported("LIKE a view"));
        };
        if included.contains(&Included::Indexes) {
            self.indexes.extend(Index::all(&table).map(|(_, index)| index));
        }
        self.encrypts |= table.is_encrypted();
        let mut source = Self::of(table)?;
        self.adopt_enums(run, &mut source.columns).await?;
        self.columns.extend_from_slice(&source.columns);
        check_distinct(&self.columns)?;
        self.rules.collations.append(&mut source.rules.collations);
        for Column { name, .. } in &source.columns {
            self.copy_attributes(run, (&source, name), included).await?;
        }
        if included.contains(&Included::Indexes) && !source.key.is_empty() {
            let rule = NewRule::PrimaryKey(source.rules.key_included);
            let key = NewConstraint { name: None, columns: source.key, rule, is_valid: true };
            self.add_constraint(run, key).await?;
        }
        for Constraint { name, mut columns, rule, style, comment, .. } in source.rules.constraints {
            let (name, rule) = match rule {
                Rule::Check(text) if included.contains(&Included::Constraints) => {
                    (Some(name), NewRule::Check(Box::new(parse(&text)?)))
                }
                Rule::Index(index) if included.contains(&Included::Indexes) => (None, NewRule::Index(index)),
                Rule::Generated(text) if included.contains(&Included::Generated) => {
                    columns.truncate(1);
                    (None, NewRule::Generated(Box::new(parse(&text)?)))
                }
                Rule::Check(_) | Rule::Generated(_) | Rule::Index(_) | Rule::Foreign(_) => continue,
            };
            let place = self.rules.constraints.len();
            self.add_constraint(run, NewConstraint { name, columns, rule, is_valid: true }).await?;
            if let Some(copy) = self.rules.constraints.get_mut(place) {
                copy.style = style;
                copy.comment.extend(included.contains(&Included::Comments).then_some(comment));
            }
        }
        Ok(())
    }

    /// An identity gets its own sequence. A `serial` column shares that of its source, as in PostgreSQL.
    async fn copy_attributes(
        &mut self,
        run: &mut Run,
        (source, name): (&Self, &String),
        included: &[Included],
    ) -> Result<()> {
        let copy = |text: Option<&String>, part| {
            text.filter(|_| included.contains(&part)).map(|text| (name.clone(), text.clone()))
        };
        self.rules.comments.extend(copy(source.rules.comments.get(name), Included::Comments));
        match source.rules.identities.get(name) {
            None => self.rules.defaults.extend(copy(source.rules.defaults.get(name), Included::Defaults)),
            Some(is_always) if included.contains(&Included::Identity) => {
                let old = settings(&*run.table(source.identity(name)?).await?)?.clone();
                let options = vec![
                    SequenceOption::Increment(old.increment),
                    SequenceOption::Min(Some(old.min)),
                    SequenceOption::Max(Some(old.max)),
                    SequenceOption::Start(old.start),
                    SequenceOption::Cache(old.cache),
                    SequenceOption::Cycle(old.cycles),
                ];
                self.change_column(run, name, ColumnChange::Generate(Some(*is_always), options)).await?;
            }
            Some(_) => {}
        }
        Ok(())
    }
}
