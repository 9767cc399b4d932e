use super::*;
use crate::ast::Right;

fn parse_in(sql: &str, dialect: SqlDialect) -> Result<Statement> {
    parse_with(sql, &ParseOptions { dialect, ..ParseOptions::default() })
}

/// The condition as it is shown, which must parse to itself.
fn shown(condition: &str, dialect: SqlDialect) -> String {
    let read = |text: &str, dialect| match parse_in(&format!("GRANT READ ON d.s WITH {text} TO u"), dialect) {
        Ok(Statement::Grant { right: Right::Tables { condition: Some(condition), .. }, .. }) => condition,
        other => panic!("{text}: {other:?}"),
    };
    let parsed = read(condition, dialect);
    assert_eq!(read(&parsed.to_string(), SqlDialect::Tdengine), parsed);
    parsed.to_string()
}

#[test]
fn conditions_read_alike_in_both_modes() {
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        for (condition, expected) in [
            ("Site = 'it''s'", "`site` = 'it''s'"),
            ("a != -1 and b<>+2 or c = TRUE", "(`a` <> -1 AND `b` <> 2) OR `c` = true"),
            ("a >= 1 AND ((b <= 2 OR c > 3))", "`a` >= 1 AND (`b` <= 2 OR `c` > 3)"),
            ("5 < a", "`a` > 5"),
            ("CURRENT_USER() = a", "`a` = CURRENT_USER"),
            ("a IN (current_user, 'x')", "`a` IN (CURRENT_USER, 'x')"),
            (
                "a IN (-9223372036854775808, 18446744073709551615)",
                "`a` IN (-9223372036854775808, 18446744073709551615)",
            ),
            ("TBNAME LIKE 'd\\_%'", "tbname LIKE 'd\\\\_%'"),
        ] {
            assert_eq!(shown(condition, dialect), expected, "{dialect}");
        }
    }
    assert_eq!(shown("`Site` = \"x\"", SqlDialect::Tdengine), "`Site` = 'x'");
    assert_eq!(shown("\"Site\" = 'a\\n'", SqlDialect::Standard), "`Site` = 'a\\\\n'");
}

#[test]
fn synonyms_mean_the_same() {
    for (sql, plain) in [
        ("GRANT SELECT ON TABLE d.s WITH a = 1 TO u", "GRANT READ ON d.s WITH a = 1 TO u"),
        ("GRANT SELECT ON TABLE d.* TO u", "GRANT READ ON d.* TO u"),
        ("REVOKE SELECT ON d.s WITH a = 1 FROM u", "REVOKE READ ON d.s FROM u"),
        ("REVOKE ALL ON d.s FROM u", "REVOKE READ ON d.s FROM u"),
        ("REVOKE READ ON d.* WITH a = 1 FROM u", "REVOKE READ ON d.* FROM u"),
    ] {
        for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
            assert_eq!(parse_in(sql, dialect).unwrap(), parse(plain).unwrap(), "{sql}");
        }
    }
}

#[test]
fn public_is_a_keyword_only_unquoted_and_with_a_table_or_condition() {
    for (sql, expected) in [
        ("GRANT READ ON d.s TO public", true),
        ("GRANT READ ON d.* WITH a = 1 TO PUBLIC", true),
        ("REVOKE READ ON d.* WITH a = 1 FROM PUBLIC", true),
        ("GRANT READ ON d.s TO `public`", false),
        ("GRANT READ ON d.* TO PUBLIC", false),
        ("GRANT READ ON *.* TO PUBLIC", false),
    ] {
        let Ok(Statement::Grant { right, user, .. }) = parse(sql) else { panic!("{sql}") };
        assert_eq!(
            (matches!(right, Right::Tables { is_public: true, .. }), &*user),
            (expected, "public"),
            "{sql}"
        );
    }
}

#[test]
fn what_a_grant_cannot_enforce_is_refused_with_a_place_and_a_remedy() {
    let with = |condition: &str| format!("GRANT READ ON d.s WITH {condition} TO u");
    let outside = [
        "NOT a = 1",
        "a NOT IN (1)",
        "a IS NULL",
        "a = NULL",
        "a = b",
        "a = 1.5",
        "a + 1 = 2",
        "a = 1 + 1",
        "lower(a) = 'x'",
        "a BETWEEN 1 AND 2",
        "a MATCH 'x'",
        "a->'k' = 'x'",
        "a IN (SELECT 1)",
        "a = ?",
        "1 = 1",
        "a",
        "(a = 1",
        "",
    ];
    let others = [
        (with("a LIKE CURRENT_USER"), "single quotes"),
        (with("a < CURRENT_USER"), "=, <> or IN"),
        (with("a = 18446744073709551616"), "64 bits"),
        (with(&format!("a = '{}'", "x".repeat(2_000))), "common tag"),
        ("GRANT WRITE ON d.s TO u".to_owned(), "grant READ"),
        ("GRANT ALL ON d.* WITH a = 1 TO u".to_owned(), "grant READ"),
        ("REVOKE WRITE ON d.s FROM u".to_owned(), "grant READ"),
        ("GRANT READ ON *.* WITH a = 1 TO u".to_owned(), "one database"),
        ("GRANT SELECT (a, b) ON d.s TO u".to_owned(), "whole table"),
        ("GRANT SUBSCRIBE ON t WITH a = 1 TO u".to_owned(), "its query"),
        ("GRANT ROLE r TO u".to_owned(), "READ on db.table"),
        ("GRANT READ ON meters TO u".to_owned(), "db.meters"),
    ];
    for (sql, hint) in outside.map(|condition| (with(condition), "compare tags")).into_iter().chain(others) {
        let error = error(&sql);
        assert!(error.help().contains(hint) && error.place().is_some(), "{sql}: {error}; {}", error.help());
    }
    assert_eq!(error(&with(&"(".repeat(100_000))).code(), Code::Syntax);
}
