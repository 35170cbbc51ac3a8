//! The definition of a column, and `ALTER COLUMN`.

use super::{ColumnChange, NewColumn, NewConstraint, NewRule, Syntax, name};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::commands::{eat, expect, expected, in_parentheses, is_next};
use crate::parse::unqualified;
use datafusion::sql::sqlparser::ast::{DataType, ObjectName};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

/// The type of the column, if this is a kind of `serial`.
fn serial(data_type: &DataType) -> Option<DataType> {
    let DataType::Custom(name, _) = data_type else { return None };
    match &*unqualified(name) {
        "smallserial" | "serial2" => Some(DataType::SmallInt(None)),
        "serial" | "serial4" => Some(DataType::Integer(None)),
        "bigserial" | "serial8" => Some(DataType::BigInt(None)),
        _ => None,
    }
}

/// All collations sort by bytes.
pub(crate) fn collation_named(name: &ObjectName) -> Result<&'static str> {
    let known = ["default", "C", "POSIX"].into_iter().find(|known| *known == unqualified(name));
    known.ok_or_else(|| unsupported("a collation other than \"C\""))
}

/// That of a `COLLATE` clause, if one follows.
fn collation(parser: &mut Parser<'_>) -> Result<Option<&'static str>> {
    eat(parser, "collate").then(|| collation_named(&parser.parse_object_name(false)?)).transpose()
}

/// `ALWAYS` or `BY DEFAULT`.
fn is_always(parser: &mut Parser<'_>) -> Result<bool> {
    Ok(eat(parser, "always") || expect(parser, "by default").map(|()| false)?)
}

fn check_agreement(NewColumn { name, changes, .. }: &NewColumn) -> Result<()> {
    let defaults =
        changes.iter().filter(|it| matches!(it, ColumnChange::Default(_) | ColumnChange::Generate(..)));
    let says =
        |value: bool| changes.iter().any(|it| matches!(it, ColumnChange::NotNull(own) if *own == value));
    let why = if defaults.count() > 1 {
        "has several defaults"
    } else if says(true) && says(false) {
        "is both NULL and NOT NULL"
    } else {
        return Ok(());
    };
    Err(bad_query("42601", format!("column {name:?} {why}: remove one")))
}

impl Syntax<'_> {
    pub(super) fn column(self, parser: &mut Parser<'_>) -> Result<NewColumn> {
        let mut column = NewColumn {
            if_not_exists: eat(parser, "if not exists"),
            name: name(parser)?,
            data_type: parser.parse_data_type()?,
            changes: Vec::new(),
            constraints: Vec::new(),
        };
        if let Some(integer) = serial(&column.data_type) {
            column.data_type = integer;
            column.changes.extend([ColumnChange::NotNull(true), ColumnChange::Generate(None, Vec::new())]);
        }
        loop {
            let label = eat(parser, "constraint").then(|| name(parser)).transpose()?;
            if eat(parser, "null") {
                column.changes.push(ColumnChange::NotNull(false));
            } else if eat(parser, "not null") {
                column.changes.push(ColumnChange::NotNull(true));
            } else if eat(parser, "default") {
                self.grammar.restrict_next();
                column.changes.push(ColumnChange::Default(Some(Box::new(parser.parse_expr()?))));
            } else if !is_next(parser, 3, "identity") && eat(parser, "generated always as") {
                let rule = NewRule::Generated(Box::new(in_parentheses(parser, |it| Ok(it.parse_expr()?))?));
                let columns = vec![column.name.clone()];
                expect(parser, "stored")?;
                column.constraints.push(NewConstraint { name: None, columns, rule, is_valid: true });
            } else if eat(parser, "generated") {
                column.changes.extend([ColumnChange::NotNull(true), self.identity(parser)?]);
            } else if let Some(constraint) = self.constraint(parser, label, Some(&column.name))? {
                column.constraints.push(constraint);
            } else if let Some(collation) = collation(parser)? {
                column.changes.push(ColumnChange::Collate(collation));
            } else {
                refuse_if(is_next(parser, 0, "compression"), "a method of compression")?;
                return check_agreement(&column).map(|()| column);
            }
        }
    }

    fn identity(self, parser: &mut Parser<'_>) -> Result<ColumnChange> {
        let (is_always, (), mut options) = (is_always(parser)?, expect(parser, "as identity")?, Vec::new());
        if parser.consume_token(&Token::LParen) {
            options = self.sequence_options(parser)?;
            parser.expect_token(&Token::RParen)?;
        }
        Ok(ColumnChange::Generate(Some(is_always), options))
    }

    pub(super) fn column_change(self, parser: &mut Parser<'_>) -> Result<ColumnChange> {
        Ok(if eat(parser, "set not null") {
            ColumnChange::NotNull(true)
        } else if eat(parser, "drop not null") {
            ColumnChange::NotNull(false)
        } else if eat(parser, "set default") {
            ColumnChange::Default(Some(Box::new(parser.parse_expr()?)))
        } else if eat(parser, "drop default") {
            ColumnChange::Default(None)
        } else if eat(parser, "type") || eat(parser, "set data type") {
            let (data_type, collation) = (parser.parse_data_type()?, collation(parser)?);
            let using = eat(parser, "using").then(|| parser.parse_expr()).transpose()?;
            ColumnChange::Type(data_type, using.map(Box::new), collation)
        } else if eat(parser, "add generated") {
            self.identity(parser)?
        } else if eat(parser, "drop identity") {
            ColumnChange::DropIdentity { if_exists: eat(parser, "if exists") }
        } else {
            self.identity_change(parser)?
        })
    }

    fn identity_change(self, parser: &mut Parser<'_>) -> Result<ColumnChange> {
        let (mut always, mut options) = (None, Vec::new());
        while is_next(parser, 0, "restart") || eat(parser, "set") {
            if eat(parser, "generated") {
                always = Some(is_always(parser)?);
            } else {
                let more = self.sequence_options(parser)?;
                refuse_if(more.is_empty(), "this form of ALTER COLUMN")?;
                options.extend(more);
            }
        }
        refuse_if(is_next(parser, 0, "drop|reset"), "this form of ALTER COLUMN")?;
        if always.is_none() && options.is_empty() {
            return expected(parser, "SET, DROP, ADD, TYPE or RESTART");
        }
        Ok(ColumnChange::AlterIdentity(always, options))
    }
}
