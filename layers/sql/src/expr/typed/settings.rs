//! Refuses a statement whose expressions would miss the effect of its own `set_config`.

use super::Typed;
use crate::error::{Result, refuse_if};
use crate::expr::trees::contains;
use datafusion::logical_expr::Expr;
use ebla_pgtypes::{SettingUse, depends_on_style};
use ebla_schema::{Column, Datum, Type};
use std::cell::Cell;

/// Expressions use the values that these settings had at the start of their statement.
const FIXED: [&str; 6] =
    ["timezone", "datestyle", "intervalstyle", "extra_float_digits", "bytea_output", "search_path"];

/// What the calls and casts of a plan do with settings.
#[derive(Default)]
pub(crate) struct SettingUses {
    /// Whether it calls `current_setting`, and `set_config`.
    reads: Cell<bool>,
    changes: Cell<bool>,
    /// Whether this plan or an earlier one of its statement calls `set_config`.
    pub(super) has_changed: Cell<bool>,
    /// Whether it may depend on one of [`FIXED`], and may change one.
    reads_fixed: Cell<bool>,
    changes_fixed: Cell<bool>,
}

impl SettingUses {
    pub(super) fn note_call(&self, declared: Option<SettingUse>, arguments: &[Typed], result: &Type) {
        match (declared, arguments) {
            (Some(SettingUse::Changes), [name, ..]) => {
                let may_be_fixed = match name.value() {
                    Some(Datum::Text(name)) => FIXED.contains(&&*name.to_ascii_lowercase()),
                    // The statement is bound again once its parameters have values.
                    _ => !contains(&name.expr, |part| matches!(part, Expr::Placeholder(_))),
                };
                self.changes.set(true);
                self.has_changed.set(true);
                self.changes_fixed.update(|changes| changes || may_be_fixed);
            }
            (Some(SettingUse::Reads), _) => self.reads.set(true),
            (Some(SettingUse::Depends), _) => self.reads_fixed.set(true),
            (_, []) => {}
            (None, _) => self.note_types(arguments.iter().map(|argument| &argument.kind).chain([result])),
        }
    }

    /// Notes the types of a call or a cast.
    pub(super) fn note_types<'a>(&self, types: impl Iterator<Item = &'a Type> + Clone) {
        self.reads_fixed.update(|reads| reads || depends_on_style(types));
    }

    /// Ends a plan. A `current_setting` may run once for many rows, so a row would not see the change of the row before it.
    pub(crate) fn check(&self, columns: &[Column], is_one_row: bool) -> Result<()> {
        let (reads, changes, changes_fixed) =
            (self.reads.take(), self.changes.take(), self.changes_fixed.take());
        if !is_one_row && changes {
            refuse_if(reads, "set_config together with current_setting in a query with FROM")?;
            self.note_types(columns.iter().map(|column| &column.kind).chain([&Type::Text]));
        }
        refuse_if(
            self.reads_fixed.take() && changes_fixed,
            "set_config of the time zone, a style or the search path in a statement that depends on one",
        )
    }
}
