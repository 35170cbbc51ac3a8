//! The constraints of a table or a column.

use super::{Action, Actions, Deferral, Index, NewConstraint, NewRule, Syntax, name};
use crate::error::{Result, bad_query, refuse_if};
use crate::parse::commands::{eat, enclosed, expect, expected, in_parentheses, is_next, list};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

pub(super) fn deferral(parser: &mut Parser<'_>) -> Result<Deferral> {
    let phrases = ["not deferrable", "deferrable", "initially deferred", "initially immediate"];
    let given: Vec<_> =
        std::iter::from_fn(|| phrases.into_iter().find(|phrase| eat(parser, phrase))).collect();
    match phrases.map(|phrase| given.contains(&phrase)) {
        [_, false, false, _] => Ok(Deferral::Never),
        [false, true, false, _] => Ok(Deferral::Immediate),
        [false, _, true, false] => Ok(Deferral::Deferred),
        _ => Err(bad_query("42601", "the clauses about deferral contradict each other: remove one")),
    }
}

fn action(parser: &mut Parser<'_>) -> Result<Action> {
    let action = Action::ALL.into_iter().find(|action| eat(parser, action.text()));
    refuse_if(parser.consume_token(&Token::LParen), "an action on only some columns")?;
    action.map_or_else(|| expected(parser, "CASCADE, SET, RESTRICT or NO ACTION"), Ok)
}

impl Syntax<'_> {
    pub(super) fn table_constraint(self, parser: &mut Parser<'_>) -> Result<Option<NewConstraint>> {
        let label = eat(parser, "constraint").then(|| name(parser)).transpose()?;
        let has_clauses = is_next(parser, 1, "using") || parser.peek_nth_token_ref(1).token == Token::LParen;
        refuse_if(is_next(parser, 0, "exclude") && has_clauses, "an exclusion constraint")?;
        self.constraint(parser, label, None)
    }

    /// The constraint that follows, if one does. It is that of a `column`, or else of the table.
    pub(super) fn constraint(
        self,
        parser: &mut Parser<'_>,
        label: Option<String>,
        column: Option<&str>,
    ) -> Result<Option<NewConstraint>> {
        let columns = |parser: &mut Parser<'_>| {
            let names =
                column.map_or_else(|| enclosed(parser, name), |column| Ok(vec![column.to_owned()]))?;
            if names.is_empty() { expected(parser, "a list of columns") } else { Ok(names) }
        };
        let included = |parser: &mut Parser<'_>| {
            let follows = column.is_none() && eat(parser, "include");
            let names = if follows { in_parentheses(parser, |it| list(it, name))? } else { Vec::new() };
            refuse_if(is_next(parser, 0, "using|with"), "this form of constraint").map(|()| names)
        };
        let is_primary = is_next(parser, 0, "primary");
        let (columns, rule) = if column.is_none()
            && (eat(parser, "primary key using index") || eat(parser, "unique using index"))
        {
            (Vec::new(), NewRule::OfIndex { index: name(parser)?, is_primary })
        } else if eat(parser, "primary key") {
            (columns(parser)?, NewRule::PrimaryKey(included(parser)?))
        } else if eat(parser, "unique") {
            let nulls_are_equal = !eat(parser, "nulls distinct") && eat(parser, "nulls not distinct");
            let index = Index { is_unique: true, is_constraint: true, nulls_are_equal, ..Index::default() };
            (columns(parser)?, NewRule::Index(Index { included: included(parser)?, ..index }))
        } else if eat(parser, "check") {
            let condition = Box::new(in_parentheses(parser, |it| Ok(it.parse_expr()?))?);
            eat(parser, "no inherit");
            (Vec::new(), NewRule::Check(condition))
        } else if column.is_none() && eat(parser, "foreign key")
            || column.is_some() && is_next(parser, 0, "references")
        {
            (columns(parser)?, self.reference(parser)?)
        } else {
            return label.map_or(Ok(None), |_| expected(parser, "a constraint"));
        };
        refuse_if(deferral(parser)? != Deferral::Never, "DEFERRABLE for anything but a foreign key")?;
        let is_valid = column.is_some() || !eat(parser, "not valid");
        let is_key = matches!(rule, NewRule::PrimaryKey(_) | NewRule::Index(_) | NewRule::OfIndex { .. });
        refuse_if(is_key && !is_valid, "NOT VALID for a key")?;
        Ok(Some(NewConstraint { name: label, columns, rule, is_valid }))
    }

    fn reference(self, parser: &mut Parser<'_>) -> Result<NewRule> {
        expect(parser, "references")?;
        let (parent, columns, mut actions) =
            (super::relation(parser)?, enclosed(parser, name)?, Actions::default());
        refuse_if(eat(parser, "match partial"), "MATCH PARTIAL")?;
        let is_full = !eat(parser, "match simple") && eat(parser, "match full");
        while eat(parser, "on") {
            if eat(parser, "delete") {
                actions.on_delete = action(parser)?;
            } else {
                actions.on_update = expect(parser, "update").and_then(|()| action(parser))?;
            }
        }
        actions.deferral = deferral(parser)?;
        Ok(NewRule::Foreign { parent, columns, is_full, actions })
    }
}
