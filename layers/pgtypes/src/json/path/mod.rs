//! SQL/JSON paths. A `jsonpath` is held as its source.
//!
//! | File | What it holds |
//! |---|---|
//! | `tokens.rs`, `parser.rs`, `tree.rs` | reads a path |
//! | `items.rs` | the items that an expression gives |
//! | `predicates.rs` | three-valued conditions |

mod items;
mod parser;
mod predicates;
mod tokens;
mod tree;

use super::tree::Jsonb;
use super::{datum, invalid};
use crate::limits::{JSON_PATH_CACHE_ENTRIES, JSON_PATH_CACHED_BYTES_MAX};
use crate::{Call, Context, Error, Function, Result, Rows, Value};
use ebla_schema::Datum;
use items::{Found, Item, Scope};
use std::cell::RefCell;
use std::rc::Rc;
use tree::Path;

thread_local! {
    /// Paths with their sources. The most recently used comes first.
    static CACHE: RefCell<Vec<(String, Rc<Path>)>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn functions() -> Vec<Function> {
    const PARAMETERS: &str = "target jsonb, path jsonpath, vars jsonb = {}, silent bool = false";
    let operators = [
        Function::scalar("@?(jsonb, jsonpath) bool", exists),
        Function::scalar("@@(jsonb, jsonpath) bool", matches),
    ];
    // The time zone matters only to `datetime()`.
    let named = |zone: &str| {
        let of = |name, result| format!("jsonb_path_{name}{zone}({PARAMETERS}) {result}");
        [
            Function::scalar(&of("exists", "bool"), exists),
            Function::scalar(&of("match", "bool"), matches),
            Function::set(&of("query", "jsonb"), rows),
            Function::scalar(&of("query_array", "jsonb"), |call| {
                Ok(datum(format!("[{}]", texts(call, usize::MAX)?.join(", "))))
            }),
            Function::scalar(&of("query_first", "jsonb"), |call| {
                Ok(texts(call, 1)?.pop().map_or(Datum::Null, datum))
            }),
        ]
    };
    operators
        .into_iter()
        .chain(named(""))
        .chain(named("_tz").map(Function::stable))
        .map(Function::costly)
        .collect()
}

pub(super) fn input(source: &str, context: &Context) -> Result<Value> {
    cached(source, context).map(|_| datum(source))
}

fn cached(source: &str, context: &Context) -> Result<Rc<Path>> {
    CACHE.with_borrow_mut(|cache| {
        if let Some(index) = cache.iter().position(|(known, _)| known == source) {
            cache[..=index].rotate_right(1);
            return Ok(Rc::clone(&cache[0].1));
        }
        let path = Rc::new(parser::parse(source, context)?);
        if source.len() + path.digits <= JSON_PATH_CACHED_BYTES_MAX {
            cache.insert(0, (source.to_owned(), Rc::clone(&path)));
            cache.truncate(JSON_PATH_CACHE_ENTRIES);
        }
        Ok(path)
    })
}

/// None after an error in the data. Others, such as a cancellation, stay errors.
fn suppressed<T>(result: Result<T>) -> Result<Option<T>> {
    result.map(Some).or_else(|error| if error.state.starts_with("22") { Ok(None) } else { Err(error) })
}

/// The operators are always silent.
fn is_silent(call: &Call<'_>) -> bool {
    call.boolean(3).unwrap_or(true)
}

/// Hands over the items of a call, and whether no error was suppressed.
fn evaluate<T>(
    call: &Call<'_>,
    needs_one: bool,
    finish: impl FnOnce(&[Item<'_>], bool) -> Result<T>,
) -> Result<T> {
    let (path, root) = (cached(call.text(1)?, call.context)?, &Jsonb::argument(call, 0)?);
    let variables = match (call.arguments.len() > 2).then(|| Jsonb::argument(call, 2)).transpose()? {
        Some(Jsonb::Object(members)) => Some(members),
        Some(_) => return Err(invalid("\"vars\" is not an object: give the variables as its members")),
        None => None,
    };
    let mut scope = Scope::new(root, variables.as_deref().unwrap_or_default(), path.is_lax, call.context);
    scope.is_silent = is_silent(call);
    let mut found = Found::new(needs_one && path.is_lax);
    let ended = scope.evaluate(&path.expression, &mut found);
    finish(&found.items, if scope.is_silent { suppressed(ended)?.is_some() } else { ended.map(|()| true)? })
}

fn exists(call: &Call<'_>) -> Result<Value> {
    evaluate(call, true, |items, is_whole| {
        Ok(if is_whole { Datum::Boolean(!items.is_empty()) } else { Datum::Null })
    })
}

fn matches(call: &Call<'_>) -> Result<Value> {
    evaluate(call, false, |items, _| match items {
        [only] if let Jsonb::Boolean(holds) = **only => Ok(Datum::Boolean(holds)),
        [only] if let Jsonb::Null = **only => Ok(Datum::Null),
        _ if is_silent(call) => Ok(Datum::Null),
        _ => Err(Error::new("22038", "single boolean result is expected: give a predicate")),
    })
}

fn texts(call: &Call<'_>, count: usize) -> Result<Vec<String>> {
    let mut bytes = 0;
    let print = |item: &Item<'_>| {
        let text = item.text(call.context)?;
        bytes += size_of::<String>() + text.len();
        call.context.check_size(bytes).map(|()| text)
    };
    evaluate(call, false, |items, _| items.iter().take(count).map(print).collect())
}

fn rows(call: &Call<'_>) -> Result<Rows> {
    Ok(Box::new(texts(call, usize::MAX)?.into_iter().map(datum).map(Ok)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{JSON_PATH_DEPTH_MAX, JSON_PATH_TOKENS_MAX};
    use ebla_schema::Type;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    fn query(path: &str) -> Result<Vec<String>> {
        let (arguments, context) = (&[datum("[1]"), datum(path)], &Context::default());
        texts(&Call { arguments, types: &[], result: &Type::Jsonb, context }, usize::MAX)
    }

    proptest! {
        #![proptest_config(Config { cases: 5_000, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn any_text_runs_or_is_refused(path in r#"\$?(last| to |\\u|==|[-$@.*?()\[\]{}"\\01eéx ]){0,10}"#) {
            prop_assert!(query(&path).err().is_none_or(|error| error.state != "XX000"));
        }
    }

    #[test]
    fn only_small_and_recent_paths_stay_parsed() {
        let path = |source: &str| cached(source, &Context::default()).unwrap();
        let (used, unused) = (path("$.used"), path("$.unused"));
        for index in 0..JSON_PATH_CACHE_ENTRIES {
            query(&format!("$[{index}]")).unwrap();
            assert!(Rc::ptr_eq(&used, &path("$.used")));
        }
        assert!(!Rc::ptr_eq(&unused, &path("$.unused")));
        assert_eq!(Rc::strong_count(&path("1e9999")), 1);
    }

    #[test]
    fn the_longest_paths_fit_a_small_stack() {
        let work = || {
            let (count, depth) = (JSON_PATH_TOKENS_MAX / 2 - 1, JSON_PATH_DEPTH_MAX - 1);
            let filters = format!("${}{}", "?(@".repeat(depth), ">0)".repeat(depth));
            for path in
                [format!("1{}", "*1".repeat(count)), format!("$[0]{}", ".**".repeat(count - 1)), filters]
            {
                assert_eq!(query(&path).unwrap(), ["1"]);
            }
            assert_eq!(query(&"-".repeat(2 * depth)).unwrap_err().state, "54000");
        };
        std::thread::Builder::new().stack_size(1 << 20).spawn(work).unwrap().join().unwrap();
    }
}
