//! `CREATE`, `ALTER`, `DROP` and `COMMENT ON EXTENSION`.

use super::{Ddl, ExtensionChange, comment_text, name};
use crate::error::{Result, refuse_if};
use crate::parse::commands::{eat, list};
use datafusion::sql::sqlparser::parser::Parser;

/// None if another statement follows.
pub(super) fn statement(parser: &mut Parser<'_>) -> Result<Option<Ddl>> {
    let (names, change) = if eat(parser, "create extension") {
        let (if_not_exists, extension, _) =
            (eat(parser, "if not exists"), name(parser)?, eat(parser, "with"));
        let (mut schema, mut version) = (None, None);
        loop {
            if eat(parser, "schema") {
                schema = Some(name(parser)?);
            } else if eat(parser, "version") {
                version = Some(parser.parse_literal_string()?);
            } else if !eat(parser, "cascade") {
                break (vec![extension], ExtensionChange::Create { if_not_exists, schema, version });
            }
        }
    } else if eat(parser, "drop extension") {
        let (if_exists, names) = (eat(parser, "if exists"), list(parser, name)?);
        let cascades = !eat(parser, "restrict") && eat(parser, "cascade");
        (names, ExtensionChange::Drop { if_exists, cascades })
    } else if eat(parser, "comment on extension") {
        (vec![name(parser)?], ExtensionChange::Comment(comment_text(parser)?))
    } else if eat(parser, "alter extension") {
        let extension = name(parser)?;
        refuse_if(!eat(parser, "update") || eat(parser, "to"), "this form of ALTER EXTENSION")?;
        (vec![extension], ExtensionChange::Update)
    } else {
        return Ok(None);
    };
    Ok(Some(Ddl::Extension { names, change }))
}
