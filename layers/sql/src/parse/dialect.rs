//! Joins our grammar of expressions to sqlparser's grammar of statements.
//!
//! The prefix hook reads a whole expression, so sqlparser never sees an operator. Its infix hook only lends the left
//! operand, and copying that would take quadratic time.

use super::keywords::{is_among, is_bare_label, is_name};
use super::operators::Level;
use crate::governor::checkpoint;
use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
use std::any::TypeId;
use std::cell::Cell;

pub(super) type Parsed<T = Expr> = Result<T, ParserError>;

/// Where an expression ends.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extent {
    /// It has only operators that bind more tightly.
    pub(super) above: Level,
    /// It has no operator that is a word, except `IS DISTINCT FROM`. So `AND` or `IN` can follow it.
    pub(super) is_restricted: bool,
}

impl Extent {
    pub(super) const RESTRICTED: Self = Self { above: Level::Lowest, is_restricted: true };
    pub(super) const OPERAND: Self = Self { above: Level::Cast, is_restricted: false };
}

#[derive(Debug, Default)]
pub(super) struct Grammar {
    /// Of the next expression. sqlparser passes no argument to the hook.
    next: Cell<Extent>,
}

impl Grammar {
    /// Lets the next expression end before a word such as `NOT`.
    pub(super) fn restrict_next(&self) {
        self.next.set(Extent::RESTRICTED);
    }
}

/// Reads one expression.
pub(super) struct Reader<'r, 'p> {
    pub(super) parser: &'r mut Parser<'p>,
    pub(super) extent: Extent,
    grammar: &'r Grammar,
}

impl<'p> Reader<'_, 'p> {
    /// The parser, set to end its next expression early. All recursion goes through the parser, which bounds it.
    pub(super) fn within(&mut self, extent: Extent) -> &mut Parser<'p> {
        self.grammar.next.set(extent);
        self.parser
    }

    pub(super) fn peek(&self, ahead: usize) -> &Token {
        &self.parser.token_at(self.parser.index() + ahead).token
    }

    /// Consumes one of the `words`.
    pub(super) fn eat(&mut self, words: &str) -> bool {
        super::commands::eat(self.parser, words)
    }

    /// Consumes `count` tokens.
    pub(super) fn skip(&mut self, count: usize) -> &mut Self {
        (0..count).for_each(|_| self.parser.advance_token());
        self
    }

    pub(super) fn expected<T>(&self, what: &str) -> Parsed<T> {
        self.parser.expected_ref(what, self.parser.peek_token_ref())
    }

    pub(super) fn in_parentheses<T>(&mut self, read: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.parser.expect_token(&Token::LParen)?;
        let content = read(self)?;
        self.parser.expect_token(&Token::RParen)?;
        Ok(content)
    }

    pub(super) fn list(&mut self) -> Parsed<Vec<Expr>> {
        self.parser.parse_comma_separated(Parser::parse_expr)
    }
}

macro_rules! as_in_postgres {
    ($($feature:ident)*) => {
        $(fn $feature(&self) -> bool {
            PostgreSqlDialect {}.$feature()
        })*
    };
}

impl Dialect for Grammar {
    fn dialect(&self) -> TypeId {
        TypeId::of::<PostgreSqlDialect>()
    }

    fn is_identifier_start(&self, c: char) -> bool {
        PostgreSqlDialect {}.is_identifier_start(c)
    }

    fn is_identifier_part(&self, c: char) -> bool {
        PostgreSqlDialect {}.is_identifier_part(c)
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Parsed> {
        if checkpoint().is_err() {
            // After any other error, the parser would try alternatives.
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        Some(Reader { parser, extent: self.next.take(), grammar: self }.expression())
    }

    fn get_next_precedence(&self, _: &Parser<'_>) -> Option<Parsed<u8>> {
        Some(Ok(self.prec_unknown()))
    }

    fn is_column_alias(&self, _: &Keyword, parser: &mut Parser<'_>) -> bool {
        is_bare_label(&parser.get_current_token().token)
    }

    fn is_table_factor_alias(&self, has_as: bool, keyword: &Keyword, parser: &mut Parser<'_>) -> bool {
        let next = &parser.peek_token_ref().token;
        let begins_clause = matches!(keyword, Keyword::SET | Keyword::QUALIFY)
            && (is_name(next)
                || is_among(next, "not|case|cast")
                || matches!(next, Token::LParen | Token::Number(..)));
        is_name(&parser.get_current_token().token) && (has_as || !begins_clause)
    }

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    as_in_postgres! {
        supports_alter_column_type_using supports_alter_user_as_alter_role supports_array_typedef_with_brackets
        supports_comment_on supports_create_index_with_clause supports_create_table_like_parenthesized
        supports_empty_projections supports_exclude_constraint supports_explain_with_utility_options
        supports_filter_during_aggregation supports_insert_table_alias supports_interval_options
        supports_left_associative_joins_without_parens supports_listen_notify supports_load_extension
        supports_named_fn_args_with_expr_name supports_order_by_using_operator supports_select_wildcard_with_alias
        supports_set_names
    }
}
