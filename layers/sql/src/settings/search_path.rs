//! `search_path`. All tables are in `public`, so a path only decides whether their names need that prefix.

use super::{SEARCH_PATH, Settings};
use crate::error::{Result, bad_query, refuse_if};
use crate::run::Run;
use datafusion::sql::parser::Statement as EngineStatement;
use datafusion::sql::resolve::resolve_table_references;
use datafusion::sql::sqlparser::ast::{CreateView, Statement};

const PUBLIC: &str = "public";

/// The names of a path. None if it is malformed.
pub(super) fn names(path: &str) -> Option<Vec<String>> {
    if path.trim_ascii().is_empty() {
        return Some(Vec::new());
    }
    let mut is_quoted = false;
    let separates = |c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    };
    let name = |item: &str| match item.strip_prefix('"') {
        Some(quoted) => Some(quoted.strip_suffix('"')?.replace("\"\"", "\"")),
        None => (item.split_ascii_whitespace().count() == 1).then(|| item.to_ascii_lowercase()),
    };
    path.split(separates).map(str::trim_ascii).map(name).collect()
}

impl Settings {
    /// The schemas of the path that exist.
    pub(super) fn schemas(&self) -> Vec<&'static str> {
        let names = names(self.value(SEARCH_PATH)).unwrap_or_default();
        let place = |schema: &&str| names.iter().position(|name| name == schema);
        let mut schemas = vec![PUBLIC, "pg_catalog"];
        schemas.retain(|schema| place(schema).is_some());
        schemas.sort_by_key(place);
        schemas
    }

    pub(crate) fn searches_public(&self) -> bool {
        !self.0.assigned.contains_key(SEARCH_PATH) || self.schemas().contains(&PUBLIC)
    }
}

/// Checks a statement of a session whose path lacks `public`. Views keep the meaning of their names.
pub(crate) async fn check_qualified(mut run: Run, statement: &Statement) -> Result<()> {
    let error =
        |state, name: &str| bad_query(state, format!("public is not in search_path: write public.{name}"));
    match statement {
        Statement::CreateView(CreateView { name, .. }) if name.0.len() == 1 => {
            return Err(error("3F000", &name.to_string()));
        }
        Statement::Drop { names, .. } => {
            refuse_if(names.iter().any(|name| name.0.len() == 1), "DROP of a name outside of search_path")?;
        }
        _ => {}
    }
    let (references, _) =
        resolve_table_references(&EngineStatement::Statement(Box::new(statement.clone())), true)?;
    for reference in references.iter().filter(|it| it.schema().is_none() && !crate::catalog::has(it)) {
        match run.relation(reference.table()).await {
            Ok(_) => return Err(error("42P01", reference.table())),
            Err(failure) if failure.0.is_retryable() => return Err(failure),
            // It names a function, or the statement reports it.
            Err(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_pgtypes::strings::quote_ident;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_path_reads_back(schemas in prop::collection::vec("[aB,\" é]{0,4}", 0..4)) {
            let path = schemas.iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(", ");
            prop_assert_eq!(names(&path), Some(schemas));
        }
    }
}
