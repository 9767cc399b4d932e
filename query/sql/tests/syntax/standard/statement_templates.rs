//! The values of INSERT and DELETE as PostgreSQL's drivers write them.

use model::{Code, SqlDialect, Zone};
use proptest::prelude::*;
use sql::binding::{Argument, ParameterType, SqlType};
use sql::parser::{Inputs, SQL_BYTES_MAX_DEFAULT, StatementTemplate, split_statements_in};

const INPUTS: Inputs<'static> =
    Inputs { arguments: &[], types: &[], computed: &[], zone: Zone::UTC, now_ns: 1 };

fn insert(sql: &str) -> model::Result<Option<StatementTemplate>> {
    StatementTemplate::of_insert(sql, SQL_BYTES_MAX_DEFAULT)
}

fn text(value: &str) -> Argument {
    Argument::Text(value.to_owned())
}

#[test]
fn literals_with_a_cast_need_no_query() {
    for (written, expected) in [
        (" -1", Argument::Int(-1)),
        ("('7'::int4)", Argument::Int(7)),
        ("CAST(2.5 AS INTEGER)", Argument::Int(3)),
        ("'-Infinity'::float", Argument::Double(f64::NEG_INFINITY)),
        ("0.1::FLOAT(24)", Argument::Float(0.1)),
        ("1.255::NUMERIC(10, 2)", Argument::Decimal("1.26".to_owned())),
        (r"'\x01ff'::bytea", Argument::Bytes(vec![1, 255])),
        (r"E'it\'s\n'", text("it's\n")),
        (r"'\x41'", text(r"\x41")),
        ("$$a,b)$$::varchar(3)", text("a,b")),
        ("'t'::pg_catalog.bool", Argument::Bool(true)),
        ("TIMESTAMP '2024-01-01 10:00+02'", text("2024-01-01 10:00")),
        ("'2024-01-01T10:00:00+02:00'::timestamptz", text("2024-01-01T10:00:00+02:00")),
        ("now()::date", text("1970-01-01")),
        ("current_timestamp", text("1970-01-01T00:00:00.000000001Z")),
        ("DEFAULT", Argument::Null),
    ] {
        let template = insert(&format!("INSERT INTO t VALUES ({written})")).unwrap().unwrap();
        assert_eq!(template.bind_rows(&INPUTS).unwrap(), [[expected]], "{written}");
    }
}

#[test]
fn every_row_gets_the_table_and_its_tags() {
    let sql = r#"INSERT INTO $3 USING "S" TAGS ($2::int) VALUES ($1, 1 + 1), ($1, NULL);"#;
    let template = insert(sql).unwrap().unwrap();
    assert_eq!(template.text(), "INSERT INTO ? USING `S` TAGS (?) VALUES (?,?)");
    assert_eq!((template.parameter_count(), template.queries().len()), (3, 1));

    let mut types = [None; 3];
    template.infer_parameters(&[None, Some(SqlType::Int2), Some(SqlType::TimestampTz)], &mut types);
    assert_eq!(types, [Some(ParameterType::from(SqlType::TimestampTz)), Some(SqlType::Int4.into()), None]);

    let (arguments, computed) = ([Argument::Instant(5), text("4"), text("d")], [Argument::Int(2)]);
    let rows = template.bind_rows(&Inputs { arguments: &arguments, computed: &computed, ..INPUTS }).unwrap();
    let row = |last| vec![text("d"), Argument::Int(4), Argument::Instant(5), last];
    assert_eq!(rows, [row(Argument::Int(2)), row(Argument::Null)]);
    assert_eq!(template.bind_rows(&INPUTS).unwrap_err().code(), Code::ParameterCount);
}

#[test]
fn other_forms_are_refused_or_left_to_the_dialect() {
    for rest in [
        "VALUES (now + 1s)",
        "VALUES (today)",
        "VALUES (1) u VALUES (2)",
        "FILE 'f'",
        "VALUES (1",
        "VALUES ()",
    ] {
        assert!(insert(&format!("INSERT INTO t {rest}")).unwrap().is_none(), "{rest}");
    }
    for (rest, code) in [
        ("(1) ON CONFLICT DO NOTHING", Code::NotSupported),
        ("(1) RETURNING ts", Code::NotSupported),
        ("(1), (1, 2)", Code::ColumnCount),
        ("($65536)", Code::ParameterCount),
    ] {
        assert_eq!(insert(&format!("INSERT INTO t VALUES {rest}")).unwrap_err().code(), code, "{rest}");
    }
}

#[test]
fn a_semicolon_in_an_escaped_string_ends_no_insert() {
    let (first, second) = (r"INSERT INTO t VALUES (1, E'\';')", "INSERT INTO t VALUES (2, $$;$$)");
    assert_eq!(split_statements_in(&format!("{first}; {second}"), SqlDialect::Standard), [first, second]);
}

const PIECES: &[&str] = &[
    "(",
    ")",
    ",",
    "$1",
    "$0",
    "?",
    "::",
    "int",
    "numeric(2,9)",
    "date",
    "CAST",
    " AS ",
    "'é'",
    r"E'\'",
    "'",
    "-",
    "1e99",
    " TAGS",
    " VALUES",
    " AND ",
    "<",
    ";",
    "now",
    "[",
    "]",
    "/*",
];

proptest! {
    #[test]
    fn no_statement_panics(pieces in prop::collection::vec(prop::sample::select(PIECES), 0..12), value in r"[-0-9.e\\x]{0,12}") {
        let (middle, arguments) = (pieces.concat(), [Argument::Text(value)]);
        let inputs = Inputs { arguments: &arguments, ..INPUTS };
        let templates = [
            insert(&format!("INSERT INTO t VALUES ({middle})")),
            StatementTemplate::of_parameters(&middle, SQL_BYTES_MAX_DEFAULT, SqlDialect::Tdengine).map(Some),
        ];
        for template in templates.iter().flatten().flatten() {
            let _ = (template.bind_rows(&inputs), template.unbound());
        }
    }
}
