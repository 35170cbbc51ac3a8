//! The types of a statement's parameters and columns, before it runs.

use crate::answer::Answer;
use crate::arrays::kind_of;
use crate::error::{Result, refuse_if, unsupported};
use crate::lookup::Lookup;
use crate::planner::columns;
use crate::run::Run;
use crate::syntax::{Statement, folded, parameters};
use crate::transaction::State;
use crate::write::Write;
use datafusion::sql::sqlparser::ast::{self, Query};
use ebla_client::Error;
use ebla_schema::{Column, Type};
use std::sync::Arc;

/// A statement that can run many times.
#[derive(Debug)]
pub struct Prepared {
    /// The types of `$1`, `$2` and so on.
    pub parameters: Vec<Type>,
    /// Empty if it returns no rows, or was not described.
    pub columns: Arc<[Column]>,
    pub(crate) statement: Statement,
    pub(crate) lookup: Option<Lookup>,
}

impl Prepared {
    /// A statement that runs once, without parameters and without being described.
    ///
    /// # Errors
    /// `BAD_QUERY` for a malformed parameter.
    pub fn direct(statement: Statement) -> Result<Self, Error> {
        let mut types = Vec::new();
        parameters::collect(&statement.tree, &mut types)?;
        Ok(Self {
            parameters: vec![Type::Text; types.len()],
            columns: Arc::default(),
            statement,
            lookup: None,
        })
    }

    /// Whether running it removes the prepared statement of this name.
    #[must_use]
    pub fn deallocates(&self, prepared: &str) -> bool {
        match &*self.statement.tree {
            ast::Statement::Deallocate { name, .. } => [prepared, "all"].contains(&folded(name).as_str()),
            other => matches!(other, ast::Statement::Discard { .. }),
        }
    }

    /// A driver decodes rows by the types that it was told. Drivers know this message, and prepare again.
    pub(crate) fn check_columns(&self, answer: Answer) -> Result<Answer> {
        let oid = |column: &Column| crate::oid_of(&column.kind);
        if self.columns.is_empty() || self.columns.iter().map(oid).eq(answer.columns.iter().map(oid)) {
            return Ok(answer);
        }
        Err(crate::error::failed("0A000", "cached plan must not change result type"))
    }

    pub(crate) async fn new(
        mut run: Run,
        statement: Statement,
        mut types: Vec<Option<Type>>,
    ) -> Result<Self> {
        parameters::collect(&statement.tree, &mut types)?;
        // The queries that it runs, and the one that has its columns.
        let (queries, result, mut fixed) = match &*statement.tree {
            ast::Statement::Query(query) => (vec![*query.clone()], Some(query.clone()), Vec::new()),
            ast::Statement::Insert(_) | ast::Statement::Update(_) | ast::Statement::Delete(_) => {
                let write = Write::new(&mut run, (*statement.tree).clone()).await?;
                (write.inputs(&mut run, &mut types), write.returning(&mut run, Vec::new()), Vec::new())
            }
            ast::Statement::ShowVariable { variable } => {
                (Vec::new(), None, State::default().show(variable)?.columns.to_vec())
            }
            other => explained(other)?
                .map(|(query, _)| (vec![*query], None, vec![plan_column()]))
                .unwrap_or_default(),
        };
        for query in queries {
            if types.contains(&None) {
                infer(&mut run, Box::new(query), &mut types).await?;
            }
        }
        let parameters: Vec<_> = types.into_iter().map(|kind| kind.unwrap_or(Type::Text)).collect();
        if let Some(mut query) = result {
            // Some functions refuse a constant NULL.
            let samples: Vec<_> = parameters
                .iter()
                .map(|kind| (kind.is_number() || *kind == Type::Text).then(|| "1".to_owned()))
                .collect();
            parameters::bind(&mut query, &parameters, &samples)?;
            fixed = columns(&run.describe(query).await?);
        }
        Ok(Self { lookup: Lookup::of(&statement.tree, &run), parameters, columns: fixed.into(), statement })
    }
}

/// Fills in the types that the engine finds. If it cannot plan without them, they stay open.
async fn infer(run: &mut Run, mut query: Box<Query>, types: &mut [Option<Type>]) -> Result<()> {
    let arrays = parameters::for_inference(&mut query, types)?;
    let found =
        run.describe(query).await.ok().and_then(|plan| plan.get_parameter_types().ok()).unwrap_or_default();
    for (index, kind) in types.iter_mut().enumerate().filter(|(_, kind)| kind.is_none()) {
        let found = found.get(&format!("${}", index + 1)).and_then(Option::as_ref).map(kind_of);
        *kind = if arrays.contains(&index) {
            Some(Type::Array(Box::new(found.unwrap_or(Type::Text))))
        } else {
            found
        };
    }
    Ok(())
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
    let is_other =
        options.iter().flatten().any(|option| folded(&option.name) != "analyze" || option.arg.is_some());
    refuse_if(is_other || format.is_some(), "an option of EXPLAIN other than ANALYZE")?;
    Ok(Some((query.clone(), *analyze || options.is_some())))
}
