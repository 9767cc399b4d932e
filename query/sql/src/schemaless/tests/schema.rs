use super::*;
use crate::parser::{ParseOptions, parse_with};

#[test]
fn a_new_super_table_has_room_for_longer_text() {
    let text = format!("m,city=abc note=\"hi\" 1\nm,city=oslo,st=a long=\"{}\" 2", "x".repeat(1_500));
    assert_eq!(write(text).schema(), "note VARCHAR(4), long VARCHAR(1500), city NCHAR(8), st NCHAR(2)");
}

#[test]
fn missing_columns_are_added_and_narrow_ones_widened() {
    let stable = write("m,city=oslo temp=1,note=\"hi\"").stables.remove(0);
    for (line, change) in [
        ("m,city=oslo note=\"four\"", None),
        ("m wind=7i", Some("ADD COLUMN wind BIGINT")),
        ("m note=\"a longer note\"", Some("MODIFY COLUMN note VARCHAR(16)")),
        ("m,city=constantinople temp=1", Some("MODIFY TAG city NCHAR(16)")),
        ("m,st=n temp=1", Some("ADD TAG st NCHAR(2)")),
    ] {
        let mut chunk = chunk(Some(stable.clone()), usize::MAX);
        LINE.decoder(line.into()).read(Cursor::default(), &mut chunk).unwrap();
        let options = ParseOptions { sql_bytes_max: 100, ..ParseOptions::default() };
        let expected =
            change.map(|change| parse_with(&format!("ALTER STABLE d.m {change}"), &options).unwrap());
        assert_eq!(chunk.measurements()[0].next_change("d", Some(&stable)).unwrap(), expected, "{line}");
    }
}

#[test]
fn a_rejected_line_leaves_the_schema_alone() {
    let x = |count| "x".repeat(count);
    for (tags, fields, code) in [
        (String::new(), "v=1i".to_owned(), Code::LineType),
        (String::new(), "t=1".to_owned(), Code::DuplicateColumn),
        (String::new(), "_ts=1".to_owned(), Code::DuplicateColumn),
        (String::new(), "v=1 -999999999999999".to_owned(), Code::TimestampOutOfRange),
        (String::new(), format!("{}=1", x(65)), Code::InvalidIdentifier),
        (String::new(), format!("a=\"{}\"", x(65_518)), Code::ValueTooLong),
        (String::new(), format!("a=L\"{}\"", x(16_380)), Code::ValueTooLong),
        (String::new(), format!("a=\"{}\"", x(65_517)), Code::RowTooLong),
        (format!(",a={}", x(4_096)), "v=1".to_owned(), Code::ValueTooLong),
        (format!(",a={}", x(4_095)), "v=1".to_owned(), Code::TagsTooLong),
    ] {
        let written = write(format!("m,t=1 v=1 1\nm,t=wider,u=1{tags} extra=1,{fields}\nm,t=2 w=1 1"));
        assert_eq!(written.errors.iter().map(Error::code).collect::<Vec<_>>(), [code]);
        assert_eq!(written.schema(), "v DOUBLE, w DOUBLE, t NCHAR(2)");
        assert_eq!(written.rows(), ["m|t:1|_ts:1|v:1.0", "m|t:2|_ts:1|w:1.0"]);
    }
}

#[test]
fn fields_and_tags_are_counted() {
    let pairs = |name, count| (0..count).map(|n| format!("{name}{n}=1")).collect::<Vec<_>>().join(",");
    let written = write(format!("m,{} {}\nm,u=1 f0=1\nm g=1", pairs("t", 128), pairs("f", 4_095)));
    assert_eq!(written.refusals(), [(Code::TagCount, 2, 3), (Code::TooManyColumns, 3, 3)]);
    assert_eq!(write(format!("m {}", pairs("f", 4_096))).errors[0].code(), Code::TooManyColumns);
    assert_eq!(write(format!("m,{} v=1", pairs("t", 129))).errors[0].code(), Code::TagCount);
}
