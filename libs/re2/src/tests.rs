//! Patterns with the results that RE2 gives.

use crate::limits::DEPTH_MAX;
use crate::{Error, Options, Pattern};
use proptest::prelude::*;

fn text(pattern: &str) -> Result<Pattern, Error> {
    Pattern::text(pattern, Options::default())
}

#[test]
fn patterns_have_the_meaning_of_re2() {
    let cases: &[(&str, &[&str], &[&str])] = &[
        ("", &[""], &["a"]),
        ("a|bc|", &["a", "bc", ""], &["abc", "a\n"]),
        ("/users/{id}", &["/users/{id}"], &["/users/"]),
        ("a{,2}b{01}c{1", &["a{,2}b{01}c{1"], &["abc"]),
        ("ab{2,3}?c{0}", &["abb", "abbb"], &["ab", "abab", "abbc"]),
        (r"[\w-.]+", &["a-b.c"], &["a,b"]),
        (r"\Qa.b\E+\Q(", &["a.bb("], &["axb(", "a.ba.b("]),
        (r"\<a\>\_\ ", &["<a>_ "], &["a_ "]),
        (r"\w{1,500}", &["zurich"], &["zürich"]),
        (r"\d\s", &["1\t"], &["١ ", "1\u{b}", "1\u{a0}"]),
        (r"a\bü\B", &["aü"], &[]),
        (r"\101\0\x41\x{1F600}", &["A\0A😀"], &[]),
        ("[a&&b][[a]]", &["&[]", "aa]"], &["aa"]),
        ("[]a-][^]][+--]", &["]a,", "-\n-"], &["a]+"]),
        ("[[:alpha:][:^ascii:]][[:a]", &["a:", "ü["], &["1a"]),
        (r"\pL\p{Greek}\P{^Lu}\PN\p{Zl}", &["üαAx\u{2028}"], &["üaAx\u{2028}"]),
        (r"[^\x{0}-\x{D7FF}\x{E000}-\x{10FFFF}]|\x{D800}", &[], &["\u{D7FF}", "\u{E000}", ""]),
        (r"(?i)k[^k]\W", &["\u{212A}a-"], &["kK-", "ka\u{212A}"]),
        ("(a(?i)b|c)d", &["aBd", "Cd"], &["Abd", "cD"]),
        ("(?i-s:a.)(?s).", &["Ab\n"], &["A\nb"]),
        ("(?m)a$\n^b", &["a\nb"], &[]),
        ("a$\n", &[], &["a\n"]),
        ("(?P<x>a)(?<1>b)(?U)c*(?)", &["abcc"], &[]),
    ];
    for (pattern, matching, others) in cases {
        let compiled = text(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"));
        assert!(matching.iter().all(|input| compiled.matches(input)), "{pattern}");
        assert!(!others.iter().any(|input| compiled.matches(input)), "{pattern}");
    }
}

#[test]
fn what_re2_refuses_is_refused() {
    let patterns = r"( a) a)|(b [a [] [z-a] [a-\d] [[:foo:]] [\b] *a (|+) a** a++ a{2}{3} a{1001} a{2,1} {1}
        (a{100}){11} a{99999999999} \ \1 \8 \e \Z \E \C \u0041 \é \x4 \x+4 \x{} \x{110000} \p \p{Foo} \p{Grek}
        \p{IsGreek} \p{sc=Greek} \p{Alphabetic} (?x)a (?u)a (?-)a (?i-:a) (?=a) (?!a) (?<=a) (?#a) (?P<>a) (?P=a)";
    for pattern in patterns.split_whitespace() {
        assert!(matches!(text(pattern), Err(Error::Syntax { .. })), "{pattern}");
    }
    assert_eq!(text("äb(c").unwrap_err().to_string(), "missing closing ) at character 3");
}

#[test]
fn bytes_are_characters_of_their_own() {
    let matches =
        |pattern: &[u8], input: &[u8]| Pattern::bytes(pattern, Options::default()).unwrap().matches(input);
    assert!(matches(b"\xff\\xfe[^a]\\C", b"\xff\xfe\x80\n"));
    assert!(matches(b"..", "ü".as_bytes()) && !matches(b".", "ü".as_bytes()) && !matches(b".", b"\n"));
    assert!(matches(b"(?i)k", b"K") && !matches(b"(?i)k", "\u{212A}".as_bytes()));
    assert!(Pattern::bytes(br"\x{100}", Options::default()).is_err());
}

#[test]
fn the_caller_decides_whether_a_dot_matches_a_line_feed() {
    let options = Options { dot_matches_newline: true, ..Options::default() };
    let matches = |pattern| Pattern::text(pattern, options).unwrap().matches("\n");
    assert!(matches(".") && !matches("(?-s).") && !text(".").unwrap().matches("\n"));
}

#[test]
fn size_and_depth_are_bounded() {
    let hosts: Vec<String> = (0..5_000).map(|host| format!(r"host-{host}\.example\.net")).collect();
    assert!(text(&hosts.join("|")).unwrap().matches("host-4711.example.net"));
    for large in
        [r"\pL{1000}".to_owned(), r"\pL".repeat(100_000), format!("(?i){}", r"[\0-\x{FFFF}]".repeat(9_999))]
    {
        assert!(matches!(text(&large), Err(Error::TooLarge(_))));
    }
    let nested = |depth: usize| text(&format!("{}b{}", "(a".repeat(depth), ")?".repeat(depth)));
    assert!(nested(DEPTH_MAX / 2).unwrap().matches("aa"));
    for deep in
        [nested(DEPTH_MAX / 2 + 1), text(&"(".repeat(100_000)), text(&format!("a{}", "*(?i)".repeat(9_999)))]
    {
        assert!(deep.unwrap_err().to_string().contains("too deeply"));
    }
}

proptest! {
    #[test]
    fn garbage_compiles_or_is_refused(
        pattern in r"([\\\[\](){}|*+?^$.,:<>\-0-2aipPQExé]|\(\?|\[:|:\]){0,16}",
        input in "[a0é\n]{0,4}",
    ) {
        for compiled in [text(&pattern), Pattern::bytes(pattern.as_bytes(), Options::default())] {
            match compiled {
                Ok(compiled) => _ = compiled.matches(&input),
                Err(Error::Syntax { position, .. }) => prop_assert!((1..=pattern.len()).contains(&position)),
                Err(Error::TooLarge(_)) => {}
            }
        }
    }

    /// Both syntaxes agree on these patterns.
    #[test]
    fn the_automaton_agrees_with_the_full_engine(
        pattern in r"(([ab. ]|\[\^a\]|\(a\|b\*\))[*+?]?|\||\^|\$|\\b|\\B|\(\?m\)){0,6}",
        inputs in proptest::collection::vec("[ab \n]{0,4}", 30),
    ) {
        let ours = text(&pattern).unwrap();
        let theirs = regex_automata::meta::Regex::new(&format!(r"\A(?:{pattern})\z")).unwrap();
        for input in inputs {
            prop_assert_eq!(ours.matches(&input), theirs.is_match(&input), "{:?}", input);
        }
    }

    /// Clients quote a name by a backslash before every ASCII character that is no letter or digit.
    #[test]
    fn quoted_bytes_match_themselves_only(name: Vec<u8>, other: Vec<u8>) {
        let quoted = name.iter().flat_map(|byte| {
            (byte.is_ascii() && !byte.is_ascii_alphanumeric()).then_some(b'\\').into_iter().chain([*byte])
        });
        let pattern = Pattern::bytes(&quoted.collect::<Vec<u8>>(), Options::default()).unwrap();
        prop_assert!(pattern.matches(&name));
        prop_assert_eq!(pattern.matches(&other), name == other);
    }
}

#[test]
fn the_work_tells_a_pattern_that_explodes_from_a_long_input() {
    let bits = |number: u32| format!("{:032b}", number.wrapping_mul(0x9E37_79B9));
    let input: String = (0..10_000).map(bits).collect();
    let within = |pattern: &str| {
        Pattern::bytes(pattern.as_bytes(), Options::default()).unwrap().matches_within(
            input.as_bytes(),
            &mut 0,
            50_000,
        )
    };
    assert_eq!([r"\C*0110\C*", r"\C*2\C*", "[01]*1[01]{999}2"].map(within), [Some(true), Some(false), None]);
}

#[test]
fn the_whole_input_counts_as_work_even_if_its_first_byte_decides() {
    for pattern in ["a", "a+"] {
        let (pattern, mut steps) = (Pattern::text(pattern, Options::default()).unwrap(), 0);
        assert_eq!(pattern.matches_within(&[b'b'; 16_000], &mut steps, 1_500), Some(false));
        assert_eq!(pattern.matches_within(&[b'b'; 16_000], &mut steps, 1_500), None);
    }
}
