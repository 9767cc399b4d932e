//! The parameters of prepared standard queries.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, StringArray};
use model::{Code, Result, SqlDialect};
use sql::ast::{Query, Statement};
use sql::binding::Binding;
use sql::parser::{SQL_BYTES_MAX_DEFAULT, count_parameters_in, parse_prepared_in};

fn count(sql: &str) -> Result<usize> {
    count_parameters_in(sql, SQL_BYTES_MAX_DEFAULT, SqlDialect::Standard)
}

fn bind(sql: &str, values: Vec<ArrayRef>) -> Result<Query> {
    let constants = Binding::new(values)?.constants(0)?;
    let Statement::Query(query) = parse_prepared_in(sql, Some(constants), SqlDialect::Standard)? else {
        panic!()
    };
    Ok(*query)
}

fn int(value: i64) -> ArrayRef {
    Arc::new(Int64Array::from(vec![value]))
}

fn text(value: &str) -> ArrayRef {
    Arc::new(StringArray::from(vec![value]))
}

#[test]
fn parameters_are_counted_outside_quotes_and_comments() {
    for (sql, expected) in [
        (r#"SELECT '\', ?, "?", $$?$$ /* /* */ ? */ FROM t WHERE a=?+? LIMIT?"#, 4),
        ("EXPLAIN SELECT $3, $1, $1, '$4', a$5", 3),
        (r#"DELETE FROM "t?\" WHERE ts < ?"#, 1),
        (r#"INSERT INTO t VALUES (?, "\"?")"#, 1),
    ] {
        assert_eq!(count(sql).unwrap(), expected, "{sql}");
    }
    assert_eq!(count("SELECT ?, $1").unwrap_err().code(), Code::Syntax);
    assert_eq!(count("SELECT $0").unwrap_err().code(), Code::Syntax);
    assert_eq!(count("SELECT $99999999999999999999999, $1").unwrap_err().code(), Code::ParameterCount);
}

#[test]
fn misplaced_parameters_are_refused() {
    for sql in ["SELECT v FROM t ORDER BY ?", "SELECT v FROM t GROUP BY $1", "SELECT DATE $1"] {
        assert_eq!(bind(sql, vec![int(1)]).unwrap_err().code(), Code::NotSupported, "{sql}");
    }
    assert_eq!(bind("SELECT * FROM ?", vec![text("t")]).unwrap_err().code(), Code::Syntax);
    assert_eq!(bind("SELECT $2", vec![int(1)]).unwrap_err().code(), Code::ParameterCount);
    assert_eq!(super::error("SELECT $1").code(), Code::NotSupported);
    let repeated = format!("SELECT {}1", "$1, ".repeat(100));
    assert_eq!(bind(&repeated, vec![text(&"x".repeat(1 << 19))]).unwrap_err().code(), Code::SqlTooLong);
}
