//! Regular expressions and `format`.

use model::Code;

use super::{assert_answers, assert_refused, store};
use crate::store::Layout;

/// Each case is a text, a pattern and the first match.
const MATCHES: &[(&str, &str, Option<&str>)] = &[
    ("a\nb", "a.b", Some("a\nb")),
    ("a\nb", "(?n)a.b", None),
    ("a\nb", "(?n)a[^x]b", None),
    ("a\nb", "^b", None),
    ("a\nb", "(?n)^b", Some("b")),
    ("a\n", "a$", None),
    ("a pump.", r"\mpump\M", Some("pump")),
    ("pumps", r"\mpump\M", None),
    ("a pump", r"\ypump\Z", Some("pump")),
    ("a pump", "[[:<:]]p.", Some("pu")),
    ("<a>", r"\<a\>", Some("<a>")),
    (r"x\y", r"x\\y", Some(r"x\y")),
    ("xy", r"x\\y", None),
    ("a[&]", "[]&&[]+", Some("[&]")),
    ("a{b", "a{b", Some("a{b")),
    ("1Üb", "[[:upper:]][[:alpha:]]", Some("Üb")),
    ("٣", r"\d", None),
    ("a.b", "***=.b", Some(".b")),
    ("5 kmh", "km|kmh", Some("kmh")),
    ("abab", "a.*?b", Some("ab")),
];

#[test]
fn operators_and_functions_read_a_pattern_alike() {
    let store = store("UTC", Layout::Local);
    for (text, pattern, found) in MATCHES {
        // Neither `t` nor `p` is a constant.
        let from = format!("FROM (SELECT '{text}' || s AS t, '{pattern}' || s AS p FROM d2 WHERE i = 2) q");
        let sql = format!(
            "t ~ '{pattern}', t ~ p, NOT t !~* '{pattern}', regexp_like(t, p), regexp_substr(t, p) {from}"
        );
        let expected = format!("{}{}", format!("{},", found.is_some()).repeat(4), found.unwrap_or("NULL"));
        assert_answers(&store, &[(&sql, &expected)]);
    }
}

#[test]
fn matches_are_counted_chosen_and_replaced() {
    let store = store("UTC", Layout::Local);
    assert_answers(
        &store,
        &[
            ("regexp_replace('abc', 'b*', '-', 'g'), regexp_count('abc', 'b*')", "-a--c-,4"),
            (r"regexp_replace('5 kmh', '(km|kmh)', '<\1>'), substring('abc' FROM '(a|ab)c?')", "5 <kmh>,ab"),
            (
                "regexp_count('añAa', 'a', 3, 'i'), regexp_count('a', '', 2), regexp_count('a', '', 3)",
                "2,1,0",
            ),
            (r"regexp_substr('a1 b2 c3', '(\w)(\d)', 2, 2, '', 1), regexp_substr('a', 'a', 1, 2)", "c,NULL"),
            ("'日' ~* '[[:upper:]]', '日' ~ '[[:upper:]]'", "true,false"),
            ("s ~ '.*', s !~ '.*', s ~ NULL FROM d2 ORDER BY ts", "true,false,NULL;NULL,NULL,NULL"),
        ],
    );
    let invalid = ["s ~ '(' FROM e", "s ~ '[a' FROM m", "s ~ (s || '(') FROM m", r"s ~ '(a)\1' FROM m"];
    assert_refused(&store, Code::RegexSyntax, &invalid);
    assert_refused(
        &store,
        Code::ParameterValue,
        &["regexp_count('a', 'a', 0)", "regexp_like('a', 'a', 'z')"],
    );
}

#[test]
fn format_fills_placeholders() {
    let store = store("UTC", Layout::Local);
    assert_answers(
        &store,
        &[
            ("format('%s=%s%%', s, d) FROM m ORDER BY ts", "añb=2.5%;12=0%;=-4%;=%"),
            ("format('%2$s %s %1$s', 'a', 'b', 'c'), format('none'), format(NULL, 1)", "b c a,none,NULL"),
            ("format('[%4s|%-4s|%*s]', 'añ', 1, -3, 'x')", "[  añ|1   |x  ]"),
            (r"format('%L %L %L', 'it''s', NULL, 'a\b')", r"'it''s' NULL E'a\\b'"),
            (r#"format('%I %I %I %I', 'a_1', 'A', 'order', '1"')"#, r#"a_1 "A" "order" "1""""#),
        ],
    );
    let invalid =
        ["format('%s')", "format('%d', 1)", "format('%', 1)", "format('%0$s', 1)", "format('%I', NULL)"];
    assert_refused(&store, Code::ParameterValue, &invalid);
    assert_refused(&store, Code::ValueTooLong, &["format('%9999999999s', 1)"]);
}
