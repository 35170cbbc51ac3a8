//! Parses a path. Predicates and values share one grammar, and each operator checks the kind of its operands.

use super::tokens::{Token, malformed, tokenize};
use super::tree::{DEEPEST, Expression, Operation, Path, Predicate, Start, Step};
use crate::json::tree::Jsonb;
use crate::limits::JSON_PATH_DEPTH_MAX;
use crate::numbers::{Numeric, ceil, floor};
use crate::strings::regex_matches;
use crate::{Context, Error, Result};
use ebla_schema::Type;
use std::cmp::Ordering;
use std::collections::VecDeque;

type Comparison = (&'static str, fn(Ordering) -> bool);

const COMPARISONS: [Comparison; 7] = [
    ("==", Ordering::is_eq),
    ("!=", Ordering::is_ne),
    ("<>", Ordering::is_ne),
    ("<", Ordering::is_lt),
    ("<=", Ordering::is_le),
    (">", Ordering::is_gt),
    (">=", Ordering::is_ge),
];

/// By rising precedence.
const ARITHMETIC: [&[(&str, Operation)]; 2] = [
    &[("+", Numeric::add), ("-", Numeric::subtract)],
    &[("*", Numeric::multiply), ("/", Numeric::divide), ("%", Numeric::remainder)],
];

pub(super) fn parse(source: &str, context: &Context) -> Result<Path> {
    let mut parser =
        Parser { tokens: tokenize(source)?.into(), context, depth: 0, filters: 0, subscripts: 0, digits: 0 };
    if parser.tokens.is_empty() {
        return Err(Error::syntax("22P02", source, &Type::Jsonpath, "a path such as $.name"));
    }
    let path = Path {
        is_lax: parser.eat("lax") || !parser.eat("strict"),
        expression: parser.connective(true)?,
        digits: parser.digits,
    };
    if parser.tokens.is_empty() { Ok(path) } else { Err(malformed()) }
}

impl Expression {
    fn into_predicate(self) -> Result<Predicate> {
        match *self.start {
            Start::Predicate(predicate) if self.steps.is_empty() => Ok(predicate),
            _ => Err(malformed()),
        }
    }

    fn into_value(self) -> Result<Self> {
        if self.steps.is_empty() && matches!(*self.start, Start::Predicate(_)) {
            Err(malformed())
        } else {
            Ok(self)
        }
    }
}

struct Parser<'a> {
    tokens: VecDeque<Token<'a>>,
    context: &'a Context,
    depth: usize,
    /// How many of each are open. `@` needs a filter, and `last` a subscript.
    filters: usize,
    subscripts: usize,
    digits: usize,
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Result<Token<'a>> {
        self.tokens.pop_front().ok_or_else(malformed)
    }

    fn eat(&mut self, wanted: &str) -> bool {
        let is_wanted = |token: &mut Token<'_>| matches!(token, Token::Symbol(text) | Token::Word(text) if text.eq_ignore_ascii_case(wanted));
        self.tokens.pop_front_if(is_wanted).is_some()
    }

    fn expect(&mut self, wanted: &str) -> Result<()> {
        if self.eat(wanted) { Ok(()) } else { Err(malformed()) }
    }

    fn string(&mut self) -> Result<String> {
        if let Token::String(text) = self.next()? { Ok(text) } else { Err(malformed()) }
    }

    fn enclosed(&mut self) -> Result<Expression> {
        self.expect("(")?;
        let inner = self.connective(true)?;
        self.expect(")").map(|()| inner)
    }

    /// A chain of `||`, or else of `&&`.
    fn connective(&mut self, is_or: bool) -> Result<Expression> {
        let operand = |parser: &mut Self| if is_or { parser.connective(false) } else { parser.comparison() };
        let mut left = operand(self)?;
        while self.eat(if is_or { "||" } else { "&&" }) {
            let operands = Box::new([left.into_predicate()?, operand(self)?.into_predicate()?]);
            left = Predicate::Connective { ends_at: is_or, operands }.into();
        }
        Ok(left)
    }

    fn comparison(&mut self) -> Result<Expression> {
        let left = self.arithmetic(0)?;
        let predicate = if let Some((_, holds)) = COMPARISONS.into_iter().find(|(symbol, _)| self.eat(symbol))
        {
            Predicate::Compare(left.into_value()?, holds, self.value()?)
        } else if self.eat("starts") {
            self.expect("with")?;
            let (Some(Token::String(_) | Token::Variable(_)), text) =
                (self.tokens.front(), left.into_value()?)
            else {
                return Err(malformed());
            };
            Predicate::StartsWith(text, self.start()?.into())
        } else if self.eat("like_regex") {
            let (text, pattern, flags) = (left.into_value()?, self.string()?, self.regex_flags()?);
            regex_matches("", &pattern, &flags, self.context)?;
            Predicate::LikeRegex { text, pattern, flags }
        } else {
            return Ok(left);
        };
        Ok(predicate.into())
    }

    /// Translates those of XQuery.
    fn regex_flags(&mut self) -> Result<String> {
        let given = if self.eat("flag") { self.string()? } else { String::new() };
        let mode = match ['q', 'x', 's', 'm'].map(|flag| given.contains(flag)) {
            _ if given.contains(|flag| !"iqxsm".contains(flag)) => return Err(malformed()),
            [true, ..] => 'q',
            [_, true, ..] => return Err(Error::unsupported("the flag x of like_regex")),
            [.., true, true] => 'w',
            [.., true, false] => 's',
            [.., false, true] => 'n',
            [.., false, false] => 'p',
        };
        Ok([mode, if given.contains('i') { 'i' } else { 'c' }].into_iter().collect())
    }

    fn value(&mut self) -> Result<Expression> {
        self.arithmetic(0)?.into_value()
    }

    fn arithmetic(&mut self, precedence: usize) -> Result<Expression> {
        let Some(operators) = ARITHMETIC.get(precedence) else { return self.operand() };
        let mut left = self.arithmetic(precedence + 1)?;
        while let Some((_, operation)) = operators.iter().find(|(symbol, _)| self.eat(symbol)) {
            left = Start::Arithmetic(
                left.into_value()?,
                *operation,
                self.arithmetic(precedence + 1)?.into_value()?,
            )
            .into();
        }
        Ok(left)
    }

    /// All recursion passes here.
    fn operand(&mut self) -> Result<Expression> {
        self.depth += 1;
        if self.depth > JSON_PATH_DEPTH_MAX {
            return Err(Error::new(
                "54000",
                format!("a jsonpath has at most {JSON_PATH_DEPTH_MAX} levels: split it"),
            ));
        }
        let is_minus = self.eat("-");
        let operand = if is_minus || self.eat("+") {
            Start::Sign { is_minus, operand: self.operand()?.into_value()? }.into()
        } else if self.eat("!") {
            let inner =
                if self.eat("exists") { self.exists()? } else { self.enclosed()?.into_predicate()? };
            Predicate::Not(Box::new(inner)).into()
        } else if self.eat("exists") {
            self.exists()?.into()
        } else {
            self.chain()?
        };
        self.depth -= 1;
        Ok(operand)
    }

    fn exists(&mut self) -> Result<Predicate> {
        self.enclosed()?.into_value().map(Predicate::Exists)
    }

    fn chain(&mut self) -> Result<Expression> {
        let mut chain = if self.tokens.front() == Some(&Token::Symbol("(")) {
            self.enclosed()?
        } else {
            self.start()?.into()
        };
        if self.eat("is") {
            self.expect("unknown")?;
            return Ok(Predicate::IsUnknown(Box::new(chain.into_predicate()?)).into());
        }
        loop {
            chain.steps.push(if self.eat(".") {
                self.member()?
            } else if self.eat("[") {
                let step = if self.eat("*") { Step::Elements } else { self.subscripts()? };
                self.expect("]").map(|()| step)?
            } else if self.eat("?") {
                self.filters += 1;
                let predicate = self.enclosed()?.into_predicate()?;
                self.filters -= 1;
                Step::Filter(predicate)
            } else {
                return Ok(chain);
            });
        }
    }

    fn start(&mut self) -> Result<Start> {
        Ok(match self.next()? {
            Token::Symbol("$") => Start::Root,
            Token::Symbol("@") if self.filters > 0 => Start::Current,
            Token::Word(word) if word.eq_ignore_ascii_case("last") && self.subscripts > 0 => Start::Last,
            Token::Word("null") => Start::Literal(Jsonb::Null),
            Token::Word(word @ ("true" | "false")) => Start::Literal(Jsonb::Boolean(word == "true")),
            Token::Number(digits) => {
                let number = Numeric::parse(digits)?.to_string();
                self.digits += number.len();
                Start::Literal(Jsonb::Number(number.into()))
            }
            Token::String(text) => Start::Literal(Jsonb::String(text.into())),
            Token::Variable(name) => Start::Variable(name),
            Token::Symbol(_) | Token::Word(_) => return Err(malformed()),
        })
    }

    fn subscripts(&mut self) -> Result<Step> {
        let mut ranges = Vec::new();
        self.subscripts += 1;
        while ranges.is_empty() || self.eat(",") {
            ranges.push((self.value()?, self.eat("to").then(|| self.value()).transpose()?));
        }
        self.subscripts -= 1;
        Ok(Step::Subscripts(ranges))
    }

    /// What follows a period.
    fn member(&mut self) -> Result<Step> {
        Ok(match self.next()? {
            Token::Symbol("*") => Step::Members,
            Token::Symbol("**") if self.eat("{") => {
                let first = self.level()?;
                let last = if self.eat("to") { self.level()? } else { first };
                self.expect("}").map(|()| Step::Descendants(first, last))?
            }
            Token::Symbol("**") => Step::Descendants(0, DEEPEST),
            Token::Word(name) if self.eat("(") => {
                method(name).and_then(|step| self.expect(")").map(|()| step))?
            }
            Token::Word(name) => Step::Member(name.to_owned()),
            Token::String(name) => Step::Member(name),
            Token::Symbol(_) | Token::Number(_) | Token::Variable(_) => return Err(malformed()),
        })
    }

    fn level(&mut self) -> Result<u32> {
        if self.eat("last") {
            return Ok(DEEPEST);
        }
        let Token::Number(digits) = self.next()? else { return Err(malformed()) };
        digits.parse().map(i32::cast_unsigned).map_err(|_| malformed())
    }
}

fn method(name: &str) -> Result<Step> {
    Ok(match &*name.to_ascii_lowercase() {
        "type" => Step::Type,
        "size" => Step::Size,
        "double" => Step::Double,
        "abs" => Step::Numeric(|number| Ok(number.abs())),
        "ceiling" => Step::Numeric(ceil),
        "floor" => Step::Numeric(floor),
        "datetime" | "keyvalue" => return Err(Error::unsupported(format!("the jsonpath method {name}()"))),
        _ => return Err(malformed()),
    })
}
