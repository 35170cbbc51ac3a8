//! The types of a statement's parameters and columns, before it runs.

use crate::answer::Answer;
use crate::binder::Purpose;
use crate::error::{Result, refuse_if, unsupported};
use crate::fast_path::candidates;
use crate::fast_path::lookup::Lookup;
use crate::parameters::{self, Parameters};
use crate::run::Run;
use crate::settings::LENIENT;
use crate::syntax::commands::Command;
use crate::syntax::{Statement, folded, string_of};
use crate::write::{Parts, Write, is_write};
use datafusion::sql::sqlparser::ast::{self, Query};
use ebla_client::Error;
use ebla_pgtypes::Style;
use ebla_pgtypes::strings::parse_boolean;
use ebla_pgtypes::types::{array_of, base};
use ebla_schema::{Column, Type};
use std::sync::Arc;

/// A statement that can run many times.
#[derive(Debug)]
pub struct Prepared {
    /// The types of `$1`, `$2` and so on.
    pub parameters: Vec<Type>,
    /// Empty if it returns no rows, or was not described.
    pub columns: Arc<[Column]>,
    /// As it was parsed.
    pub statement: Statement,
    pub(crate) lookup: Option<Lookup>,
    /// The settings with which it was described.
    pub(crate) style: Option<Style>,
}

impl Prepared {
    /// A statement that runs once, without parameters and without being described.
    ///
    /// # Errors
    /// `BAD_QUERY` for a malformed parameter.
    pub fn direct(statement: Statement) -> Result<Self, Error> {
        Ok(Self {
            parameters: vec![Type::Text; parameter_count(&statement)?],
            columns: Arc::default(),
            statement,
            lookup: None,
            style: None,
        })
    }

    /// Whether it returns rows. Those of a query may have no columns.
    #[must_use]
    pub fn returns_rows(&self) -> bool {
        let tree = &*self.statement.tree;
        self.statement.command.is_none()
            && (!self.columns.is_empty() || matches!(tree, ast::Statement::Query(_)) && !is_write(tree))
    }

    /// Whether running it removes the prepared statement of this name.
    #[must_use]
    pub fn deallocates(&self, prepared: &str) -> bool {
        match &*self.statement.tree {
            ast::Statement::Deallocate { name, .. } => [prepared, "all"].contains(&folded(name).as_str()),
            other => matches!(other, ast::Statement::Discard { .. }),
        }
    }

    pub(crate) fn with_values(&self, values: &[Option<String>]) -> Parameters {
        Parameters {
            types: self.parameters.clone(),
            hints: Vec::new(),
            values: values.into(),
            literal_style: self.style.clone(),
            clauses: self.statement.clauses.clone(),
        }
    }

    /// A driver decodes rows by the types that it was told. Drivers know this message or routine, and prepare again.
    pub(crate) fn check_columns(&self, answer: Answer) -> Result<Answer> {
        let oid = ebla_pgtypes::types::column_oid;
        if self.columns.is_empty() || self.columns.iter().map(oid).eq(answer.columns.iter().map(oid)) {
            return Ok(answer);
        }
        Err(crate::error::failed("0A000", "cached plan must not change result type")
            .0
            .with_fact("routine", "RevalidateCachedQuery")
            .into())
    }

    pub(crate) async fn new(
        mut run: Run,
        statement: Statement,
        mut types: Vec<Option<Type>>,
    ) -> Result<Self> {
        types.resize(types.len().max(parameter_count(&statement)?), None);
        let types = types.iter().map(|kind| kind.as_ref().map_or(Type::Unknown, base)).collect();
        let hints = std::mem::take(&mut run.parameters.hints);
        run.parameters =
            Parameters { types, hints, clauses: statement.clauses.clone(), ..Parameters::default() };
        let columns = match &*statement.tree {
            ast::Statement::Insert(ast::Insert { source: Some(query), .. })
                if matches!(statement.command(), Some(Command::CreateAs { .. })) =>
            {
                run.describe(query, Purpose::Result).await?.columns
            }
            _ if statement.command().is_some_and(|command| !matches!(command, Command::Declare(_))) => {
                Vec::new()
            }
            tree if let Some(parts) = Parts::of(tree)? => Box::pin(parts.describe(&mut run)).await?,
            tree if is_write(tree) => Write::new(&mut run, tree.clone()).await?.describe(&mut run).await?,
            ast::Statement::Query(query) => run.describe(query, Purpose::Result).await?.columns,
            ast::Statement::ShowVariable { variable } => {
                run.caller.clone().unwrap_or_default().settings.show(variable)?.columns.to_vec()
            }
            other => match explained(other)? {
                Some((query, _)) => {
                    run.describe(&query, Purpose::Result).await.map(|_| vec![plan_column()])?
                }
                None => Vec::new(),
            },
        };
        let takes_json = run.reading.settings.is_on(LENIENT) || run.tables().any(|table| table.has_lists());
        let described = |kind: &Type| match kind {
            Type::Unknown => Type::Text,
            // Its value decides the dimensions.
            Type::Array(_) if !takes_json => array_of(kind.element().clone()),
            _ => kind.clone(),
        };
        let parameters = run.parameters.types.iter().map(described).collect();
        let table = candidates::table_of(&statement).and_then(|name| run.tables().find(|it| it.name == name));
        Ok(Self {
            lookup: table.and_then(|table| Lookup::of(&statement.tree, table)),
            parameters,
            columns: columns.into(),
            statement,
            style: Some(run.reading.settings.style().clone()),
        })
    }
}

/// The parameters within `PREPARE` are not its own.
fn parameter_count(statement: &Statement) -> Result<usize> {
    if let Some(Command::Prepare { .. }) = statement.command() {
        Ok(0)
    } else {
        parameters::count(&statement.tree)
    }
}

pub(crate) fn plan_column() -> Column {
    Column::new("QUERY PLAN", Type::Text)
}

/// The query of an `EXPLAIN`, and whether it is to run.
pub(crate) fn explained(statement: &ast::Statement) -> Result<Option<(Box<Query>, bool)>> {
    let ast::Statement::Explain { analyze, statement, format, options, .. } = statement else {
        return Ok(None);
    };
    let ast::Statement::Query(query) = &**statement else {
        return Err(unsupported("EXPLAIN of anything but a query"));
    };
    refuse_if(format.is_some(), "this form of EXPLAIN")?;
    let mut analyzes = *analyze;
    for ast::UtilityOption { name, arg } in options.iter().flatten() {
        let value =
            arg.as_ref().map_or("on".to_owned(), |it| string_of(it).unwrap_or_else(|| it.to_string()));
        match (&*folded(name), parse_boolean(&value)) {
            ("analyze", Some(is_on)) => analyzes = is_on,
            // They choose details of PostgreSQL's plans.
            ("buffers" | "costs" | "settings" | "summary" | "timing" | "verbose" | "wal", Some(_)) => {}
            ("format", _) if value.eq_ignore_ascii_case("text") => {}
            _ => return Err(unsupported(format!("the option {name} {value} of EXPLAIN"))),
        }
    }
    Ok(Some((query.clone(), analyzes)))
}
