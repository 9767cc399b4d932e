use super::*;

#[test]
fn valid_lines_are_decoded() {
    for (line, row) in [
        (
            r#"a.b\,c,city=New\ York,k\=ey=v s="say \"x, y\" \\ \n" 17"#,
            r#"a.b,c|city:New York|k=ey:v|_ts:17|s:say "x, y" \ \n"#,
        ),
        ("\u{feff}\n# comment\r\n  m v=1i  0 \r\n", "m|_ts:99|v:1"),
        ("m s=\"two\nlines\" +2", "m|_ts:2|s:two\nlines"),
        ("a=b=c,t=1 v=1i -5", "a=b=c|t:1|_ts:-5|v:1"),
        (r"a\=b v=1i", "a=b|_ts:99|v:1"),
        ("m,a=x\ty,b\tc=\tz v=1i", "m|a:x\ty|b\tc:\tz|_ts:99|v:1"),
        ("m,a=x\tv=1i\t5", "m|a:x|_ts:5|v:1"),
        (r"m,p=C:\\ v=1i", r"m|p:C:\|_ts:99|v:1"),
        (r"m\\,p=C:\\d\\,q=1 v\\=1i", r"m\|p:C:\d\|q:1|_ts:99|v\:1"),
        (r"m,p=\\host\share,q=a\\,b v=1i", r"m|p:\\host\share|q:a\,b|_ts:99|v:1"),
    ] {
        // The second line takes the paths for a known series and repeated keys.
        let written = write(format!("{line}\n{}", line.trim_start_matches('\u{feff}')));
        assert_eq!((written.rows(), written.refusals()), (vec![row.to_owned()], vec![]), "{line}");
    }
}

#[test]
fn prefixes_and_suffixes_select_the_type() {
    for (text, data_type, value) in [
        ("1", "DOUBLE", "1.0"),
        ("-0", "DOUBLE", "-0.0"),
        ("-1.5e3", "DOUBLE", "-1500.0"),
        ("0.30000000000000004", "DOUBLE", "0.30000000000000004"),
        ("+.5f64", "DOUBLE", "0.5"),
        ("1.5F32", "FLOAT", "1.5"),
        ("-128i8", "TINYINT", "-128"),
        ("-2I16", "SMALLINT", "-2"),
        ("-3i32", "INT", "-3"),
        ("-9223372036854775808i", "BIGINT", "-9223372036854775808"),
        ("9223372036854775807i", "BIGINT", "9223372036854775807"),
        ("255u8", "TINYINT UNSIGNED", "255"),
        ("1u16", "SMALLINT UNSIGNED", "1"),
        ("1u32", "INT UNSIGNED", "1"),
        ("18446744073709551615u", "BIGINT UNSIGNED", "18446744073709551615"),
        ("f", "BOOL", "false"),
        ("TRUE", "BOOL", "true"),
        ("L\"äö\"", "NCHAR(4)", "äö"),
        ("\"äö\"", "VARCHAR(8)", "äö"),
        ("\" \"", "VARCHAR(2)", " "),
        ("B\"\\x0aFF\"", "VARBINARY(4)", "0aff"),
        ("b\"abc\"", "VARBINARY(4)", "616263"),
        ("G\"POINT(1 2)\"", "GEOMETRY(32)", "0101000000000000000000f03f0000000000000040"),
    ] {
        let written = write(format!("m x={text} 1"));
        assert_eq!(written.schema(), format!("x {data_type}, _tag_null NCHAR(1)"));
        assert_eq!(written.rows(), [format!("m|_ts:1|x:{value}")]);
    }
    for text in ["128i8", "-1u", "256u8", "9223372036854775808i", "18446744073709551616u", "1e39f32"] {
        assert_eq!(write(format!("m x={text}")).refusals(), [(Code::InsertSyntax, 1, 5)], "{text}");
    }
}

