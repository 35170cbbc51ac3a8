//! Expressions without operators: constants, names, calls, constructors and subqueries.

use super::dialect::{Extent, Parsed, Reader};
use super::keywords::{is_among, is_function_name, is_name, unquoted};
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, CastKind, Expr, Function, FunctionArguments, Ident, ObjectName, Query, TypedString, Value,
    ValueWithSpan,
};
use datafusion::sql::sqlparser::tokenizer::Token;

impl Reader<'_, '_> {
    pub(super) fn operand(&mut self) -> Parsed {
        let root = match self.peek(0) {
            Token::Word(_) => return self.word(),
            Token::LBracket => return self.skip(1).parser.parse_array_expr(false),
            Token::Number(..) | Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_) => {
                return self.constant().map(Expr::Value);
            }
            Token::Placeholder(_) => self.constant().map(Expr::Value),
            Token::LParen => self.parenthesized(),
            _ => self.expected("an expression"),
        };
        self.access(root?, Vec::new())
    }

    fn constant(&mut self) -> Parsed<ValueWithSpan> {
        let ValueWithSpan { value, span } = self.parser.parse_value()?;
        let value = match value {
            // In a plain string, the printer takes such quotes for escaped already.
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text)
                if text.contains("''") || text.contains("\\'") =>
            {
                Value::EscapedStringLiteral(text)
            }
            Value::EscapedStringLiteral(text) => Value::SingleQuotedString(text),
            value => value,
        };
        Ok(ValueWithSpan { value, span })
    }

    fn parenthesized(&mut self) -> Parsed {
        if let Some(query) = self.subquery()? {
            return Ok(Expr::Subquery(query));
        }
        let previous = &self.parser.get_current_token().token;
        let may_be_grouping_set = *previous == Token::Comma || is_among(previous, "by|distinct");
        if may_be_grouping_set && self.parser.consume_tokens(&[Token::LParen, Token::RParen]) {
            return Ok(Expr::Tuple(Vec::new()));
        }
        let list = self.in_parentheses(Self::list)?;
        Ok(<[Expr; 1]>::try_from(list).map_or_else(Expr::Tuple, |[expr]| Expr::Nested(Box::new(expr))))
    }

    /// A query in parentheses, if one follows.
    pub(super) fn subquery(&mut self) -> Parsed<Option<Box<Query>>> {
        self.has_subquery().then(|| self.in_parentheses(|reader| reader.parser.parse_query())).transpose()
    }

    /// Tells `((SELECT 1) UNION ...)` from `((SELECT 1) + ...)` without backtracking.
    fn has_subquery(&self) -> bool {
        let mut ahead = 0;
        while *self.peek(ahead) == Token::LParen {
            ahead += 1;
        }
        let first = self.peek(ahead);
        let mut is_query = is_among(first, "select|with")
            || is_among(first, "values") && *self.peek(ahead + 1) == Token::LParen;
        let (mut leading, mut inner) = (ahead, 0);
        while is_query && leading > 1 {
            ahead += 1;
            match self.peek(ahead) {
                Token::LParen => inner += 1,
                Token::RParen if inner > 0 => inner -= 1,
                Token::RParen | Token::EOF => {
                    let next = self.peek(ahead + 1);
                    is_query = *next == Token::RParen
                        || is_among(next, "union|intersect|except|order|limit|offset|fetch|for");
                    leading -= 1;
                }
                _ => {}
            }
        }
        is_query
    }

    /// Subscripts and fields. The last field can be `*`.
    fn access(&mut self, root: Expr, mut access_chain: Vec<AccessExpr>) -> Parsed {
        loop {
            match (self.peek(0), self.peek(1)) {
                (Token::LBracket, _) => self.parser.parse_multi_dim_subscript(&mut access_chain)?,
                (Token::Period, Token::Word(_)) => {
                    access_chain
                        .push(AccessExpr::Dot(Expr::Identifier(self.skip(1).parser.parse_identifier()?)));
                }
                (Token::Period, Token::Mul) => {
                    let root = Box::new(accessed(root, access_chain));
                    let all = Expr::Wildcard(AttachedToken(self.skip(1).parser.next_token()));
                    return Ok(Expr::CompoundFieldAccess { root, access_chain: vec![AccessExpr::Dot(all)] });
                }
                _ => return Ok(accessed(root, access_chain)),
            }
        }
    }

    fn word(&mut self) -> Parsed {
        match (&*unquoted(self.peek(0)).to_ascii_lowercase(), self.peek(1)) {
            ("true" | "false" | "null", _) => self.constant().map(Expr::Value),
            ("case", _) => self.skip(1).parser.parse_case_expr(),
            ("cast", _) => self.skip(1).parser.parse_cast_expr(CastKind::Cast),
            ("try_cast" | "safe_cast", Token::LParen) => {
                self.skip(1).parser.parse_cast_expr(CastKind::TryCast)
            }
            ("exists", Token::LParen) => self.skip(1).parser.parse_exists_expr(false),
            ("array", Token::LBracket) => self.skip(2).parser.parse_array_expr(true),
            ("array", Token::LParen) => self.array_subquery(),
            ("interval", Token::SingleQuotedString(_)) => {
                self.skip(1).within(Extent::OPERAND).parse_interval()
            }
            ("extract", Token::LParen) => self.skip(1).in_parentheses(Self::extract),
            ("overlay", Token::LParen) => self.skip(1).in_parentheses(Self::overlay),
            ("position", Token::LParen) => self.skip(1).in_parentheses(Self::position),
            ("substring", Token::LParen) => self.skip(1).in_parentheses(Self::substring),
            ("trim", Token::LParen) => self.skip(1).in_parentheses(Self::trim),
            ("rollup", Token::LParen) => self.skip(1).in_parentheses(Self::sets).map(Expr::Rollup),
            ("cube", Token::LParen) => self.skip(1).in_parentheses(Self::sets).map(Expr::Cube),
            ("grouping", next) if is_among(next, "sets") => {
                self.skip(2).in_parentheses(Self::sets).map(Expr::GroupingSets)
            }
            (
                "current_catalog" | "current_date" | "current_time" | "current_timestamp" | "current_user"
                | "localtime" | "localtimestamp" | "session_user" | "user",
                _,
            ) => {
                let name = self.parser.parse_identifier()?;
                self.parser.parse_time_functions(vec![name].into())
            }
            // `on` is a value of settings and options.
            ("default" | "current_role" | "current_schema", _)
            | ("on", Token::EOF | Token::Comma | Token::RParen) => self.named(),
            (_, next)
                if is_name(self.peek(0)) || *next == Token::LParen && is_function_name(self.peek(0)) =>
            {
                if self.has_typed_string() {
                    self.typed_string()
                } else {
                    self.named()
                }
            }
            _ => self.expected("an expression (a name that is a reserved word needs double quotes)"),
        }
    }

    /// Whether the name of a type and a string follow.
    fn has_typed_string(&self) -> bool {
        let past = |mut ahead: usize, is_part: fn(&Token) -> bool| {
            while is_part(self.peek(ahead)) {
                ahead += 1;
            }
            ahead
        };
        let name = if *self.peek(1) == Token::Period { 3 } else { 1 };
        let mut ahead = past(name, |token| is_among(token, "precision|varying"));
        if *self.peek(ahead) == Token::LParen {
            let end =
                past(ahead + 1, |token| matches!(token, Token::Number(..) | Token::Comma | Token::Minus));
            if *self.peek(end) == Token::RParen {
                ahead = end + 1;
            }
        }
        matches!(
            self.peek(past(ahead, |token| is_among(token, "with|without|time|zone"))),
            Token::SingleQuotedString(_)
        )
    }

    fn typed_string(&mut self) -> Parsed {
        let data_type = self.parser.parse_data_type()?;
        Ok(Expr::TypedString(TypedString { data_type, value: self.constant()?, uses_odbc_syntax: false }))
    }

    /// A column or a call.
    fn named(&mut self) -> Parsed {
        let mut path = vec![self.parser.parse_identifier()?];
        while let (Token::Period, Token::Word(_)) = (self.peek(0), self.peek(1)) {
            path.push(self.skip(1).parser.parse_identifier()?);
        }
        match (self.peek(0), self.peek(1)) {
            (Token::LParen, _) => self.parser.parse_function(path.into()),
            (Token::Period, Token::Mul) => {
                Ok(Expr::QualifiedWildcard(path.into(), AttachedToken(self.skip(1).parser.next_token())))
            }
            (Token::LBracket, _) => {
                let root = Expr::Identifier(path.remove(0));
                self.access(root, path.into_iter().map(Expr::Identifier).map(AccessExpr::Dot).collect())
            }
            _ => Ok(<[Ident; 1]>::try_from(path)
                .map_or_else(Expr::CompoundIdentifier, |[name]| Expr::Identifier(name))),
        }
    }

    fn array_subquery(&mut self) -> Parsed {
        Ok(Expr::Function(Function {
            name: ObjectName::from(vec![self.parser.parse_identifier()?]),
            args: FunctionArguments::Subquery(self.in_parentheses(|reader| reader.parser.parse_query())?),
            uses_odbc_syntax: false,
            parameters: FunctionArguments::None,
            filter: None,
            null_treatment: None,
            over: None,
            within_group: Vec::new(),
        }))
    }
}

fn accessed(root: Expr, access_chain: Vec<AccessExpr>) -> Expr {
    if access_chain.is_empty() {
        root
    } else {
        Expr::CompoundFieldAccess { root: Box::new(root), access_chain }
    }
}
