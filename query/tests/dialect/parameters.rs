//! Prepared standard queries run with the values of their parameters.

use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Decimal128Array, Float64Array, Int64Array, NullArray, StringArray,
    TimestampMillisecondArray,
};
use model::{Result, SqlDialect};
use query::ast::{Query, Statement};
use query::binding::Binding;
use query::parser::parse_prepared_in;
use serde_json::json;

use crate::oracle::rows;
use crate::store::Store;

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
fn values_keep_their_types() {
    let store = Store::with("Asia/Shanghai", &[]).standard();
    let values: Vec<ArrayRef> = vec![
        int(i64::MIN),
        text("'); DROP TABLE t; -- ?"),
        Arc::new(Float64Array::from(vec![1.0])),
        Arc::new(BooleanArray::from(vec![true])),
        Arc::new(NullArray::new(1)),
        Arc::new(TimestampMillisecondArray::from(vec![1_500])),
        Arc::new(Decimal128Array::from(vec![125]).with_precision_and_scale(5, 2).unwrap()),
        Arc::new(BinaryArray::from(vec![&[0_u8, 255][..]])),
    ];
    let sql =
        "SELECT ?, ?, ? / 2, NOT ?, ? IS NULL, ? = TIMESTAMP '1970-01-01 08:00:01.5', ? * 4 = 5, ? = X'00FF'";
    let answer = store.answer(bind(sql, values).unwrap()).unwrap();
    assert_eq!(
        json!(rows(&answer)),
        json!([[i64::MIN, "'); DROP TABLE t; -- ?", 0.5, false, true, true, true, true]])
    );
}

#[test]
fn numbered_parameters_repeat_and_each_execution_has_its_own_values() {
    let setup = ["CREATE TABLE t (ts TIMESTAMP, v INT)", "INSERT INTO t VALUES (1, 1) (2, 2) (3, 3)"];
    let store = Store::with("UTC", &setup).standard();
    let sql = "SELECT v - $2 FROM t WHERE v >= $2 ORDER BY ts LIMIT $1";
    for (limit, least, expected) in [(1, 2, json!([[0]])), (2, -1, json!([[2], [3]]))] {
        let answer = store.answer(bind(sql, vec![int(limit), int(least)]).unwrap()).unwrap();
        assert_eq!(json!(rows(&answer)), expected);
    }
    assert!(parse_prepared_in(sql, None, SqlDialect::Standard).is_ok());
}