#[test]
fn a_malformed_line_is_located_and_its_neighbors_are_kept() {
    let nested = format!("m x=G\"{}\"", "GEOMETRYCOLLECTION(".repeat(50_000));
    for (line, column) in [
        ("m", 2),
        (",a=b x=1", 1),
        ("m,a x=1", 4),
        ("m,a= x=1", 5),
        ("m,ä=b=c x=1", 6),
        ("m x", 4),
        ("m x=", 5),
        ("m x=1.5i", 5),
        ("m x=--1", 5),
        ("m x=nan", 5),
        ("m x=inf", 5),
        ("m x=1e999", 5),
        ("m x=1e", 5),
        ("m x=1i9", 5),
        ("m x=\"open", 5),
        ("m x=\"a\"b", 8),
        ("m x=1 1.5", 7),
        ("m x=1 9223372036854775808", 7),
        ("m x=1 5 6", 9),
        ("m x=1, 5", 7),
        ("m x=G\"no shape\"", 5),
        ("m x=?,s=\"text\nwithin v=1\n\"", 5),
        (&nested, 5),
    ] {
        let written = write(format!("ok s=\"a\" 1\r\n{line}\nok s=\"b\" 2"));
        assert_eq!(written.refusals(), [(Code::LineFormat, 2, column)], "{line}");
        assert_eq!(written.rows(), ["ok|_ts:1|s:a", "ok|_ts:2|s:b"], "{line}");
    }
    assert_eq!(write(b"m,a=\xff x=1\nm x=1").refusals(), [(Code::LineFormat, 1, 5)]);
    assert_eq!(write("m,a=1,a=2 x=1").refusals(), [(Code::DuplicateColumn, 1, 7)]);
    let days = Protocol::Line(LinePrecision::Given(TimeUnit::Day));
    assert_eq!(write_as(days, b"", 1).err().unwrap().code(), Code::LinePrecision);
}

#[test]
fn an_overlong_line_is_refused_at_its_start() {
    let long = "ä".repeat(1 << 20);
    for line in [long.clone(), format!("m,t={long} v=1"), format!("m v={long}"), format!("m v=\"{long}\"")] {
        let written = write(format!("m v=1 1\n{line}\nm v=1 2"));
        assert_eq!((written.refusals(), written.rows().len()), (vec![(Code::LineFormat, 2, 1)], 2));
    }
}

#[test]
fn later_lines_win_field_by_field_in_any_order_of_tags_and_fields() {
    let written = write("m,a=1,b=2 x=1i,y=1i 2\nm,b=2,a=1 y=2i,x=3i 1\nm,b=2,a=1 y=4i 2\nm,a=1,b=2 y=5i 2");
    assert_eq!(written.rows(), ["m|a:1|b:2|_ts:1|x:3|y:2", "m|a:1|b:2|_ts:2|x:1|y:5"]);
    assert_eq!((written.blocks.len(), written.blocks[0].runs.len()), (1, 1));
}

#[test]
fn child_table_names_are_stable() {
    for (series, name) in [
        ("weather,city=oslo,st=a", "t_0e1225c00499a666177db89fac7bd491"),
        ("weather,st=a,city=oslo", "t_0e1225c00499a666177db89fac7bd491"),
        (r"m,a=x\=1\,y", "t_9ca91b0dd303ff2c95f6b337e8bbcbc0"),
        (r"m,a=1\,b\=2", "t_f744240e9a3c9cb15d7beab29c0a295a"),
    ] {
        assert_eq!(write(format!("{series} x=1")).blocks[0].runs[0].table.name, name, "{series}");
    }
}

#[test]
fn wide_timestamps_reach_past_the_year_2262() {
    let written =
        write_as(Protocol::WideLine(TimeUnit::Nanosecond), b"m v=1i 20000000000000000000", 1 << 20).unwrap();
    assert_eq!(written.rows(), ["m|_ts:20000000000000|v:1"]);
}

#[test]
fn an_excerpt_is_the_start_of_the_point() {
    let text = format!("a v=1\r\nb v=? 1\nc s=\"{}\",v=?", "ä".repeat(600));
    let decoder = LINE.decoder(text.clone().into());
    assert_eq!([0, 5, 11].map(|offset| decoder.excerpt(offset)), ["a v=1", "a v=1", "b v=? 1"]);
    assert_eq!(decoder.excerpt(text.len()), format!("c s=\"{}", "ä".repeat(509)));
    assert_eq!(Protocol::Json.decoder(r#"[{"a": "]"}, 7]"#.into()).excerpt(1), r#"{"a": "]"}"#);
}
