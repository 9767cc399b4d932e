//! Missing-value markers, conversions and repeated fields.

use super::*;

#[test]
fn a_missing_marker_is_null_in_a_column_that_is_not_text() {
    let decimal = DataType::decimal(9, 2).unwrap();
    for data_type in [DataType::Double, DataType::TinyInt, DataType::Bool, DataType::Timestamp, decimal] {
        let written = Database::with_fields(&[("v", data_type)]).write("m v=\"NaN\" 1\nm v=L\"\" 2");
        assert_eq!(written.rows(), ["m|_ts:1|v:", "m|_ts:2|v:"], "{data_type}");
        let values = &written.blocks[0].columns[1].1;
        assert_eq!((values.null_count(), values.data_type()), (2, &data_type.arrow(Precision::Ms)));
    }
    let written = write("m a=1i8,b=t 1\nm a=\"unknown\",b=\"unknown\" 2\nm a=3i8 2\nm a=\"\",b=f 3");
    assert_eq!(written.rows(), ["m|_ts:1|a:1|b:true", "m|_ts:2|a:3|b:", "m|_ts:3|a:|b:false"]);
}

#[test]
fn a_string_of_line_protocol_is_text_whatever_it_says() {
    let written = write("m,t=a s=\"unknown\" 1\nm,t=a v=1,e=L\"nan\" 2");
    assert_eq!(written.schema(), "s VARCHAR(8), v DOUBLE, e NCHAR(4), t NCHAR(2)");
    assert_eq!(written.rows(), ["m|t:a|_ts:1|s:unknown", "m|t:a|_ts:2|v:1.0|e:nan"]);
    assert_eq!(written.notes, [""; 0]);
}

#[test]
fn a_missing_marker_is_left_out_if_its_column_is_refused() {
    let mut database = Database::with_fields(&[("v", DataType::Double)]);
    database.refused.insert("m".into(), Error::of(Code::TooManyColumns));
    let written = database.write("m v=1,s=\"unknown\" 1");
    assert_eq!((written.rows(), written.notes.len()), (vec!["m|_ts:1|v:1.0".to_owned()], 1));
}

#[test]
fn a_missing_marker_of_opentsdb_creates_nothing() {
    let point = br#"{"metric": "m", "timestamp": 0, "value": "unknown", "tags": {"t": "a"}}"#;
    let written = write_as(Protocol::Json, point, usize::MAX).unwrap();
    assert_eq!((written.stables.len(), written.points, written.notes.len()), (0, 1, 1));
}

#[test]
fn a_float_widens_an_integer_column_unless_that_rounds() {
    let mut database = Database::new();
    assert_eq!(
        database.write("m v=1i,w=1i8 1\nm v=2,w=300i 2").schema(),
        "v BIGINT, w BIGINT, _tag_null NCHAR(1)"
    );
    let written = database.write("m v=3i 3\nm v=4.5 4\nm v=9007199254740993i 5");
    assert_eq!(written.rows(), ["m|_ts:3|v:3.0", "m|_ts:4|v:4.5"]);
    assert_eq!(written.refusals(), [(Code::LineFormat, 3, 3)]);

    let written = write("m v=9007199254740993i 1\nm v=1.5 2");
    assert_eq!(written.rows(), ["m|_ts:1|v:9007199254740993"]);
    assert_eq!(written.refusals(), [(Code::LineFormat, 2, 3)]);
}

#[test]
fn a_text_column_takes_numbers_as_they_are_spelled_but_not_the_reverse() {
    let written = write("m s=\"a\",v=1 1\nm s=1.10 2\nm s=-07i 3\nm s=12e3f32 4\nm s=TRUE 5\nm v=\"6\" 6");
    let spelled = ["m|_ts:2|s:1.10", "m|_ts:3|s:-07", "m|_ts:4|s:12e3", "m|_ts:5|s:TRUE"];
    assert_eq!(written.rows()[1..], spelled);
    assert_eq!(written.refusals(), [(Code::LineType, 6, 3)]);
}

#[test]
fn the_last_of_repeated_fields_wins_and_alone_chooses_the_type() {
    for (fields, schema, row) in [
        ("a=1,b=t,a=2", "b BOOL, a DOUBLE", "b:true|a:2.0"),
        ("a=\"text\",a=2i", "a BIGINT", "a:2"),
        ("a=1.5,a=t,a=2i", "a BIGINT", "a:2"),
        ("a=\"nan\",a=2i", "a BIGINT", "a:2"),
    ] {
        let written = write(format!("m,t=1 {fields} 1\nm,t=1 {fields} 2"));
        assert_eq!(written.schema(), format!("{schema}, t NCHAR(2)"));
        assert_eq!(written.rows(), [1, 2].map(|time| format!("m|t:1|_ts:{time}|{row}")));
    }
    assert_eq!(write("m a=1 1\nm a=2,a=t 2").refusals(), [(Code::LineType, 2, 7)]);
}

#[test]
fn fields_in_another_order_than_the_schema_reach_their_columns() {
    let mut database = Database::new();
    database.write("m a=0i,b=0i,c=0i\nn c=0i,a=0i");
    let written = database.write("m c=1i,a=2i 1\nn a=3i,c=4i 1\nm c=5i,a=6i 2\nm b=7i,c=? 3\nm c=8i,b=9i 4");
    assert_eq!(written.rows(), ["m|_ts:1|a:2|c:1", "m|_ts:2|a:6|c:5", "m|_ts:4|b:9|c:8", "n|_ts:1|c:4|a:3"]);
}
