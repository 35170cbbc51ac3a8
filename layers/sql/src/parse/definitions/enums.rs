//! `CREATE TYPE` and `ALTER TYPE`.

use super::{Ddl, EnumChange, Syntax, name};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::commands::{eat, enclosed, expect, expected};
use crate::parse::string_of;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use ebla_pgtypes::limits::NAME_BYTES_MAX;

fn label(parser: &mut Parser<'_>) -> Result<String> {
    match string_of(&parser.parse_expr()?) {
        Some(label) if label.len() <= NAME_BYTES_MAX => Ok(label),
        Some(_) => {
            Err(bad_query("42602", format!("an enum label has at most {NAME_BYTES_MAX} bytes: shorten it")))
        }
        None => expected(parser, "a string"),
    }
}

impl Syntax<'_> {
    pub(super) fn create_type(self, parser: &mut Parser<'_>) -> Result<Ddl> {
        let name = super::relation(parser)?;
        refuse_if(!eat(parser, "as enum"), "jsonb holds several fields, but a type other than an enum")?;
        if parser.peek_token_ref().token != Token::LParen {
            return expected(parser, "a list of labels");
        }
        let is_empty = parser.consume_tokens(&[Token::LParen, Token::RParen]);
        Ok(Ddl::CreateEnum { name, labels: if is_empty { Vec::new() } else { enclosed(parser, label)? } })
    }

    pub(super) fn alter_type(self, parser: &mut Parser<'_>) -> Result<Ddl> {
        let altered = super::relation(parser)?;
        let change = if eat(parser, "add value") {
            let (if_not_exists, new, is_after) =
                (eat(parser, "if not exists"), label(parser)?, eat(parser, "after"));
            let neighbor = (is_after || eat(parser, "before")).then(|| label(parser)).transpose()?;
            EnumChange::Add { label: new, if_not_exists, neighbor, is_after }
        } else if eat(parser, "rename value") {
            EnumChange::RenameLabel(label(parser)?, expect(parser, "to").and_then(|()| label(parser))?)
        } else if eat(parser, "rename to") {
            EnumChange::Rename(name(parser)?)
        } else if eat(parser, "owner to") {
            name(parser).map(|_| EnumChange::Owner)?
        } else {
            return Err(unsupported("this form of ALTER TYPE"));
        };
        Ok(Ddl::AlterEnum { name: altered, change })
    }
}
