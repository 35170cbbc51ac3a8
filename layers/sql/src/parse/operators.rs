//! Operators, with PostgreSQL's precedence and associativity.

use super::dialect::{Extent, Parsed, Reader};
use super::keywords::{is_among, unquoted};
use datafusion::sql::sqlparser::ast::{BinaryOperator, CastKind, Expr, Ident, UnaryOperator};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::Token;

/// The tree has no field for `BETWEEN SYMMETRIC`. So the word is a prefix of the lower bound.
pub(crate) const SYMMETRIC: &str = "SYMMETRIC";

/// Likewise, the word of `GROUP BY DISTINCT` is a prefix of the first element.
pub(crate) const DISTINCT: &str = "DISTINCT";

/// And this word is a prefix of the last argument of a call.
pub(crate) const VARIADIC: &str = "VARIADIC";

/// Precedence. Later levels bind more tightly.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub(super) enum Level {
    #[default]
    Lowest,
    Or,
    And,
    Not,
    Is,
    Comparison,
    /// Also `BETWEEN` and `IN`.
    Like,
    Other,
    Sum,
    Product,
    Power,
    Zone,
    Collate,
    Sign,
    Cast,
}

pub(super) fn binary_operator(token: &Token) -> Option<(Level, BinaryOperator)> {
    Some(match token {
        Token::Eq => (Level::Comparison, BinaryOperator::Eq),
        Token::Neq => (Level::Comparison, BinaryOperator::NotEq),
        Token::Lt => (Level::Comparison, BinaryOperator::Lt),
        Token::LtEq => (Level::Comparison, BinaryOperator::LtEq),
        Token::Gt => (Level::Comparison, BinaryOperator::Gt),
        Token::GtEq => (Level::Comparison, BinaryOperator::GtEq),
        Token::CustomBinaryOperator(symbol) => (Level::Other, BinaryOperator::Custom(symbol.clone())),
        Token::Plus => (Level::Sum, BinaryOperator::Plus),
        Token::Minus => (Level::Sum, BinaryOperator::Minus),
        Token::Mul => (Level::Product, BinaryOperator::Multiply),
        Token::Div => (Level::Product, BinaryOperator::Divide),
        Token::Mod => (Level::Product, BinaryOperator::Modulo),
        Token::Caret => (Level::Power, BinaryOperator::PGExp),
        _ => return None,
    })
}

impl Reader<'_, '_> {
    pub(super) fn expression(&mut self) -> Parsed {
        let mut expr = self.prefixed()?;
        while let Some(level) = self.next_level().filter(|level| *level > self.extent.above) {
            expr = self.infix(Box::new(expr), level)?;
        }
        // The parser would take these for an alias, a subscript, a field and a collation.
        if matches!(self.peek(0), Token::SingleQuotedString(_) | Token::LBracket | Token::Period)
            || self.extent.is_restricted && is_among(self.peek(0), "collate")
        {
            return self.expected("an operator");
        }
        Ok(expr)
    }

    /// The level of the infix or postfix operator that follows.
    fn next_level(&self) -> Option<Level> {
        let word = match self.peek(0) {
            Token::Word(word) => word,
            Token::DoubleColon => return Some(Level::Cast),
            token => return binary_operator(token).map(|(level, _)| level),
        };
        let then = |ahead, words| is_among(self.peek(ahead), words);
        Some(match word.keyword {
            Keyword::OPERATOR if *self.peek(1) == Token::LParen => Level::Other,
            Keyword::IS if then(1, "distinct") || then(2, "distinct") => Level::Is,
            _ if self.extent.is_restricted => return None,
            _ if then(0, "isnull|notnull") => Level::Is,
            // At the end of a select item, the word is a label.
            _ if matches!(self.peek(1), Token::Comma | Token::EOF) || then(1, "from") => return None,
            Keyword::OR => Level::Or,
            Keyword::AND => Level::And,
            Keyword::IS => Level::Is,
            Keyword::BETWEEN | Keyword::IN | Keyword::LIKE | Keyword::ILIKE => Level::Like,
            Keyword::SIMILAR if then(1, "to") => Level::Like,
            Keyword::NOT if then(1, "between|in|like|ilike|similar") => Level::Like,
            Keyword::AT if then(1, "time") => Level::Zone,
            Keyword::COLLATE => Level::Collate,
            Keyword::OVERLAPS => Level::Cast,
            _ => return None,
        })
    }

