use std::cell::Cell;

use model::{Code, Error, Result};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{Expression, Pattern};

fn compile(text: &str) -> Result<Pattern> {
    let mut bytes_left: usize = 64 << 20;
    Pattern::compile(text, &mut |bytes| {
        bytes_left = bytes_left.checked_sub(bytes).ok_or_else(|| Error::of(Code::RequestTooLarge))?;
        Ok(())
    })
}

fn check(text: &str, matching: &[&str], others: &[&str]) {
    let pattern = compile(text).unwrap();
    for (values, expected) in [(matching, true), (others, false)] {
        for value in values {
            assert_eq!(pattern.matches(value, &|| false).unwrap(), expected, "{text:.100} on {value:?}");
        }
    }
}

fn error(text: &str) -> Option<Code> {
    compile(text).err().map(|error| error.code())
}

#[test]
fn the_whole_value_must_match() {
    check("a|ab|", &["a", "ab", ""], &["b", "abc", "a\n"]);
    check("", &[""], &["a"]);
    check("a+?", &["a", "aaa"], &[""]);
    check("^a$|^*b", &["a", "b"], &["a\n"]);
    check(r"\Aa\z", &["a"], &["aa"]);
    check("(?P<x>a)(?<x>b)", &["ab"], &["a"]);
}

fn expression(text: &str) -> Expression {
    Expression::parse(text, &mut |_| Ok(())).unwrap()
}

fn finds(text: &str, value: &str) -> bool {
    expression(text).compile(&mut |_| Ok(())).unwrap().matches(value, &|| false).unwrap()
}

#[test]
fn an_expression_matches_any_part() {
    for (text, value) in [("", ""), ("", "a"), ("b", "a\nbc"), ("^a|c$", "bc"), ("(?s)a.b", "a\nb")] {
        assert!(finds(text, value), "{text} on {value:?}");
    }
    for (text, value) in [(".", ""), ("^b", "ab"), ("a$", "a\n"), ("a.b", "a\nb"), (r"\B", "aäa")] {
        assert!(!finds(text, value), "{text} on {value:?}");
    }
}

#[test]
fn anchored_lists_give_their_literals() {
    let lists = [("^a$", "a"), ("^$", ""), ("^(c|a|b)$", "a,b,c"), (r"^(h\.2|h\.1||h\.2)$", ",h.1,h.2")];
    for (text, expected) in lists {
        assert_eq!(expression(text).literals().unwrap().join(","), expected, "{text}");
    }
    for text in ["", "a", "^a", "a$", "^a|b$", "^.$", "^a+$", "^(a.b|c)$", "(?i)^ab$", "(?m)^a$"] {
        assert_eq!(expression(text).literals(), None, "{text}");
    }
}

#[test]
fn dialect_texts_escape_only_punctuation() {
    for (text, expected) in [
        (r"\Acpu\d+\z", "^cpu[0-9]+$"),
        (r"(?i)cp", "[Cc][Pp]"),
        (r"a.\.(?s).", "a[^\n]\\.."),
        (r"x(ab|cd)(ef){2}{id}", r"x(ab|cd)(ef){2,2}\{id\}"),
        (r"\b\x41", r"(?-u:\b)A"),
    ] {
        assert_eq!(expression(text).dialect_text().as_deref(), Some(expected), "{text}");
    }
    for text in [r"\B", r"\pL", ".{1000}", "a".repeat(129).as_str()] {
        assert_eq!(expression(text).dialect_text(), None, "{text}");
    }
}

#[test]
fn braces_are_literal_unless_they_count() {
    for text in ["/api/{id}", "{", "a}", "a{}", "a{,2}", "a{01}", "a{1,2", "a{1, 2}", "]"] {
        check(text, &[text], &["a", "aa"]);
    }
    check("ab{2}", &["abb"], &["abab"]);
    check("ä{2,}b{0,1}c{0}", &["ää", "äääb"], &["äb", "ääc"]);
    check("{{2}", &["{{"], &["{{2}"]);
}

#[test]
fn classes_have_no_nesting_and_no_set_operations() {
    check("[[]x[]]", &["[x]"], &["x"]);
    check("[][x]+", &["[x]"], &["a"]);
    check("[^]a]", &["b", "\n", "ä"], &["]", "a"]);
    check("[a&&b]+[a~~b]", &["a&b~"], &["a&&"]);
    check("[+--a-b]+", &["+,-ab"], &["."]);
    check(r"[\d-x][a-c-e][a-]", &["---", "xea"], &["a--", "1d-"]);
    check("[[:alpha:][:^ascii:]][[:a]", &["a[", "ä:"], &["1a"]);
    check(r"[\x{d800}-\x{e000}]|\x{d800}", &["\u{e000}"], &["\u{d7ff}", ""]);
}

#[test]
fn escapes() {
    check(r"\101\0\08\x41\x{e4}\777", &["A\x00\x008Aäǿ"], &["A"]);
    check(r"\a\f\n\r\t\v\<\>\_\ \#", &["\x07\x0c\n\r\t\x0b<>_ #"], &[""]);
    check(r"\Qa.\b\E+\Q(|", &[r"a.\bb(|"], &[r"ax\b(|"]);
    check(r"a\Q\E*", &["", "aa"], &["b"]);
    check(r"\\d\\Q", &[r"\d\Q"], &[r"\1"]);
}

#[test]
fn perl_classes_and_word_boundaries_are_ascii() {
    check(r"\d\w\s", &["1_\x0c"], &["٣_ ", "1ä ", "1_\x0b", "1_\u{a0}"]);
    check(r"\D\W[\S]", &["٣ä\x0b"], &["1ää"]);
    check(r"a\b.", &["aä", "a "], &["ab"]);
    check(r".\B.", &["ää", "ab"], &["aä"]);
}

