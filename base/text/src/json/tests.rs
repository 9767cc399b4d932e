//! Pins the outputs that receivers depend on.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, Decimal128Array, Float32Array, Float64Array, Int8Array, StringArray,
    TimestampMicrosecondArray, UInt64Array, new_null_array,
};
use model::{DataType, Precision, Value, Zone};

use super::*;

const TICKS: i64 = 1_700_000_000_123_456;
const BYTES: &[u8] = &[0x00, 0xab, 0xff, 0x10];
const TEXT: &str = "a\"\\\n电";

/// Each field as a value and as an array.
fn fields() -> Vec<(&'static str, DataType, Value, ArrayRef)> {
    let text = |name, data_type, text: &str| -> (_, _, _, ArrayRef) {
        (name, data_type, Value::Text(text.into()), Arc::new(StringArray::from(vec![text])))
    };
    let double = |name, value| -> (_, _, _, ArrayRef) {
        (name, DataType::Double, Value::Double(value), Arc::new(Float64Array::from(vec![value])))
    };
    let decimal = Decimal128Array::from(vec![-150]).with_precision_and_scale(5, 2).unwrap();
    vec![
        (
            "ts",
            DataType::Timestamp,
            Value::Timestamp(TICKS),
            Arc::new(TimestampMicrosecondArray::from(vec![TICKS])),
        ),
        ("null", DataType::TinyInt, Value::Null, Arc::new(Int8Array::from(vec![None]))),
        ("bool", DataType::Bool, Value::Bool(true), Arc::new(BooleanArray::from(vec![true]))),
        ("int", DataType::TinyInt, Value::Int(-8), Arc::new(Int8Array::from(vec![-8]))),
        ("uint", DataType::UBigInt, Value::UInt(u64::MAX), Arc::new(UInt64Array::from(vec![u64::MAX]))),
        ("float", DataType::Float, Value::Float(0.1), Arc::new(Float32Array::from(vec![0.1]))),
        double("whole", 3.0),
        double("small", 9e-7),
        double("nan", f64::NAN),
        double("inf", f64::NEG_INFINITY),
        ("decimal", DataType::decimal(5, 2).unwrap(), Value::Text("-1.50".into()), Arc::new(decimal)),
        text("te\"xt", DataType::NChar(9), TEXT),
        text("list", DataType::Varchar(9), "[1]"),
        text("json", DataType::Json, r#"{"k":1}"#),
        text("broken", DataType::Json, "{]"),
        ("bytes", DataType::Blob, Value::Bytes(BYTES.into()), Arc::new(BinaryArray::from(vec![BYTES]))),
    ]
}

/// The row of [`fields`], which must be the same from values and from arrays.
fn row(encoder: Encoder) -> String {
    let mut out = Vec::new();
    let mut object = Object::new(&mut out);
    for (name, data_type, _, array) in fields() {
        encoder.column(&array, data_type, Precision::Us).unwrap()(0, object.encoded_member(&string(name)));
    }
    object.finish();
    let values =
        fields().into_iter().map(|(name, data_type, value, _)| (name, value, data_type, Precision::Us));
    let row = encoder.row(values);
    assert_eq!(String::from_utf8(out).unwrap(), row);
    row
}

fn floats(encoder: Encoder, values: &[Value]) -> String {
    let text = |value| {
        let mut out = Vec::new();
        encoder.write_value(value, DataType::Double, Precision::Ms, &mut out);
        String::from_utf8(out).unwrap()
    };
    Vec::from_iter(values.iter().map(text)).join(" ")
}

#[test]
fn rest_output_is_stable() {
    let expected = concat!(
        r#"{"ts":"2023-11-15T06:13:20.123456+08:00","null":null,"bool":true,"int":-8,"uint":18446744073709551615,"#,
        r#""float":0.1,"whole":3,"small":9e-7,"nan":null,"inf":null,"decimal":"-1.50","te\"xt":"a\"\\\n电","#,
        r#""list":"[1]","json":{"k":1},"broken":"{]","bytes":"00abff10"}"#,
    );
    assert_eq!(row(Encoder::rest(Zone::parse("+08:00").unwrap())), expected);
}

#[test]
fn sink_output_is_stable() {
    let expected = concat!(
        r#"{"ts":1700000000123456,"null":null,"bool":true,"int":-8,"uint":18446744073709551615,"#,
        r#""float":0.1,"whole":3.0,"small":9e-7,"nan":null,"inf":null,"decimal":"-1.50","te\"xt":"a\"\\\n电","#,
        r#""list":"[1]","json":{"k":1},"broken":"{]","bytes":"AKv/EA=="}"#,
    );
    assert_eq!(row(Encoder::SINK), expected);
}

#[test]
fn command_line_output_is_stable() {
    let expected = concat!(
        r#"{"ts":"2023-11-14T22:13:20.123456Z","null":null,"bool":true,"int":-8,"uint":18446744073709551615,"#,
        r#""float":0.1,"whole":3.0,"small":9e-7,"nan":"NaN","inf":"-Infinity","decimal":"-1.50","#,
        r#""te\"xt":"a\"\\\n电","list":"[1]","json":"{\"k\":1}","broken":"{]","bytes":"\\x00ABFF10"}"#,
    );
    assert_eq!(row(Encoder::command_line(Zone::UTC)), expected);
}

#[test]
fn attribute_output_is_stable() {
    let tree = |(_, _, value, _)| Encoder::ATTRIBUTES.to_tree(&value, Precision::Us);
    let texts =
        fields().into_iter().map(tree).map(|json| json.map_or("none".into(), |json| json.to_string()));
    let expected = concat!(
        r#"1700000000123 none true -8 18446744073709551615 0.1 3 0.0000009 none none "-1.50" "a\"\\\n电" "#,
        r#"[1] {"k":1} "{]" "\\x00ABFF10""#,
    );
    assert_eq!(Vec::from_iter(texts).join(" "), expected);
}

#[test]
fn floats_use_an_exponent_only_at_the_extremes() {
    let rest = Encoder::rest(Zone::UTC);
    let doubles = [0.1, -0.0, 3.0, 1e-6, 9e-7, 1e20, -1.5e21].map(Value::Double);
    assert_eq!(floats(rest, &doubles), "0.1 -0 3 0.000001 9e-7 100000000000000000000 -1.5e+21");
    assert_eq!(floats(rest, &[1e-6, 9e-7].map(Value::Float)), "0.000001 9e-7");
    assert_eq!(floats(Encoder::command_line(Zone::UTC), &doubles), "0.1 -0.0 3.0 1e-6 9e-7 1e20 -1.5e21");
}

#[test]
fn every_type_of_column_can_be_null() {
    for (name, data_type, _, array) in fields() {
        let (nulls, mut out) = (new_null_array(array.data_type(), 1), Vec::new());
        Encoder::SINK.column(&nulls, data_type, Precision::Us).unwrap()(0, &mut out);
        assert_eq!(out, b"null", "{name}");
    }
}

#[test]
fn array_of_another_type_is_an_error() {
    let array: ArrayRef = Arc::new(Int8Array::from(vec![1]));
    assert!(Encoder::SINK.column(&array, DataType::Double, Precision::Ms).is_err());
}

#[test]
fn decimals_equal_arrows_text() {
    let widest = 10_i128.pow(38) - 1;
    for scale in [0, 1, 2, 5, 38] {
        let values = Decimal128Array::from(vec![0, 1, -1, 10, -99, 100, 12_345, widest, -widest]);
        let values = values.with_precision_and_scale(38, scale).unwrap();
        let array: ArrayRef = Arc::new(values.clone());
        let write = Encoder::TOPIC.column(&array, DataType::decimal(38, 0).unwrap(), Precision::Ms).unwrap();
        for row in 0..values.values().len() {
            let mut out = Vec::new();
            write(row, &mut out);
            assert_eq!(String::from_utf8(out).unwrap(), string(&values.value_as_string(row)));
        }
    }
}
