use model::DataType;
use model::stream::Trigger;

use super::*;
use crate::ast::{CreateStream, StreamStatement};

const WINDOWED: &str = "AS SELECT COUNT(*) FROM t INTERVAL(1m)";

fn create(middle: &str) -> CreateStream {
    parse_create_stream(&format!("CREATE STREAM s {middle} {WINDOWED}")).unwrap()
}

#[test]
fn options_have_defaults_and_any_order() {
    let options =
        |s: CreateStream| (s.trigger, s.watermark_ns, s.ignore_expired, s.ignore_update, s.fill_history);
    assert_eq!(options(create("INTO o")), (Trigger::WindowClose, 0, false, true, false));
    let all = "FILL_HISTORY 1 ASYNC IGNORE UPDATE 0 DELETE_MARK 1d WATERMARK 2a IGNORE EXPIRED 1 \
        TRIGGER MAX_DELAY 5s INTO o";
    assert_eq!(options(create(all)), (Trigger::MaxDelay { ns: 5_000_000_000 }, 2_000_000, true, false, true));
    let projection = parse_create_stream("CREATE STREAM s TRIGGER WINDOW_CLOSE INTO o AS SELECT * FROM t");
    assert_eq!(projection.unwrap().trigger, Trigger::AtOnce);
}

#[test]
fn the_target_has_columns_tags_and_a_subtable() {
    let stream = create("INTO d.o (ts, k COMPOSITE KEY, v) TAGS (a VARCHAR(8) COMMENT 'c', b) SUBTABLE(a)");
    assert_eq!((stream.target.to_string().as_str(), stream.has_composite_key), ("d.o", true));
    assert_eq!(stream.columns, ["ts", "k", "v"]);
    let tags = Vec::from_iter(stream.tags.iter().map(|tag| (tag.name.as_str(), tag.data_type)));
    assert_eq!(tags, [("a", Some(DataType::Varchar(8))), ("b", None)]);
    assert_eq!(stream.subtable, Some(parse_expr("a").unwrap()));
}

#[test]
fn resume_has_two_modifiers() {
    let resume =
        StreamStatement::Resume { if_exists: true, ignore_untreated: true, name: ObjectName::new(None, "s") };
    assert_eq!(
        parse("resume stream if exists ignore untreated S;").unwrap(),
        Statement::Stream(Box::new(resume))
    );
}

#[test]
fn standard_mode_accepts_text_that_means_the_same_in_the_dialect() {
    let standard = ParseOptions { dialect: SqlDialect::Standard, ..ParseOptions::default() };
    let sql = format!("/* first */ CREATE STREAM s INTO o {WINDOWED};");
    assert_eq!(parse_with(&sql, &standard).unwrap(), parse(&sql).unwrap());
    for item in ["\"v\"", r"'a\n'"] {
        let sql = format!("CREATE STREAM s INTO o AS SELECT ts, {item} FROM t");
        assert_eq!(parse_with(&sql, &standard).unwrap_err().code(), Code::NotSupported, "{sql}");
    }
}