#[test]
fn unicode_classes() {
    check(r"\pL\p{Greek}\PN\p{^Lu}\P{^Nd}", &["äαxy٣"], &["äaxy1", "äαxY1"]);
    check(r"[\p{Zl}\p{Cs}]\p{Any}\p{lowercase letter}", &["\u{2028}\na"], &[" \na"]);
}

#[test]
fn flags_end_with_their_group() {
    check("(?i)k-ä", &["K-Ä", "\u{212a}-ä"], &["k_a"]);
    check("(a(?i)b|c)d", &["aBd", "Cd"], &["Abd", "cD"]);
    check("(?i:a(?-i)b)c(?)(?U)", &["Abc"], &["ABc", "AbC"]);
    check(r"(?i)[^k]\W", &["a-"], &["K-", "ak", "a\u{212a}"]);
    check(".(?-s).", &["\na"], &["a\n"]);
    check("(?m)a$\n^b", &["a\nb"], &["ab"]);
    check("a$\n^b", &[], &["a\nb"]);
    check("a(?i)*", &["aa"], &["A"]);
}

#[test]
fn what_go_refuses_is_refused() {
    let texts = r"( ) a)|(b [ [] [^] [a [a- [b-a] [a-\d] [\b] [[:x:]] * a|+ (?:?) {1} a** a*+ a??? a{1}{2} a{2,1} a{1001}
        a{99999999999} (a{100}){11} \ \1 \8 \C \E \Z \e \ä \u0041 \x4 \x{} \x{+1} \x{110000} \p \p{L \p{Alphabetic} \p{sc=Greek}
        (?x)a (?-)a (?i-:a) (?--i) (?=a) (?<!a) (?P<>a) (?P<a-b>a) (?P=a) (?i";
    for text in texts.split_whitespace() {
        assert_eq!(error(text), Some(Code::RegexSyntax), "{text}");
    }
}

#[test]
fn thousands_of_alternatives() {
    let names: Vec<_> = (0..3_000_u64).map(|n| format!("{:x}.node.example", n * 2_654_435_761)).collect();
    let (list, last) = (names.join("|"), format!("{}:9100", names[2_999]));
    check(&list.replace('.', r"\."), &[&names[0], &names[2_999]], &["", &last]);
    check(&format!("(?i)({list}):.*"), &[&last.to_uppercase()], &[&names[0]]);
}

#[test]
fn size_depth_and_time_are_bounded() {
    for (part, count) in [(r"\pL{1000}", 10), (r"\pL", 10_000), (r"(?i)[\0-\x{10ffff}]", 100), ("(", 1 << 20)]
    {
        assert_eq!(error(&part.repeat(count)), Some(Code::RequestTooLarge), "{part}");
    }
    let nested = |open: &str, close: &str, depth| format!("{}a{}", open.repeat(depth), close.repeat(depth));
    check(&nested("(", ")", 10_000), &["a"], &[""]);
    check(&nested("(b|c", ")*", 83), &["ccb"], &["a"]);
    assert_eq!(error(&nested("(b|c", ")*", 84)), Some(Code::RegexSyntax));

    let steps = Cell::new(0);
    let is_late = || steps.replace(steps.get() + 1) == 3;
    let result = compile("(.*a){100}").unwrap().matches(&"a".repeat(10_000), &is_late);
    assert_eq!((result.unwrap_err().code(), steps.get()), (Code::RequestTooLarge, 4));
}

/// These tokens mean the same to the `regex` crate.
#[test]
fn fuzz_patterns_match_as_with_the_regex_crate() {
    let tokens: Vec<_> =
        r"a b ä ab . [^a] [a-b] ( ( (?i: ) ) | | * + ? {2} {1,2} ^ $ \n".split(' ').collect();
    let mut rng = StdRng::seed_from_u64(1);
    let mut text = |tokens: &[&str], count_max: usize| -> String {
        (0..rng.random_range(0..=count_max)).map(|_| tokens[rng.random_range(0..tokens.len())]).collect()
    };
    let mut compared = 0;
    for _ in 0..std::env::var("FUZZ_CASES").map_or(500, |cases| cases.parse().unwrap()) {
        let source = text(&tokens, 7).replace("(?)", "()");
        let Ok(pattern) = compile(&source) else { continue };
        let expected = regex::Regex::new(&format!("^(?s:{source})$")).unwrap();
        let search = regex::Regex::new(&source).unwrap();
        let parsed = expression(&source);
        let literals = parsed.literals();
        let dialect = parsed.dialect_text().map(|text| regex::Regex::new(&format!("(?s){text}")).unwrap());
        let part = parsed.compile(&mut |_| Ok(())).unwrap();
        for _ in 0..10 {
            let value = text(&["a", "b", "A", "ä", "\n"], 3);
            assert_eq!(
                pattern.matches(&value, &|| false).unwrap(),
                expected.is_match(&value),
                "{source} {value:?}"
            );
            let answers = [
                Some(part.matches(&value, &|| false).unwrap()),
                literals.as_ref().map(|literals| literals.contains(&value)),
                dialect.as_ref().map(|dialect| dialect.is_match(&value)),
            ];
            let is_found = search.is_match(&value);
            assert!(answers.into_iter().flatten().all(|answer| answer == is_found), "{source} {value:?}");
        }
        compared += 1;
    }
    assert!(compared > 0);
}
