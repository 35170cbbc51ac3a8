//! Properties of the parsers, and the bounds of pattern matching. The `.slt` files compare results with PostgreSQL.

use super::*;
use crate::limits::REGEX_DEPTH_MAX;
use proptest::prelude::*;

fn run_in(context: &Context, name: &str, strings: &[&str]) -> Result<Value, &'static str> {
    let arguments: Vec<_> = strings.iter().copied().map(text).collect();
    let types = vec![Type::Text; strings.len()];
    let function =
        crate::overloads(name).iter().find(|function| function.signature.parameters.len() == strings.len());
    let call = Call { arguments: &arguments, types: &types, result: &Type::Text, context };
    function.unwrap().value(&call).map_err(|error| error.state)
}

fn run(name: &str, strings: &[&str]) -> Result<Value, &'static str> {
    run_in(&Context::default(), name, strings)
}

#[test]
fn nested_wildcards_take_no_exponential_time() {
    let string = "a".repeat(500);
    assert_eq!(run("~~", &[&string, &("%a".repeat(100) + "b")]), Ok(Datum::Boolean(false)));
    assert_eq!(run("~", &[&string, r"\m(a*)*b"]), Ok(Datum::Boolean(false)));
}

#[test]
fn an_interrupt_stops_a_match() {
    let context = Context::default();
    context.interrupt.raise();
    assert_eq!(run_in(&context, "~~", &["aaa", "%ab"]), Err("57014"));
    assert_eq!(run_in(&context, "regexp_match", &["aaa", r"(a*)\1b"]), Err("57014"));
}

#[test]
fn expressions_are_bounded_in_depth_and_size() {
    let nested = |depth| "(b|c?".repeat(depth) + "a" + &")+".repeat(depth);
    assert_eq!(
        run("regexp_match", &["a", &nested(REGEX_DEPTH_MAX)]),
        Ok(Datum::List(vec![text("a"); REGEX_DEPTH_MAX]))
    );
    assert_eq!(run("~", &["a", &nested(REGEX_DEPTH_MAX + 1)]), Err("54000"));
    assert_eq!(run("~", &["a", "(((){255}){255}){255}"]), Err("54000"));
}

proptest! {
    #[test]
    fn bytes_survive_each_text_form(data: Vec<u8>, escapes_bytea: bool) {
        let mut context = Context::default();
        context.style.escapes_bytea = escapes_bytea;
        let value = bytes(data.clone());
        prop_assert_eq!(&input(&output(&value, &Type::Bytea, &context)?, &Type::Bytea, &context)?, &value);
        prop_assert_eq!(codecs::from_base64(&codecs::to_base64(&data))?, data);
    }

    #[test]
    fn keys_sort_as_their_strings(left in "[\0\x01a]{0,3}", right in "[\0\x01a]{0,3}") {
        prop_assert_eq!(crate::compare(&text(&left), &text(&right), &Type::Name)?, left.cmp(&right));
    }

    #[test]
    fn a_quoted_identifier_parses(name in "[aZé1_\". ]{1,6}") {
        let quoted = quote_ident(&name);
        prop_assert_eq!(identifiers::identifier(&quoted), Some((name.clone(), "")));
    }

    #[test]
    fn malformed_specifiers_and_escapes_are_reported(source in r"[-%*$01sILé\\u+D8]{0,8}") {
        prop_assert!(matches!(run("format", &[&source, "2"]), Ok(_) | Err("22023")));
        prop_assert!(matches!(run("unistr", &[&source]), Ok(_) | Err("22023" | "42601")));
    }

    /// An empty lookahead keeps an expression from the prefilter.
    #[test]
    fn the_prefilter_changes_no_match(pattern in r"([abé.]|[-()|*+?^$\[\]{}1,]|\\[1dy]){0,9}", string in "[abé1]{0,6}") {
        prop_assert_eq!(run("regexp_match", &[&string, &pattern]), run("regexp_match", &[&string, &format!("(?=){pattern}")]));
    }
}
