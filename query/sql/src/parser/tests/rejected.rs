use std::assert_matches;

use model::{Code, DurationLiteral};

use super::{error, parse};
use crate::ast::{BinaryOp, Limit, RejectedCondition, Show, ShowRejected, Statement};

fn show(sql: &str) -> ShowRejected {
    match parse(sql) {
        Ok(Statement::Show(Show::Rejected(show))) => *show,
        other => panic!("{sql}: {other:?}"),
    }
}

#[test]
fn show_rejected_values_takes_every_clause() {
    assert_eq!(show("show rejected values;"), ShowRejected::default());
    let text = |column, is_pattern, negated, text: &str| RejectedCondition::Text {
        column,
        is_pattern,
        negated,
        text: text.into(),
    };
    let expected = ShowRejected {
        database: Some("home".into()),
        conditions: vec![
            text("key", false, false, "t"),
            text("topic", true, true, "a/%"),
            text("value", false, true, "x"),
            RejectedCondition::Age(BinaryOp::Gt, DurationLiteral::parse("1h").unwrap()),
            RejectedCondition::Time(BinaryOp::LtEq, "2026-01-01".into()),
        ],
        limit: Some(Limit { count: Some(5), offset: 2 }),
    };
    let rest = "where KEY = 't' and `topic` not like 'a/%' and value != 'x' and ts > now() - 1h \
                and ts <= '2026-01-01' limit 5 offset 2";
    assert_eq!(show(&format!("show rejected values from Home {rest}")), expected);
    assert_eq!(show(&format!("show home.rejected values {rest}")), expected);
}

#[test]
fn conditions_on_rejected_values_are_not_expressions() {
    for condition in [
        "value = (select v from d.t)",
        "value > 1",
        "db_id = '1'",
        "key = 'a' or 1 = 1",
        "ts > value",
        "`",
        "",
    ] {
        let error = error(&format!("show rejected values where {condition}"));
        assert_matches!(error.code(), Code::Syntax | Code::IncompleteSql, "{condition}: {error}");
        assert!(error.help().contains("device = 'pump1'"), "{condition}: {error}");
    }
}

#[test]
fn rejected_stays_a_name() {
    for sql in ["show rejected.tables", "create database rejected", "select rejected from rejected.rejected"]
    {
        parse(sql).unwrap();
    }
}
