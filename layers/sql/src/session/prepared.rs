//! The types of a statement's parameters and columns, before it runs.

use super::names::Resolved;
use crate::bind::Purpose;
use crate::error::{Result, failed, unsupported};
use crate::expr::parameters::{Parameters, Sender};
use crate::parse::definitions::Ddl;
use crate::parse::{Command, Setting, Statement};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::fast_path::candidates;
use crate::run::fast_path::lookup::Lookup;
use ebla_client::Error;
use ebla_pgtypes::Style;
use ebla_pgtypes::types::{array_of, base};
use ebla_schema::{Column, Type};
use std::sync::Arc;

/// A statement that can run many times.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// The types of `$1`, `$2` and so on.
    pub parameters: Vec<Type>,
    /// Empty if it returns no rows, or was not described.
    pub columns: Arc<[Column]>,
    /// As it was parsed.
    pub statement: Statement,
    /// The same with the stored names that it had when it was described, unless it has them.
    pub(crate) resolved: Option<Arc<Resolved>>,
    pub(crate) lookup: Option<Arc<Lookup>>,
    /// The settings with which it was described.
    pub(crate) style: Option<Style>,
    pub(crate) sender: Sender,
}

impl Prepared {
    /// A statement that runs once, without parameters and without being described.
    ///
    /// # Errors
    /// `BAD_QUERY` for a malformed parameter.
    pub fn direct(statement: Statement) -> Result<Self, Error> {
        Ok(Self {
            parameters: vec![Type::Text; statement.parameter_count()?],
            columns: Arc::default(),
            statement,
            resolved: None,
            lookup: None,
            style: None,
            sender: Sender::Driver,
        })
    }

    /// A copy for a statement that has its stored names.
    pub(super) fn of(&self, statement: &Statement) -> Self {
        Self { statement: statement.clone(), resolved: None, ..self.clone() }
    }

    /// Whether it returns rows. Those of a query may have no columns.
    #[must_use]
    pub fn returns_rows(&self) -> bool {
        self.statement.command.returns_rows(self.columns.len())
    }

    pub(crate) fn with_values(&self, values: &[Option<String>]) -> Parameters {
        Parameters {
            types: self.parameters.clone(),
            hints: Vec::new(),
            values: values.into(),
            literal_style: self.style.clone(),
            clauses: self.statement.clauses.clone(),
            sender: self.sender,
        }
    }

    /// A driver decodes rows by the types that it was told. Drivers know this message or routine, and prepare again.
    pub(crate) fn check_columns(&self, answer: Answer) -> Result<Answer> {
        let oid = ebla_pgtypes::types::column_oid;
        if self.columns.is_empty() || self.columns.iter().map(oid).eq(answer.columns.iter().map(oid)) {
            return Ok(answer);
        }
        let changed = failed("0A000", "cached plan must not change result type");
        Err(changed.with_fact("routine", "RevalidateCachedQuery"))
    }

    pub(crate) async fn new(
        mut run: Run,
        statement: Statement,
        mut types: Vec<Option<Type>>,
    ) -> Result<Self> {
        run.only_describes = true;
        types.resize(types.len().max(statement.parameter_count()?), None);
        let types = types.iter().map(|kind| kind.as_ref().map_or(Type::Unknown, base)).collect();
        let Parameters { hints, sender, .. } = std::mem::take(&mut run.parameters);
        run.parameters =
            Parameters { types, hints, sender, clauses: statement.clauses.clone(), ..Parameters::default() };
        let columns = match statement.command() {
            Command::Query(query) | Command::Declare(_, query) => {
                run.describe(query, Purpose::Result).await?.columns
            }
            Command::Define(it) if let Ddl::CreateAs(table) = &it.ddl => {
                run.describe(&table.query, Purpose::Result).await?.columns
            }
            Command::Write(write) => run.bind_write(write, false).await?.columns.to_vec(),
            Command::Compound(compound) => {
                run.bind_parts(compound).await?.pop().map(|main| main.columns().to_vec()).unwrap_or_default()
            }
            Command::Explain { query, .. } => {
                run.describe(query, Purpose::Result).await.map(|_| vec![plan_column()])?
            }
            Command::ExplainWrite(write) => {
                run.bind_write(write, false).await.map(|_| vec![plan_column()])?
            }
            Command::Setting(Setting::Show(name)) => {
                run.caller.clone().unwrap_or_default().settings.show(name)?.columns.to_vec()
            }
            Command::UnsupportedForm(what) => return Err(unsupported(what)),
            _ => Vec::new(),
        };
        let takes_json = sender != Sender::Driver || run.tables().any(|table| table.has_lists());
        let described = |kind: &Type| match kind {
            Type::Unknown => Type::Text,
            // Its value decides the dimensions.
            Type::Array(_) if !takes_json => array_of(kind.element().clone()),
            _ => kind.clone(),
        };
        let parameters = run.parameters.types.iter().map(described).collect();
        let name = candidates::tables_of(&statement).and_then(|mut names| names.pop());
        let table = name.and_then(|name| run.tables().find(|it| it.name == name));
        Ok(Self {
            lookup: table
                .and_then(|table| Lookup::of(candidates::plain_query(&statement)?, table))
                .map(Arc::new),
            resolved: None,
            parameters,
            columns: columns.into(),
            statement,
            style: Some(run.reading.settings.style().clone()),
            sender,
        })
    }
}

pub(crate) fn plan_column() -> Column {
    Column::new("QUERY PLAN", Type::Text)
}
