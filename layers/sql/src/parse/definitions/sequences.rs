//! The options of a sequence.

use super::{SequenceOption, Syntax};
use crate::error::{Failure, Result, bad_query};
use crate::parse::commands::{eat, expected};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use ebla_pgtypes::Context;
use ebla_schema::{Datum, Type};
use std::mem::discriminant;

fn number(parser: &mut Parser<'_>) -> Result<i64> {
    let sign =
        if !parser.consume_token(&Token::Plus) && parser.consume_token(&Token::Minus) { "-" } else { "" };
    if let Token::Number(digits, _) = parser.next_token().token
        && let Datum::Integer(number) =
            ebla_pgtypes::input(&format!("{sign}{digits}"), &Type::Bigint, &Context::default())
                .map_err(Failure::from)?
    {
        return Ok(number);
    }
    parser.prev_token();
    expected(parser, "a number")
}

impl Syntax<'_> {
    pub(super) fn sequence_options(self, parser: &mut Parser<'_>) -> Result<Vec<SequenceOption>> {
        let mut options = Vec::new();
        while let Some(option) = self.sequence_option(parser)? {
            if options.iter().any(|earlier| discriminant(earlier) == discriminant(&option)) {
                return Err(bad_query("42601", "an option of the sequence appears twice: remove one"));
            }
            options.push(option);
        }
        Ok(options)
    }

    fn sequence_option(self, parser: &mut Parser<'_>) -> Result<Option<SequenceOption>> {
        let phrases = "as,increment by,increment,minvalue,maxvalue,no minvalue,no maxvalue,start with,start,restart with,\
                       restart,cache,cycle,no cycle,owned by none,owned by,sequence name";
        let Some(phrase) = phrases.split(',').find(|phrase| eat(parser, phrase)) else { return Ok(None) };
        let has_number =
            matches!(parser.peek_token_ref().token, Token::Number(..) | Token::Plus | Token::Minus);
        Ok(Some(match phrase {
            "as" => SequenceOption::As(parser.parse_data_type()?),
            "increment by" | "increment" => SequenceOption::Increment(number(parser)?),
            "minvalue" => SequenceOption::Min(Some(number(parser)?)),
            "maxvalue" => SequenceOption::Max(Some(number(parser)?)),
            "no minvalue" => SequenceOption::Min(None),
            "no maxvalue" => SequenceOption::Max(None),
            "start with" | "start" => SequenceOption::Start(number(parser)?),
            "restart" if !has_number => SequenceOption::Restart(None),
            "restart with" | "restart" => SequenceOption::Restart(Some(number(parser)?)),
            "cache" => SequenceOption::Cache(number(parser)?),
            "cycle" | "no cycle" => SequenceOption::Cycle(phrase == "cycle"),
            "owned by none" => SequenceOption::Owner(None),
            "owned by" => SequenceOption::Owner(Some(super::column_of_table(parser)?)),
            _ => SequenceOption::Name(super::relation(parser)?),
        }))
    }
}
