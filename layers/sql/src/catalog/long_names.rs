//! Truncates identifiers to 63 bytes. Other interfaces can create longer names, so one that exists stays whole.

use super::load::catalog;
use crate::syntax::commands::Command;
use crate::syntax::walk::{Node, edit};
use crate::syntax::{Statement, conflicts, folded};
use datafusion::sql::sqlparser::ast::Ident;
use datafusion::sql::sqlparser::tokenizer::Token;
use ebla_client::v1;
use ebla_pgtypes::objects::names::truncated;
use ebla_pgtypes::objects::relations::Relations;
use ebla_schema::{Column, Type};
use std::collections::HashSet;
use std::sync::Arc;

pub(crate) fn find(statements: &mut [Statement]) -> HashSet<String> {
    let mut found = HashSet::new();
    LongNames(&mut |name| found.extend([folded(name)])).visit_all(statements);
    found
}

/// Truncates those of the `unknown` names that these tables lack.
pub(crate) fn truncate(
    statements: &mut [Statement],
    mut unknown: HashSet<String>,
    tables: &[v1::TableSummary],
) {
    for relation in catalog(Some(tables)).relations.iter().flat_map(Relations::all) {
        unknown.remove(&relation.name);
        remove_columns(&mut unknown, &relation.columns);
    }
    let mut shorten = |name: &mut Ident| {
        if unknown.contains(&folded(name)) {
            name.value.truncate(truncated(&name.value).len());
        }
    };
    LongNames(&mut shorten).visit_all(statements);
}

fn remove_columns(names: &mut HashSet<String>, columns: &[Column]) {
    for column in columns {
        names.remove(&column.name);
        if let Type::Struct(fields) = column.kind.element() {
            remove_columns(names, fields);
        }
    }
}

/// Calls a function on each long identifier.
struct LongNames<'a>(&'a mut dyn FnMut(&mut Ident));

impl LongNames<'_> {
    fn visit_all(mut self, statements: &mut [Statement]) {
        for statement in statements {
            edit(Arc::make_mut(&mut statement.tree), |node| {
                if let Node::Ident(name) = node {
                    self.visit(name);
                }
            });
            if let Some(Command::Define(definition)) = statement.command.as_mut().and_then(Arc::get_mut) {
                for token in &mut definition.0 {
                    let Token::Word(word) = &mut token.token else { continue };
                    let mut name = word.to_ident(token.span);
                    self.visit(&mut name);
                    word.value = name.value;
                }
            }
        }
    }

    fn visit(&mut self, name: &mut Ident) {
        if truncated(&name.value) != name.value && name.quote_style != Some(conflicts::QUOTE) {
            self.0(name);
        }
    }
}
