//! Argument lists with a syntax of their own. Each function reads what stands between the parentheses.

use super::dialect::{Extent, Parsed, Reader};
use super::keywords::is_among;
use datafusion::sql::sqlparser::ast::{DateTimeField, Expr, ExtractSyntax};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::Token;

impl Reader<'_, '_> {
    fn argument(&mut self) -> Parsed<Box<Expr>> {
        self.parser.parse_expr().map(Box::new)
    }

    /// The argument after a word, or after the comma that stands for it.
    fn optional(&mut self, word: &str, has_commas: bool) -> Parsed<Option<Box<Expr>>> {
        let is_there = if has_commas { self.parser.consume_token(&Token::Comma) } else { self.eat(word) };
        is_there.then(|| self.argument()).transpose()
    }

    fn required(&mut self, word: &str, has_commas: bool) -> Parsed<Box<Expr>> {
        self.optional(word, has_commas)?
            .map_or_else(|| self.expected(if has_commas { "," } else { word }), Ok)
    }

    pub(super) fn extract(&mut self) -> Parsed {
        let field = DateTimeField::Custom(self.parser.parse_identifier()?);
        Ok(Expr::Extract { field, syntax: ExtractSyntax::From, expr: self.required("FROM", false)? })
    }

    pub(super) fn overlay(&mut self) -> Parsed {
        let (expr, has_commas) = (self.argument()?, *self.peek(0) == Token::Comma);
        Ok(Expr::Overlay {
            expr,
            overlay_what: self.required("PLACING", has_commas)?,
            overlay_from: self.required("FROM", has_commas)?,
            overlay_for: self.optional("FOR", has_commas)?,
        })
    }

    pub(super) fn position(&mut self) -> Parsed {
        let expr = Box::new(self.within(Extent::RESTRICTED).parse_expr()?);
        self.parser.expect_keyword_is(Keyword::IN)?;
        Ok(Expr::Position { expr, r#in: self.argument()? })
    }

    pub(super) fn substring(&mut self) -> Parsed {
        let (expr, has_commas) = (self.argument()?, *self.peek(0) == Token::Comma);
        let (substring_from, substring_for) = if let Some(pattern) = self.optional("SIMILAR", false)? {
            (Some(pattern), Some(self.required("ESCAPE", false)?))
        } else if let Some(length) = self.optional("FOR", false)? {
            (self.optional("FROM", false)?, Some(length))
        } else {
            (self.optional("FROM", has_commas)?, self.optional("FOR", has_commas)?)
        };
        Ok(Expr::Substring { expr, substring_from, substring_for, special: has_commas, shorthand: false })
    }

    pub(super) fn trim(&mut self) -> Parsed {
        let has_side = is_among(self.peek(0), "both|leading|trailing");
        let trim_where = has_side.then(|| self.parser.parse_trim_where()).transpose()?;
        let (has_from, first) = (self.eat("from"), self.argument()?);
        let (expr, trim_what) =
            if !has_from && self.eat("from") { (self.argument()?, Some(first)) } else { (first, None) };
        let trim_characters = self.parser.consume_token(&Token::Comma).then(|| self.list()).transpose()?;
        Ok(Expr::Trim { expr, trim_where, trim_what, trim_characters })
    }

    /// The elements of `GROUPING SETS`, `ROLLUP` or `CUBE`.
    pub(super) fn sets(&mut self) -> Parsed<Vec<Vec<Expr>>> {
        self.parser.parse_comma_separated(|parser| {
            let is_empty = parser.consume_tokens(&[Token::LParen, Token::RParen]);
            if is_empty { Ok(Vec::new()) } else { parser.parse_expr().map(members) }
        })
    }
}

fn members(set: Expr) -> Vec<Expr> {
    match set {
        Expr::Nested(inner) => members(*inner),
        Expr::Tuple(members) => members,
        member => vec![member],
    }
}
