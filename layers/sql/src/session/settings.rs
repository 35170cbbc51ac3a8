//! `SET`, `RESET` and `SHOW`.

use crate::catalog::settings::known::known;
use crate::catalog::settings::{ISOLATION, READ_ONLY, SEARCH_PATH, Shared};
use crate::error::{Failure, Result, bad_query, unsupported};
use crate::parse::{ROLES, folded, parts, string_of};
use crate::run::answer::Answer;
use datafusion::sql::sqlparser::ast::{
    ContextModifier, DateTimeField, Expr, Ident, Interval, Reset, Set, SetSessionAuthorizationParamKind,
    TransactionAccessMode, TransactionMode, UnaryOperator, Value,
};
use ebla_pgtypes::session::Session as _;
use ebla_pgtypes::strings::quote_ident;
use ebla_schema::{Column, Datum, Type};

const ZONE: &str = "timezone";
const ENCODING: &str = "client_encoding";
const AUTHORIZATION: &str = "session_authorization";

impl Shared {
    pub(crate) fn run_set(&self, set: &Set) -> Result<()> {
        match set {
            Set::SingleAssignment { scope, variable, values, hivevar: false } => {
                let name = parts(variable).join(".");
                self.set(&name, joined(&name, values)?.as_deref(), *scope == Some(ContextModifier::Local))?;
            }
            Set::SetTimeZone { local, value } => self.set(ZONE, zone(value)?.as_deref(), *local)?,
            Set::SetNames { charset_name, collation_name: None } => {
                self.set(ENCODING, Some(&charset_name.value), false)?
            }
            Set::SetNamesDefault {} => self.set(ENCODING, None, false)?,
            Set::SetRole { role_name, .. } => self
                .set("role", role_name.as_ref().map(folded).as_deref(), false)
                .map_err(|_| unsupported(ROLES))?,
            Set::SetSessionAuthorization(to) if to.kind == SetSessionAuthorizationParamKind::Default => {
                self.set(AUTHORIZATION, None, false)?;
            }
            Set::SetSessionAuthorization(_) => return Err(unsupported(ROLES)),
            Set::SetTransaction { modes, snapshot: None, session } => self.set_modes(modes, *session)?,
            _ => return Err(unsupported("this form of SET")),
        }
        Ok(())
    }

    /// Sets the modes of this transaction, or the defaults for later ones.
    pub(crate) fn set_modes(&self, modes: &[TransactionMode], are_defaults: bool) -> Result<()> {
        let prefix = if are_defaults { "default_" } else { "" };
        for mode in modes {
            let (name, value) = match mode {
                TransactionMode::AccessMode(access) => {
                    (READ_ONLY, (*access == TransactionAccessMode::ReadOnly).to_string())
                }
                TransactionMode::IsolationLevel(level) => (ISOLATION, level.to_string()),
            };
            self.set(&format!("{prefix}{name}"), Some(&value), !are_defaults)?;
        }
        Ok(())
    }

    pub(crate) fn reset(&self, reset: &Reset) -> Result<()> {
        match reset {
            Reset::ALL => self.reset_all(),
            Reset::SessionAuthorization => self.set(AUTHORIZATION, None, false)?,
            Reset::ConfigurationParameter(name) => self.set(&parts(name).join("."), None, false)?,
        }
        Ok(())
    }

    pub(crate) fn show(&self, words: &[Ident]) -> Result<Answer> {
        let name = words.iter().map(folded).collect::<Vec<_>>().join(".");
        let name = match name.as_str() {
            "all" => return Ok(self.show_all()),
            "transaction.isolation.level" => ISOLATION,
            "time.zone" => ZONE,
            "session.authorization" => AUTHORIZATION,
            name => name,
        };
        let column = Column::new(known(name).map_or(name, |(name, ..)| name), Type::Text);
        Ok(Answer::of("SHOW", [column], vec![vec![Datum::Text(self.setting(name)?.into())]]))
    }

    fn show_all(&self) -> Answer {
        let settings = self.current();
        let mut all: Vec<_> = settings.all().collect();
        all.sort_by_key(|(name, _)| name.to_ascii_lowercase());
        let text = |text: &str| Datum::Text(text.to_owned().into());
        let rows = all.into_iter().map(|(name, value)| vec![text(name), text(value), Datum::Null]).collect();
        Answer::of("SHOW", ["name", "setting", "description"].map(|name| Column::new(name, Type::Text)), rows)
    }
}

fn is_keyword(value: &Expr, keyword: &str) -> bool {
    matches!(value, Expr::Identifier(word) if word.quote_style.is_none() && folded(word) == keyword)
}

/// The arguments of `SET` as one value. None for `DEFAULT`.
fn joined(name: &str, values: &[Expr]) -> Result<Option<String>> {
    if matches!(values, [value] if is_keyword(value, "default")) {
        return Ok(None);
    }
    let mut words =
        values.iter().map(|value| word(value).ok_or_else(malformed)).collect::<Result<Vec<_>>>()?;
    if name.eq_ignore_ascii_case(SEARCH_PATH) {
        words = words.iter().map(|word| quote_ident(word).into_owned()).collect();
    } else if words.len() > 1 && !name.eq_ignore_ascii_case("datestyle") {
        return Err(bad_query("22023", format!("{name} takes only one value: put it in quotes")));
    }
    Ok(Some(words.join(", ")))
}

fn malformed() -> Failure {
    bad_query("42601", "SET takes a string, a number or a name: compute other values with set_config()")
}

fn word(value: &Expr) -> Option<String> {
    match value {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::UnaryOp { op: UnaryOperator::Plus, expr } => number(expr),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => Some(format!("-{}", number(expr)?)),
        Expr::Value(literal) if let Value::Boolean(truth) = literal.value => Some(truth.to_string()),
        _ => number(value).or_else(|| string_of(value)),
    }
}

fn number(value: &Expr) -> Option<String> {
    let Expr::Value(literal) = value else { return None };
    let Value::Number(digits, _) = &literal.value else { return None };
    Some(digits.parse::<i32>().map_or_else(|_| digits.clone(), |integer| integer.to_string()))
}

/// The argument of `SET TIME ZONE`.
fn zone(value: &Expr) -> Result<Option<String>> {
    match value {
        _ if is_keyword(value, "local") => Ok(None),
        Expr::Interval(Interval { value, leading_field, last_field, .. }) => {
            let text = string_of(value).ok_or_else(malformed)?;
            let unit = match (leading_field, last_field) {
                (None, None) => "",
                (Some(DateTimeField::Hour), Some(DateTimeField::Minute))
                    if text.matches(':').count() == 1 =>
                {
                    ""
                }
                (Some(DateTimeField::Hour), None) if text.parse::<i32>().is_ok() => " hours",
                _ => return Err(unsupported("this interval as a time zone")),
            };
            Ok(Some(format!("interval '{text}{unit}'")))
        }
        _ => joined(ZONE, std::slice::from_ref(value)),
    }
}
