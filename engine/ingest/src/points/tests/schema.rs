use super::*;

#[test]
fn a_new_super_table_has_room_for_longer_text() {
    let text = format!("m,city=abc note=\"hi\" 1\nm,city=oslo,st=a long=\"{}\" 2", "x".repeat(1_500));
    assert_eq!(write(text).schema(), "note VARCHAR(4), long VARCHAR(1500), city NCHAR(8), st NCHAR(2)");
}

#[test]
fn missing_columns_are_added_and_narrow_ones_widened() {
    for (line, schema) in [
        ("m,city=oslo note=\"four\"", "note VARCHAR(4), city NCHAR(8)"),
        ("m wind=7i", "note VARCHAR(4), wind BIGINT, city NCHAR(8)"),
        ("m note=\"a longer note\"", "note VARCHAR(16), city NCHAR(8)"),
        ("m,city=constantinople,st=n note=\"\"", "note VARCHAR(4), city NCHAR(16), st NCHAR(2)"),
    ] {
        let mut database = Database::new();
        database.write("m,city=oslo note=\"hi\"");
        assert_eq!(database.write(line).schema(), schema, "{line}");
    }
}

#[test]
fn a_rejected_line_leaves_the_schema_alone() {
    let x = |count| "x".repeat(count);
    let long_tags: String = (0..5).map(|n| format!(",a{n}={}", x(16_000))).collect();
    for (tags, fields, code) in [
        (String::new(), "v=t".to_owned(), Code::LineType),
        (String::new(), "v=1 -999999999999999".to_owned(), Code::TimestampOutOfRange),
        (String::new(), format!("{}=1", x(513)), Code::InvalidIdentifier),
        (String::new(), format!("a=\"{}\"", x(65_518)), Code::ValueTooLong),
        (String::new(), format!("a=L\"{}\"", x(16_380)), Code::ValueTooLong),
        (format!(",a={}", x(16_380)), "v=1".to_owned(), Code::ValueTooLong),
        (long_tags, "v=1".to_owned(), Code::TagsTooLong),
        (",u=2".to_owned(), "v=1".to_owned(), Code::DuplicateColumn),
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
    let written = write(format!("m,{} {}\nm,u=1 f0=1\nm g=1", pairs("t", 1_024), pairs("f", 4_095)));
    assert_eq!(written.refusals(), [(Code::TagCount, 2, 3), (Code::TooManyColumns, 3, 3)]);
    assert_eq!(write(format!("m {}", pairs("f", 4_096))).errors[0].code(), Code::TooManyColumns);
    assert_eq!(write(format!("m,{} v=1", pairs("t", 1_025))).errors[0].code(), Code::TagCount);
}

#[test]
fn limits_count_what_a_point_holds() {
    let tags: String = (0..16).map(|n| format!(",t{n}={}", "x".repeat(128))).collect();
    let strings: String = (0..64).map(|n| format!("m s{n}=\"{}\" {}\n", "x".repeat(520), n + 1)).collect();
    let labels: String = (0..130).map(|n| format!("m,a{n}=x,b{n}=y v=1\n")).collect();
    for (text, rows) in [
        (format!("m{tags} v=1"), 1),
        (strings, 64),
        (labels, 130),
        (format!("m,t={} v=1", "ä".repeat(5_000)), 1),
    ] {
        let written = write(text);
        assert_eq!((written.refusals(), written.rows().len()), (vec![], rows));
    }
}

#[test]
fn a_refused_change_rejects_only_the_points_that_need_it() {
    let mut database = Database::with_fields(&[("v", DataType::Double)]);
    database.refused.insert("m".into(), Error::of(Code::InvalidAlter));
    let written = database.write("m,t=a v=1 1\nm,t=a v=2,w=2 2\nm,u=a v=3 3\nm,t=a v=4 4");
    assert_eq!(written.refusals(), [(Code::InvalidAlter, 2, 15), (Code::InvalidAlter, 3, 11)]);
    assert_eq!(written.rows(), ["m|t:a|_ts:1|v:1.0", "m|t:a|_ts:4|v:4.0"]);
}

#[test]
fn a_tag_that_the_table_lacks_is_reported_once_and_the_point_is_kept() {
    for (stored, expected) in [(Value::Null, vec!["k"]), (Value::Text("other".into()), Vec::new())] {
        let mut database = Database::new();
        assert!(database.write("m,h=a,k=x v=1 1").unset_tags.is_empty());
        for child in database.children.values_mut() {
            let TableKind::Child { tags, .. } = &mut child.kind else { panic!("no child") };
            *tags = [tags[0].clone(), stored.clone()].into();
        }
        let written = database.write("m,h=a,k=x v=2 2");
        assert_eq!(written.unset_tags, expected);
        assert_eq!((written.errors.len(), written.blocks.len()), (0, 1));
        assert!(database.write("m,h=a,k=x v=3 3").unset_tags.is_empty());
    }
}
