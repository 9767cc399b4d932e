//! Where statements end, in both SQL modes.

use std::assert_matches;

use super::*;

fn statements(script: &str) -> Vec<Statement> {
    super::statements(script, SqlDialect::Tdengine)
}

fn is_complete(text: &str) -> bool {
    super::is_complete(text, SqlDialect::Tdengine)
}

fn texts(script: &str) -> Vec<String> {
    statements(script).into_iter().map(|s| s.text).collect()
}

#[test]
fn terminators_count_outside_of_quotes_and_comments_only() {
    assert_eq!(texts("a; b ;\n;c"), ["a", "b", "c"]);
    assert_eq!(
        texts("insert into t values ('a;b\\';', \";\"); x"),
        ["insert into t values ('a;b\\';', \";\")", "x"]
    );
    assert_eq!(texts("select `a;``b`; y"), ["select `a;``b`", "y"]);
    assert_eq!(texts("a -- no; really\n; b"), ["a -- no; really", "b"]);
    assert_eq!(texts("a /* ; */; b"), ["a /* ; */", "b"]);
    assert_eq!(texts("select ts - -1; b"), ["select ts - -1", "b"]);
    assert_eq!(texts("-- only\n/* comments */ ; "), Vec::<String>::new());
    assert_eq!(texts("größe; b"), ["größe", "b"]);
}

#[test]
fn a_statement_knows_where_it_begins() {
    let script = "-- größe\n/* ; */ a\n;\n  b\\G; c /* never ends";
    let found = statements(script);
    let places: Vec<_> = found.iter().map(|s| (s.text.as_str(), s.place.line, s.place.column)).collect();
    assert_eq!(places, [("a", 2, 9), ("b", 4, 3), ("c /* never ends", 4, 8)]);
    // Character by character is the same.
    let mut splitter = Splitter::default();
    let mut lines: Vec<_> = script.split_inclusive(|_| true).flat_map(|line| splitter.add(line)).collect();
    assert_eq!(lines.len(), 2, "the last may go on");
    lines.extend(splitter.rest());
    assert_eq!(lines, found);
    assert_eq!(texts("/* never ends"), ["/* never ends"]);
}

#[test]
fn backslash_g_asks_for_one_value_a_line() {
    let found = statements("select 1\\G select 2; select '\\G'\\G;");
    assert_eq!(found.iter().map(|s| s.vertical).collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(found.len(), 3);
}

#[test]
fn a_statement_goes_on_until_its_terminator() {
    assert!(is_complete("select 1;") && is_complete("") && is_complete("a; b\\G -- done"));
    assert!(!is_complete("select 1") && !is_complete("a; b") && !is_complete("select ';"));
}

#[test]
fn a_long_option_of_subscribe_is_no_comment() {
    assert!(is_complete("subscribe t -g g --from earliest;"));
    assert!(is_complete("-- mine\nSubscribe t --from x; select 1;"));
    assert!(!is_complete("subscribe t -- all of it;"), "a comment all the same");
    assert!(!is_complete("select 1 --from;"));
}

#[test]
fn a_hash_begins_a_comment_only_before_a_line_or_statement() {
    assert_eq!(texts("#!it's;\na; # b;\rc\n  # d;\ne"), ["a", "c\n  \ne"]);
    assert_eq!(texts("a #1; b '\n# text'"), ["a #1", "b '\n# text'"]);
}

#[test]
fn set_changes_the_quoting_of_the_following_statements() {
    let script = [
        r"select 'a\';'",
        "SET sql_dialect TO standard",
        r#"select 'a\', "b\", E'c''\';', $$;'$$, $x$ $$; $x$, a$b$, $1 /* /* */ ; */"#,
        r"create view v as (values ('\'))",
        r#"insert into "t;\" values (';\')"#,
        r"insert into t select '\'",
        "set sql_dialect = 'unknown'",
        "set sql_dialect = 'tdengine'",
        "select $$ /* /* */",
        "b",
    ];
    let found = statements(&script.join(";"));
    assert_eq!(Vec::from_iter(found.iter().map(|statement| statement.text.as_str())), script);
    let standard = found.iter().filter(|statement| statement.dialect == SqlDialect::Standard);
    assert_eq!(Vec::from_iter(standard.map(|statement| statement.text.as_str())), script[2..8]);
}

#[test]
fn a_statement_is_returned_with_the_chunk_that_ends_its_long_token() {
    let (body, word) = ("a; ".repeat(LONG_TOKEN_BYTES), "a".repeat(2 * LONG_TOKEN_BYTES));
    for token in [
        format!("'{body}''{body}'"),
        format!("E'{body}\\'{body}'"),
        format!("\"{body}\""),
        format!("`{body}`"),
        format!("$x${body}$${body}$x$"),
        format!("/* {body} /* */ {body} */"),
        format!("-- {body}\n1"),
        word,
    ] {
        let text = format!("select {token}");
        let script = format!("{text}\\G");
        for chunk_bytes in [1_000, text.len() - 1, text.len(), text.len() + 1] {
            let mut splitter = Splitter::new(SqlDialect::Standard);
            let chunks = script.as_bytes().chunks(chunk_bytes).map(|chunk| str::from_utf8(chunk).unwrap());
            let found = Vec::from_iter(chunks.flat_map(|chunk| splitter.add(chunk)));
            assert_matches!(found.as_slice(), [only] if only.text == text, "{token:.8} {chunk_bytes}");
            assert_eq!(splitter.rest(), None);
        }
    }
}

#[test]
fn a_long_token_is_not_read_again_for_the_marks_in_it() {
    for (mark, body, end) in [
        ("'", "a'';", "'"),
        ("E'", r"ä\';\\", "'"),
        ("$x$", "$$x;", "$x$"),
        ("/*", "/* a */;", "*/"),
        ("--", "a;", "\n"),
    ] {
        let mut splitter = Splitter::new(SqlDialect::Standard);
        let start = format!("select {mark}{}", body.repeat(LONG_TOKEN_BYTES));
        assert_eq!(splitter.add(&start), []);
        let probe = abridged(&splitter.unread).unwrap() + body;
        assert!(probe.len() < 32, "{mark}");
        assert_eq!(splitter.first_piece(&probe).unwrap().1, probe.len(), "{probe}");

        let last = format!("{body}{body}{end}+1");
        assert!(last.split_inclusive(|_| true).all(|chunk| splitter.add(chunk).is_empty()), "{mark}");
        let text = start + &last;
        assert_matches!(splitter.add(";").as_slice(), [only] if only.text == text, "{mark}");
    }
}

#[test]
fn a_line_comment_that_is_not_sent_takes_no_memory() {
    for (start, text) in [("--", "b"), ("#", "b"), ("a\n#", "a\n\nb")] {
        let mut splitter = Splitter::default();
        for chunk in [start, "x; '", "y"] {
            assert_eq!(splitter.add(chunk), []);
            assert_eq!(splitter.unread, "#");
        }
        assert_matches!(splitter.add("\nb;").as_slice(), [only] if only.text == text, "{start}");
    }
}