    /// The right operand of an operator of that level.
    fn right(&mut self, level: Level) -> Parsed<Box<Expr>> {
        let extent = Extent { above: level, ..self.extent };
        let right = self.within(extent).parse_expr()?;
        if matches!(level, Level::Is | Level::Comparison | Level::Like) && self.next_level() == Some(level) {
            return self.expected("parentheses around one of two comparisons");
        }
        Ok(Box::new(right))
    }

    fn prefixed(&mut self) -> Parsed {
        match self.peek(0) {
            Token::Plus | Token::Minus => self.unary(Level::Sign),
            Token::CustomBinaryOperator(_) => self.unary(Level::Other),
            word if is_among(word, "operator") && *self.peek(1) == Token::LParen => self.unary(Level::Other),
            word if is_among(word, "not") && !self.extent.is_restricted => {
                Ok(match *self.skip(1).right(Level::Not)? {
                    Expr::Exists { subquery, negated: false } => Expr::Exists { subquery, negated: true },
                    expr => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(expr) },
                })
            }
            word if is_among(word, DISTINCT)
                && is_among(&self.parser.get_previous_token().token, "group") =>
            {
                Ok(Expr::Prefixed { prefix: Ident::new(DISTINCT), value: self.skip(1).right(Level::Lowest)? })
            }
            word if is_among(word, VARIADIC)
                && matches!(self.parser.get_current_token().token, Token::LParen | Token::Comma) =>
            {
                Ok(Expr::Prefixed { prefix: Ident::new(VARIADIC), value: self.skip(1).right(Level::Lowest)? })
            }
            _ => self.operand(),
        }
    }

    fn unary(&mut self, level: Level) -> Parsed {
        let symbol = self.operator()?.to_string();
        // Two operators in a row would be printed as one.
        let needs_parentheses = binary_operator(self.peek(0)).is_some();
        let expr = self.right(level)?;
        let expr = if needs_parentheses { Box::new(Expr::Nested(expr)) } else { expr };
        let op = match &*symbol {
            "+" => UnaryOperator::Plus,
            "-" => UnaryOperator::Minus,
            "~" => UnaryOperator::BitwiseNot,
            "@" => UnaryOperator::PGAbs,
            "|/" => UnaryOperator::PGSquareRoot,
            "||/" => UnaryOperator::PGCubeRoot,
            _ => return Ok(Expr::Prefixed { prefix: Ident::new(symbol), value: expr }),
        };
        Ok(Expr::UnaryOp { op, expr })
    }

    fn symbol(&mut self) -> Parsed<BinaryOperator> {
        let Some((_, operator)) = binary_operator(self.peek(0)) else { return self.expected("an operator") };
        self.skip(1);
        Ok(operator)
    }

    fn operator(&mut self) -> Parsed<BinaryOperator> {
        if !self.eat("operator") {
            return self.symbol();
        }
        self.in_parentheses(|reader| {
            let mut path = Vec::new();
            while *reader.peek(1) == Token::Period {
                path.push(reader.parser.parse_identifier()?.to_string());
                reader.skip(1);
            }
            path.push(reader.symbol()?.to_string());
            Ok(BinaryOperator::PGCustomBinaryOperator(path))
        })
    }

    fn infix(&mut self, expr: Box<Expr>, level: Level) -> Parsed {
        let op = match level {
            Level::Or if self.eat("or") => BinaryOperator::Or,
            Level::And if self.eat("and") => BinaryOperator::And,
            Level::Is => return self.test(expr),
            Level::Like => return self.membership(expr),
            Level::Zone => {
                self.skip(2).parser.expect_keyword_is(Keyword::ZONE)?;
                return Ok(Expr::AtTimeZone { timestamp: expr, time_zone: self.right(level)? });
            }
            Level::Collate => {
                return Ok(Expr::Collate { expr, collation: self.skip(1).parser.parse_object_name(false)? });
            }
            Level::Cast if self.eat("overlaps") => BinaryOperator::Overlaps,
            Level::Cast => {
                let data_type = self.skip(1).parser.parse_data_type()?;
                return Ok(Expr::Cast { kind: CastKind::DoubleColon, expr, data_type, format: None });
            }
            _ => match self.operator()? {
                op if self.has_quantifier() => return self.quantified(expr, op),
                op => op,
            },
        };
        Ok(Expr::BinaryOp { left: expr, op, right: self.right(level)? })
    }

    fn has_quantifier(&self) -> bool {
        !self.extent.is_restricted && is_among(self.peek(0), "any|some|all")
    }

    fn quantified(&mut self, left: Box<Expr>, compare_op: BinaryOperator) -> Parsed {
        let is_all = is_among(self.peek(0), "all");
        let right = Box::new(match self.skip(1).subquery()? {
            Some(query) => Expr::Subquery(query),
            None => self.in_parentheses(|reader| reader.parser.parse_expr())?,
        });
        Ok(if is_all {
            Expr::AllOp { left, compare_op, right }
        } else {
            Expr::AnyOp { left, compare_op, right, is_some: false }
        })
    }

    /// `IS`, `ISNULL` and `NOTNULL`.
    fn test(&mut self, expr: Box<Expr>) -> Parsed {
        let has_is = self.eat("is");
        let negated = is_among(self.peek(0), "not");
        let length = 1 + usize::from(negated);
        let test = match (&*unquoted(self.peek(length - 1)).to_ascii_lowercase(), negated) {
            ("isnull", _) if !has_is => Expr::IsNull,
            ("notnull", _) if !has_is => Expr::IsNotNull,
            ("null", false) => Expr::IsNull,
            ("null", true) => Expr::IsNotNull,
            ("true", false) => Expr::IsTrue,
            ("true", true) => Expr::IsNotTrue,
            ("false", false) => Expr::IsFalse,
            ("false", true) => Expr::IsNotFalse,
            ("unknown", false) => Expr::IsUnknown,
            ("unknown", true) => Expr::IsNotUnknown,
            ("distinct", _) => {
                self.skip(length).parser.expect_keyword_is(Keyword::FROM)?;
                let test = if negated { Expr::IsNotDistinctFrom } else { Expr::IsDistinctFrom };
                return Ok(test(expr, self.right(Level::Is)?));
            }
            ("normalized" | "nfc" | "nfd" | "nfkc" | "nfkd", _) => {
                return self.parser.parse_unicode_is_normalized(*expr);
            }
            _ => return self.expected("NULL, TRUE, FALSE, UNKNOWN, NORMALIZED or DISTINCT FROM"),
        };
        self.skip(length);
        Ok(test(expr))
    }

    /// `BETWEEN`, `IN`, and pattern matching.
    fn membership(&mut self, expr: Box<Expr>) -> Parsed {
        let negated = self.eat("not");
        if self.eat("between") {
            self.between(expr, negated)
        } else if !self.eat("in") {
            self.pattern(expr, negated)
        } else if let Some(subquery) = self.subquery()? {
            Ok(Expr::InSubquery { expr, subquery, negated })
        } else {
            Ok(Expr::InList { expr, list: self.in_parentheses(Self::list)?, negated })
        }
    }

    fn between(&mut self, expr: Box<Expr>, negated: bool) -> Parsed {
        let is_symmetric = !self.eat("asymmetric") && self.eat(SYMMETRIC);
        let mut low = Box::new(self.within(Extent::RESTRICTED).parse_expr()?);
        if is_symmetric {
            low = Box::new(Expr::Prefixed { prefix: Ident::new(SYMMETRIC), value: low });
        }
        self.parser.expect_keyword_is(Keyword::AND)?;
        Ok(Expr::Between { expr, negated, low, high: self.right(Level::Like)? })
    }

    fn pattern(&mut self, expr: Box<Expr>, negated: bool) -> Parsed {
        let keyword =
            self.parser.expect_one_of_keywords(&[Keyword::LIKE, Keyword::ILIKE, Keyword::SIMILAR])?;
        if keyword == Keyword::SIMILAR {
            self.parser.expect_keyword_is(Keyword::TO)?;
        } else if self.has_quantifier() {
            let symbol =
                [if negated { "!" } else { "" }, if keyword == Keyword::LIKE { "~~" } else { "~~*" }];
            return self.quantified(expr, BinaryOperator::Custom(symbol.concat()));
        }
        let pattern = self.right(Level::Like)?;
        let escape_char = self.eat("escape").then(|| self.right(Level::Like)).transpose()?;
        Ok(match keyword {
            Keyword::LIKE => Expr::Like { negated, any: false, expr, pattern, escape_char },
            Keyword::ILIKE => Expr::ILike { negated, any: false, expr, pattern, escape_char },
            _ => Expr::SimilarTo { negated, expr, pattern, escape_char },
        })
    }
}
