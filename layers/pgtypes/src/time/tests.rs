//! Properties of the parsers. The `.slt` files of the SQL layer compare values with PostgreSQL.

use super::calendar::{DAY, days_of};
use super::*;
use crate::{Context, Value, overloads};
use proptest::prelude::*;
use proptest::sample::select;

const NOISE: &str = "([0-9]{1,4}|[0-9]{9,20}|[-+:./, <>PTJMé]|jan|pm|bc|days|ago|est|Asia/Tokyo){0,9}";
const TEMPLATE: &str = "(Y,YYY|YY|IYYY|IW|CC|MM|Mon|RM|D|J|W|HH24|SS|US|TZH|FM|FX|th|[-\" \\\\é]){0,6}";
const TIMESTAMPS: std::ops::Range<i64> = days_of(-4000, 1, 1) * DAY..days_of(9000, 1, 1) * DAY;

fn context(name: &str, value: &str) -> Context {
    let mut context = Context::default();
    context.style.time.set(name, value).unwrap();
    context
}

fn reread(value: &Value, kind: &Type, context: &Context) -> Value {
    input(&output(value, kind, context).unwrap(), kind, context).unwrap()
}

fn call(name: &str, first: Value, kind: Type, template: &str, result: &Type) -> Result<Value> {
    let function =
        overloads(name).iter().find(|each| each.signature.parameters[0].pattern.is(&kind)).unwrap();
    let (arguments, types) = (&[first, Datum::Text(template.into())], &[kind, Type::Text]);
    function.value(&Call { arguments, types, result, context: &Context::default() })
}

#[test]
fn spellings_of_utc_equal_the_default() {
    for name in ["utc", "Etc/UTC", "UCT", "Zulu", "universal", "UTC0", "UTC+00:00"] {
        assert_eq!(context("timezone", name).style.time, TimeStyle::default(), "{name}");
    }
}

proptest! {
    #[test]
    fn timestamps_survive_each_style(us in TIMESTAMPS, setting in select(&[
        ("timezone", "europe/dublin"), ("timezone", "-3.5"), ("timezone", "A-1B,J60,300/3"),
        ("datestyle", "sql"), ("datestyle", "german"), ("datestyle", "postgres, dmy"),
    ])) {
        let value = Datum::Timestamp(us);
        prop_assert_eq!(reread(&value, &Type::Timestamptz, &context(setting.0, setting.1)), value);
    }

    #[test]
    fn intervals_survive_each_style(months in -30..30, days in -2..2, us: i64) {
        for style in ["postgres", "postgres_verbose", "sql_standard", "iso_8601"] {
            let value = Datum::Interval(months, days, us);
            prop_assert_eq!(reread(&value, &Type::Interval, &context("intervalstyle", style)), value);
        }
    }

    #[test]
    fn timestamps_survive_a_template(us in TIMESTAMPS) {
        for template in ["Day, DDth Month YYYY BC HH:MI:SS.US pm", "J SSSS.FF6"] {
            let text = call("to_char", Datum::Timestamp(us), Type::Timestamp, template, &Type::Text)?;
            let value = call("to_timestamp", text, Type::Text, template, &Type::Timestamptz)?;
            prop_assert_eq!(value, Datum::Timestamp(us));
        }
    }

    #[test]
    fn noise_causes_no_internal_error(text in NOISE, template in TEMPLATE) {
        let kinds = [Type::Date, Type::Time, Type::Timestamptz, Type::Interval];
        let inputs = kinds.map(|kind| input(&text, &kind, &Context::default()).err());
        let zone = TimeStyle::default().set("timezone", &text).err();
        let read = call("to_timestamp", Datum::Text(text.into()), Type::Text, &template, &Type::Timestamptz);
        for error in inputs.into_iter().chain([zone, read.err()]).flatten() {
            prop_assert!(error.state.starts_with("22") || error.state == "0A000", "{}", error);
        }
    }
}
